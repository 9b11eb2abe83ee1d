//! [`SessionManager`]: the handle that replaces a lost session, so that its recipes outlive any
//! outage.

use std::fmt;
use std::sync::Arc;

use baton_client::Client;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::call_order::CallOrder;
use super::{Enclosing, LossReason, Session, SessionBuilder};
use crate::deadline::{Deadline, within};
use crate::queue::BatchedPush;
use crate::retry::{Backoff, is_outage};
use crate::{Error, signals};

/// The handle that [`connect`](crate::connect) returns.
pub type Baton = SessionManager;

/// A process's handle to the cluster, also named [`Baton`]. Cheap to clone.
///
/// The handle keeps one session open, and replaces it after a loss. Its recipes find the current
/// session in each call, so you can store them for the life of the process. Waiters, candidates and
/// workers continue after any outage.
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
pub struct SessionManager {
    inner: Arc<Inner>,
}

struct Inner {
    builder: SessionBuilder,
    state: watch::Sender<State>,
    /// Orders the pushes of the handle's queues, whichever session they use.
    push_order: CallOrder<BatchedPush>,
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

impl SessionManager {
    /// Returns a manager that opens its sessions with `builder`. Sends no request.
    pub fn new(builder: SessionBuilder) -> Self {
        let inner = Arc::new(Inner {
            builder,
            state: watch::Sender::default(),
            push_order: CallOrder::default(),
        });
        Self { inner }
    }

    /// Returns the client, for keys, watches and the recipes that need no session.
    pub fn client(&self) -> &Client {
        &self.inner.builder.client
    }

    /// Returns the options of its sessions, for a [shard worker](crate::ShardWorker::session).
    pub fn builder(&self) -> SessionBuilder {
        self.inner.builder.clone()
    }

    /// Returns the most recent session, which may have ended, or `None` before the first one. Sends no request.
    pub fn current(&self) -> Option<Session> {
        self.inner.state.borrow().session.clone()
    }

    /// Returns the current session if it is alive, and otherwise opens a new one. Concurrent
    /// callers share one attempt, and its failure. If the session is
    /// [suspended](SessionBuilder::grace), or an error suggests that its lease was revoked, the
    /// call first waits for the cluster's verdict, for at most the client's request timeout.
    ///
    /// Cancel safe: the attempt continues for the other callers.
    ///
    /// # Errors
    /// [`Error::Lost`] once the manager is closed and its session has ended, and the same as [`SessionBuilder::open`].
    pub async fn session(&self) -> Result<Session, Error> {
        let is_usable = |it: &Session| it.is_alive() && it.shared().doubted.borrow().is_none();
        if let Some(session) = self.current().filter(is_usable) {
            return Ok(session);
        }
        tokio::select! {
            biased;
            () = self.closed() => {
                // Running work keeps its session during a shutdown.
                self.current().filter(Session::is_alive).ok_or(Error::Lost(LossReason::Closed))
            }
            session = self.join_opening() => session,
        }
    }

    /// Like [`session`](Self::session), but returns at most 1 s after `deadline`. The
    /// [timeout](crate::Acquire::timeout) of the handle's own recipes includes this step.
    ///
    /// # Errors
    /// As [`session`](Self::session), and [`Error::Client`] if there is no session in time.
    pub async fn session_by(&self, deadline: impl Into<Instant>) -> Result<Session, Error> {
        let deadline = Deadline::at(deadline.into());
        Deadline::bound(Some(deadline), self.client(), self.session()).await
    }

    /// Runs `work` with a live session, and runs it again whenever it fails because its session
    /// expired, was suspended or was revoked, or with a transient client error. Waits for as long
    /// as the cluster is unreachable. Any other result of `work` is returned.
    ///
    /// The handle's own recipes do not need this.
    ///
    /// `work` is never cancelled, so it must end when its session does, as [`Election::lead`](crate::Election::lead) and
    /// [`Worker::run`](crate::Worker::run) do. Return the application's own errors inside `T`. Dropping the future drops `work`.
    ///
    /// If `work` has called [`run_until_signal`](crate::Worker::run_until_signal), a signal during
    /// an outage ends the wait with [`LossReason::Closed`].
    ///
    /// # Errors
    /// [`Error::Lost`] if the manager is closed or an enclosing hold is lost, and the permanent errors of `work` and of
    /// [`SessionBuilder::open`].
    pub async fn run<F, T>(&self, work: impl FnMut(Session) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        self.retry(is_outage, work).await
    }

