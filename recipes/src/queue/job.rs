//! A claimed job: its RAII guard, visibility timeout and outcomes.

use std::fmt;
use std::time::{Duration, SystemTime};

use baton_client::pb::RequestOp;
use baton_client::pb::request_op::Request;
use baton_client::simulation::chance;
use baton_client::{Op, Outcome};
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::job_queue::{Claimed, Dir, Disposition, Finish, HeldJob};
use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use super::finish::Finished;
use super::handle::{Queue, Settings, after, now};
use super::id::JobId;
use super::push::BYTES_MAX;
use crate::task::run_detached;
use crate::wall_clock::system_time;
use crate::{Error, Fence, LossReason, Lost, Token};

/// A job that this worker has claimed. The claim lasts until the worker reports an outcome or releases the job, or the session
/// ends.
///
/// Dropping the job returns it to its old position, in the background. Like a lock, the claim has a fencing token and is only
/// guaranteed until the session's deadline.
#[must_use = "the job returns to its queue when this is dropped"]
pub struct Job {
    queue: Queue,
    id: JobId,
    payload: Bytes,
    fence: Fence,
    held: HeldJob,
    timeout: Option<VisibilityTimeout>,
    release_on_drop: bool,
}

/// The handle of the task that enforces a job's visibility timeout. Dropping it ends the task.
struct VisibilityTimeout {
    deadline: watch::Sender<Instant>,
    lost: watch::Receiver<Option<LossReason>>,
}

/// What happens to a failed job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failed {
    /// The job is retried at this time or soon after.
    #[doc(alias = "Retry")]
    Again(SystemTime),
    /// The job has been [dead-lettered](Queue::dead_jobs).
    Dead,
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("queue", &self.queue.name())
            .field("id", &format_args!("{}", self.id))
            .field("token", &self.fence.token)
            .finish_non_exhaustive()
    }
}

impl Job {
    pub(super) fn new(queue: Queue, id: JobId, token: Token, claimed: Claimed) -> Self {
        let fence = Fence {
            name: format!("{}/{id}", queue.name()),
            key: queue.inner.keys.path(Dir::Claim, id.as_str()),
            token,
            session: queue.inner.session.id(),
        };
        let limit = queue.settings.time_limit;
        Self {
            timeout: limit.map(|limit| VisibilityTimeout::start(&queue, &claimed.job, limit)),
            queue,
            id,
            payload: claimed.payload,
            fence,
            held: claimed.job,
            release_on_drop: true,
        }
    }

    /// The job's id, which stays the same across deliveries.
    pub fn id(&self) -> &JobId {
        &self.id
    }

    /// The job's payload.
    pub fn payload(&self) -> &Bytes {
        &self.payload
    }

    /// The fencing token, which is greater than that of every earlier claim on this job.
    pub fn token(&self) -> Token {
        self.fence.token
    }

    /// The claim, for use as a condition in your own transactions or in other services.
    pub fn fence(&self) -> &Fence {
        &self.fence
    }

    /// The number of this attempt, from 1. Without [`Queue::attempts`], this counts [failures](Self::fail) but not dead workers.
    pub fn attempt(&self) -> u32 {
        self.held.attempt
    }

    /// The reason for the last failure, if any.
    pub fn last_error(&self) -> Option<&str> {
        self.held.metadata.error.as_deref()
    }

    /// The job's [group](crate::NewJob::group), if it has one.
    pub fn group(&self) -> Option<&str> {
        self.held.metadata.group.as_deref()
    }

    /// Whether the claim is still guaranteed, judging by the local clock and past renewals. Sends no request.
    pub fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// How much longer the claim is guaranteed without another session renewal or heartbeat.
    pub fn remaining(&self) -> Duration {
        let session = self.queue.inner.session.remaining();
        self.time_left().map_or(session, |left| left.min(session))
    }

    /// The time until the [visibility timeout](Queue::time_limit) expires, or `None` if there is none.
    pub fn time_left(&self) -> Option<Duration> {
        let timeout = self.timeout.as_ref()?;
        if timeout.lost.borrow().is_some() {
            return Some(Duration::ZERO);
        }
        let deadline = *timeout.deadline.borrow();
        Some(deadline.saturating_duration_since(Instant::now()))
    }

    /// Resolves when the session ends or the [visibility timeout](Queue::time_limit) expires. Stop working on the job then.
    pub fn lost(&self) -> Lost {
        match &self.timeout {
            Some(timeout) => Lost::new(timeout.lost.clone()),
            None => self.queue.inner.session.lost(),
        }
    }

