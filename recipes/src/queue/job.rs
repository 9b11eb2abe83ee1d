//! A claimed job: its RAII guard, its progress and its outcomes other than the acknowledgement.

use std::collections::BTreeMap;
use std::fmt;
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use baton_client::v1;
use baton_recipes_core::job_queue::policy::{ERROR_MAX, OUTPUT_BYTES_MAX};
use baton_recipes_core::job_queue::shorten_stack_trace;
use bytes::Bytes;
use serde::Deserialize;
use tokio::sync::watch;

use super::batch::BatchOutcome;
use super::claim::{Claim, Failed, Retry};
use super::effects::inherit_trace;
use super::id::JobId;
use super::monitor::Monitor;
use super::new_job::NewJob;
use super::rpc::is_stale;
use crate::name::check_segment;
use crate::session::{Period, Running};
use crate::{Error, Fence, LossReason, Lost, Token};

/// Minimum time between two writes of a job's progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// A job that this worker has claimed. The claim lasts until the worker reports an outcome or releases the job, the job is
/// cancelled, or the session ends.
///
/// Dropping the job returns it to its old position, in the background, without counting the attempt. If a panic drops the job, the
/// attempt [fails](Self::fail) instead. Like a lock, the claim has a fencing token and is only guaranteed until the session's
/// deadline.
#[must_use = "the job returns to its queue when this is dropped"]
pub struct Job {
    pub(super) claim: Arc<Claim>,
    /// A suspension loses the job for good.
    pub(super) period: Arc<Period>,
    /// Built on first use, like `monitor`, because most jobs need neither.
    fence: OnceLock<Box<Fence>>,
    monitor: OnceLock<Monitor>,
    progress: OnceLock<watch::Sender<v1::JobProgress>>,
    /// Whether an outcome has been reported, so that nothing is left to release.
    is_settled: AtomicBool,
    /// `None` in a worker, whose tasks are running work already.
    _in_use: Option<Running>,
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("queue", &self.claim.queue.name())
            .field("id", &format_args!("{}", self.id()))
            .field("token", &self.token())
            .finish_non_exhaustive()
    }
}

impl Job {
    /// Maximum size of a job's [output](Self::set_output).
    pub const OUTPUT_BYTES_MAX: usize = OUTPUT_BYTES_MAX;

    pub(super) fn new(claim: Claim) -> Self {
        let queue = &claim.queue;
        queue.inner.session().seen.raise(claim.token.revision());
        let register = || {
            queue
                .inner
                .session()
                .shutdown
                .register_guard(queue.name().into())
        };
        let job = Self {
            _in_use: queue.worker.is_none().then(register).flatten(),
            period: queue.inner.session().period(),
            claim: Arc::new(claim),
            fence: OnceLock::new(),
            monitor: OnceLock::new(),
            progress: OnceLock::new(),
            is_settled: AtomicBool::new(false),
        };
        if !job.claim.job.isolated {
            job.start_time_limit();
        }
        job
    }

    pub(super) fn start_time_limit(&self) {
        if self.time_limit().is_some() {
            self.monitor();
        }
    }

    fn monitor(&self) -> &Monitor {
        let start = || {
            Monitor::start(
                &self.claim,
                self.is_settled.load(Relaxed),
                self.period.clone(),
            )
        };
        self.monitor.get_or_init(start)
    }

    /// The job's id, which stays the same across deliveries.
    pub fn id(&self) -> &JobId {
        &self.claim.id
    }

    /// The job's payload.
    pub fn payload(&self) -> &Bytes {
        &self.claim.payload
    }

    /// Decodes the payload as UTF-8, without a leading byte order mark.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the payload is not valid UTF-8.
    pub fn text(&self) -> Result<&str, Error> {
        let text = str::from_utf8(self.payload()).map_err(|error| self.undecodable(&error))?;
        Ok(text.strip_prefix('\u{feff}').unwrap_or(text))
    }

    /// Parses the payload's [text](Self::text) as JSON.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the payload is not valid UTF-8, or not a `T`.
    pub fn json<'a, T: Deserialize<'a>>(&'a self) -> Result<T, Error> {
        serde_json::from_str(self.text()?).map_err(|error| self.undecodable(&error))
    }

    fn undecodable(&self, error: &dyn fmt::Display) -> Error {
        let (id, queue) = (self.id(), self.queue());
        Error::Invalid(format!(
            "cannot decode the payload of job {id} of queue {queue:?}: {error}"
        ))
    }

