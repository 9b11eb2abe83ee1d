//! A job in a worker's hands.

use std::fmt;
use std::time::{Duration, SystemTime};

use baton_client::pb::request_op::Request;
use baton_client::{Op, Outcome};
use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use super::finish::{End, Ended, Fate, Held};
use super::push::BYTES_MAX;
use super::ticket::now;
use super::{JobId, MOST, Queue, Settings};
use crate::once::unique;
use crate::owned::owned_by_a_task;
use crate::wall_clock::{millis, system_time};
use crate::{Error, Fence, LossReason, Lost, Token};

/// A job that this worker has, until it is acknowledged or given back, or the session ends.
///
/// Dropping it returns it to its old place in the queue, in the background. Like any hold, it has a fencing token, and
/// ends at the session's deadline.
#[must_use = "a job that is dropped goes back into its queue"]
pub struct Job {
    queue: Queue,
    held: Held,
    limit: Option<Limit>,
    /// Whether dropping it gives it back.
    is_open: bool,
}

/// The time that is left for a job. When this is dropped, the task that watches it ends.
struct Limit {
    until: watch::Sender<Instant>,
    lost: watch::Receiver<Option<LossReason>>,
}

/// What becomes of a job that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Failed {
    /// It is tried again, at this time or soon after it.
    Again(SystemTime),
    /// It isn't tried any more: it is among the [dead jobs](Queue::dead_jobs).
    Dead,
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("queue", &self.queue.name())
            .field("id", &format_args!("{}", self.held.id))
            .field("token", &self.held.fence.token)
            .finish_non_exhaustive()
    }
}

impl Job {
    pub(super) fn new(queue: Queue, held: Held) -> Self {
        let limit = queue.settings.time_limit;
        let limit = limit.map(|limit| Limit::new(&queue, &held, limit));
        Self {
            queue,
            held,
            limit,
            is_open: true,
        }
    }

    /// The job's id. It stays the same if the job is handed out again.
    pub fn id(&self) -> &JobId {
        &self.held.id
    }

    /// The job's content, as it was pushed.
    pub fn payload(&self) -> &Bytes {
        &self.held.payload
    }

    /// The fencing token: greater than that of every worker that had this job before.
    pub fn token(&self) -> Token {
        self.held.fence.token
    }

    /// The worker's claim on the job, for conditions in your own transactions or to send to others.
    pub fn fence(&self) -> &Fence {
        &self.held.fence
    }

    /// Which attempt at this job this is, beginning with 1. Without [`Queue::attempts`], only those that
    /// [failed](Self::fail) are counted, and not those whose workers died.
    pub fn attempt(&self) -> u32 {
        self.held.attempt
    }

    /// Why the last attempt failed, if one did.
    pub fn last_error(&self) -> Option<&str> {
        self.held.ticket.error.as_deref()
    }

    /// The job's [group](super::NewJob::group), if it has one.
    pub fn group(&self) -> Option<&str> {
        self.held.ticket.group.as_deref()
    }

