//! [`Acquire`]: the builder and future that lock, campaign and acquire methods return.

use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use baton_client::BootInstant;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::Span;

use super::attempt::{Attempt, Position};
use super::grant::Grant;
use super::kind::{Kind, public_name};
use super::owner::{Hold, OnEnqueued};
use super::reservation::Reservation;
use super::waiter::Entry;
use crate::deadline::{Deadline, within};
use crate::resource::explain;
use crate::session::Enclosing;
use crate::telemetry::Stage;
use crate::{Baton, Error, LossReason, Name, Session};

/// A request for a lock, permits or a leadership. Await it to get the guard.
///
/// Each request is a waiter of its own in the server's FIFO queue, however many tasks share the
/// session, and has its own fencing token.
///
/// Cancel safe: dropping it, for example on a timeout, leaves no key behind. The cleanup runs in the background.
#[must_use = "does nothing unless awaited"]
pub struct Acquire<G> {
    baton: Baton,
    /// Sorted, without duplicates.
    names: Vec<Name>,
    kind: Kind,
    value: Bytes,
    timeout: Option<Duration>,
    /// The end of the timeout, once that has started.
    deadline: Option<Deadline>,
    max_hold: Option<Duration>,
    /// Shared with the attempts in later sessions.
    on_enqueued: Option<Arc<Mutex<Option<OnEnqueued>>>>,
    /// Replaces the single attempt.
    procedure: Option<Procedure>,
    guard: PhantomData<fn() -> G>,
}

/// The settings of a request for one name, for an acquisition that takes several attempts.
pub(crate) struct Request {
    pub(crate) session: Session,
    pub(crate) name: Name,
    pub(crate) value: Bytes,
    pub(crate) max_hold: Option<Duration>,
    pub(crate) deadline: Option<Deadline>,
    pub(crate) is_try: bool,
}

type Procedure =
    Arc<dyn Fn(Request) -> BoxFuture<'static, Result<Option<Hold>, Error>> + Send + Sync>;

impl<G> std::fmt::Debug for Acquire<G> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Acquire")
            .field("names", &self.names)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

impl<G> Acquire<G> {
    pub(crate) fn new(baton: &Baton, name: &Name, kind: Kind) -> Self {
        Self::all(baton, vec![name.clone()], kind)
    }

    /// Requests all of `names` together. They must be sorted and free of duplicates.
    pub(crate) fn all(baton: &Baton, names: Vec<Name>, kind: Kind) -> Self {
        Self {
            baton: baton.clone(),
            names,
            kind,
            value: Bytes::new(),
            timeout: None,
            deadline: None,
            max_hold: None,
            on_enqueued: None,
            procedure: None,
            guard: PhantomData,
        }
    }

