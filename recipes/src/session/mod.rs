//! Sessions: a lease that is kept alive in the background, with a local deadline that passes before the lease can expire.

mod binding;
mod call_order;
mod id;
mod inheritance;
mod keeper;
mod key_numbers;
mod manager;
mod nesting;
mod period;
mod releases;
mod shared;
mod shared_reads;
mod shutdown;
mod state;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use baton_cli_common::session_id;
use baton_client::{BootInstant, Client, Put, Renewal, Seen};
use baton_recipes_core::resource::session_denial;
use baton_recipes_core::session::{self, DEFAULT_TTL_MS};
use baton_recipes_core::wait_queue::keys;
use parking_lot::Mutex as Lock;
use tokio::sync::{mpsc, oneshot, watch};

use crate::Error;
use crate::response::revision;
use crate::retry::Backoff;
use keeper::{Command, Keeper, deadline};
use shutdown::Shutdown;

pub(crate) use binding::{Binding, ok_if_closed};
pub use id::SessionId;
pub(crate) use keeper::revoke;
pub(crate) use key_numbers::KeyNumber;
pub use manager::{Baton, SessionManager};
pub(crate) use nesting::{Enclosing, Holder};
pub(crate) use period::Period;
pub(crate) use releases::Interest;
pub(crate) use shared::{Cleanup, Shared};
pub(crate) use shutdown::{Running, Work};
pub(crate) use state::{Expiry, label_of};
pub use state::{LossReason, Lost, SessionState};

/// etcd's maximum lease TTL.
const TTL_MAX: Duration = Duration::from_secs(9_000_000_000);

const LEADER_STOP_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// Also accepts a decimal ID that is too large to be hexadecimal, as the HTTP API returns it.
impl FromStr for SessionId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        session_id::parse(text).map(Self).ok_or_else(|| {
            Error::Invalid(format!(
                "invalid session ID {text:?}: expected a hexadecimal number"
            ))
        })
    }
}

/// Options for opening a session.
#[derive(Clone, Debug)]
#[must_use]
pub struct SessionBuilder {
    client: Client,
    ttl: Duration,
    margin: Option<Duration>,
    label: Option<String>,
    close_timeout: Duration,
    leader_stop_timeout: Option<Duration>,
    grace: Duration,
    releases: releases::Releases,
}

