//! Pushing jobs with transactions.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use baton_client::simulation::chance;
use baton_client::{Get, Op, Txn};
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::job_queue::{Dir, Policy, duplicate_of, independent_len, stats};
use baton_recipes_core::txn::response::pairs;
use baton_recipes_core::txn::{get, if_modified};
use bytes::Bytes;

use crate::Error;
use crate::dedup::TxnOutcome;
use crate::queue::handle::{Inner, SessionQueue, malformed};
use crate::queue::mode::unsupported;
use crate::queue::push::fitting;
use crate::queue::{JobId, NewJob, Pushed};
use crate::wall_clock::now_ms;

impl SessionQueue {
    pub(in crate::queue) async fn push_portable(
        &self,
        jobs: &[NewJob],
        is_first: bool,
    ) -> Result<Vec<Pushed>, Error> {
        if let Some(option) = jobs.iter().find_map(NewJob::server_option) {
            return Err(unsupported(self.name(), option));
        }
        let inner = &self.inner;
        let batch = &jobs[..transaction_len(self.name(), jobs)];
        if is_first {
            // A condition on the policy saves the read while the queue has no capacity.
            let policy = inner.portable.unbounded_policy.load(Relaxed);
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
        let (mut seen, mut more) = (BTreeSet::new(), 0);
        for jobs in jobs.chunks(BATCH_MAX) {
            let owners = self.inner.read_dedup_keys(jobs).await?;
            for (NewJob(job), owner) in jobs.iter().zip(owners) {
                let key = job.metadata.key.as_ref();
                more += usize::from(owner.is_none() && key.is_none_or(|key| seen.insert(key)));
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
        if stored.unique_for_ms.is_some() {
            return Err(unsupported(self.name(), "the policy setting unique_for"));
        }
        inner
            .portable
            .unbounded_policy
            .store(stored.capacity.map_or(revision, |_| -1), Relaxed);
        Ok((stats::len(&response), self.effective(stored).capacity))
    }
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
            .portable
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
    use crate::queue::handle::BYTES_MAX;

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
