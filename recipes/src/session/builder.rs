//! [`BatonBuilder`]: the options of a handle, and how a session is opened with them.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::time::Duration;

use baton_client::{BootInstant, Client, Put, Renewal, Seen};
use baton_recipes_core::resource::session_denial;
use baton_recipes_core::session::{self, DEFAULT_TTL_MS};
use baton_recipes_core::wait_queue::keys;
use parking_lot::Mutex as Lock;
use tokio::sync::{oneshot, watch};

use super::baton::Context;
use super::keeper::{Keeper, deadline};
use super::shared::WITHDRAWALS_MAX;
use super::shutdown::Shutdown;
use super::thread::Thread;
use super::{Baton, Handle, LossReason, Period, Session, SessionId, Shared, inheritance};
use crate::Error;
use crate::response::revision;
use crate::retry::Backoff;

/// etcd's maximum lease TTL.
const TTL_MAX: Duration = Duration::from_secs(9_000_000_000);

const LEADER_STOP_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// The options of a [handle](Baton). Start with [`from_env`](Self::from_env) or [`Baton::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct BatonBuilder {
    pub(super) client: Client,
    ttl: Duration,
    margin: Option<Duration>,
    label: Option<String>,
    pub(super) close_timeout: Duration,
    leader_stop_timeout: Option<Duration>,
    grace: Duration,
    pub(super) is_single_session: bool,
    /// The thread on which `client` already runs, for a [sibling](Baton::sibling).
    thread: Option<Thread>,
}

impl Baton {
    /// Returns a builder for a handle with this client's endpoints, options and login. The handle
    /// opens its own connections.
    pub fn builder(client: &Client) -> BatonBuilder {
        BatonBuilder {
            client: client.clone(),
            ttl: Duration::from_millis(DEFAULT_TTL_MS.into()),
            margin: None,
            label: None,
            close_timeout: Duration::from_secs(30),
            leader_stop_timeout: None,
            grace: Duration::ZERO,
            is_single_session: false,
            thread: None,
        }
    }

    /// Returns the label for the leases of this handle.
    pub(crate) fn lease_label(&self) -> Option<String> {
        self.context().options.label.clone()
    }

    /// Returns a builder with this handle's options and thread, for work with its own session.
    pub(crate) fn sibling(&self, ttl: Option<Duration>) -> BatonBuilder {
        let mut builder = self.context().options.clone();
        builder.thread = Some(self.context().thread.clone());
        if let Some(ttl) = ttl {
            // The margin was chosen for another TTL.
            let granted = Duration::from_secs_f64(ttl.min(TTL_MAX).as_secs_f64().ceil());
            let fits = |it: &Duration| (session::margin(granted)..=granted / 2).contains(it);
            (builder.ttl, builder.margin) = (ttl, builder.margin.filter(fits));
        }
        builder
    }
}

impl BatonBuilder {
    /// Returns a [label](Self::label) that identifies this process, such as `alice@web1 pid 4711`.
    /// [`Baton::builder`] sets no label, because storing one takes a write and a permission.
    pub fn process_label() -> String {
        let (user, host) = crate::platform::user_and_host();
        format!("{user}@{host} pid {}", std::process::id())
    }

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

    /// Sets how long [`Baton::shutdown`] waits for running work (default 30 s). A job worker's
    /// longer [grace period](crate::Worker::grace) extends the wait.
    pub fn close_timeout(mut self, timeout: Duration) -> Self {
        self.close_timeout = timeout;
        self
    }

    /// Sets how long a leader may continue after a [shutdown](Baton::shutdown) has fired its loss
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

    /// Makes the handle keep its first session. Its waiters, candidates and workers then fail with
    /// [`Error::Lost`] when that session ends, instead of continuing with a new one.
    pub fn single_session(mut self) -> Self {
        self.is_single_session = true;
        self
    }

    /// Returns the handle, and starts its thread. Sends no request: the first call that needs a
    /// session opens one, and reports a TTL or margin that is out of range.
    ///
    /// # Panics
    /// If the operating system cannot start a thread.
    pub fn build(self) -> Baton {
        Baton::new(self.into_context(), None)
    }

    /// Returns a [single-session](Self::single_session) handle with a session that an earlier
    /// process opened or [detached](Session::detach). The session keeps its TTL. To recover a lock
    /// or leadership that the session still has, request it again.
    ///
    /// If two processes resume a session at once, both hold whatever it holds. Make sure that the
    /// earlier process has ended.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::NoSuchSession`] if there is no such session, and the same as [`Baton::session`].
    pub async fn resume(self, id: SessionId) -> Result<Baton, Error> {
        let context = self.single_session().into_context();
        let session = context.options.clone().adopt(&context, id).await?;
        Ok(Baton::new(context, Some(session)))
    }

    fn into_context(mut self) -> Arc<Context> {
        let thread = self.thread.take().unwrap_or_else(|| {
            let (thread, client) = Thread::start(&self.client);
            self.client = client;
            thread
        });
        Arc::new(Context {
            options: self,
            thread,
            releases: Default::default(),
            workers: watch::Sender::default(),
        })
    }

    /// Opens a new session. After a failure, an empty lease may remain until it expires.
    pub(super) async fn open(mut self, context: &Arc<Context>) -> Result<Session, Error> {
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
            renewal = renewed.ok_or(Error::lost(LossReason::DeadlinePassed))?;
        }
        let client = self.client.clone();
        match self.start(context, id, renewal, marker, incarnation) {
            Ok(session) => Ok(session),
            Err(error) => {
                // If this fails, the empty lease expires.
                let _ = client.revoke(id.0).await;
                Err(error)
            }
        }
    }

    async fn adopt(mut self, context: &Arc<Context>, id: SessionId) -> Result<Session, Error> {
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
        let session = self.start(context, id, renewal, marker, incarnation)?;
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
        context: &Arc<Context>,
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
            context: context.clone(),
            key_numbers: Default::default(),
            withdrawals: tokio::sync::Semaphore::new(WITHDRAWALS_MAX),
            first_keys: Default::default(),
            cycles: Default::default(),
            turns: Lock::default(),
            shutdown: Shutdown::default(),
        });
        let (_alive, dropped) = oneshot::channel();
        let keeper = Keeper {
            shared: shared.clone(),
            ttl: renewal.ttl,
            sent: renewal.sent,
            until,
        };
        shared.spawn(keeper.run(dropped));
        Ok(Session {
            handle: Arc::new(Handle { shared, _alive }),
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
}
