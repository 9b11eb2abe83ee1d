//! Pushing jobs.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use baton_client::simulation::chance;
use baton_client::{Get, Op, Txn, v1};
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::job_queue::{Dir, Policy, duplicate_of, independent_len, stats};
use baton_recipes_core::txn::response::pairs;
use baton_recipes_core::txn::{get, if_modified};
use bytes::Bytes;

use super::handle::{BYTES_MAX, Inner, Queue, SessionQueue, malformed};
use super::id::JobId;
use super::new_job::NewJob;
use super::push_coalescing::BatchedPush;
use super::rpc::{Call, is_full, is_refusal, unsupported};
use crate::Error;
use crate::dedup::TxnOutcome;
use crate::task::run_detached;
use crate::wall_clock::now_ms;

/// Maximum jobs in one `PushJobs` call, so that the server can remember its response for a retry.
const CALL_JOBS_MAX: usize = 4000;

/// The result of pushing one job.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pushed {
    /// The id of the new job, or of the existing job with the same [key](NewJob::key).
    pub id: JobId,
    /// False if the push added no job, because it was deduplicated or has [replaced](crate::OnDuplicate::Replace) a job.
    pub is_new: bool,
}

impl Queue {
    /// Appends a job to its priority and returns its id. If the queue has a job with the same [key](NewJob::key), returns that
    /// job's id instead and adds nothing.
    ///
    /// A push whose response is lost is retried, and still creates one job, even if that job has already been acknowledged.
    /// Once polled, the push runs in a task: if you drop the future, the job may or may not be pushed. A handle's pushes that share
    /// a group or a key take effect in the order in which they are first polled.
    ///
    /// # Errors
    /// [`Error::Full`] if the queue is at its [capacity](Queue::capacity). [`Error::Lost`] if the session had already ended.
    /// [`Error::Client`] if no session can be opened, or the server rejects the request; the outcome is unknown if that happens, or the session ends, during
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
        let intercept = |job: J| self.intercept(job.into());
        let jobs: Vec<NewJob> = jobs.into_iter().map(intercept).collect();
        jobs.iter().try_for_each(NewJob::validate)?;
        let names = jobs.iter().flat_map(|job| order_names(self.name(), job));
        let order = self.baton.push_order();
        let mut turn = order.join(names, |previous| BatchedPush::new(self, &jobs, previous));
        let queue = self.clone();
        run_detached(async move {
            // Before the turn, so that waiting pushes share one attempt to open a session.
            let queue = queue.bind().await;
            turn.wait().await;
            if let Some(batched) = turn.value()
                && let Some(result) = Box::pin(batched.result(queue.as_ref().ok())).await
            {
                return result.map(|pushed| vec![pushed]);
            }
            let queue = queue?;
            let mut pushed = Vec::with_capacity(jobs.len());
            while pushed.len() < jobs.len() {
                match queue
                    .push_first(&jobs[pushed.len()..], pushed.is_empty())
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
        .map_err(|error| self.explain(error))
    }
}

impl SessionQueue {
    /// Pushes as many of `jobs` as go in one request. The first batch of a call checks that all of them fit the capacity.
    async fn push_first(&self, jobs: &[NewJob], is_first: bool) -> Result<Vec<Pushed>, Error> {
        if !self.inner.session().has_baton_api().await? {
            return Box::pin(self.push_portable(jobs, is_first)).await;
        }
        let batch = &jobs[..fitting(self.name(), jobs, CALL_JOBS_MAX)];
        // To the server, a capacity of 0 means none.
        if is_first && (batch.len() < jobs.len() || self.overrides.capacity == Some(0)) {
            Box::pin(self.check_capacity(jobs)).await?;
        }
        self.push_on_server(batch).await
    }

    pub(super) async fn push_on_server(&self, jobs: &[NewJob]) -> Result<Vec<Pushed>, Error> {
        let request = v1::PushJobsRequest {
            queue: self.name().to_owned(),
            jobs: jobs.iter().map(NewJob::to_proto).collect(),
            capacity: self.overrides.capacity.unwrap_or(0),
        };
        let (call, client) = (Call::new(false), self.inner.session.client());
        let push = || client.push_jobs(&request, &call.id);
        let response = match call.conclude(self.send(&call, push).await) {
            Ok(response) => response,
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
            Some(pushed) if pushed.len() == jobs.len() => Ok(pushed),
            _ => Err(malformed(
                "the push response does not have an ID for each job",
            )),
        }
    }

    async fn push_portable(&self, jobs: &[NewJob], is_first: bool) -> Result<Vec<Pushed>, Error> {
        if let Some(option) = jobs.iter().find_map(NewJob::server_option) {
            return Err(unsupported(option));
        }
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
            self.check_capacity(jobs).await?;
        }
        let pushed = inner.run_push(batch, None).await?;
        pushed.ok_or_else(|| malformed("an unconditional push transaction failed"))
    }

    /// Fails unless the queue has room for `jobs`, except those that will be skipped as duplicates.
    async fn check_capacity(&self, jobs: &[NewJob]) -> Result<(), Error> {
        let (len, capacity) = self.read_capacity().await?;
        let Some(capacity) = capacity.filter(|it| !stats::has_room(len, jobs.len(), *it)) else {
            return Ok(());
        };
        // Must count the same jobs as the server's `Queue::has_room`.
        let (mut seen, mut more) = (BTreeSet::new(), 0);
        for jobs in jobs.chunks(BATCH_MAX) {
            let owners = self.inner.read_dedup_keys(jobs).await?;
            for (NewJob(job), owner) in jobs.iter().zip(owners) {
                let may_add = owner.is_none() || job.on_duplicate != v1::OnDuplicate::Skip;
                let key = job.metadata.key.as_ref();
                more += usize::from(may_add && key.is_none_or(|key| seen.insert(key)));
            }
            if more > 0 && !stats::has_room(len, more, capacity) {
                return Err(self.full(len, capacity));
            }
        }
        Ok(())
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
        let (stored, revision) = Policy::from_range(pairs(&response, stats::LEN_OPS));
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

/// Returns the names under which a job's push is ordered. A queue's name contains no `/`.
fn order_names(queue: &str, NewJob(job): &NewJob) -> impl Iterator<Item = String> {
    let fields = [("group", &job.metadata.group), ("key", &job.metadata.key)];
    fields
        .into_iter()
        .filter_map(move |(field, value)| Some(format!("{queue}/{field}/{}", value.as_ref()?)))
}

/// Returns how many of the first jobs, up to `limit`, fit the size of a request.
fn fitting(queue: &str, jobs: &[NewJob], limit: usize) -> usize {
    let mut bytes = 0;
    let fitting = jobs.iter().take(limit).take_while(|job| {
        bytes += job.size(queue);
        bytes <= BYTES_MAX
    });
    fitting.count().max(1)
}

/// Returns how many of the first jobs go in one portable transaction.
fn transaction_len(queue: &str, jobs: &[NewJob]) -> usize {
    let first = jobs.iter().take(BATCH_MAX).map(|job| &job.0.metadata);
    fitting(queue, jobs, independent_len(first))
}

impl Inner {
    /// Returns one result per job, or `None` if the stored policy does not have the mod revision `policy`.
    async fn run_push(
        &self,
        jobs: &[NewJob],
        policy: Option<i64>,
    ) -> Result<Option<Vec<Pushed>>, Error> {
        let (now, random) = (now_ms(), chance());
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

    /// Returns, for each job, the id that owns its deduplication key.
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
    use super::*;

    #[test]
    fn a_batch_is_limited_by_count_size_and_one_job_per_group_and_key() {
        let batch_len = |jobs: &[NewJob]| transaction_len("mail", jobs);
        assert_eq!(batch_len(&vec![NewJob::new("a"); 200]), BATCH_MAX);
        let grouped = ["a", "b", "a"].map(|group| NewJob::new("x").group(group));
        assert_eq!(batch_len(&grouped), 2);
        let key_like_group = [NewJob::new("x").group("a"), NewJob::new("x").key("a")];
        assert_eq!(batch_len(&key_like_group), 2);
        assert_eq!(batch_len(&vec![NewJob::new("x").key("k"); 2]), 1);
        assert_eq!(batch_len(&vec![NewJob::new(vec![0; BYTES_MAX + 1]); 2]), 1);
        let long_key = |key: &str| NewJob::new("").key(key.repeat(BYTES_MAX / 8));
        assert_eq!(batch_len(&["a", "b"].map(long_key)), 1);
    }
}
