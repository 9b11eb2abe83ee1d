//! [`SessionManager`]: replaces a lost session, and restarts the work that ended with it.

use std::sync::Arc;

use baton_client::Client;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::{Enclosing, LossReason, Session, SessionBuilder};
use crate::deadline::{Deadline, within};
use crate::retry::{Backoff, is_outage};
use crate::{Error, signals};

/// Keeps one session open for a process, and replaces it after a loss. Cheap to clone.
///
/// A [`Session`] ends permanently in an outage that is longer than its TTL, and so do its candidates and job workers. Start them
/// with [`run`](Self::run) to make them outlive any outage. Shard workers, service registrations and group memberships need no
/// manager, because they replace their own leases.
///
/// ```no_run
/// use baton_recipes::{ActiveJob, Error};
///
/// # async fn example() -> Result<(), Error> {
/// let sessions = baton_recipes::connect()?;
/// let worker = sessions.run(|session| async move {
///     let handler = |job: ActiveJob| async move {
///         println!("{:?}", job.payload());
///         Ok::<_, Error>(())
///     };
///     session.queue("mail")?.worker().run(handler, std::future::pending()).await
/// });
/// tokio::pin!(worker);
/// tokio::select! {
///     failed = &mut worker => failed,
///     // The worker ends with `Lost(Closed)` once its handlers have returned.
///     _ = tokio::signal::ctrl_c() => tokio::join!(sessions.shutdown(), worker).0,
/// }
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct SessionManager {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    builder: SessionBuilder,
    state: watch::Sender<State>,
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

    /// Like [`session`](Self::session), but returns at most 1 s after `deadline`. Pass the same
    /// deadline to the [acquisition](crate::Acquire::deadline), to bound both in an outage.
    ///
    /// ```no_run
    /// # use std::time::{Duration, Instant};
    /// # use baton_recipes::{Error, SessionManager};
    /// # async fn example(sessions: SessionManager) -> Result<(), Error> {
    /// let deadline = Instant::now() + Duration::from_secs(5);
    /// let lock = sessions.session_by(deadline).await?.mutex("export").lock();
    /// lock.deadline(deadline).run(async |_| println!("exporting")).await
    /// # }
    /// ```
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
        signals::scope(Box::pin(self.run_until_done(work))).await
    }

    async fn run_until_done<F, T>(&self, mut work: impl FnMut(Session) -> F) -> Result<T, Error>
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
            let is_reported = has_failed && session.is_err();
            let result = match session {
                Ok(session) => work(session).await,
                Err(error) => Err(error),
            };
            match result {
                Err(error) if !is_outage(&error) => return Err(error),
                Err(error) if is_reported => tracing::debug!("cannot open a session: {error}"),
                Err(error) => tracing::warn!("retrying once a session is available: {error}"),
                Ok(done) => return Ok(done),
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