impl SessionBuilder {
    /// Sets the lease TTL (default 10 s). The server rounds it up and enforces a minimum.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl;
        self
    }

    /// Sets the margin for clock drift and for work to stop in: how long before the lease can expire this process considers the
    /// session lost. The default and minimum is a tenth of the TTL, but at least 200 ms. The maximum is half the TTL.
    #[doc(alias = "stop_margin")]
    pub fn margin(mut self, margin: Duration) -> Self {
        self.margin = Some(margin);
        self
    }

    /// Sets a description of this process, which is visible to anyone who inspects a wait queue.
    pub fn label(mut self, label: impl Into<String>) -> Self {
        self.label = Some(label.into());
        self
    }

    /// Sets how long [`Session::shutdown`] waits for running work (default 30 s). A job worker's
    /// longer [grace period](crate::Worker::grace) extends the wait.
    pub fn close_timeout(mut self, timeout: Duration) -> Self {
        self.close_timeout = timeout;
        self
    }

    /// Sets how long a leader may continue after a [shutdown](Session::shutdown) has fired its loss
    /// signal. Its work is then cancelled. The default is half the TTL, at most 5 s, so that a
    /// standby takes over sooner than after a crash.
    pub fn leader_stop_timeout(mut self, timeout: Duration) -> Self {
        self.leader_stop_timeout = Some(timeout);
        self
    }

    /// Sets how long the session is *suspended* after its deadline before it is lost. The default
    /// is zero, for no suspension. Needs a Baton cluster that reports its incarnation; on any
    /// other, the session logs a warning and has no grace period.
    ///
    /// A suspension looks like a loss with [`LossReason::Suspended`]: all loss signals fire, and
    /// nothing counts as held. If the cluster confirms the session in time, waiters keep their
    /// positions, and guards can be [resumed](crate::MutexGuard::resume) with their fencing tokens.
    /// Jobs and nested holds are lost for good. New acquisitions wait for the verdict.
    #[doc(alias = "session_grace")]
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Opens a new session and spawns a task that renews its lease.
    ///
    /// If this fails or the future is dropped early, an empty lease may remain until it expires.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the TTL or margin is out of range, [`Error::Client`] if the server rejects the request or can't be
    /// reached.
    pub async fn open(mut self) -> Result<Session, Error> {
        if self.ttl.is_zero() {
            return Err(Error::Invalid(
                "session TTL must not be zero: use one second or more".to_owned(),
            ));
        }
        if self.ttl > TTL_MAX {
            return Err(Error::Invalid(format!(
                "session TTL {:?} exceeds the server's maximum of {TTL_MAX:?}",
                self.ttl
            )));
        }
        margin_of(self.ttl.max(Duration::from_secs(1)), self.margin)?;
        let sent = BootInstant::now();
        let granted = self.client.grant(self.ttl, 0).await?;
        let mut renewal = Renewal {
            sent,
            ttl: Duration::from_secs(u64::try_from(granted.ttl).unwrap_or(0)),
        };
        let id = SessionId(granted.id);
        let mut marker = 0;
        if let Some(label) = &self.label {
            marker = put_label(&self.client, id, label, renewal).await?;
        }
        let incarnation = self.incarnation(id);
        // A grant that has waited out an outage would leave the session little or no time.
        if BootInstant::now().since(sent) > renewal.ttl / 3 {
            let renewed = self.client.renew_hedged(id.0, renewal.ttl).await?;
            renewal = renewed.ok_or(Error::Lost(LossReason::DeadlinePassed))?;
        }
        let client = self.client.clone();
        match self.start(id, renewal, marker, incarnation) {
            Ok(session) => Ok(session),
            Err(error) => {
                // If this fails, the empty lease expires.
                let _ = client.revoke(id.0).await;
                Err(error)
            }
        }
    }

    /// Resumes a session that an earlier process opened or [detached](Session::detach), with its original TTL. To recover a lock
    /// or leadership that the session still has, request it again.
    ///
    /// If two processes resume a session at once, both hold whatever it holds. Make sure that the earlier process has ended.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::NoSuchSession`] if there is no session with this id, and the same as [`open`](Self::open).
    pub async fn resume(mut self, id: SessionId) -> Result<Session, Error> {
        let renewal = self.client.renew(id.0).await?;
        let renewal = renewal.ok_or(Error::NoSuchSession(id))?;
        if self.label.is_none() {
            let own = self.client.get(keys::session(id.0)).await?.kvs.pop();
            self.label = own.map(|own| String::from_utf8_lossy(&own.value).into_owned());
        }
        // Write the key even without a label: that cancels the earlier process's creates in flight.
        let label = self.label.as_deref().unwrap_or_default();
        let marker = match put_label(&self.client, id, label, renewal).await {
            Err(error) if error.refusal().is_some_and(|it| it.is_lease_not_found()) => {
                return Err(Error::NoSuchSession(id));
            }
            marker => marker?,
        };
        // Before the session exists, because dropping it would revoke the lease.
        let numbers = inheritance::take_over(&self.client, id.0).await?;
        let incarnation = self.incarnation(id);
        let session = self.start(id, renewal, marker, incarnation)?;
        for (directory, number) in numbers {
            session.shared().key_numbers.inherit(directory, number);
        }
        Ok(session)
    }

    /// Returns the cluster's incarnation, or 0 if it is unknown. A grace period needs it, and is
    /// otherwise turned off.
    fn incarnation(&mut self, id: SessionId) -> u64 {
        let incarnation = self.client.incarnation();
        if incarnation == 0 && !self.grace.is_zero() {
            self.grace = Duration::ZERO;
            tracing::warn!(session = %id, "ignoring the grace period: the server is etcd or etcd's gRPC proxy");
        }
        incarnation
    }

    fn start(
        self,
        id: SessionId,
        renewal: Renewal,
        marker: i64,
        incarnation: u64,
    ) -> Result<Session, Error> {
        let margin = margin_of(renewal.ttl, self.margin)?;
        let until = deadline(renewal, margin);
        let shared = Arc::new(Shared {
            client: self.client,
            id,
            seen: Arc::new(Seen::new(incarnation)),
            label: self.label.unwrap_or_default(),
            ttl: renewal.ttl,
            margin,
            grace: self.grace,
            leader_stop_timeout: self
                .leader_stop_timeout
                .unwrap_or(LEADER_STOP_TIMEOUT_MAX.min(renewal.ttl / 2)),
            period: watch::Sender::new(Arc::new(Period::new(until, self.grace))),
            lost: watch::Sender::new(None),
            abandoned: watch::Sender::new(None),
            settled: watch::Sender::new(()),
            overdue: watch::channel(0).0,
            cleanups: watch::channel(0).0,
            doubted: watch::Sender::default(),
            marker: AtomicI64::new(marker),
            marker_lock: tokio::sync::Mutex::default(),
            runtime: tokio::runtime::Handle::current(),
            key_numbers: Default::default(),
            withdrawals: tokio::sync::Semaphore::new(shared::WITHDRAWALS_MAX),
            first_keys: Default::default(),
            cycles: Default::default(),
            releases: self.releases,
            turns: Lock::default(),
            push_order: call_order::CallOrder::default(),
            shutdown: Shutdown::new(self.close_timeout),
        });
        let (commands, receiver) = mpsc::unbounded_channel();
        let keeper = Keeper {
            shared: shared.clone(),
            ttl: renewal.ttl,
            sent: renewal.sent,
            until,
        };
        tokio::spawn(keeper.run(receiver));
        Ok(Session {
            handle: Arc::new(Handle { shared, commands }),
        })
    }
}

