//! Pushing jobs.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, SystemTime};

use baton_client::simulation::chance;
use baton_client::{Code, Get, Op, Refusal, Txn, v1};
use baton_recipes_core::job_queue::{self, Batch, Dir, InvalidJob, duplicate_of, stats};
use baton_recipes_core::txn::response::pairs;
use baton_recipes_core::txn::{get, if_modified};
use bytes::Bytes;

use super::handle::{BYTES_MAX, Inner, Queue, after, malformed, now, stored_policy};
use super::id::JobId;
use super::rpc::is_refusal;
use crate::Error;
use crate::dedup::TxnOutcome;
use crate::name::check_segment;
use crate::task::run_detached;
use crate::wall_clock::{millis, unix_time};

/// Maximum jobs in one `PushJobs` call, so that the server can remember its response for a retry.
const CALL_JOBS_MAX: usize = 4000;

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

    /// Estimates the bytes that the job adds to a transaction, which repeats its keys.
    fn size(&self, queue: &str) -> usize {
        let names = [&self.0.metadata.group, &self.0.metadata.key];
        let names: usize = names.into_iter().flatten().map(String::len).sum();
        let keys = if names > 0 || self.0.due.is_some() {
            6
        } else {
            1
        };
        self.0.payload.len() + keys * (names + queue.len() + 100)
    }

    fn to_proto(&self) -> v1::NewJob {
        let job = &self.0;
        v1::NewJob {
            content: Some(v1::new_job::Content::Data(job.payload.clone())),
            priority: Some(job.priority.into()),
            delay_ms: job.due.map_or(0, |due| due.saturating_sub(now())),
            group: job.metadata.group.clone().unwrap_or_default(),
            key: job.metadata.key.clone().unwrap_or_default(),
            ..v1::NewJob::default()
        }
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

    /// Pushes jobs in order, in atomic batches. On Baton, a batch has up to 4000 jobs and 1 MiB. On etcd, it has up to 60 jobs
    /// with distinct [groups](NewJob::group) and deduplication keys.
    ///
    /// # Errors
    /// The same as [`push`](Self::push). No job is pushed if one is invalid or if they do not all fit the capacity.
    /// [`Error::PartlyPushed`], which lists the pushed jobs, if a batch other than the first fails.
    pub async fn push_all<J: Into<NewJob>>(
        &self,
        jobs: impl IntoIterator<Item = J>,
    ) -> Result<Vec<Pushed>, Error> {
        let jobs: Vec<NewJob> = jobs.into_iter().map(Into::into).collect();
        jobs.iter().try_for_each(NewJob::validate)?;
        let queue = self.clone();
        run_detached(async move {
            let mut pushed = Vec::with_capacity(jobs.len());
            while pushed.len() < jobs.len() {
                match queue
                    .push_batch(&jobs[pushed.len()..], pushed.is_empty())
                    .await
                {
                    Ok(batch) => pushed.extend(batch),
                    Err(error) if pushed.is_empty() => return Err(error),
                    Err(error) => {
                        let (total, source) = (jobs.len(), Box::new(error));
                        return Err(Error::PartlyPushed {
                            pushed,
                            total,
                            source,
                        });
                    }
                }
            }
            Ok(pushed)
        })
        .await
    }

    /// Pushes as many of `jobs` as go in one request. The first batch of a call checks that all of them fit the capacity.
    async fn push_batch(&self, jobs: &[NewJob], is_first: bool) -> Result<Vec<Pushed>, Error> {
        if self.inner.has_job_api().await? {
            let batch = &jobs[..fitting(self.name(), jobs, CALL_JOBS_MAX)];
            // To the server, a capacity of 0 means none.
            if is_first && (batch.len() < jobs.len() || self.overrides.capacity == Some(0)) {
                Box::pin(self.check_capacity(jobs.len())).await?;
            }
            if let Some(pushed) = self.push_on_server(batch).await? {
                return Ok(pushed);
            }
        }
        Box::pin(self.push_portable(jobs, is_first)).await
    }

    async fn push_on_server(&self, jobs: &[NewJob]) -> Result<Option<Vec<Pushed>>, Error> {
        let request = v1::PushJobsRequest {
            queue: self.name().to_owned(),
            jobs: jobs.iter().map(NewJob::to_proto).collect(),
            capacity: self.overrides.capacity.unwrap_or(0),
        };
        let is_full = |it: &Refusal| {
            it.code == Code::ResourceExhausted
                && it.message.starts_with("baton: the queue has no room")
        };
        let response = match self.inner.push_jobs(&request).await {
            Ok(Some(response)) => response,
            Ok(None) => return Ok(None),
            Err(error) if is_refusal(&error, is_full) => {
                // The refusal does not have the numbers.
                let (jobs, capacity) = Box::pin(self.read_capacity()).await.or(Err(error))?;
                return Err(self.full(jobs, capacity.unwrap_or(jobs)));
            }
            Err(error) => return Err(error),
        };
        let pushed = response.jobs.into_iter().map(|job| {
            let (id, is_new) = (JobId::from_string(job.id)?, !job.existed);
            Some(Pushed { id, is_new })
        });
        match pushed.collect::<Option<Vec<_>>>() {
            Some(pushed) if pushed.len() == jobs.len() => Ok(Some(pushed)),
            _ => Err(malformed(
                "the push response does not have an ID for each job",
            )),
        }
    }

    async fn push_portable(&self, jobs: &[NewJob], is_first: bool) -> Result<Vec<Pushed>, Error> {
        let inner = &self.inner;
        let batch = &jobs[..transaction_len(self.name(), jobs)];
        if is_first {
            // A condition on the policy saves the read while the queue has no capacity.
            let policy = inner.unbounded_policy.load(Relaxed);
            if policy >= 0
                && self.overrides.capacity.is_none()
                && let Some(pushed) = inner.run_push(batch, Some(policy)).await?
            {
                return Ok(pushed);
            }
            self.check_capacity(jobs.len()).await?;
        }
        let pushed = inner.run_push(batch, None).await?;
        pushed.ok_or_else(|| malformed("an unconditional push transaction failed"))
    }

    async fn check_capacity(&self, more: usize) -> Result<(), Error> {
        match self.read_capacity().await? {
            (jobs, Some(capacity)) if !stats::has_room(jobs, more, capacity) => {
                Err(self.full(jobs, capacity))
            }
            _ => Ok(()),
        }
    }

    /// Returns the queue's length, and its capacity for this handle.
    async fn read_capacity(&self) -> Result<(u64, Option<u64>), Error> {
        let inner = &self.inner;
        let mut request = stats::len_request(&inner.keys);
        request.success.push(get(&inner.keys.policy()));
        let response = inner
            .session()
            .retry_txn("read the queue's capacity", &Txn { request })
            .await?;
        let (stored, revision) = stored_policy(pairs(&response, stats::LEN_OPS));
        inner
            .unbounded_policy
            .store(stored.capacity.map_or(revision, |_| -1), Relaxed);
        Ok((stats::len(&response), self.effective(stored).capacity))
    }

    fn full(&self, jobs: u64, capacity: u64) -> Error {
        Error::Full {
            queue: self.name().to_owned(),
            jobs,
            capacity,
        }
    }
}

