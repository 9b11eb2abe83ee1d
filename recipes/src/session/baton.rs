//! [`Baton`]: the handle, which replaces a lost session so that its recipes outlive any outage.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use baton_client::Client;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::call_order::CallOrder;
use super::releases::Releases;
use super::thread::Thread;
use super::{BatonBuilder, Enclosing, LossReason, Session};
use crate::Error;
use crate::deadline::within;
use crate::queue::{BatchedPush, PushCoalescer};
use crate::retry::{Backoff, is_outage, is_session_loss};

/// A process's handle to the cluster. Cheap to clone.
///
/// The handle keeps one session open, and replaces it after a loss. Its recipes find the current
/// session in each call, so you can store them for the life of the process. Waiters, candidates and
/// workers continue after any outage.
///
/// The handle owns one thread for its connections, renewals, deadlines and cleanup, so a blocked or
/// idle application runtime neither loses a lock nor delays a loss signal. Application code never
/// runs there. The thread ends with the last recipe, guard and [client](Self::client).
///
/// ```no_run
/// # async fn example() -> Result<(), baton_recipes::Error> {
/// let baton = baton_recipes::connect()?;
/// let worker = baton.queue("mail")?.worker().work(async |job| {
///     println!("{}", std::str::from_utf8(job.payload())?);
///     Ok(())
/// });
/// let stop = async {
///     let _ = tokio::signal::ctrl_c().await;
///     baton.shutdown().await
/// };
/// // The worker returns `Ok` once its handlers have finished.
/// tokio::try_join!(worker, stop)?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Baton {
    inner: Arc<Inner>,
}

struct Inner {
    context: Arc<Context>,
    is_single_session: bool,
    state: watch::Sender<State>,
    /// Orders the pushes of the handle's queues, whichever session they use.
    push_order: CallOrder<BatchedPush>,
    push_coalescer: PushCoalescer,
    _user: watch::Receiver<()>,
}

/// The state that a handle shares with its sessions.
pub(crate) struct Context {
    pub(super) options: BatonBuilder,
    pub(super) thread: Thread,
    pub(crate) releases: Releases,
    /// Each [`ShutdownDelay`] has a receiver.
    pub(super) workers: watch::Sender<()>,
}

/// Background work with its own lease, which a shutdown waits for.
pub(crate) type ShutdownDelay = watch::Receiver<()>;

impl Context {
    pub(crate) fn runtime(&self) -> &Handle {
        &self.thread.runtime
    }

    pub(crate) fn close_timeout(&self) -> Duration {
        self.options.close_timeout
    }

    /// Whether `enclosing` may be the handler of a worker that delays the shutdown.
    pub(super) fn has_worker_in(&self, enclosing: &Enclosing) -> bool {
        !enclosing.is_empty() && !self.workers.is_closed()
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.state.borrow().fmt(f)
    }
}

/// The callers of an attempt to open a session. They are woken in the order of their calls, which a
/// `watch` channel would not keep, so that their pushes stay in order too.
type Opening = mpsc::UnboundedSender<oneshot::Sender<Result<Session, Error>>>;

#[derive(Debug, Default)]
struct State {
    session: Option<Session>,
    /// The attempt in progress, which all callers share.
    opening: Option<Opening>,
    is_closed: bool,
}

impl Session {
    /// Returns a handle whose recipes end with this session.
    pub(crate) fn pinned(&self) -> Baton {
        Baton::new(self.shared().context.clone(), Some(self.clone()))
    }
}

impl Baton {
    /// A handle that starts with a session keeps it.
    pub(super) fn new(context: Arc<Context>, session: Option<Session>) -> Self {
        let inner = Arc::new(Inner {
            is_single_session: context.options.is_single_session || session.is_some(),
            _user: context.thread.handles.subscribe(),
            context,
            state: watch::Sender::new(State {
                session,
                ..State::default()
            }),
            push_order: CallOrder::default(),
            push_coalescer: PushCoalescer::default(),
        });
        Self { inner }
    }

    /// Returns the client, for keys, watches and transactions.
    pub fn client(&self) -> &Client {
        &self.context().options.client
    }