    /// Like [`run`](Self::run), but `is_retried` decides which errors of `work` are retried.
    pub(super) async fn retry<F, T>(
        &self,
        is_retried: impl Fn(&Error) -> bool,
        work: impl FnMut(Session) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        signals::scope(Box::pin(self.run_until_done(is_retried, work))).await
    }

    async fn run_until_done<F, T>(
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
                reason = enclosing.lost() => return Err(Error::Lost(reason)),
                () = self.closed() => return Err(Error::Lost(LossReason::Closed)),
                () = signals::received() => return Err(Error::Lost(LossReason::Closed)),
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

    /// [Shuts down](Session::shutdown) the current session, which stops its candidates and workers,
    /// and opens no other.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// As [`Session::close`].
    pub async fn shutdown(&self) -> Result<(), Error> {
        match self.mark_closed() {
            Some(session) => session.shutdown().await,
            None => Ok(()),
        }
    }

    /// Like [`shutdown`](Self::shutdown), but [releases guards](Session::close) that are in use.
    ///
    /// Dropping the future doesn't stop this.
    ///
    /// # Errors
    /// As [`Session::close`].
    pub async fn close(&self) -> Result<(), Error> {
        match self.mark_closed() {
            Some(session) => session.close().await,
            None => Ok(()),
        }
    }

    pub(super) fn push_order(&self) -> &CallOrder<BatchedPush> {
        &self.inner.push_order
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.inner.state.borrow().is_closed
    }

    fn mark_closed(&self) -> Option<Session> {
        self.inner.state.send_modify(|state| state.is_closed = true);
        self.current()
    }

    /// Resolves when a shutdown has begun. It can stop work that has its own lease, such as a shard
    /// worker. Cancel safe.
    pub async fn closed(&self) {
        let mut state = self.inner.state.subscribe();
        let _ = state.wait_for(|state| state.is_closed).await;
    }

    /// Waits for the attempt in progress, and starts one if there is none.
    async fn join_opening(&self) -> Result<Session, Error> {
        let (reply, response) = oneshot::channel();
        let (new, mut callers) = mpsc::unbounded_channel();
        self.inner.state.send_if_modified(|state| {
            // The task of an attempt ends without a result if its runtime shuts down.
            state.opening.take_if(|it| it.is_closed());
            let _ = state.opening.get_or_insert(new).send(reply);
            false
        });
        if !callers.is_closed() {
            let manager = self.clone();
            tokio::spawn(async move {
                let result = manager.replace().await;
                while let Ok(reply) = callers.try_recv() {
                    let _ = reply.send(result.clone());
                }
            });
        }
        response
            .await
            .unwrap_or(Err(Error::Lost(LossReason::Closed)))
    }

    async fn replace(&self) -> Result<Session, Error> {
        let mut result = self.current_or_new().await;
        self.inner.state.send_if_modified(|state| {
            state.opening = None;
            match &result {
                _ if state.is_closed => result = Err(Error::Lost(LossReason::Closed)),
                Ok(session) => state.session = Some(session.clone()),
                Err(_) => {}
            }
            false
        });
        result
    }

    /// Waits for the verdict on a passed deadline. A renewal can still save the session, and
    /// `close` would not reach the work of a replaced one.
    async fn current_or_new(&self) -> Result<Session, Error> {
        if let Some(session) = self.current() {
            let client = self.client();
            match within(
                client.request_timeout(),
                client,
                session.shared().verified(),
            )
            .await
            {
                Err(Error::Lost(_)) => {}
                verdict => return verdict.map(|()| session),
            }
        }
        self.builder().open().await
    }
}
