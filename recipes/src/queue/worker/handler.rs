//! The types that a handler and its middleware see.

use std::fmt;
use std::future::pending;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use baton_client::Op;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use crate::hold::Usage;
use crate::queue::handle::Phase;
use crate::queue::{Failed, Job};
use crate::session::Enclosing;
use crate::{Error, LossReason};

/// The job that a [`Worker`](crate::Worker) passes to its handler. It dereferences to the [`Job`], whose outcome the worker reports.
///
/// Move a clone into any task or [`spawn_blocking`](tokio::task::spawn_blocking) that works on the
/// job. The worker keeps the claim, and reports no outcome, until the last clone is gone.
#[derive(Clone, Debug)]
pub struct ActiveJob {
    pub(super) job: Arc<Job>,
    pub(super) phase: watch::Receiver<Phase>,
    /// The work in which the worker runs.
    pub(super) enclosing: Enclosing,
    /// Whether the handler has ended. The worker counts the receivers, so its own copy has none.
    pub(super) has_ended: Option<watch::Receiver<bool>>,
    /// Delays the session's shutdown, and the release of the holds that enclose the worker.
    pub(super) _usage: Usage,
}

/// An async closure or function that [`Worker::work`](crate::Worker::work) can run in several tasks.
/// It is implemented automatically.
#[diagnostic::on_unimplemented(
    note = "each job gets a clone of the handler: write `async move |job| ...`, and keep its state in an `Arc`"
)]
pub trait JobHandler<T>: Clone + Send + Sync + 'static {
    /// The future that handles one job.
    type Future: Future<Output = anyhow::Result<T>> + Send + 'static;

    /// Handles one job.
    fn handle(self, job: ActiveJob) -> Self::Future;
}

// Stable Rust cannot require the future of an `AsyncFn` to be `Send`, but can for an `FnOnce`.
impl<H, F, T> JobHandler<T> for H
where
    H: FnOnce(ActiveJob) -> F + Clone + Send + Sync + 'static,
    F: Future<Output = anyhow::Result<T>> + Send + 'static,
{
    type Future = F;

    fn handle(self, job: ActiveJob) -> F {
        self(job)
    }
}

/// The reason why a handler must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// The worker is shutting down, and the grace period is over.
    Shutdown,
    /// The claim is gone, or a hold that encloses the worker is lost. [`LossReason::Removed`] means that the job was
    /// cancelled or purged, or that another client or the server has ended its attempt.
    Lost(LossReason),
    /// The handler has ended, and its outcome waits for the work that it has left running.
    HandlerEnded,
}

/// The outcome that a handler chooses for its job. `()` converts to [`Ack`](Self::Ack).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Verdict {
    /// See [`Job::ack`].
    Ack,
    /// See [`Job::ack_with`]. The attempt fails if the server rejects the results.
    AckWith(Vec<Op>),
    /// See [`Job::fail`].
    Fail(String),
    /// See [`Job::retry_in`].
    RetryIn(Duration, String),
    /// See [`Job::bury`].
    Bury(String),
    /// See [`Job::release`].
    Release,
    /// See [`Job::postpone`]. The attempt fails on etcd and in a namespace.
    Postpone(Duration),
}

/// The outcome of a job after its handler has ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Settled {
    /// The job was acknowledged.
    Acked,
    /// The attempt was recorded as failed.
    Failed(Failed),
    /// The job was returned to its position, without counting the attempt.
    Released,
    /// The claim was gone or presumed lost, so the handler's result was ignored.
    Lost(LossReason),
    /// The outcome could not be reported. The job may be delivered again.
    Error(Error),
    /// The job was delayed, without counting the attempt.
    Postponed,
}

/// The rest of the [middleware](crate::Worker::middleware) and the handler, for one job. They run when this is awaited. An error is
/// the reason for which the attempt fails.
#[must_use = "the handler does not run until this is awaited"]
pub struct Handling(pub(super) BoxFuture<'static, Result<Verdict, String>>);

impl Future for Handling {
    type Output = Result<Verdict, String>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.0.as_mut().poll(context)
    }
}

impl fmt::Debug for Handling {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handling").finish_non_exhaustive()
    }
}

impl From<()> for Verdict {
    fn from((): ()) -> Self {
        Self::Ack
    }
}

impl Deref for ActiveJob {
    type Target = Job;

    fn deref(&self) -> &Job {
        &self.job
    }
}

impl ActiveJob {
    /// Resolves when the handler must stop. The handler then has the [stop timeout](crate::Worker::stop_timeout) to clean up and return.
    /// Cancel safe.
    pub async fn stopped(&self) -> Stop {
        let mut phase = self.phase.clone();
        let ended = async {
            match self.has_ended.clone() {
                Some(mut has_ended) => drop(has_ended.wait_for(|it| *it).await),
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            reason = self.lost() => Stop::Lost(reason),
            reason = self.enclosing.lost() => Stop::Lost(reason),
            _ = phase.wait_for(|phase| *phase == Phase::Stopping) => Stop::Shutdown,
            () = ended => Stop::HandlerEnded,
        }
    }

    /// Whether [`stopped`](Self::stopped) has resolved. Blocking work polls this.
    pub fn is_stopped(&self) -> bool {
        self.has_ended.as_ref().is_some_and(|it| *it.borrow())
            || self.phase() == Phase::Stopping
            || self.lost().now().is_some()
    }

    pub(super) fn phase(&self) -> Phase {
        if self.enclosing.is_lost() {
            return Phase::Stopping;
        }
        let is_closing = self.claim.queue.inner.session().shutdown.is_closing();
        match *self.phase.borrow() {
            Phase::Running if is_closing => Phase::Draining,
            phase => phase,
        }
    }
}