    /// Whether this worker still has the job for certain, as far as this machine can tell from its clock and the
    /// answers so far. Sends nothing.
    pub fn is_held(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// How much longer this worker certainly has the job if no further renewal is answered, and without another heartbeat.
    pub fn remaining(&self) -> Duration {
        let session = self.queue.inner.session.remaining();
        self.time_left().map_or(session, |left| left.min(session))
    }

    /// How much is left of the [time limit](Queue::time_limit) without another heartbeat; `None` if there is no limit.
    pub fn time_left(&self) -> Option<Duration> {
        let limit = self.limit.as_ref()?;
        if limit.lost.borrow().is_some() {
            return Some(Duration::ZERO);
        }
        let until = *limit.until.borrow();
        Some(until.saturating_duration_since(Instant::now()))
    }

    /// Resolves when this worker has lost the job, because its session ended or the [time limit](Queue::time_limit) passed.
    /// Stop working on the job then.
    pub fn lost(&self) -> Lost {
        match &self.limit {
            Some(limit) => Lost::new(limit.lost.clone()),
            None => self.queue.inner.session.lost(),
        }
    }

    /// Says that the work goes on: the [time limit](Queue::time_limit) counts from now. Sends nothing, and does nothing if
    /// there is no limit.
    ///
    /// # Errors
    /// [`Error::Lost`] if it comes too late.
    pub fn heartbeat(&self) -> Result<(), Error> {
        if let Some(reason) = self.lost().now() {
            return Err(Error::Lost(reason));
        }
        if let (Some(Limit { until, .. }), Some(limit)) =
            (&self.limit, self.queue.settings.time_limit)
        {
            let has_time = until.send_if_modified(|until| {
                let now = Instant::now();
                let has_time = *until > now;
                if has_time {
                    *until = now + limit;
                }
                has_time
            });
            if !has_time {
                return Err(Error::Lost(LossReason::TimeLimit));
            }
        }
        Ok(())
    }

    /// Removes the job from the queue, because it is done. Returns the revision.
    ///
    /// Once polled, this is carried out by a task, even if you drop the future.
    ///
    /// # Errors
    /// [`Error::Stale`] if this worker had already lost the job: another may have it, or have done it.
    /// [`Error::Client`] if the server refused, in which case the job goes back, or, with an unknown outcome, if the
    /// session ended before there was an answer.
    pub async fn ack(self) -> Result<i64, Error> {
        self.ack_with(std::iter::empty::<Op>()).await
    }

    /// The same, together with the results of the job, in one transaction: either all of it is done or nothing. Of all
    /// the workers that ever get this job, only one succeeds.
    ///
    /// The operations are puts and deletes. There can be ten fewer than the server allows in a transaction
    /// (`--max-txn-ops`, 128 by default).
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn ack_with<O: Into<Op>>(
        self,
        results: impl IntoIterator<Item = O>,
    ) -> Result<i64, Error> {
        let results: Vec<Op> = results.into_iter().map(Into::into).collect();
        owned_by_a_task(async move { self.end(Fate::Done, &results).await }).await
    }

    /// Says that the job failed, and why. It rests for a [while](Queue::backoff) and is tried again; if it has been tried as
    /// often as [it may be](Queue::attempts), it is [dead](Queue::dead_jobs).
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn fail(self, reason: impl AsRef<str>) -> Result<Failed, Error> {
        let (fate, failed) = failure(&self.queue.settings, &self.held, reason.as_ref());
        owned_by_a_task(async move { self.end(fate, &[]).await }).await?;
        Ok(failed)
    }

    /// Says that the job failed and why, and that it is to be tried again after this time, however often it has been tried.
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn retry_in(self, pause: Duration, reason: impl AsRef<str>) -> Result<(), Error> {
        let ticket = self.held.ticket.failed(self.held.attempt, reason.as_ref());
        let fate = Fate::Later(after(pause), ticket);
        owned_by_a_task(async move { self.end(fate, &[]).await }).await?;
        Ok(())
    }

    /// Says that the job cannot be done, and why. It is [dead](Queue::dead_jobs) and not tried again.
    ///
    /// # Errors
    /// The same as [`ack`](Self::ack).
    pub async fn bury(self, reason: impl AsRef<str>) -> Result<(), Error> {
        let ticket = self.held.ticket.failed(self.held.attempt, reason.as_ref());
        owned_by_a_task(async move { self.end(Fate::Dead(ticket.died()), &[]).await }).await?;
        Ok(())
    }

    /// Returns the job to its old place in the queue, and waits until the server has confirmed that. Dropping the job
    /// does the same in the background.
    ///
    /// # Errors
    /// [`Error::Lost`] if the session ended first. The job has gone back then, too.
    pub async fn release(mut self) -> Result<(), Error> {
        self.is_open = false;
        let (queue, held) = (self.queue.clone(), self.held.clone());
        owned_by_a_task(async move { queue.inner.give_back(&held).await }).await
    }

    async fn end(mut self, fate: Fate, results: &[Op]) -> Result<i64, Error> {
        let end = End {
            held: &self.held,
            fate,
            results,
        };
        let ended = self.queue.inner.end_all(&[end]).await;
        // Where it was refused it is dropped as it is, and goes back.
        let is_refused = ended
            .as_ref()
            .is_err_and(|error| error.outcome() == Outcome::NotDone);
        self.is_open = is_refused;
        match ended? {
            Ended::At(revision) => Ok(revision),
            Ended::Lost(_) => Err(Error::Stale {
                fence: self.held.fence.clone(),
            }),
        }
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        if !self.is_open || self.lost().now().is_some() || !self.queue.inner.session.is_alive() {
            return;
        }
        let (queue, held) = (self.queue.clone(), self.held.clone());
        self.queue.inner.session.shared().spawn(async move {
            if let Err(error) = queue.inner.give_back(&held).await {
                tracing::debug!("{} goes back with its session: {error}", held.fence);
            }
        });
    }
}

impl Queue {
    /// Acknowledges many jobs. Sixty take one request. Returns those that this worker had already lost, and that therefore
    /// weren't acknowledged: another worker may have them, or have done them.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a job is of another queue, and the same as [`Job::ack`]. Jobs that weren't acknowledged go back.
    pub async fn ack_all(&self, jobs: impl IntoIterator<Item = Job>) -> Result<Vec<JobId>, Error> {
        let without_results = |job| (job, std::iter::empty::<Op>());
        self.ack_all_with(jobs.into_iter().map(without_results))
            .await
    }