    /// Restarts the [visibility timeout](Queue::time_limit), if there is one. Sends no request.
    ///
    /// # Errors
    /// [`Error::Lost`] if the job is already lost.
    pub fn heartbeat(&self) -> Result<(), Error> {
        if let Some(reason) = self.lost().now() {
            return Err(Error::Lost(reason));
        }
        if let (Some(timeout), Some(limit)) = (&self.timeout, self.queue.settings.time_limit) {
            let is_in_time = timeout.deadline.send_if_modified(|deadline| {
                let now = Instant::now();
                let is_in_time = *deadline > now;
                if is_in_time {
                    *deadline = now + limit;
                }
                is_in_time
            });
            if !is_in_time {
                return Err(Error::Lost(LossReason::TimeLimit));
            }
        }
        Ok(())
    }

    /// Acknowledges the job, which deletes it, and returns the revision.
    ///
    /// Once polled, this runs in a task and completes even if you drop the future.
    ///
    /// # Errors
    /// [`Error::Stale`] if the claim was already lost: another worker may hold the job or have finished it.
    /// [`Error::Client`] if the server rejected the request, in which case the job is released, or, with an unknown outcome, if
    /// the session ended before a response arrived.
    pub async fn ack(self) -> Result<i64, Error> {
        self.finish(Disposition::Ack, Vec::new()).await
    }

    /// Acknowledges the job and writes its results in one transaction. Only one of all the workers that ever claim the job
    /// succeeds.
    ///
    /// The operations are puts and deletes, at most ten fewer than the server's `--max-txn-ops` (128 by default).
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn ack_with<O: Into<Op>>(
        self,
        results: impl IntoIterator<Item = O>,
    ) -> Result<i64, Error> {
        let results = request_ops(results);
        self.finish(Disposition::Ack, results).await
    }

    /// Reports a failure. The job is retried after a [backoff](Queue::backoff), or [dead-lettered](Queue::dead_jobs) after its
    /// last [attempt](Queue::attempts).
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn fail(self, reason: impl AsRef<str>) -> Result<Failed, Error> {
        let (disposition, failed) = on_failure(&self.queue.settings, &self.held, reason.as_ref());
        self.finish(disposition, Vec::new()).await.map(|_| failed)
    }

    /// Reports a failure and retries the job after `pause`, regardless of its attempt count.
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn retry_in(self, pause: Duration, reason: impl AsRef<str>) -> Result<(), Error> {
        let retry = self.held.retry(reason.as_ref(), after(pause));
        self.finish(retry, Vec::new()).await.map(drop)
    }

    /// Reports a permanent failure, which [dead-letters](Queue::dead_jobs) the job.
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    #[doc(alias = "dead_letter")]
    pub async fn bury(self, reason: impl AsRef<str>) -> Result<(), Error> {
        let dead = self.held.dead_letter(reason.as_ref(), now());
        self.finish(dead, Vec::new()).await.map(drop)
    }

    /// Returns the job to its old position and waits for confirmation. Dropping the job does the same in the background.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ended first, which also releases the job.
    pub async fn release(mut self) -> Result<(), Error> {
        self.release_on_drop = false;
        let (queue, held) = (self.queue.clone(), self.held.clone());
        run_detached(async move { queue.inner.release(&held).await }).await
    }

    async fn finish(self, disposition: Disposition, results: Vec<RequestOp>) -> Result<i64, Error> {
        run_detached(async move {
            let mut job = self;
            let mut finish = [Finish::new(job.held.clone(), disposition, results)];
            let finished = job.queue.inner.finish(&mut finish).await;
            job.release_on_drop = finished.as_ref().is_err_and(is_rejected);
            match finished? {
                Finished::At(revision) => Ok(revision),
                Finished::Lost(_) => Err(Error::Stale {
                    fence: job.fence.clone(),
                }),
            }
        })
        .await
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if !self.release_on_drop
            || self.lost().now().is_some()
            || !self.queue.inner.session.is_alive()
        {
            return;
        }
        let (queue, held, fence) = (self.queue.clone(), self.held.clone(), self.fence.clone());
        self.queue.inner.session().spawn(async move {
            if let Err(error) = queue.inner.release(&held).await {
                tracing::debug!(
                    "cannot release {fence}; the job is requeued when its session ends: {error}"
                );
            }
        });
    }
}

impl Queue {
    /// Acknowledges jobs in batches of up to 60. Returns the jobs that were not acknowledged because their claims were already
    /// lost: other workers may hold them or have finished them.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a job belongs to another queue, and the same as [`Job::ack`]. Unacknowledged jobs are released.
    pub async fn ack_all(&self, jobs: impl IntoIterator<Item = Job>) -> Result<Vec<JobId>, Error> {
        let without_results = |job| (job, std::iter::empty::<Op>());
        self.ack_all_with(jobs.into_iter().map(without_results))
            .await
    }