fn margin_of(ttl: Duration, margin: Option<Duration>) -> Result<Duration, Error> {
    let least = session::margin(ttl);
    let margin = margin.unwrap_or(least);
    if margin < least {
        return Err(Error::Invalid(format!(
            "margin {margin:?} is too small for a TTL of {ttl:?}: must be at least {least:?}"
        )));
    }
    if margin > ttl / 2 {
        return Err(Error::Invalid(format!(
            "margin {margin:?} is too large for a TTL of {ttl:?}: must be at most half the TTL"
        )));
    }
    Ok(margin)
}

/// A lease that is kept alive while any handle to it exists: a clone, a recipe made from it, a guard or a pending request.
/// Dropping the last handle revokes the lease in the background. To wait for that, [shut
/// down](Self::shutdown) the session before the runtime shuts down.
///
/// One session can hold any number of locks and leaderships. A lost session never recovers, and
/// neither do its recipes. Prefer those of the [handle](SessionManager), which replaces it.
///
/// A release that a hung member has received is retried after the request timeout or one TTL,
/// whichever is shorter. After five failures, renewals pause until the release succeeds, so that
/// its key cannot block the waiters forever.
///
/// A session that has missed its deadline releases each hold once its guard is dropped and the
/// margin has passed, and revokes its lease once no guard, job or handler is left. It retries both
/// in the background until the cluster responds.
#[derive(Clone)]
pub struct Session {
    handle: Arc<Handle>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("id", &format_args!("{}", self.id()))
            .field("state", &*self.state().borrow())
            .finish_non_exhaustive()
    }
}

impl Session {
    /// Returns a builder for a session of this client.
    pub fn builder(client: &Client) -> SessionBuilder {
        SessionBuilder {
            client: client.clone(),
            ttl: Duration::from_millis(DEFAULT_TTL_MS.into()),
            margin: None,
            label: None,
            close_timeout: Duration::from_secs(30),
            leader_stop_timeout: None,
            grace: Duration::ZERO,
            releases: Default::default(),
        }
    }

    /// Returns a [label](SessionBuilder::label) that identifies this process, such as `alice@web1 pid 4711`. A session has no
    /// label by default, because storing one takes a write, and permission for the session's key.
    pub fn process_label() -> String {
        let (user, host) = crate::platform::user_and_host();
        format!("{user}@{host} pid {}", std::process::id())
    }

    /// Opens a session with this time to live. See [`SessionBuilder::open`].
    ///
    /// # Errors
    /// As [`SessionBuilder::open`].
    pub async fn open(client: &Client, ttl: Duration) -> Result<Self, Error> {
        Self::builder(client).ttl(ttl).open().await
    }

    /// Returns the ID, with which another process can [resume](SessionBuilder::resume) the session.
    pub fn id(&self) -> SessionId {
        self.shared().id
    }

    /// Returns the session's client.
    pub fn client(&self) -> &Client {
        &self.shared().client
    }

    /// Returns the label; empty if there is none.
    pub fn label(&self) -> &str {
        &self.shared().label
    }

    /// Returns the granted TTL, which can exceed the requested one.
    pub fn ttl(&self) -> Duration {
        self.shared().ttl
    }

    /// Returns a receiver of the session's state. To check whether the session is alive *now*, call [`is_alive`](Self::is_alive),
    /// which reads the clock. Once the session is [suspended](SessionBuilder::grace), existing
    /// receivers report `Lost` permanently. If it resumes, call this again for a new receiver.
    pub fn state(&self) -> watch::Receiver<SessionState> {
        self.shared().period().state.subscribe()
    }

    /// Resolves when the session has ended, at the latest at its deadline. The deadline passes before the server can grant the
    /// session's locks to another client. Also resolves at a [suspension](SessionBuilder::grace).
    pub fn lost(&self) -> Lost {
        self.shared().period().lost_by_deadline()
    }

    /// Whether the lease is certain to exist, judging by the local clock and the renewals so far. Sends no request.
    pub fn is_alive(&self) -> bool {
        self.shared().period().loss().is_none()
    }

    /// Returns the time until the deadline; zero once the session has ended.
    pub fn remaining(&self) -> Duration {
        self.shared().period().remaining()
    }

