//! The dead-letter queue: listing, reviving and discarding dead jobs.

use baton_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use baton_proto::mvccpb::KeyValue;

use super::job::JobMetadata;
use super::keys::{Dir, Keys};
use super::push::{enqueue, reserve_dedup_key};
use crate::txn::{delete, if_created, if_modified, if_value, nested, put, when};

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
    metadata.relations.is_superseded = metadata.is_superseded();
    metadata.relations.replaces = false;
    metadata.options.after = None;
    metadata.options.superseded_at = None;
    metadata.options.clear_suspicion();
    let unchanged = if_modified(&entry.key, entry.mod_revision);
    let mut txn = when(vec![unchanged], vec![delete(&entry.key)]);
    txn.success.extend(delete_dead_key(keys, id, &metadata));
    reserve_dedup_key(&mut txn, keys, id, &metadata);
    txn.success.push(enqueue(keys, id, &metadata));
    txn
}

/// Like [`revive`], but a superseded job needs `force`.
pub fn revive_by_id(keys: &Keys, id: &str, entry: &KeyValue, force: bool) -> Option<TxnRequest> {
    (force || !JobMetadata::decode(&entry.value).is_superseded()).then(|| revive(keys, id, entry))
}

/// Returns the transaction that deletes a dead job.
pub fn discard(keys: &Keys, id: &str, entry: &KeyValue) -> TxnRequest {
    let mut ops = Vec::from(deletion(keys, id));
    ops.extend(delete_dead_key(
        keys,
        id,
        &JobMetadata::decode(&entry.value),
    ));
    when(vec![if_created(&entry.key, entry.create_revision)], ops)
}

/// Returns the operations that delete a dead job's own keys.
pub(super) fn deletion(keys: &Keys, id: &str) -> [RequestOp; 3] {
    let own = [
        keys.key(Dir::Dead, id),
        keys.key(Dir::Body, id),
        keys.schedule_marker(id),
    ];
    own.each_ref().map(delete)
}

/// Returns the operation that marks a dead job as superseded.
pub(super) fn supersede_dead(entry: &KeyValue) -> RequestOp {
    let mut metadata = JobMetadata::decode(&entry.value);
    metadata.relations.is_superseded = true;
    put(&entry.key, metadata.encode(), 0)
}

fn delete_dead_key(keys: &Keys, id: &str, metadata: &JobMetadata) -> Option<RequestOp> {
    let key = keys.key(Dir::DeadKey, metadata.key.as_ref()?);
    let is_own = if_value(&key, id.to_owned().into());
    Some(nested(when(vec![is_own], vec![delete(&key)])))
}