    /// The same, with the results of each job. They are written if the job is acknowledged, and otherwise not, as by
    /// [`Job::ack_with`]. No two jobs may write the same key.
    ///
    /// # Errors
    /// The same as [`ack_all`](Self::ack_all).
    pub async fn ack_all_with<O: Into<Op>, R: IntoIterator<Item = O>>(
        &self,
        jobs: impl IntoIterator<Item = (Job, R)>,
    ) -> Result<Vec<JobId>, Error> {
        let with_results = |(job, results): (Job, R)| Finished {
            job,
            results: results.into_iter().map(Into::into).collect(),
        };
        let mut jobs: Vec<Finished> = jobs.into_iter().map(with_results).collect();
        let is_other = |finished: &&Finished| finished.job.queue.name() != self.name();
        if let Some(Finished { job, .. }) = jobs.iter().find(is_other) {
            return Err(Error::Invalid(format!(
                "the job {} is one of the queue {:?}: acknowledge it there",
                job.id(),
                job.queue.name()
            )));
        }
        let queue = self.clone();
        owned_by_a_task(async move {
            let mut lost = Vec::new();
            while !jobs.is_empty() {
                let some = jobs.split_off(jobs.len() - fitting(&jobs));
                queue.ack_together(some, &mut lost).await?;
            }
            Ok(lost)
        })
        .await
    }

    async fn ack_together(
        &self,
        mut jobs: Vec<Finished>,
        lost: &mut Vec<JobId>,
    ) -> Result<(), Error> {
        while !jobs.is_empty() {
            let ends = jobs.iter().map(|finished| End {
                held: &finished.job.held,
                fate: Fate::Done,
                results: &finished.results,
            });
            let ends: Vec<End<'_>> = ends.collect();
            let ended = self.inner.end_all(&ends).await;
            let gone = match ended {
                Ok(Ended::At(_)) => (0..jobs.len()).collect(),
                Ok(Ended::Lost(gone)) => {
                    lost.extend(gone.iter().map(|at| jobs[*at].job.held.id.clone()));
                    gone
                }
                Err(error) => {
                    let is_refused = error.outcome() == Outcome::NotDone;
                    for finished in &mut jobs {
                        finished.job.is_open = is_refused;
                    }
                    return Err(error);
                }
            };
            for at in gone.into_iter().rev() {
                jobs.swap_remove(at).job.is_open = false;
            }
        }
        Ok(())
    }
}

/// A job that is done, and what it results in.
struct Finished {
    job: Job,
    results: Vec<Op>,
}

/// How many of the last jobs fit into one request.
fn fitting(jobs: &[Finished]) -> usize {
    let mut bytes = 0;
    let last = jobs.iter().rev().take(MOST).take_while(|finished| {
        bytes += finished.results.iter().map(written).sum::<usize>();
        bytes <= BYTES_MAX
    });
    last.count().max(1)
}

fn written(op: &Op) -> usize {
    match &op.op.request {
        Some(Request::RequestPut(put)) => put.value.len(),
        _ => 0,
    }
}

/// What becomes of a job that failed.
fn failure(settings: &Settings, held: &Held, reason: &str) -> (Fate, Failed) {
    let ticket = held.ticket.failed(held.attempt, reason);
    if settings
        .attempts
        .is_some_and(|attempts| held.attempt >= attempts)
    {
        return (Fate::Dead(ticket.died()), Failed::Dead);
    }
    let doubled = settings
        .first_pause
        .saturating_mul(1 << (held.attempt - 1).min(30));
    let pause = doubled.min(settings.longest_pause);
    // From three quarters of it to five.
    let part = u32::try_from(unique() % 512).unwrap_or(0);
    let time = after(pause.saturating_mul(768 + part) / 1024);
    (
        Fate::Later(time, ticket),
        Failed::Again(system_time(Duration::from_millis(time))),
    )
}

/// In milliseconds since 1970.
fn after(pause: Duration) -> u64 {
    now().saturating_add(millis(pause))
}

impl Limit {
    /// A task watches the time. It runs for as long as the session is renewed, for both run in the same process.
    fn new(queue: &Queue, held: &Held, limit: Duration) -> Self {
        let (until, mut changed) = watch::channel(Instant::now() + limit);
        let (lost, receiver) = watch::channel(None);
        let (queue, held) = (queue.clone(), held.clone());
        let session = queue.inner.session.clone();
        session.shared().spawn(async move {
            let mut ended = queue.inner.session.lost();
            loop {
                let until = *changed.borrow_and_update();
                tokio::select! {
                    biased;
                    heartbeat = changed.changed() => if heartbeat.is_err() {
                        lost.send_replace(Some(LossReason::Released));
                        return;
                    },
                    reason = &mut ended => {
                        lost.send_replace(Some(reason));
                        return;
                    }
                    () = tokio::time::sleep_until(until) => break,
                }
            }
            lost.send_replace(Some(LossReason::TimeLimit));
            let reason = format!("not done within {limit:?}, and no heartbeat");
            let (fate, _) = failure(&queue.settings, &held, &reason);
            let ended = queue.inner.end(&held, fate).await;
            tracing::warn!(queue = queue.name(), job = %held.id, "{reason}: {ended:?}");
        });
        Self {
            until,
            lost: receiver,
        }
    }
}
