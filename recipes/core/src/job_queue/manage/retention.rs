//! Deleting dead and completed jobs that have outlived the retention of their queue's policy.

use baton_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use prost::Message;

use super::entry::Entry;
use super::queues::stored_policy;
use super::reader::{Reader, read_each, read_one, with_value};
use super::remove::take_batch;
use super::walk::next_priority;
use crate::job_queue::policy::BATCH_MAX;
use crate::job_queue::{Dir, Keys, Tags, discard, id};
use crate::txn::{delete, if_modified, nested, when};

/// A pass over the expired dead or completed jobs of one queue. The executor runs each [`next`](Self::next) transaction.
///
/// The pass reads only the oldest jobs of each priority, so its cost does not depend on the number of jobs that it keeps.
/// The exception is the dead parts of a pending set, which do not expire: the set would finish
/// without them.
#[derive(Debug)]
pub struct Expiry {
    keys: Keys,
    dir: Dir,
    /// The lowest priority that may still have expired jobs.
    priority: u32,
    /// Maximum number of jobs in one transaction.
    batch: usize,
}

impl Expiry {
    /// The directories whose jobs expire.
    pub const DIRS: [Dir; 2] = [Dir::Dead, Dir::Done];

    /// Starts a pass over one of [`DIRS`](Self::DIRS). With a `batch` of more than [`BATCH_MAX`] jobs, a transaction may have more
    /// operations than a server accepts from a client.
    pub fn new(keys: Keys, dir: Dir, batch: usize) -> Self {
        Self {
            keys,
            dir,
            priority: 0,
            batch: batch.max(1),
        }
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
        let retention = match self.dir {
            Dir::Done => Some(policy.retention_ms(true).unwrap_or_default()),
            _ => policy.dead_retention_ms,
        };
        let Some(cutoff) = retention.and_then(|retention| now.checked_sub(retention)) else {
            return Ok(None);
        };
        while let Some(priority) = next_priority(reader, keys, self.dir, self.priority).await? {
            let ops = self.expired(reader, priority, cutoff).await?;
            self.priority = priority + u32::from(ops.is_empty());
            if !ops.is_empty() {
                return Ok(Some(when(vec![if_modified(&keys.policy(), revision)], ops)));
            }
        }
        Ok(None)
    }

    /// Returns the operations that delete the oldest expired jobs of one priority.
    async fn expired<R: Reader>(
        &self,
        reader: &R,
        priority: u32,
        cutoff: u64,
    ) -> Result<Vec<RequestOp>, R::Error> {
        let oldest = |limit| self.keys.oldest(self.dir, &id::prefix(priority), limit);
        // Completed jobs can be large, and most passes find none that has expired.
        if self.dir == Dir::Done
            && expired_completed(read_one(reader, oldest(1)).await?.kvs, cutoff).is_empty()
        {
            return Ok(Vec::new());
        }
        let mut request = RangeRequest {
            keys_only: true,
            ..oldest(self.batch)
        };
        let candidates = loop {
            let mut found = read_one(reader, request.clone()).await?;
            let last = found.kvs.last().map_or(0, |pair| pair.create_revision);
            found.kvs.retain(|pair| {
                let set = Tags::of(&pair.key).part_of;
                self.dir == Dir::Done || set == 0 || !reader.is_set_pending(&self.keys, set)
            });
            if !found.kvs.is_empty() || !found.more {
                break found.kvs;
            }
            request.min_create_revision = last.max(request.min_create_revision + 1);
        };
        let mut ops = Vec::new();
        // Reading by pages bounds the memory for the values.
        for page in candidates.chunks(BATCH_MAX) {
            let reads = page.iter().map(|pair| [with_value(pair.key.clone())]);
            let pairs = read_each(reader, reads.collect()).await?.into_iter();
            let pairs = pairs.flat_map(|[read]| read.range.kvs).collect();
            // Workers' clocks differ, so a few expired jobs may follow one that has not expired.
            let expired = match self.dir {
                Dir::Dead => expired_dead(&self.keys, pairs, cutoff),
                _ => expired_completed(pairs, cutoff),
            };
            let is_last = expired.len() < page.len();
            ops.extend(expired);
            if is_last {
                break;
            }
        }
        Ok(ops)
    }
}

fn expired_dead(keys: &Keys, oldest: Vec<KeyValue>, cutoff: u64) -> Vec<RequestOp> {
    let entries = oldest
        .into_iter()
        .filter_map(|pair| Entry::parse(keys, pair));
    let is_expired = |entry: &Entry| entry.metadata.died.is_some_and(|died| died <= cutoff);
    let mut expired: Vec<Entry> = entries.filter(is_expired).collect();
    let batch = take_batch(&mut expired, BATCH_MAX).into_iter();
    batch
        .map(|job| nested(discard(keys, &job.id, &job.pair)))
        .collect()
}

fn expired_completed(oldest: Vec<KeyValue>, cutoff: u64) -> Vec<RequestOp> {
    let is_expired = |pair: &&KeyValue| {
        pb::JobInfo::decode(pair.value.clone()).is_ok_and(|job| job.completed_ms <= cutoff)
    };
    oldest
        .iter()
        .filter(is_expired)
        .map(|pair| delete(&pair.key))
        .collect()
}
