//! The worker loop: runs a handler for each job, several at a time, and shuts down gracefully.

use std::any::Any;
use std::fmt::{self, Display};
use std::ops::Deref;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use baton_client::pb::RequestOp;
use baton_client::{Op, Outcome};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::ack::request_ops;
use super::ack_coalescing::AckCoalescer;
use super::finish::{Failed, Retry};
use super::handle::Queue;
use super::job::Job;
use super::monitor::WATCH_AFTER;
use crate::session::{Enclosing, Work};
use crate::{Error, LossReason};

/// How long closing the session waits beyond a worker's grace period, so that the worker can release its jobs.
const RELEASE_TIME: Duration = Duration::from_secs(1);

type Observer = Arc<dyn Fn(&Job, &Settled) + Send + Sync>;

/// A long-running worker, created by [`Queue::worker`].
///
/// ```no_run
/// # async fn example(queue: baton_recipes::Queue) -> Result<(), baton_recipes::Error> {
/// let handler = |job: baton_recipes::ActiveJob| async move {
///     println!("{}", std::str::from_utf8(job.payload())?);
///     Ok::<_, std::str::Utf8Error>(())
/// };
/// let shutdown = async { tokio::signal::ctrl_c().await.expect("cannot handle SIGINT") };
/// queue.worker().concurrency(8).run(handler, shutdown).await
/// # }
/// ```
#[derive(Clone)]
#[must_use = "a worker does nothing until it is run"]
pub struct Worker {
    queue: Queue,
    concurrency: usize,
    grace: Duration,
    stop_timeout: Duration,
    observer: Option<Observer>,
    acks: Arc<AckCoalescer>,
}

/// The job that a [`Worker`] passes to its handler. It dereferences to the [`Job`], whose outcome the worker reports.
#[derive(Clone, Debug)]
pub struct ActiveJob {
    job: Arc<Job>,
    phase: watch::Receiver<Phase>,
    /// The work in which the worker runs.
    enclosing: Enclosing,
}

/// The reason why a handler must stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stop {
    /// The worker is shutting down, and the grace period is over.
    Shutdown,
    /// The claim is gone, or a hold that encloses the worker is lost. [`LossReason::Removed`] means that the job was
    /// cancelled or purged.
    Lost(LossReason),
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
    /// The claim was gone, so the handler's result was ignored.
    Lost(LossReason),
    /// The outcome could not be reported. The job may be delivered again.
    Error(Error),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// The grace period: handlers continue, but no job is claimed.
    Draining,
    Stopping,
}

/// Stops the handlers when it is dropped.
struct Control(watch::Sender<Phase>);