    /// The name of the job's queue.
    pub fn queue(&self) -> &str {
        self.claim.queue.name()
    }

    /// The job's [headers](crate::NewJob::header).
    pub fn headers(&self) -> &BTreeMap<String, String> {
        &self.claim.job.headers
    }

    /// The maximum number of attempts: the job's own, or else that of the handle or of the queue's policy.
    /// `None` means unlimited.
    pub fn max_attempts(&self) -> Option<u32> {
        Some(self.claim.job.max_attempts).filter(|max| *max > 0)
    }

    /// When the job was pushed. See [`JobId::enqueued`]. For the job of a schedule, this is the time of its tick, however late
    /// the job runs.
    #[doc(alias = "tick")]
    pub fn enqueued(&self) -> Option<SystemTime> {
        self.id().enqueued()
    }

    /// The fencing token, which is greater than that of every earlier claim on this job.
    pub fn token(&self) -> Token {
        self.claim.token
    }

    /// The claim, for use as a condition in your own transactions or in other services.
    pub fn fence(&self) -> &Fence {
        self.fence.get_or_init(|| Box::new(self.claim.fence()))
    }

    /// The number of this attempt, from 1. Failures count, and so do claims that ended without an outcome.
    pub fn attempt(&self) -> u32 {
        self.claim.job.attempt
    }

    /// The reason for the last failure, if any.
    pub fn last_error(&self) -> Option<&str> {
        non_empty(&self.claim.job.last_error)
    }

    /// The job's [group](crate::NewJob::group), if it has one.
    pub fn group(&self) -> Option<&str> {
        non_empty(&self.claim.job.group)
    }

    /// The job's [deduplication key](crate::NewJob::key), if it has one.
    pub fn key(&self) -> Option<&str> {
        non_empty(&self.claim.job.key)
    }

    /// The job's [tenant](crate::NewJob::tenant), if any.
    pub fn tenant(&self) -> Option<&str> {
        non_empty(&self.claim.job.tenant)
    }

    /// The set that the job is a [part of](crate::NewJob::part_of), if any.
    pub fn part_of(&self) -> Option<&str> {
        non_empty(&self.claim.job.part_of)
    }

    /// The set that the job runs [after](crate::NewJob::after), if any.
    pub fn after(&self) -> Option<&str> {
        non_empty(&self.claim.job.after)
    }

    /// For a job that has waited for a set, the state of the parts at the end of the wait.
    pub fn batch(&self) -> Option<BatchOutcome> {
        self.claim.job.batch.map(BatchOutcome::from_proto)
    }

    /// Whether the claim is still guaranteed, judging by the local clock and past renewals. Sends no request.
    pub fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// How much longer the claim is guaranteed without another session renewal or heartbeat, unless the job is cancelled.
    pub fn remaining(&self) -> Duration {
        if self.loss().is_some() {
            return Duration::ZERO;
        }
        let session = self.period.remaining();
        self.time_left().map_or(session, |left| left.min(session))
    }

    /// The time limit of this claim: the job's [own](crate::NewJob::time_limit), or else that of the
    /// [handle](crate::Queue::time_limit) or of the queue's policy.
    #[doc(alias = "visibility_timeout")]
    pub fn time_limit(&self) -> Option<Duration> {
        self.claim.time_limit()
    }

    /// The time until the [time limit](Self::time_limit) expires, or `None` if there is none. It follows
    /// `batonctl queue extend`.
    pub fn time_left(&self) -> Option<Duration> {
        self.monitor.get()?.time_left()
    }

    /// Resolves the next time that a heartbeat or an operator moves the end of the [time limit](Self::time_left).
    ///
    /// Cancel safe.
    pub async fn time_left_changed(&self) {
        match self.monitor.get().and_then(Monitor::timer) {
            Some(timer) => timer.changed().await,
            None => pending().await,
        }
    }

    /// Resolves when the session ends, the [time limit](Self::time_limit) expires, or the job is cancelled or purged
    /// ([`LossReason::Removed`]). Stop working on the job then.
    pub fn lost(&self) -> Lost {
        let (monitor, session) = (self.monitor(), self.period.lost());
        // The monitor's task may not have seen the end of the session yet.
        match monitor.loss().is_none() && session.now().is_some() {
            true => session,
            false => monitor.lost(),
        }
    }

