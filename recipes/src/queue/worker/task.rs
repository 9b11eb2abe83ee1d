//! The tasks of a running worker. Each claims a job, runs the handler and reports the outcome, until the shutdown.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use tracing::Span;

use super::attempt::Attempt;
use super::handler::{ActiveJob, Handling, Settled, Verdict};
use super::isolation::{Isolation, Slot};
use super::outcome::settle;
use super::sources::Sources;
use crate::hold::Usage;
use crate::queue::Job;
use crate::queue::ack_coalescing::AckCoalescer;
use crate::queue::handle::{Phase, SessionQueue};
use crate::queue::monitor::removal;
use crate::session::{Enclosing, Work};
use crate::task::Task;
use crate::telemetry::{Operation, Stage};
use crate::{Error, LossReason};

/// How long closing the session waits beyond a worker's grace period, so that the worker can release its jobs.
const RELEASE_TIME: Duration = Duration::from_secs(1);

/// Number of abandoned handlers that a worker tolerates, unless its concurrency is higher.
const ABANDONED_MAX: usize = 32;

pub(super) type Observer = Arc<dyn Fn(&Job, &Settled) + Send + Sync>;
pub(super) type Handler = Arc<dyn Fn(ActiveJob) -> Handling + Send + Sync>;

/// The state that a worker's tasks share.
pub(super) struct Tasks {
    pub queue: SessionQueue,
    pub concurrency: usize,
    pub grace: Duration,
    pub stop_timeout: Duration,
    pub observer: Option<Observer>,
    pub handler: Handler,
    pub sources: Sources,
    pub isolation: Isolation,
    pub acks: AckCoalescer,
    pub phase: watch::Receiver<Phase>,
    pub enclosing: Enclosing,
    /// Delays the release of the enclosing holds. The worker's future and its jobs own it.
    pub usages: Weak<Vec<Usage>>,
    /// Number of handlers that have outlived their stop timeout and still run, across sessions.
    pub abandoned: Arc<AtomicUsize>,
}

impl Tasks {
    /// Runs one handler at a time until the shutdown.
    pub(super) async fn work(self: Arc<Self>, slot: usize) -> Result<(), Error> {
        let work = Work {
            name: self.queue.name().into(),
            grace: self.grace.saturating_add(RELEASE_TIME),
            is_guard: false,
        };
        let running = Arc::new(self.queue.inner.session().shutdown.register(work, false)?);
        let mut next = None;
        loop {
            let job = match next.take() {
                Some(job) => job,
                None => tokio::select! {
                    biased;
                    () = self.queue.draining() => return Ok(()),
                    job = self.isolation.claim(slot, || self.sources.pop()) => job?,
                },
            };
            let job = ActiveJob {
                job: Arc::new(job),
                phase: self.phase.clone(),
                enclosing: self.enclosing.clone(),
                has_ended: None,
                _usage: Arc::new((running.clone(), self.usages.upgrade())),
            };
            if job.phase() != Phase::Running {
                return job.report_release().await;
            }
            match job.period.loss() {
                None => {}
                // Dropping the job releases it.
                Some(LossReason::Suspended) => continue,
                Some(reason) => {
                    job.report_release().await?;
                    return Err(Error::lost(reason));
                }
            }
            if job.claim.job.isolated {
                Box::pin(self.run_alone(slot, &job)).await?;
            } else {
                self.isolation
                    .set(slot, Slot::Running(job.job.clone(), Instant::now()));
                next = self.run(&job).await?;
            }
            self.isolation.set(slot, Slot::Claiming);
        }
    }