    /// Returns the current session if it is alive, and otherwise opens a new one. Concurrent
    /// callers share one attempt, and its failure. If the session is
    /// [suspended](BatonBuilder::grace), or an error suggests that its lease was revoked, the
    /// call first waits for the cluster's verdict, for at most the client's request timeout.
    /// A [single session](BatonBuilder::single_session) is returned even after it has ended.
    ///
    /// Cancel safe: the attempt continues for the other callers.
    ///
    /// # Errors
    /// [`Error::Lost`] after a shutdown, [`Error::Invalid`] if the TTL or margin is out of range,
    /// [`Error::Client`] if the server rejects the request or cannot be reached.
    pub async fn session(&self) -> Result<Session, Error> {
        let is_usable = |it: &Session| {
            self.inner.is_single_session || it.is_alive() && it.shared().doubted.borrow().is_none()
        };
        if let Some(session) = self.current().filter(is_usable) {
            return Ok(session);
        }
        tokio::select! {
            biased;
            () = self.closed() => {
                // Running work keeps its session during a shutdown.
                self.current().filter(Session::is_alive).ok_or(Error::lost(LossReason::Closed))
            }
            session = self.join_opening() => session,
        }
    }

    /// Ends the handle's work and its session, and releases nothing that is in use. **Drop the
    /// caller's own guards and grants first.**
    ///
    /// 1. Candidates and workers stop. Acquisitions fail with [`LossReason::Closed`], unless they
    ///    are nested in a *run*: a `with` block, a leader callback, or a job or shard handler. A
    ///    leader gets its [loss signal](crate::Grant::lost), and then its
    ///    [stop timeout](BatonBuilder::leader_stop_timeout) to finish.
    /// 2. Once all runs have ended, the remaining guards and grants get the loss signal. Their
    ///    fenced writes still succeed.
    /// 3. Once those are dropped, the lease is revoked. The call waits at most 5 s for that.
    ///
    /// At the [close timeout](BatonBuilder::close_timeout), all work gets the loss signal, and the
    /// call logs a warning and returns. The lease is renewed until that work or the process ends.
    ///
    /// Inside a run, the call returns at once. Dropping the future doesn't stop the shutdown.
    ///
    /// # Errors
    /// [`Error::Client`] if the server refuses to revoke the lease.
    pub async fn shutdown(&self) -> Result<(), Error> {
        self.inner.state.send_modify(|state| state.is_closed = true);
        let (session, enclosing) = (self.current(), Enclosing::current());
        let shared = session.as_ref().map(Session::shared);
        shared.inspect(|it| it.shutdown.begin());
        if self.context().has_worker_in(&enclosing) || shared.is_some_and(|it| it.runs(&enclosing))
        {
            return Ok(());
        }
        let context = self.context();
        let _ = timeout(context.close_timeout(), context.workers.closed()).await;
        match shared {
            Some(shared) => shared.shutdown.outcome().await,
            None => Ok(()),
        }
    }

    /// Resolves when a shutdown has begun. Cancel safe.
    pub async fn closed(&self) {
        let mut state = self.inner.state.subscribe();
        let _ = state.wait_for(|state| state.is_closed).await;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.inner.state.borrow().is_closed
    }

    /// Makes a shutdown wait, and keep the session open, until the result is dropped.
    ///
    /// # Errors
    /// [`Error::Lost`] if the shutdown has begun.
    pub(crate) fn delay_shutdown(&self) -> Result<ShutdownDelay, Error> {
        let delay = self.context().workers.subscribe();
        match self.is_closed() {
            true => Err(Error::lost(LossReason::Closed)),
            false => Ok(delay),
        }
    }