    /// Ends the session gracefully, and releases no lock that is in use.
    ///
    /// This is [`close`](Self::close), with two differences. Every guard and claimed job counts as
    /// running work, so **drop the caller's own guards first**. And a leader gets the
    /// [loss signal](crate::Grant::lost) first, and then its
    /// [stop timeout](SessionBuilder::leader_stop_timeout) to finish.
    ///
    /// If the lease cannot be revoked within 5 s, it is left to expire.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// As [`close`](Self::close).
    pub async fn shutdown(self) -> Result<(), Error> {
        self.shared().shutdown.begin(true);
        self.close().await
    }

    /// Ends the session, and releases its guards **even if other tasks are using them**. Prefer
    /// [`shutdown`](Self::shutdown).
    ///
    /// Candidates and workers stop, and acquisitions fail with [`LossReason::Closed`] unless they
    /// are nested in running work: a `with` block, a leader callback, or a job or shard handler. A
    /// leader callback is dropped. The lease is renewed until the other work has ended.
    ///
    /// The remaining holds are then lost in this process, and the lease is revoked. Returns when the server has
    /// confirmed the revocation, retrying for as long as the lease can last. [Jobs](crate::Job) that have just been dropped get up
    /// to 2 s to be released first, so that they are not charged an attempt.
    ///
    /// At the [close timeout](SessionBuilder::close_timeout), the running work gets the loss signal, the guards that were acquired
    /// outside it are released, and the lease is left to expire.
    ///
    /// Inside running work of this session, the call returns at once, and the shutdown finishes when the work ends.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// [`Error::Client`] with the last failure if the server stayed unreachable for that long. The
    /// revocation then continues in the background.
    pub async fn close(self) -> Result<(), Error> {
        let (reply, response) = oneshot::channel();
        let _ = self.handle.commands.send(Command::Close(reply));
        self.shared().shutdown.begin(false);
        if Enclosing::current().includes(self.id()) {
            return Ok(());
        }
        drop(self);
        response.await.unwrap_or(Ok(()))
    }

    /// Stops renewing the session in this process but leaves its lease and keys as they are, so that another process
    /// can [resume](SessionBuilder::resume) it before it expires. Everything held through it is lost in *this* process.
    pub fn detach(self) -> SessionId {
        // Set the state first: a guard that is dropped right after this call must not release.
        self.shared().lose(LossReason::Detached);
        let _ = self.handle.commands.send(Command::Detach);
        self.id()
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.handle.shared
    }
}

/// Dropped with the last clone of the session, which closes the command channel.
struct Handle {
    shared: Arc<Shared>,
    commands: mpsc::UnboundedSender<Command>,
}

/// Writes the session's key and returns the revision. Retries unknown outcomes for as long as the lease can last. A delayed
/// duplicate only costs the session's next create a retry.
async fn put_label(
    client: &Client,
    id: SessionId,
    label: &str,
    renewal: Renewal,
) -> Result<i64, baton_client::Error> {
    let until = renewal.sent.plus(renewal.ttl);
    let mut backoff = Backoff::new();
    loop {
        let put = Put::new(keys::session(id.0), label).lease(id.0);
        match client.put(put).await {
            Err(baton_client::Error::Unknown { .. }) if BootInstant::now() < until => {
                backoff.pause().await;
            }
            Err(baton_client::Error::Refused(mut refusal)) if refusal.is_permission_denied() => {
                let why = session_denial(client.user().unwrap_or_default());
                refusal.message = format!("{}: {why}", refusal.message);
                return Err(refusal.into());
            }
            response => return Ok(revision(response?.header.as_ref())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_deadline_counts_from_when_the_renewal_was_sent() {
        let ttl = Duration::from_secs(100);
        let margin = margin_of(ttl, None).unwrap();
        let sent = BootInstant::now();
        let expected = sent.plus(ttl * 9 / 10);
        assert_eq!(deadline(Renewal { sent, ttl }, margin), expected);
    }

    #[test]
    fn the_default_margin_is_a_tenth_of_the_ttl_and_at_least_200_ms() {
        let margin = |seconds| margin_of(Duration::from_secs(seconds), None).unwrap();
        assert_eq!(margin(60), Duration::from_secs(6));
        assert_eq!(margin(1), Duration::from_millis(200));
    }

    #[test]
    fn ids_are_written_and_read_as_etcd_writes_leases_into_keys() {
        for (lease, text) in [
            (55, "37"),
            (-5, "-5"),
            (0x694d_77aa_9e38_2604, "694d77aa9e382604"),
        ] {
            let id = SessionId::from_lease(lease);
            assert_eq!(id.to_string(), text);
            assert_eq!(text.parse::<SessionId>().unwrap(), id);
        }
        let error = "0x37".parse::<SessionId>().unwrap_err();
        assert!(error.to_string().contains("hexadecimal"), "{error}");
    }
}
