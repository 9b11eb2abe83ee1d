//! The queue handle: its settings and the state that its clones share.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use baton_client::Client;
use baton_recipes_core::job_queue::policy::DEFAULT_PRIORITY;
use baton_recipes_core::job_queue::{Keys, Policy};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot, watch};

use super::mode::Mode;
use super::new_job::NewJob;
use super::portable;
use super::view::QueueView;
use crate::name::check_segment;
use crate::resource::{Recipe, Resource, explain};
use crate::session::Shared;
use crate::{Baton, Error, LossReason, Name, Session, wall_clock};

/// Maximum estimated size of a request with more than one job.
pub(super) const BYTES_MAX: usize = 1 << 20;

type PushMiddleware = Arc<dyn Fn(&str, NewJob) -> NewJob + Send + Sync>;

/// A priority job queue with at-least-once delivery. Jobs of equal priority are delivered in FIFO order.
///
/// One worker at a time holds a job. If the worker drops it, or its session ends before it [acknowledges](crate::Job::ack) it,
/// the job returns to its old position. A job therefore runs again if its worker dies between the work and the acknowledgement.
/// Writes made with [`Job::ack_with`](crate::Job::ack_with) happen exactly once.
///
/// Cloning is cheap. The session deduplicates retried pushes and expires the claims of a dead worker.
///
/// The handle follows the policy that is stored with the queue. [`attempts`](Self::attempts), [`backoff`](Self::backoff) and
/// [`time_limit`](Self::time_limit) override the policy for this handle and its clones, and [`capacity`](Self::capacity) can
/// lower it.
#[derive(Clone)]
pub struct Queue {
    pub(super) baton: Baton,
    keys: Arc<Keys>,
    /// The state in the most recent session, shared with the clones.
    latest: Arc<Mutex<Option<Arc<Inner>>>>,
    pub(super) overrides: Arc<Policy>,
    middleware: Option<PushMiddleware>,
}

/// A [`Queue`] in one session.
#[derive(Clone)]
pub(super) struct SessionQueue {
    pub(super) inner: Arc<Inner>,
    pub(super) overrides: Arc<Policy>,
    middleware: Option<PushMiddleware>,
    /// Set in the handle of a running [`Worker`](crate::Worker), which isolates suspects and reports outcomes after an outage.
    pub(super) worker: Option<watch::Receiver<Phase>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    /// The grace period: handlers continue, but no job is claimed.
    Draining,
    Stopping,
}

pub(super) struct Inner {
    pub session: Session,
    pub keys: Keys,
    /// The right to use the session's position in the wait queue of idle workers.
    pub turns: Arc<Semaphore>,
    pub mode: Mode,
    pub portable: portable::State,
}

impl fmt::Debug for Queue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Queue")
            .field("name", &self.name())
            .finish_non_exhaustive()
    }
}

impl Baton {
    /// Returns the queue with this name.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the name is empty or contains a `/`.
    pub fn queue(&self, name: impl Into<String>) -> Result<Queue, Error> {
        let name = name.into();
        check_segment("queue name", &name)?;
        Ok(Queue {
            baton: self.clone(),
            keys: Arc::new(Keys::new(&name).expect("the name was validated")),
            latest: Arc::default(),
            overrides: Arc::default(),
            middleware: None,
        })
    }
}

impl Queue {
    /// The priority of a job that specifies none. It leaves room for more urgent and less urgent jobs.
    pub const DEFAULT_PRIORITY: u16 = DEFAULT_PRIORITY;

    /// The queue's name.
    pub fn name(&self) -> &str {
        self.keys.name()
    }

    /// Returns a handle for inspecting and managing this queue.
    pub fn view(&self) -> QueueView {
        QueueView::new(&self.baton, Keys::clone(&self.keys))
    }

    /// Names the queue in an error.
    pub(super) fn explain(&self, error: Error) -> Error {
        name_queue(error, self.baton.client(), self.name())
    }

    /// Sets the maximum number of attempts, after which a job is dead-lettered. The default is that
    /// of the queue's [policy](crate::QueuePolicy::attempts).
    ///
    /// An attempt counts if it [fails](crate::Job::fail), or if its worker dies, loses its session or exceeds the
    /// [time limit](Self::time_limit). Releasing a job does not count.
    #[must_use]
    pub fn attempts(mut self, most: u32) -> Self {
        Arc::make_mut(&mut self.overrides).attempts = Some(most.max(1));
        self
    }

    /// Sets the retry delay of a [failed](crate::Job::fail) job. It starts at `first` and doubles up to `longest`, with
    /// jitter. The defaults are those of the queue's [policy](crate::QueuePolicy::backoff).
    #[must_use]
    pub fn backoff(mut self, first: Duration, longest: Duration) -> Self {
        let overrides = Arc::make_mut(&mut self.overrides);
        overrides.backoff_ms = Some(wall_clock::millis(first));
        overrides.backoff_max_ms = Some(wall_clock::millis(longest));
        self
    }