    /// Stops waiting after this time, with [`Error::TimedOut`]. A timeout of zero tries once.
    ///
    /// The timeout includes opening a session. Requests get 1 s more, so a short timeout still acquires a free lock. If the cluster has not
    /// responded by then, the error is [`baton_client::Error::Unavailable`] instead.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        (self.timeout, self.deadline) = (Some(timeout), None);
        self
    }

    /// Like [`timeout`](Self::timeout), for a point in time that several steps can share.
    pub fn deadline(self, deadline: impl Into<Instant>) -> Self {
        self.until(Some(Deadline::at(deadline.into())))
    }

    pub(crate) fn until(mut self, deadline: Option<Deadline>) -> Self {
        (self.timeout, self.deadline) = (deadline.map(|it| it.timeout), deadline);
        self
    }

    /// Limits the hold to this time, counted from the grant. The default is `None`, for no limit. When the time passes, the hold is
    /// lost with [`LossReason::MaxHold`]. One [margin](crate::BatonBuilder::margin) later it is released even if its guard or grant
    /// still exists, so that a hung task cannot block other clients. A time of zero fails the request with [`Error::Invalid`].
    pub fn max_hold(mut self, time: impl Into<Option<Duration>>) -> Self {
        self.max_hold = time.into();
        self
    }

    /// Sets the value of the key, which is visible to anyone who inspects the queue.
    pub fn value(mut self, value: impl AsRef<[u8]>) -> Self {
        self.value = Bytes::copy_from_slice(value.as_ref());
        self
    }

    /// Calls this function after joining the server's queue, before waiting. Costs one read unless the request acquires at once.
    pub fn on_enqueued(mut self, callback: impl FnOnce(Position) + Send + 'static) -> Self {
        self.on_enqueued = Some(Arc::new(Mutex::new(Some(Box::new(callback)))));
        self
    }

    /// Acquires by `procedure`, to which the timeout and the scoped form apply as a whole.
    pub(crate) fn by(mut self, procedure: Procedure) -> Self {
        self.procedure = Some(procedure);
        self
    }

    fn is_candidate(&self) -> bool {
        matches!(self.kind, Kind::Election | Kind::Candidate { .. })
    }

    fn check(&self) -> Result<(), Error> {
        if self.max_hold == Some(Duration::ZERO) {
            return Err(Error::Invalid("max_hold must not be zero".to_owned()));
        }
        self.kind.check(&self.names)
    }

    /// Acquires, runs `body` under the hold, and releases it. The [timeout](Self::timeout) limits
    /// only the wait. If the hold is lost, `body` is dropped at whatever point it has reached.
    ///
    /// ```no_run
    /// # async fn example(baton: baton_recipes::Baton) -> Result<(), baton_recipes::Error> {
    /// let permit = baton.semaphore("exports", 4)?.acquire();
    /// let permit = permit.timeout(std::time::Duration::from_secs(5));
    /// let report = permit.with(async |_| Ok(std::fs::read_to_string("report.csv")?)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// You can drop the future at any time: that drops `body`, and releases in the background.
    /// Either way, work that `body` has started [delays the release](Grant#work-delays-the-release).
    ///
    /// # Errors
    /// [`Error::Lost`] if the hold was lost before `body` had finished or the release finds it
    /// gone, and the errors of the acquisition. A release that could not be confirmed is not an
    /// error, because `body` has finished.
    ///
    /// If `body` fails with an [`Error`], that error is returned. Any other error of `body` is
    /// returned as [`Error::Application`].
    pub async fn with<F, T>(self, body: impl FnOnce(Grant) -> F) -> Result<T, Error>
    where
        F: Future<Output = anyhow::Result<T>>,
    {
        let is_exclusive = !matches!(self.kind, Kind::Read | Kind::Permits(_));
        let locks = if is_exclusive {
            self.names.clone()
        } else {
            Vec::new()
        };
        let hold = Box::pin(self.hold()).await?;
        hold.run(locks, body).await?.map_err(Error::of_application)
    }

    async fn hold(self) -> Result<Hold, Error> {
        let (entry, refused) = match self.timeout {
            Some(Duration::ZERO) => (Entry::IfFree, Error::timed_out()),
            _ => (Entry::Wait, Error::lost(LossReason::Removed)),
        };
        let names = self.names.clone();
        let hold = self.hold_if(entry).await?;
        hold.ok_or_else(|| refused.naming(public_name(&names)))
    }

    /// Acquires only if there is no need to wait.
    pub(crate) async fn hold_if_free(self) -> Result<Option<Hold>, Error> {
        self.hold_if(Entry::IfFree).await
    }

    /// Acquires if the conditions of `entry` hold, and otherwise returns `None`.
    pub(crate) async fn hold_if(self, entry: Entry) -> Result<Option<Hold>, Error> {
        self.check()?;
        let mut operation = self
            .kind
            .observe(Stage::Acquire, &self.names[0], &Span::current());
        let (baton, kind, names) = (self.baton.clone(), self.kind, self.names.clone());
        let result = self.hold_in_time(entry).await;
        let result = result.map_err(|error| {
            explain(error, baton.client(), &kind.resource(&names)).naming(public_name(&names))
        });
        if let Some(operation) = &mut operation {
            operation.outcome = match &result {
                Ok(Some(hold)) => {
                    operation.set_token(hold.grant.token());
                    "ok"
                }
                Ok(None) | Err(Error::TimedOut { .. }) => "busy",
                Err(Error::Lost {
                    reason: LossReason::Closed,
                    ..
                }) => "cancelled",
                Err(Error::Lost { .. }) => "lost",
                Err(_) => "error",
            };
        }
        result
    }

    async fn hold_in_time(mut self, entry: Entry) -> Result<Option<Hold>, Error> {
        self.deadline = self.deadline.or_else(|| self.timeout.map(Deadline::after));
        let (baton, deadline) = (self.baton.clone(), self.deadline);
        let is_try = entry != Entry::Wait;
        let hold = move |session| self.fork().hold_in(session, entry.clone());
        let hold = Box::pin(baton.rejoin(hold));
        let client = baton.client();
        match is_try && deadline.is_none() {
            true => within(client.request_timeout(), client, hold).await,
            false => Deadline::bound(deadline, client, hold).await,
        }
    }

    /// Returns a copy for the attempt in one session.
    fn fork(&self) -> Acquire<Hold> {
        Acquire {
            baton: self.baton.clone(),
            names: self.names.clone(),
            kind: self.kind,
            value: self.value.clone(),
            timeout: self.timeout,
            deadline: self.deadline,
            max_hold: self.max_hold,
            on_enqueued: self.on_enqueued.clone(),
            procedure: self.procedure.clone(),
            guard: PhantomData,
        }
    }

    async fn hold_in(self, session: Session, entry: Entry) -> Result<Option<Hold>, Error> {
        let shared = session.shared().clone();
        if let Some(reason) = shared.lost().now() {
            return Err(Error::lost(reason));
        }
        if entry == Entry::Wait && self.deadline.is_none() {
            Enclosing::current().check_deadlock(shared.id, &self.names)?;
        }
        let is_candidate = self.is_candidate();
        Box::pin(shared.acquire(is_candidate, self.attempt(session, entry))).await
    }

    /// Like [`hold_if`](Self::hold_if), as one step of a [procedure](Self::by).
    pub(crate) async fn attempt(
        self,
        session: Session,
        entry: Entry,
    ) -> Result<Option<Hold>, Error> {
        if let Some(procedure) = self.procedure {
            let request = Request {
                session,
                name: self.names[0].clone(),
                value: self.value,
                max_hold: self.max_hold,
                deadline: self.deadline,
                is_try: entry != Entry::Wait,
            };
            return procedure(request).await;
        }
        let began = BootInstant::now();
        let (shared, waits) = (session.shared(), entry == Entry::Wait);
        let reservation = tokio::select! {
            biased;
            reason = shared.lost() => return Err(Error::lost(reason)),
            reservation = Reservation::take(shared, self.kind, &self.names, waits, self.deadline) => reservation,
        };
        let period = shared.live().await?;
        // A candidate with a priority leads with the key that a handover would create.
        if self.kind == Kind::Election
            && matches!(entry, Entry::If(_))
            && reservation.is_behind_own_session()
        {
            return Ok(None);
        }
        let attempt = Attempt {
            names: self.names,
            kind: self.kind,
            value: self.value,
            entry,
            enqueued: None,
            max_hold: self.max_hold,
            deadline: self.deadline,
            period,
            began,
            parent: Span::current(),
            enclosing: Enclosing::current(),
        };
        let on_enqueued = self.on_enqueued.map(|once| -> OnEnqueued {
            Box::new(move |position| {
                let callback = once.lock().take();
                callback.into_iter().for_each(|callback| callback(position));
            })
        });
        Hold::start(&session, attempt, reservation, on_enqueued).await
    }
}

impl<G: From<Hold> + 'static> IntoFuture for Acquire<G> {
    type Output = Result<G, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { self.hold().await.map(G::from) })
    }
}
