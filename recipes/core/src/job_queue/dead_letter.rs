//! The dead-letter queue: listing, reviving and discarding dead jobs.

use baton_proto::etcdserverpb::{RangeRequest, TxnRequest};
use baton_proto::mvccpb::KeyValue;

use super::job::JobMetadata;
use super::keys::{Dir, Keys};
use super::push::{enqueue, reserve_dedup_key};
use crate::txn::{delete, if_created, when};

/// Reads the entries of up to `limit` dead jobs in id order, starting after the id `after`.
pub fn dead_letters(keys: &Keys, after: Option<&str>, limit: usize) -> RangeRequest {
    let mut request = keys.first(Dir::Dead, limit);
    if let Some(after) = after {
        request.key = keys.key(Dir::Dead, &format!("{after}\0"));
    }
    request
}

/// Returns the transaction that requeues a dead job with no failures, at the tail of its priority or group. It fails if another
/// job has acquired the deduplication key in the meantime.
pub fn revive(keys: &Keys, id: &str, entry: &KeyValue) -> TxnRequest {
    let mut metadata = JobMetadata {
        failures: 0,
        died: None,
        ..JobMetadata::decode(&entry.value)
    };
    metadata.options.after = None;
    metadata.options.superseded_at = None;
    metadata.options.clear_suspicion();
    let mut txn = remove(entry);
    reserve_dedup_key(&mut txn, keys, id, &metadata);
    txn.success.push(enqueue(keys, id, &metadata));
    txn
}

/// Returns the transaction that deletes a dead job.
pub fn discard(keys: &Keys, id: &str, entry: &KeyValue) -> TxnRequest {
    let mut txn = remove(entry);
    txn.success.push(delete(&keys.key(Dir::Body, id)));
    txn.success.push(delete(&keys.schedule_marker(id)));
    txn
}

fn remove(entry: &KeyValue) -> TxnRequest {
    let unchanged = if_created(&entry.key, entry.create_revision);
    when(vec![unchanged], vec![delete(&entry.key)])
}