    /// Sets the time limit. A worker loses a job this long after its last [heartbeat](crate::Job::heartbeat), and the
    /// attempt counts as [failed](crate::Job::fail). The default is that of the queue's policy. Without one, a worker
    /// keeps a job for as long as its session lives. A job's [own limit](crate::NewJob::time_limit) overrides both.
    ///
    /// Baton also enforces the limit, about 2 s later, in case this process is stuck.
    #[must_use]
    #[doc(alias = "visibility_timeout")]
    pub fn time_limit(mut self, limit: Duration) -> Self {
        Arc::make_mut(&mut self.overrides).time_limit_ms = Some(wall_clock::limit_ms(limit));
        self
    }

    /// Rejects a push with [`Error::Full`] if the queue would exceed this many directly pushed
    /// jobs, claimed ones included. A lower capacity in the queue's policy still applies. On etcd
    /// the check is not atomic, so concurrent pushes can exceed the capacity.
    #[must_use]
    pub fn capacity(mut self, most: u64) -> Self {
        Arc::make_mut(&mut self.overrides).capacity = Some(most);
        self
    }

    /// Adds push middleware, which can edit each job that this handle pushes and each follow-up of the jobs that it claims. It
    /// gets the name of the target queue. Middleware runs in the caller's task, in the order in which it was added.
    #[must_use]
    pub fn on_push(
        mut self,
        middleware: impl Fn(&str, NewJob) -> NewJob + Send + Sync + 'static,
    ) -> Self {
        self.middleware = Some(match self.middleware.take() {
            Some(earlier) => Arc::new(move |queue, job| middleware(queue, earlier(queue, job))),
            None => Arc::new(middleware),
        });
        self
    }

    /// Applies the push middleware to a job for this queue.
    pub(super) fn intercept(&self, job: NewJob) -> NewJob {
        intercept(self.middleware.as_ref(), self.name(), job)
    }

    /// Returns the queue in the current session.
    pub(super) async fn bind(&self) -> Result<SessionQueue, Error> {
        self.in_session(self.baton.call_session().await?).await
    }

    /// Cancel safe.
    pub(super) async fn in_session(&self, session: Session) -> Result<SessionQueue, Error> {
        let current = self.latest.lock().clone();
        let inner = match current.filter(|it| it.session.id() == session.id()) {
            Some(inner) => inner,
            None => {
                let (shared, ask) = (session.shared(), || Mode::of(session.client()));
                let mode = Box::pin(shared.retry("read the capabilities", ask)).await?;
                let mut latest = self.latest.lock();
                latest.take_if(|it| it.session.id() != session.id());
                let new = || Arc::new(Inner::new(session, &self.keys, mode));
                latest.get_or_insert_with(new).clone()
            }
        };
        Ok(SessionQueue {
            inner,
            overrides: self.overrides.clone(),
            middleware: self.middleware.clone(),
            worker: None,
        })
    }
}

/// Names the queue in an error of `client`.
pub(super) fn name_queue(error: Error, client: &Client, queue: &str) -> Error {
    explain(error, client, &Resource::new(Recipe::Queue, queue)).naming(queue)
}

fn intercept(middleware: Option<&PushMiddleware>, queue: &str, job: NewJob) -> NewJob {
    match middleware {
        Some(middleware) => middleware(queue, job),
        None => job,
    }
}

impl SessionQueue {
    pub(super) fn name(&self) -> &str {
        self.inner.keys.name()
    }

    /// Applies the push middleware to a follow-up for `queue`.
    pub(super) fn intercept(&self, queue: &str, job: NewJob) -> NewJob {
        intercept(self.middleware.as_ref(), queue, job)
    }

    /// Combines the stored policy with this handle's overrides and the defaults.
    pub(super) fn effective(&self, stored: Policy) -> Policy {
        stored.with_overrides(*self.overrides).with_defaults()
    }

    /// Names the queue in an error.
    pub(super) fn explain(&self, error: Error) -> Error {
        name_queue(error, self.inner.session.client(), self.name())
    }

    /// Resolves when this is the queue of a worker that claims no more jobs.
    pub(super) async fn draining(&self) {
        match self.worker.clone() {
            Some(mut phase) => drop(phase.wait_for(|phase| *phase != Phase::Running).await),
            None => std::future::pending().await,
        }
    }

    /// Runs `work` to completion on the handle's thread, even if the caller is cancelled and its
    /// runtime stays idle. The result is then dropped, which releases its jobs.
    pub(super) async fn detach<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, Error> {
        let (sender, receiver) = oneshot::channel();
        let work = async move { drop(sender.send(work.await)) };
        self.inner.session().spawn(work);
        let closed = |_| Err(Error::lost(LossReason::Closed));
        receiver.await.unwrap_or_else(closed)
    }

    /// Fails unless the server runs the queue, which `feature` needs.
    pub(super) fn require_server(&self, feature: &str) -> Result<(), Error> {
        self.inner.mode.require_server(self.name(), feature)
    }
}

impl Inner {
    fn new(session: Session, keys: &Keys, mode: Mode) -> Self {
        Self {
            turns: session.shared().turns(&Name::from(keys.line())),
            session,
            keys: keys.clone(),
            mode,
            portable: portable::State::default(),
        }
    }

    pub(super) fn session(&self) -> &Shared {
        self.session.shared()
    }
}

pub(super) fn malformed(what: &str) -> Error {
    baton_client::Error::Malformed(what.to_owned()).into()
}