/// Returns how many of the first jobs, up to `most`, fit the size of a request.
fn fitting(queue: &str, jobs: &[NewJob], most: usize) -> usize {
    let mut bytes = 0;
    let fitting = jobs.iter().take(most).take_while(|job| {
        bytes += job.size(queue);
        bytes <= BYTES_MAX
    });
    fitting.count().max(1)
}

/// Returns how many of the first jobs go in one portable transaction.
fn transaction_len(queue: &str, jobs: &[NewJob]) -> usize {
    let mut batch = Batch::default();
    let compatible = jobs
        .iter()
        .take_while(|NewJob(job)| batch.add(job) == Some(false));
    fitting(queue, jobs, compatible.count())
}

impl Inner {
    /// Returns one result per job, or `None` if the stored policy does not have the mod revision `policy`.
    async fn run_push(
        &self,
        jobs: &[NewJob],
        policy: Option<i64>,
    ) -> Result<Option<Vec<Pushed>>, Error> {
        let (now, random) = (now(), chance());
        let (mut txn, mut ids) = (Txn::new(), Vec::with_capacity(jobs.len()));
        let unchanged = policy.map(|revision| if_modified(&self.keys.policy(), revision));
        txn.request.compare.extend(unchanged);
        for (index, NewJob(job)) in jobs.iter().enumerate() {
            let id = JobId::new(job.priority, now, random, (jobs.len() > 1).then_some(index));
            let op = job.push(&self.keys, id.as_str(), false);
            txn = txn.then(Op { op });
            ids.push(id);
        }
        let (outcome, response) = self
            .lanes
            .run_with_response(self.session(), txn, false)
            .await?;
        if let TxnOutcome::NotDone(_) = outcome {
            return Ok(None);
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
        Ok(Some(pushed.collect()))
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
        let batch_len = |jobs: &[NewJob]| transaction_len("mail", jobs);
        assert_eq!(batch_len(&vec![NewJob::new("a"); 200]), BATCH_MAX);
        let grouped = ["a", "b", "a"].map(|group| NewJob::new("x").group(group));
        assert_eq!(batch_len(&grouped), 2);
        assert_eq!(batch_len(&vec![NewJob::new(vec![0; BYTES_MAX + 1]); 2]), 1);
        let long_key = |key: &str| NewJob::new("").key(key.repeat(BYTES_MAX / 8));
        assert_eq!(batch_len(&["a", "b"].map(long_key)), 1);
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
