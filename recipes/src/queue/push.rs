//! Pushing jobs.

use std::time::{Duration, SystemTime};

use baton_client::simulation::chance;
use baton_client::{Get, Op, Txn};
use baton_recipes_core::job_queue::{self, Batch, Dir, InvalidJob, duplicate_of, stats};
use baton_recipes_core::txn::response::pairs;
use bytes::Bytes;

use super::handle::{Inner, Queue, after, malformed};
use super::id::JobId;
use crate::Error;
use crate::dedup::TxnOutcome;
use crate::name::check_segment;
use crate::task::run_detached;
use crate::wall_clock::{millis, unix_time};

/// Maximum total payload size of a request with more than one job.
pub(super) const BYTES_MAX: usize = 1 << 20;

/// A job to [push](Queue::push): a payload and its options. Any bytes convert into a job with default options.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct NewJob(job_queue::NewJob);

impl<P: AsRef<[u8]>> From<P> for NewJob {
    fn from(payload: P) -> Self {
        Self::new(payload)
    }
}

impl NewJob {
    /// Returns a job with this payload.
    pub fn new(payload: impl AsRef<[u8]>) -> Self {
        let payload = Bytes::copy_from_slice(payload.as_ref());
        Self(job_queue::NewJob::new(payload))
    }

    /// Sets the priority, from 0 (first) to 65535 (last).
    pub fn priority(mut self, priority: u16) -> Self {
        self.0.priority = priority;
        self
    }

    /// Delays the job. Producers and workers use their own wall clocks, so keep those synchronized.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.0.due = Some(after(delay));
        self
    }

    /// Delays the job until this time.
    pub fn at(mut self, time: SystemTime) -> Self {
        self.0.due = Some(millis(unix_time(time)));
        self
    }

    /// Sets the ordering group. Jobs of one group run one at a time, in push order, and concurrently with other jobs.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.0.metadata.group = Some(group.into());
        self
    }

    /// Sets the deduplication key. The job is not pushed while the queue has another job with this key.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.0.metadata.key = Some(key.into());
        self
    }

    fn validate(&self) -> Result<(), Error> {
        let group = self.0.metadata.group.as_deref().unwrap_or_default();
        match self.0.validate() {
            Err(InvalidJob::DelayInGroup) => Err(Error::Invalid(format!(
                "a job in group {group:?} cannot be delayed: it starts when the previous job of the group completes. Omit the \
                 group or the start time"
            ))),
            Err(_) => check_segment("group name", group),
            Ok(()) if self.0.metadata.key.as_deref() == Some("") => Err(Error::Invalid(
                "job key must not be empty: omit it to allow duplicate jobs".to_owned(),
            )),
            Ok(()) => Ok(()),
        }
    }
}

/// The result of pushing one job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pushed {
    /// The id of the new job, or of the existing job with the same [key](NewJob::key).
    pub id: JobId,
    /// False if the push was deduplicated.
    pub is_new: bool,
}

impl Queue {
    /// Appends a job to its priority and returns its id. If the queue has a job with the same [key](NewJob::key), returns that
    /// job's id instead and adds nothing.
    ///
    /// A push whose response is lost is retried, and still creates one job, even if that job has already been acknowledged.
    /// Once polled, the push runs in a task: if you drop the future, the job may or may not be pushed.
    ///
    /// # Errors
    /// [`Error::Full`] if the queue is at its [capacity](Queue::capacity). [`Error::Lost`] if the session had already ended.
    /// [`Error::Client`] if the server rejects the request; the outcome is unknown if that happens, or the session ends, during
    /// a retry.
    pub async fn push(&self, job: impl Into<NewJob>) -> Result<JobId, Error> {
        let pushed = self.push_all([job]).await?.pop();
        let pushed = pushed.ok_or_else(|| malformed("the push response has no outcome"))?;
        Ok(pushed.id)
    }

    /// Appends a job to this priority, from 0 (first) to 65535 (last).
    ///
    /// # Errors
    /// The same as [`push`](Self::push).
    pub async fn push_with_priority(
        &self,
        payload: impl AsRef<[u8]>,
        priority: u16,
    ) -> Result<JobId, Error> {
        self.push(NewJob::new(payload).priority(priority)).await
    }