    /// The reason for which the claim is known to be lost.
    pub(super) fn loss(&self) -> Option<LossReason> {
        let own = self.monitor.get().and_then(Monitor::loss);
        own.or_else(|| self.period.lost().now())
    }

    /// Restarts the [time limit](Self::time_limit), if there is one. This does not block. If the server enforces the
    /// timeout, a background task extends it there, about twice per timeout.
    ///
    /// # Errors
    /// [`Error::Lost`] if the job is already lost.
    pub fn heartbeat(&self) -> Result<(), Error> {
        if let Some(reason) = self.loss() {
            return Err(Error::lost(reason).naming(self.queue()));
        }
        match self.monitor.get().and_then(Monitor::timer) {
            Some(timer) if !timer.restart() => {
                Err(Error::lost(LossReason::TimeLimit).naming(self.queue()))
            }
            _ => Ok(()),
        }
    }

    /// Sets the output that the acknowledgement stores, and that [`Queue::wait`](crate::Queue::wait) returns. The server drops it
    /// unless the queue [retains](crate::QueuePolicy::completed_retention) completed jobs. Sends no request.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the output exceeds 64 KiB. [`Error::Client`] on etcd and in a
    /// namespace.
    pub fn set_output(&self, output: impl AsRef<[u8]>) -> Result<(), Error> {
        let output = output.as_ref();
        self.claim.queue.require_server("a job's output")?;
        if output.len() > OUTPUT_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "the job's output has {} bytes, but may have at most {OUTPUT_BYTES_MAX}: store it elsewhere, and output a reference",
                output.len()
            )));
        }
        self.claim.effects.lock().output = Some(Bytes::copy_from_slice(output));
        Ok(())
    }

    /// Adds a follow-up: a job that is pushed to `queue` atomically with this job's acknowledgement, and thus exactly once. Nothing
    /// is pushed if the attempt fails or the claim is lost. Sends no request.
    ///
    /// The [push middleware](crate::Queue::on_push) of the claiming handle applies. The follow-up inherits the headers
    /// `traceparent`, `tracestate` and `baggage` unless it has its own.
    ///
    /// No capacity or quota refuses a follow-up. While its queue is full, the cluster
    /// [holds back](crate::QueueStatus::held_back_by) this tenant's jobs in this queue instead.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the follow-up is invalid, or beyond 1000 follow-ups or 1 MiB in total.
    /// [`Error::Client`] on etcd and in a namespace.
    pub fn then_push(&self, queue: &str, job: impl Into<NewJob>) -> Result<(), Error> {
        self.then_push_all(queue, vec![job.into()])
    }

    pub(super) fn then_push_all(&self, queue: &str, jobs: Vec<NewJob>) -> Result<(), Error> {
        self.claim.queue.require_server("follow-ups")?;
        check_segment("queue name", queue)?;
        let prepare = |job| inherit_trace(self.claim.queue.intercept(queue, job), self.headers());
        let jobs: Vec<_> = jobs.into_iter().map(prepare).collect();
        jobs.iter().try_for_each(NewJob::validate)?;
        self.claim.effects.lock().add(queue, jobs)
    }

    /// Sets the stack trace that a failure of this attempt records, such as `format!("{error:?}")` of an `anyhow::Error`. Above
    /// 4 KiB, its middle is omitted. It is not kept on etcd or in a namespace.
    pub fn set_stack_trace(&self, trace: impl Into<String>) {
        self.claim.effects.lock().stack_trace = shorten_stack_trace(trace.into());
    }

    /// Reports the job's progress, from 0 to 100 percent, for [`JobInfo::progress`](crate::JobInfo::progress). A background task
    /// writes the latest value about once a second, and logs an error instead of returning it.
    pub fn report_progress(&self, percent: u32, message: impl AsRef<str>) {
        let start = || {
            let (sender, receiver) = watch::channel(v1::JobProgress::default());
            let session = self.claim.queue.inner.session();
            session.spawn(write_progress(self.claim.clone(), receiver));
            sender
        };
        self.progress
            .get_or_init(start)
            .send_replace(v1::JobProgress {
                percent: percent.min(100),
                message: message.as_ref().chars().take(ERROR_MAX).collect(),
            });
    }

    /// Reports a failure. The job is retried after a [backoff](crate::Queue::backoff), or
    /// dead-lettered after its last [attempt](crate::Queue::attempts).
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn fail(self, reason: impl AsRef<str>) -> Result<Failed, Error> {
        self.fail_detached(reason.as_ref().to_owned(), Retry::ByPolicy)
            .await
    }

    /// Reports a failure and retries the job after `pause`, regardless of the attempts that the handle or the policy allows. The
    /// job's [own limit](crate::NewJob::attempts) still applies.
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn retry_in(self, pause: Duration, reason: impl AsRef<str>) -> Result<(), Error> {
        let failed = self.fail_detached(reason.as_ref().to_owned(), Retry::After(pause));
        failed.await.map(drop)
    }

    /// Reports a permanent failure, which dead-letters the job.
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    #[doc(alias = "dead_letter")]
    pub async fn bury(self, reason: impl AsRef<str>) -> Result<(), Error> {
        let failed = self.fail_detached(reason.as_ref().to_owned(), Retry::Never);
        failed.await.map(drop)
    }

    /// Returns the job to its old position and waits for confirmation. Dropping the job does the same in the background.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session is lost or suspended first. The release then continues in the
    /// background.
    pub async fn release(self) -> Result<(), Error> {
        self.detach(|job| async move { job.report_release().await })
            .await
    }

    /// Makes the job available again after `delay`, without counting the attempt.
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack). The request is refused on etcd and in a namespace.
    #[doc(alias = "snooze")]
    pub async fn postpone(self, delay: Duration) -> Result<(), Error> {
        self.detach(|job| async move { job.report(job.claim.postpone(delay)).await })
            .await
    }

    async fn fail_detached(self, reason: String, retry: Retry) -> Result<Failed, Error> {
        self.detach(|job| async move { job.report(job.claim.fail(&reason, retry)).await })
            .await
    }

    /// Moves the job into [detached](super::handle::SessionQueue::detach) work.
    pub(super) async fn detach<T, F>(self, work: impl FnOnce(Self) -> F) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let queue = self.claim.queue.clone();
        queue.detach(work(self)).await
    }

    /// Runs a request that ends the claim. If the request fails, the claim remains to be released.
    pub(super) async fn report<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        self.settle();
        let result = request.await;
        if !matches!(result, Ok(_) | Err(Error::Stale { .. })) {
            self.unsettle();
        }
        result.map_err(|error| self.claim.queue.explain(error))
    }

    pub(super) async fn report_release(&self) -> Result<(), Error> {
        let lost = self.claim.queue.inner.session.lost();
        self.report(self.claim.release(lost)).await
    }

    /// Records that the worker is about to report an outcome.
    pub(super) fn settle(&self) {
        self.is_settled.store(true, Relaxed);
        if let Some(monitor) = self.monitor.get() {
            monitor.expect_end();
        }
    }

    /// Records that the report failed, so that the claim may remain to be released.
    pub(super) fn unsettle(&self) {
        self.is_settled.store(false, Relaxed);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        let session = self.claim.queue.inner.session();
        let may_be_claimed = self.loss().is_none_or(LossReason::is_unconfirmed)
            && session.abandoned().now().is_none();
        if *self.is_settled.get_mut() || !may_be_claimed {
            return;
        }
        let reason = std::thread::panicking().then_some("the worker panicked");
        let (claim, cleanup) = (self.claim.clone(), session.cleanup());
        session.spawn(async move {
            claim.give_up(reason).await;
            drop(cleanup);
        });
    }
}

fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

/// Writes the latest progress until the job is dropped or its claim is gone.
async fn write_progress(claim: Arc<Claim>, mut latest: watch::Receiver<v1::JobProgress>) {
    let (queue, job, session) = (claim.queue.name(), &claim.id, claim.queue.inner.session());
    if let Err(error) = claim.queue.require_server("progress reports") {
        return tracing::warn!(queue, %job, "{error}");
    }
    // The last value of a job that has ended is not written.
    while latest.changed().await.is_ok() && latest.has_changed().is_ok() {
        let request = v1::ReportProgressRequest {
            queue: queue.to_owned(),
            id: job.to_string(),
            fencing_token: claim.token.revision(),
            progress: Some(latest.borrow_and_update().clone()),
        };
        match session.client.report_progress(&request).await {
            Ok(_) => {}
            Err(error) if error.refusal().is_some_and(is_stale) => return,
            Err(error) => {
                tracing::info!(queue, %job, "cannot report the job's progress: {error}");
                latest.mark_changed();
            }
        }
        tokio::time::sleep(PROGRESS_INTERVAL).await;
    }
}