impl Drop for Control {
    fn drop(&mut self) {
        self.0.send_replace(Phase::Stopping);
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
    /// Resolves when the handler must stop. The handler then has the [stop timeout](Worker::stop_timeout) to clean up and return.
    /// Cancel safe.
    pub async fn stopped(&self) -> Stop {
        let mut phase = self.phase.clone();
        tokio::select! {
            biased;
            reason = self.lost() => Stop::Lost(reason),
            reason = self.enclosing.lost() => Stop::Lost(reason),
            _ = phase.wait_for(|phase| *phase == Phase::Stopping) => Stop::Shutdown,
        }
    }

    fn phase(&self) -> Phase {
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

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("queue", &self.queue)
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}

impl Queue {
    /// Returns a worker that claims jobs with this handle's session and settings.
    pub fn worker(&self) -> Worker {
        Worker {
            queue: self.clone(),
            concurrency: 1,
            grace: Duration::from_secs(25),
            stop_timeout: Duration::from_secs(2),
            observer: None,
            acks: Arc::default(),
        }
    }
}

impl Worker {
    /// Sets how many handlers run at a time, each in its own task. The default is 1.
    pub fn concurrency(mut self, handlers: usize) -> Self {
        self.concurrency = handlers;
        self
    }

    /// Sets how long running handlers may continue after a shutdown has begun. The default is 25 s.
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Sets how long a handler may continue once it has been [told to stop](ActiveJob::stopped). Its future is then dropped. The
    /// default is 2 s.
    pub fn stop_timeout(mut self, limit: Duration) -> Self {
        self.stop_timeout = limit;
        self
    }

    /// Calls `observer` with the outcome of each job, for logs and metrics.
    pub fn on_settled(mut self, observer: impl Fn(&Job, &Settled) + Send + Sync + 'static) -> Self {
        self.observer = Some(Arc::new(observer));
        self
    }

    /// Runs `handler` for each job until `shutdown` resolves. `Ok(())` acknowledges the job, and an error or a panic
    /// [fails](Job::fail) it. For other outcomes, return a [`Verdict`].
    ///
    /// On shutdown, the worker stops claiming and waits for its handlers. After the [grace period](Self::grace), it
    /// [stops](ActiveJob::stopped) the remaining ones. Unless such a handler still succeeds, its job is released, which does not
    /// count as an attempt. A job is never released while its handler runs.
    ///
    /// [Closing](crate::Session::close) the session also begins a shutdown. Dropping the future shuts down in the background,
    /// without a grace period.
    ///
    /// The worker ends with its session. To outlive any outage, run it in [`SessionManager::run`](crate::SessionManager::run).
    ///
    /// # Errors
    /// [`Error::Invalid`] if the concurrency is 0. Otherwise the same as [`Queue::pop`], after a shutdown.
    pub async fn run<H, F, T, E>(
        self,
        handler: H,
        shutdown: impl Future<Output = ()>,
    ) -> Result<(), Error>
    where
        H: Fn(ActiveJob) -> F + Send + Sync + 'static,
        F: Future<Output = Result<T, E>> + Send + 'static,
        T: Into<Verdict>,
        E: Display,
    {
        if self.concurrency == 0 {
            return Err(Error::Invalid(
                "worker concurrency must be at least 1, got 0".to_owned(),
            ));
        }
        let handler = Arc::new(move |job| {
            handler(job).map(|result| result.map(Into::into).map_err(|error| format!("{error:#}")))
        });
        let enclosing = Enclosing::current();
        enclosing.check()?;
        let control = Control(watch::Sender::new(Phase::Running));
        let spawn = |_| {
            let (worker, handler, phase) = (self.clone(), handler.clone(), control.0.subscribe());
            let enclosing = enclosing.clone();
            tokio::spawn(async move { worker.work(&*handler, phase, enclosing).await }).map(joined)
        };
        let mut tasks: FuturesUnordered<_> = (0..self.concurrency).map(spawn).collect();
        let mut result = tokio::select! {
            biased;
            () = shutdown => Ok(()),
            error = self.queue.inner.session().interrupted(&enclosing, true) => Err(error),
            Some(failed) = tasks.next() => failed,
        };
        control.0.send_replace(Phase::Draining);
        let mut control = Some(control);
        let drained = async {
            while let Some(ended) = tasks.next().await {
                if result.is_ok() {
                    result = ended;
                }
            }
        };
        let mut drained = Box::pin(drained);
        if timeout(self.grace, &mut drained).await.is_err() {
            control.take();
            drained.as_mut().await;
        }
        drop(drained);
        self.queue.inner.session().cleaned_up().await;
        result.and(enclosing.check())
    }

    /// Runs one handler at a time until the shutdown.
    async fn work<F>(
        &self,
        handler: &impl Fn(ActiveJob) -> F,
        mut phase: watch::Receiver<Phase>,
        enclosing: Enclosing,
    ) -> Result<(), Error>
    where
        F: Future<Output = Result<Verdict, String>>,
    {
        let work = Work {
            name: self.queue.name().into(),
            token: None,
            grace: self.grace.saturating_add(RELEASE_TIME),
        };
        let session = self.queue.inner.session();
        let _running = session.shutdown.register(work, false)?;
        let mut next = None;
        loop {
            let job = match next {
                Some(job) => job,
                None => tokio::select! {
                    biased;
                    _ = phase.wait_for(|phase| *phase != Phase::Running) => return Ok(()),
                    job = self.queue.pop() => job?,
                },
            };
            let (job, phase) = (Arc::new(job), phase.clone());
            let job = ActiveJob {
                job,
                phase,
                enclosing: enclosing.clone(),
            };
            if job.phase() != Phase::Running {
                return job.report_release().await;
            }
            let handled = self.handle(handler, &job);
            let verdict = enclosing
                .clone()
                .enclose(job.job.clone(), None, handled)
                .await;
            let settled;
            (settled, next) = self.settle(&job, verdict).await;
            if let Settled::Error(error) = &settled {
                tracing::warn!(queue = self.queue.name(), job = %job.id(), "cannot report the job's outcome: {error}");
            }
            if let Some(observer) = &self.observer {
                observer(&job, &settled);
            }
        }
    }

    async fn handle<F>(&self, handler: &impl Fn(ActiveJob) -> F, job: &ActiveJob) -> Verdict
    where
        F: Future<Output = Result<Verdict, String>>,
    {
        let handled = AssertUnwindSafe(async { handler(job.clone()).await }).catch_unwind();
        let overdue = async {
            // A short job then needs no monitor.
            sleep(WATCH_AFTER).await;
            job.stopped().await;
            sleep(self.stop_timeout).await;
        };
        tokio::select! {
            biased;
            handled = handled => match handled {
                Ok(Ok(verdict)) => verdict,
                // The error most likely says that the handler was interrupted.
                Ok(Err(_)) if job.phase() == Phase::Stopping => Verdict::Release,
                Ok(Err(reason)) => Verdict::Fail(reason),
                Err(panic) => Verdict::Fail(format!("the handler panicked: {}", message(&*panic))),
            },
            () = overdue => Verdict::Release,
        }
    }

    /// Reports the verdict. Returns the next job too, if the same commit has claimed one.
    async fn settle(&self, job: &ActiveJob, verdict: Verdict) -> (Settled, Option<Job>) {
        if let Some(reason) = job.loss() {
            return (Settled::Lost(reason), None);
        }
        let mut next = None;
        let verdict = match job.enclosing.is_lost() {
            true => Verdict::Release,
            false => verdict,
        };
        let settled = match verdict {
            Verdict::Ack => self.ack(job, Vec::new(), &mut next).await,
            Verdict::AckWith(results) => self.ack(job, request_ops(results), &mut next).await,
            Verdict::Fail(reason) => fail(job, &reason, Retry::ByPolicy).await,
            Verdict::RetryIn(delay, reason) => fail(job, &reason, Retry::After(delay)).await,
            Verdict::Bury(reason) => fail(job, &reason, Retry::Never).await,
            Verdict::Release => job.report_release().await.map(|()| Settled::Released),
        };
        let settled = settled.unwrap_or_else(|error| match error {
            Error::Lost(reason) => Settled::Lost(reason),
            Error::Stale { .. } => Settled::Lost(job.loss().unwrap_or(LossReason::Removed)),
            error => Settled::Error(error),
        });
        (settled, next)
    }

    async fn ack(
        &self,
        job: &ActiveJob,
        results: Vec<RequestOp>,
        next: &mut Option<Job>,
    ) -> Result<Settled, Error> {
        let is_refused = |error: &Error| {
            matches!(error, Error::Client(_)) && error.outcome() == Outcome::NotDone
        };
        let mut claim = usize::from(job.phase() == Phase::Running);
        loop {
            let acked = match claim > 0 && results.is_empty() {
                true => {
                    self.acks
                        .ack_and_try_pop(&self.queue, job.job.clone())
                        .await
                }
                false => job
                    .report_success(results.clone(), claim)
                    .await
                    .map(|(_, next)| next),
            };
            match acked {
                Ok(claimed) => {
                    *next = claimed;
                    return Ok(Settled::Acked);
                }
                // The refusal may concern the claim, or another job of the batch.
                Err(error) if is_refused(&error) && claim > 0 => claim = 0,
                // A released job would be delivered and refused again at once, forever.
                Err(error) if is_refused(&error) => {
                    let reason = format!("the acknowledgement was refused: {error}");
                    return fail(job, &reason, Retry::ByPolicy).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}

async fn fail(job: &Job, reason: &str, retry: Retry) -> Result<Settled, Error> {
    job.report_failure(reason, retry).await.map(Settled::Failed)
}

/// Propagates a panic of the observer.
fn joined(task: Result<Result<(), Error>, tokio::task::JoinError>) -> Result<(), Error> {
    task.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        // The runtime is shutting down.
        Err(_) => Err(Error::Lost(LossReason::Closed)),
    })
}

fn message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no message")
}