    /// Runs the library's own work on the handle's thread. It must call no application code.
    pub(crate) fn spawn<F>(&self, work: F) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.context().thread.runtime.spawn(work)
    }

    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.inner.context
    }

    /// Returns the most recent session, which may have ended.
    pub(crate) fn current(&self) -> Option<Session> {
        self.inner.state.borrow().session.clone()
    }

    pub(crate) fn push_order(&self) -> &CallOrder<BatchedPush> {
        &self.inner.push_order
    }

    pub(crate) fn push_coalescer(&self) -> &PushCoalescer {
        &self.inner.push_coalescer
    }

    /// Whether both are clones of one handle.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    /// Returns the session for one call. Fails if an enclosing hold is lost first. Cancel safe.
    pub(crate) async fn call_session(&self) -> Result<Session, Error> {
        let enclosing = Enclosing::current();
        tokio::select! {
            biased;
            session = Box::pin(self.session()) => session,
            reason = enclosing.lost() => Err(Error::lost(reason)),
        }
    }

    /// Runs a cancel-safe `wait`. If its session ends, runs it again with the next one, however
    /// long that takes. Fails in an outage only if it cannot open the first session.
    pub(crate) async fn rejoin<F, T>(&self, mut wait: impl FnMut(Session) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let session = self.call_session().await?;
        let is_retried = |error: &Error| self.replaces_session_after(error);
        match wait(session).await {
            Err(error) if is_retried(&error) => Box::pin(self.retry(is_retried, wait)).await,
            result => result,
        }
    }

    /// Runs the cancel-safe `work` of a background role, and retries it through any outage.
    pub(crate) async fn persist<F, T>(&self, work: impl FnMut(Session) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        Box::pin(self.retry(|error| self.outlives(error), work)).await
    }

    /// Whether a candidate or worker continues after this error.
    pub(crate) fn outlives(&self, error: &Error) -> bool {
        !self.inner.is_single_session && is_outage(error) || self.replaces_session_after(error)
    }

    fn replaces_session_after(&self, error: &Error) -> bool {
        match error.loss() {
            _ if self.inner.is_single_session => false,
            // A session is also closed if its keep-alive task panics.
            Some(LossReason::Closed | LossReason::Detached) => !self.is_closed(),
            _ => is_session_loss(error),
        }
    }

    /// Runs `work` with a live session until it succeeds, or fails with an error that is not retried.
    async fn retry<F, T>(
        &self,
        is_retried: impl Fn(&Error) -> bool,
        mut work: impl FnMut(Session) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let enclosing = Enclosing::current();
        let (mut backoff, mut has_failed) = (Backoff::new(), false);
        loop {
            let session = async {
                if has_failed {
                    backoff.pause().await;
                }
                self.session().await
            };
            let session = tokio::select! {
                biased;
                reason = enclosing.lost() => return Err(Error::lost(reason)),
                () = self.closed() => return Err(Error::lost(LossReason::Closed)),
                session = session => session,
            };
            match session {
                Ok(session) => match work(session).await {
                    Err(error) if is_retried(&error) => {
                        tracing::warn!("retrying once a session is available: {error}");
                    }
                    result => return result,
                },
                Err(error) if !is_outage(&error) => return Err(error),
                Err(error) if has_failed => tracing::debug!("cannot open a session: {error}"),
                Err(error) => tracing::warn!("retrying once a session is available: {error}"),
            }
            has_failed = true;
        }
    }

    /// Waits for the attempt in progress, and starts one if there is none.
    async fn join_opening(&self) -> Result<Session, Error> {
        let (reply, response) = oneshot::channel();
        let (new, mut callers) = mpsc::unbounded_channel();
        self.inner.state.send_if_modified(|state| {
            // The task of an attempt ends without a result if it panics.
            state.opening.take_if(|it| it.is_closed());
            let _ = state.opening.get_or_insert(new).send(reply);
            false
        });
        if !callers.is_closed() {
            let baton = self.clone();
            self.spawn(async move {
                let result = baton.replace().await;
                while let Ok(reply) = callers.try_recv() {
                    let _ = reply.send(result.clone());
                }
            });
        }
        response
            .await
            .unwrap_or(Err(Error::lost(LossReason::Closed)))
    }

    async fn replace(&self) -> Result<Session, Error> {
        let mut result = self.current_or_new().await;
        self.inner.state.send_if_modified(|state| {
            state.opening = None;
            match &result {
                _ if state.is_closed => result = Err(Error::lost(LossReason::Closed)),
                Ok(session) => state.session = Some(session.clone()),
                Err(_) => {}
            }
            false
        });
        result
    }

    /// Waits for the verdict on a passed deadline. A renewal can still save the session, and
    /// a shutdown would not reach the work of a replaced one.
    async fn current_or_new(&self) -> Result<Session, Error> {
        if let Some(session) = self.current() {
            if self.inner.is_single_session {
                return Ok(session);
            }
            let client = self.client();
            match within(
                client.request_timeout(),
                client,
                session.shared().verified(),
            )
            .await
            {
                Err(Error::Lost { .. }) => {}
                verdict => return verdict.map(|()| session),
            }
        }
        self.context().options.clone().open(self.context()).await
    }
}

/// Turns the end of a candidate or worker in a shutdown into a success.
pub(crate) fn ok_if_closed(result: Result<(), Error>) -> Result<(), Error> {
    match result {
        Err(error) if error.loss() == Some(LossReason::Closed) => Ok(()),
        result => result,
    }
}