    /// Runs a suspect in isolation, unless the server takes it back first.
    async fn run_alone(self: &Arc<Self>, slot: usize, job: &ActiveJob) -> Result<(), Error> {
        let alone = async {
            let suspect = self.isolation.enter(slot, &job.job).await;
            // The cancelled claims release their jobs in the background.
            job.claim.queue.inner.session().cleaned_up().await;
            suspect
        };
        let suspect = tokio::select! {
            biased;
            () = self.queue.draining() => return job.report_release().await,
            suspect = alone => suspect,
            // Not `job.lost()`, which would start the job's time limit.
            () = removal(&job.claim) => {
                job.settle();
                return Ok(());
            }
        };
        if !job.claim.start().await? {
            job.settle();
            return Ok(());
        }
        if job.period.loss().is_some() {
            return Ok(());
        }
        tracing::info!(queue = job.queue(), job = %job.id(), "the job is suspected of crashing its workers");
        job.start_time_limit();
        // A handler that blocks its thread must not stop the whole worker.
        let isolation = self.isolation.start(slot, &job.job);
        let _alone = Task::spawn(async move {
            isolation.await;
            drop(suspect);
        });
        tokio::task::yield_now().await;
        self.run(job).await?;
        Ok(())
    }

    /// Runs the handler and reports the outcome. Returns the next job, if the same commit has claimed one.
    async fn run(self: &Arc<Self>, job: &ActiveJob) -> Result<Option<Job>, Error> {
        let operation = Operation::start(Stage::Job, "queue", job.queue(), &Span::none());
        operation.set_token(job.token());
        operation.set_job(job.id());
        let mut attempt = Attempt::start(job, self.handler.clone(), operation.span.clone());
        if !attempt.ends_in_time(job, self.stop_timeout).await {
            return self.abandon(job.clone(), attempt, operation).map(|()| None);
        }
        let verdict = attempt.verdict(job).await;
        let may_claim = job.phase() == Phase::Running
            && self.sources.has_one_queue()
            && !(job.claim.job.isolated || self.isolation.has_suspect());
        let claiming = may_claim.then_some(&self.acks);
        Ok(self.report(job, verdict, claiming, operation).await)
    }

    /// Frees the slot of an attempt whose work does not stop. Its outcome waits for that work.
    ///
    /// # Errors
    /// [`Error::HungHandlers`] if the worker has too many such attempts.
    fn abandon(
        self: &Arc<Self>,
        job: ActiveJob,
        attempt: Attempt,
        operation: Operation,
    ) -> Result<(), Error> {
        let queue = job.queue().to_owned();
        tracing::warn!(queue, job = %job.id(), "abandoning a handler that has not stopped");
        let tasks = self.clone();
        let handlers = self.abandoned.fetch_add(1, Relaxed) + 1;
        tokio::spawn(async move {
            attempt.ended().await;
            tasks.abandoned.fetch_sub(1, Relaxed);
            let verdict = attempt.verdict(&job).await;
            tasks.report(&job, verdict, None, operation).await;
        });
        if handlers <= ABANDONED_MAX.max(self.concurrency) {
            return Ok(());
        }
        // `main` prints its error only after the runtime has waited for the blocked threads.
        let error = Error::HungHandlers { queue, handlers };
        tracing::error!("{error}");
        Err(error)
    }

    async fn report(
        &self,
        job: &ActiveJob,
        verdict: Verdict,
        claiming: Option<&AckCoalescer>,
        mut operation: Operation,
    ) -> Option<Job> {
        let (settled, next) = settle(job, verdict, claiming).await;
        match &settled {
            Settled::Error(error) => {
                tracing::warn!(queue = job.queue(), job = %job.id(), "cannot report the job's outcome: {error}")
            }
            Settled::Lost(reason) => {
                tracing::info!(queue = job.queue(), job = %job.id(), "the job is no longer claimed: {reason}")
            }
            _ => {}
        }
        operation.outcome = match &settled {
            Settled::Acked => "ok",
            Settled::Failed(_) | Settled::Error(_) => "error",
            Settled::Released => "cancelled",
            Settled::Lost(_) => "lost",
            Settled::Postponed => "postponed",
        };
        if let Some(observer) = &self.observer {
            observer(job, &settled);
        }
        next
    }
}