    /// Like [`ack_all`](Self::ack_all), but writes each job's results atomically with its acknowledgement, as
    /// [`Job::ack_with`] does. No two jobs may write the same key.
    ///
    /// # Errors
    /// The same as [`ack_all`](Self::ack_all).
    pub async fn ack_all_with<O: Into<Op>, R: IntoIterator<Item = O>>(
        &self,
        jobs: impl IntoIterator<Item = (Job, R)>,
    ) -> Result<Vec<JobId>, Error> {
        let with_results = |(job, results): (Job, R)| (job, request_ops(results));
        let mut jobs: Vec<Ack> = jobs.into_iter().map(with_results).collect();
        if let Some((job, _)) = jobs.iter().find(|(job, _)| job.queue.name() != self.name()) {
            return Err(Error::Invalid(format!(
                "job {} belongs to queue {:?}: acknowledge it there",
                job.id(),
                job.queue.name()
            )));
        }
        let queue = self.clone();
        run_detached(async move {
            let mut lost = Vec::new();
            while !jobs.is_empty() {
                let batch = jobs.split_off(jobs.len() - batch_len(&jobs));
                queue.ack_batch(batch, &mut lost).await?;
            }
            Ok(lost)
        })
        .await
    }

    async fn ack_batch(&self, batch: Vec<Ack>, lost: &mut Vec<JobId>) -> Result<(), Error> {
        let (mut jobs, mut acks) = (Vec::new(), Vec::new());
        for (job, results) in batch {
            acks.push(Finish::new(job.held.clone(), Disposition::Ack, results));
            jobs.push(job);
        }
        while !jobs.is_empty() {
            let finished = self.inner.finish(&mut acks).await;
            let Ok(Finished::Lost(indexes)) = finished else {
                for job in &mut jobs {
                    job.release_on_drop = finished.as_ref().is_err_and(is_rejected);
                }
                return finished.map(drop);
            };
            lost.extend(indexes.iter().map(|index| jobs[*index].id.clone()));
            for index in indexes.into_iter().rev() {
                acks.swap_remove(index);
                jobs.swap_remove(index).release_on_drop = false;
            }
        }
        Ok(())
    }
}

/// A job to acknowledge, and its results.
type Ack = (Job, Vec<RequestOp>);

fn request_ops<O: Into<Op>>(ops: impl IntoIterator<Item = O>) -> Vec<RequestOp> {
    ops.into_iter().map(|op| op.into().op).collect()
}

/// Whether the request certainly had no effect, so that the claim remains to be released.
fn is_rejected(error: &Error) -> bool {
    error.outcome() == Outcome::NotDone
}

/// Returns how many of the last jobs go in one request.
fn batch_len(jobs: &[Ack]) -> usize {
    let size = |op: &RequestOp| match &op.request {
        Some(Request::RequestPut(put)) => put.value.len(),
        _ => 0,
    };
    let mut bytes = 0;
    let last = jobs
        .iter()
        .rev()
        .take(BATCH_MAX)
        .take_while(|(_, results)| {
            bytes += results.iter().map(size).sum::<usize>();
            bytes <= BYTES_MAX
        });
    last.count().max(1)
}

fn on_failure(settings: &Settings, job: &HeldJob, reason: &str) -> (Disposition, Failed) {
    if job.is_last_attempt(settings.attempts) {
        return (job.dead_letter(reason, now()), Failed::Dead);
    }
    let due = after(settings.backoff.delay(job.attempt, chance()));
    let failed = Failed::Again(system_time(Duration::from_millis(due)));
    (job.retry(reason, due), failed)
}

impl VisibilityTimeout {
    /// A local timer suffices: if this process stalls, its session renewals stall too and the claim expires.
    fn start(queue: &Queue, job: &HeldJob, limit: Duration) -> Self {
        let (deadline, mut heartbeats) = watch::channel(Instant::now() + limit);
        let (notify, lost) = watch::channel(None);
        let (queue, job) = (queue.clone(), job.clone());
        let session = queue.inner.session.clone();
        session.shared().spawn(async move {
            let mut session_lost = queue.inner.session.lost();
            let reason = loop {
                let deadline = *heartbeats.borrow_and_update();
                tokio::select! {
                    biased;
                    heartbeat = heartbeats.changed() => if heartbeat.is_err() {
                        break LossReason::Released;
                    },
                    reason = &mut session_lost => break reason,
                    () = tokio::time::sleep_until(deadline) => break LossReason::TimeLimit,
                }
            };
            notify.send_replace(Some(reason));
            if reason == LossReason::TimeLimit {
                let reason = format!("not done within {limit:?}, and no heartbeat");
                let (disposition, _) = on_failure(&queue.settings, &job, &reason);
                let finished = queue.inner.finish_one(job.clone(), disposition).await;
                tracing::warn!(queue = queue.name(), job = %job.id, "{reason}: {finished:?}");
            }
        });
        Self { deadline, lost }
    }
}