    /// Pushes jobs in order, in atomic batches of up to 60. Jobs of the same [group](NewJob::group) go in separate batches.
    ///
    /// # Errors
    /// The same as [`push`](Self::push). Earlier batches may have been pushed.
    pub async fn push_all<J: Into<NewJob>>(
        &self,
        jobs: impl IntoIterator<Item = J>,
    ) -> Result<Vec<Pushed>, Error> {
        let jobs: Vec<NewJob> = jobs.into_iter().map(Into::into).collect();
        jobs.iter().try_for_each(NewJob::validate)?;
        let queue = self.clone();
        run_detached(async move {
            queue.check_capacity(jobs.len()).await?;
            let mut pushed = Vec::with_capacity(jobs.len());
            while pushed.len() < jobs.len() {
                let rest = &jobs[pushed.len()..];
                pushed.extend(queue.inner.push_batch(&rest[..batch_len(rest)]).await?);
            }
            Ok(pushed)
        })
        .await
    }

    async fn check_capacity(&self, more: usize) -> Result<(), Error> {
        let Some(capacity) = self.settings.capacity else {
            return Ok(());
        };
        let jobs = self.len().await?;
        if stats::has_room(jobs, more, capacity) {
            return Ok(());
        }
        Err(Error::Full {
            queue: self.name().to_owned(),
            jobs,
            capacity,
        })
    }
}

/// Returns how many of the first jobs go in one request.
fn batch_len(jobs: &[NewJob]) -> usize {
    let (mut batch, mut bytes) = (Batch::default(), 0);
    let fitting = jobs.iter().take_while(|NewJob(job)| {
        bytes += job.payload.len();
        bytes <= BYTES_MAX && batch.add(job) == Some(false)
    });
    fitting.count().max(1)
}

impl Inner {
    /// Returns one result per job.
    async fn push_batch(&self, jobs: &[NewJob]) -> Result<Vec<Pushed>, Error> {
        let random = chance();
        let (mut txn, mut ids) = (Txn::new(), Vec::with_capacity(jobs.len()));
        for (index, NewJob(job)) in jobs.iter().enumerate() {
            let id = JobId::new(job.priority, random, (jobs.len() > 1).then_some(index));
            let op = job.push(&self.keys, id.as_str(), false);
            txn = txn.then(Op { op });
            ids.push(id);
        }
        let (outcome, response) = self
            .lanes
            .run_with_response(self.session(), txn, false)
            .await?;
        if let TxnOutcome::NotDone(_) = outcome {
            return Err(malformed("an unconditional push transaction failed"));
        }
        let owners = match response {
            Some(response) => (0..jobs.len())
                .map(|index| duplicate_of(&response, index).cloned())
                .collect(),
            None => self.read_dedup_keys(jobs).await?,
        };
        let pushed = ids.into_iter().zip(owners).map(|(id, owner)| {
            let owner = owner.and_then(|owner| JobId::parse(str::from_utf8(&owner).ok()?));
            let existing = owner.filter(|owner| *owner != id);
            Pushed {
                is_new: existing.is_none(),
                id: existing.unwrap_or(id),
            }
        });
        Ok(pushed.collect())
    }

    /// Returns, for each job, the id that owns its deduplication key. This replaces a lost response.
    async fn read_dedup_keys(&self, jobs: &[NewJob]) -> Result<Vec<Option<Bytes>>, Error> {
        let keys = jobs.iter().map(|job| job.0.metadata.key.as_ref());
        let reads = keys
            .clone()
            .flatten()
            .map(|key| Get::key(self.keys.path(Dir::Dedup, key)));
        let txn = reads.fold(Txn::new(), Txn::then);
        if txn.request.success.is_empty() {
            return Ok(vec![None; jobs.len()]);
        }
        let response = self.session().retry_txn("look up job key", &txn).await?;
        let mut indexes = 0..;
        let owners = keys.map(|key| {
            key?;
            Some(pairs(&response, indexes.next()?).first()?.value.clone())
        });
        Ok(owners.collect())
    }
}

#[cfg(test)]
mod tests {
    use baton_recipes_core::job_queue::policy::BATCH_MAX;

    use super::*;

    #[test]
    fn a_batch_is_limited_by_count_size_and_one_job_per_group() {
        assert_eq!(batch_len(&vec![NewJob::new("a"); 200]), BATCH_MAX);
        let grouped = ["a", "b", "a"].map(|group| NewJob::new("x").group(group));
        assert_eq!(batch_len(&grouped), 2);
        assert_eq!(batch_len(&vec![NewJob::new(vec![0; BYTES_MAX + 1]); 2]), 1);
    }

    #[test]
    fn invalid_options_are_rejected_with_a_remedy() {
        let error = |job: NewJob| job.validate().unwrap_err().to_string();
        let both = NewJob::new("x").group("a").delay(Duration::from_secs(1));
        assert!(error(both).contains("Omit the group or the start time"));
        assert!(error(NewJob::new("x").group("a/b")).contains("use \"-\" or \".\""));
        assert!(error(NewJob::new("x").key("")).contains("omit it"));
    }
}
