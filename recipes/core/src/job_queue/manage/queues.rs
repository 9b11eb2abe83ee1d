//! Operations on a queue as a whole: enumeration, status, policy and pausing.

use baton_proto::etcdserverpb::{RangeRequest, TxnRequest};
use baton_proto::v1 as pb;
use bytes::Bytes;

use super::reader::{Reader, key_after, key_only, read_one, with_value};
use crate::job_queue::{Keys, PREFIX, Policy, stats};
use crate::txn::response::pairs;
use crate::txn::{delete, get, if_modified, prefix_end, put, when};

/// Enumerates queues by seeking from the first key of one queue to that of the next.
#[derive(Clone, Debug)]
pub struct Names {
    start: Bytes,
}

impl Names {
    /// Starts after `queue`, or at the first queue.
    pub fn after(queue: Option<&Keys>) -> Self {
        let start = queue.map_or(PREFIX.into(), |keys| prefix_end(keys.root().as_bytes()));
        Self { start }
    }

    /// The key range of the remaining queues.
    pub fn remaining(&self) -> (Bytes, Bytes) {
        (self.start.clone(), prefix_end(PREFIX.as_bytes()))
    }

    /// Moves past the queue that `first`, a key of the first remaining queue, belongs to. Returns `None` if the key belongs to no
    /// valid queue.
    pub fn advance(&mut self, first: &[u8]) -> Option<Keys> {
        let tail = first.get(PREFIX.len()..).unwrap_or_default();
        let Some(slash) = tail.iter().position(|byte| *byte == b'/') else {
            self.start = key_after(first);
            return None;
        };
        self.start = prefix_end(&first[..=PREFIX.len() + slash]);
        Keys::new(str::from_utf8(&tail[..slash]).ok()?).ok()
    }
}

/// Returns the next queue that has keys.
///
/// # Errors
/// A read failed.
pub async fn next_queue<R: Reader>(
    reader: &R,
    names: &mut Names,
) -> Result<Option<Keys>, R::Error> {
    loop {
        let (start, range_end) = names.remaining();
        let request = RangeRequest {
            range_end,
            limit: 1,
            ..key_only(start)
        };
        let Some(first) = read_one(reader, request).await?.kvs.pop() else {
            return Ok(None);
        };
        if let Some(keys) = names.advance(&first.key) {
            return Ok(Some(keys));
        }
    }
}

/// Reads a queue's job counts and settings at one revision.
///
/// # Errors
/// The read failed.
pub async fn info<R: Reader>(reader: &R, keys: &Keys) -> Result<pb::QueueInfo, R::Error> {
    let mut request = stats::request(keys, true);
    let settings = request.success.len();
    request
        .success
        .extend([get(&keys.policy()), get(&keys.paused())]);
    let (response, _) = reader.read(request).await?;
    let (policy, _) = Policy::from_range(pairs(&response, settings));
    Ok(pb::QueueInfo {
        queue: keys.name().to_owned(),
        stats: Some(stats::parse(&response)),
        policy: Some(policy.into()),
        paused: !pairs(&response, settings + 1).is_empty(),
        ..pb::QueueInfo::default()
    })
}

/// Reads a queue's policy and its mod revision, which is 0 if none is stored.
///
/// # Errors
/// The read failed.
pub async fn stored_policy<R: Reader>(reader: &R, keys: &Keys) -> Result<(Policy, i64), R::Error> {
    let stored = read_one(reader, with_value(keys.policy())).await?;
    Ok(Policy::from_range(&stored.kvs))
}

/// Returns the transaction that replaces the policy `old`, which [`stored_policy`] found at `revision`.
pub fn set_policy(keys: &Keys, old: Policy, policy: Policy, revision: i64) -> TxnRequest {
    let key = keys.policy();
    let write = match policy == Policy::default() {
        true => delete(&key),
        false => put(&key, policy.encode(), 0),
    };
    let mut ops = vec![write];
    // The permits that were taken at the old rate must not delay claims at the new one.
    if (old.rate_limit, old.rate_period_ms) != (policy.rate_limit, policy.rate_period_ms) {
        ops.push(delete(&keys.rate()));
    }
    when(vec![if_modified(&key, revision)], ops)
}

/// Returns the transaction that pauses delivery.
pub fn pause(keys: &Keys) -> TxnRequest {
    when(Vec::new(), vec![put(&keys.paused(), Bytes::new(), 0)])
}

/// Returns the transaction that resumes delivery.
pub fn resume(keys: &Keys) -> TxnRequest {
    when(Vec::new(), vec![delete(&keys.paused())])
}
