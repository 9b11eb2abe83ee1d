//! Deleting dead jobs that have outlived the retention of their queue's policy.

use baton_proto::etcdserverpb::TxnRequest;

use super::entry::Entry;
use super::queues::stored_policy;
use super::reader::{Reader, read_one};
use super::remove::take_batch;
use super::walk::{next_priority, subdirectory};
use crate::job_queue::policy::BATCH_MAX;
use crate::job_queue::{Dir, Keys, discard};
use crate::txn::{if_modified, nested, when};

/// A pass over the expired dead jobs of one queue. The executor runs each [`next`](Self::next) transaction.
///
/// The pass reads only the oldest dead jobs of each priority, so its cost does not depend on the number of jobs that it keeps.
#[derive(Debug)]
pub struct Expiry {
    keys: Keys,
    /// The lowest priority that may still have expired jobs.
    priority: u32,
}

impl Expiry {
    /// Starts a pass.
    pub fn new(keys: Keys) -> Self {
        Self { keys, priority: 0 }
    }

    /// Returns a transaction that deletes jobs which have expired at `now`, or `None` at the end. The transaction has no effect
    /// if the policy has changed, so a reader that lags deletes nothing too early.
    ///
    /// # Errors
    /// A read failed.
    pub async fn next<R: Reader>(
        &mut self,
        reader: &R,
        now: u64,
    ) -> Result<Option<TxnRequest>, R::Error> {
        let keys = &self.keys;
        let (policy, revision) = stored_policy(reader, keys).await?;
        let Some(retention) = policy.dead_retention_ms else {
            return Ok(None);
        };
        let is_expired = |entry: &Entry| {
            let died = entry.metadata.died;
            died.is_some_and(|died| died.saturating_add(retention) <= now)
        };
        while let Some(priority) = next_priority(reader, keys, Dir::Dead, self.priority).await? {
            // Workers' clocks differ, so a few expired jobs may follow one that has not expired.
            let oldest = keys.oldest(Dir::Dead, &subdirectory(priority), BATCH_MAX);
            let oldest = read_one(reader, oldest).await?.kvs.into_iter();
            let entries = oldest.filter_map(|pair| Entry::parse(keys, pair));
            let mut expired: Vec<Entry> = entries.filter(is_expired).collect();
            self.priority = priority + u32::from(expired.is_empty());
            if !expired.is_empty() {
                let batch = take_batch(&mut expired, BATCH_MAX).into_iter();
                let ops = batch.map(|job| nested(discard(keys, &job.id, &job.pair)));
                return Ok(Some(when(
                    vec![if_modified(&keys.policy(), revision)],
                    ops.collect(),
                )));
            }
        }
        Ok(None)
    }
}
