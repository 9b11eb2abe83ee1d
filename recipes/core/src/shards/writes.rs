//! The transactions of a shard group. Each is conditional on what its author has seen, so a deposed leader's late write is harmless.

use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use baton_proto::v1::{ShardFailure, ShardOwner, ShardWorker};
use bytes::Bytes;
use prost::Message;

use super::keys::Keys;
use super::rules::{ERROR_CHARS_MAX, Invalid, check_worker};
use crate::txn::{
    delete, delete_prefix, if_attached, if_created, if_modified, nested, op, or_get, put, when,
};
use crate::wait_queue::keys::range;
use crate::wait_queue::txn::if_empty;

/// Grants a shard unless it has an owner. Must be part of [`for_worker`] with the same lease.
pub(super) fn grant(keys: &Keys, shard: &str, worker: &ShardWorker, lease: i64) -> RequestOp {
    let owner = ShardOwner {
        worker: worker.id.clone(),
        address: worker.address.clone(),
        ..ShardOwner::default()
    };
    let last = ShardWorker {
        address: String::new(),
        ..worker.clone()
    };
    nested(when(
        vec![if_empty(range(keys.lock(shard).as_bytes()))],
        vec![
            put(
                &keys.owner(shard, lease),
                owner.encode_to_vec().into(),
                lease,
            ),
            put(&keys.last(shard), last.encode_to_vec().into(), 0),
        ],
    ))
}

/// Runs `ops` if the worker is still registered with `lease`, and rewrites its registration, which ends its long poll.
pub(super) fn for_worker(keys: &Keys, id: &str, lease: i64, mut ops: Vec<RequestOp>) -> RequestOp {
    let key = keys.worker(id);
    ops.push(rewrite(&key, None));
    nested(when(vec![if_attached(&key, lease)], ops))
}

/// Stores the next state of an ownership, or deletes the ownership if there is none. `failure` is written with it.
pub(super) fn advance(
    key: &Bytes,
    mod_revision: i64,
    next: Option<&ShardOwner>,
    failure: Option<RequestOp>,
) -> RequestOp {
    let write = match next {
        Some(owner) => rewrite(key, Some(owner.encode_to_vec().into())),
        None => delete(key),
    };
    let writes = failure.into_iter().chain([write]).collect();
    nested(when(vec![if_modified(key, mod_revision)], writes))
}

/// Counts a failure of `worker` on a shard.
pub(super) fn failure(keys: &Keys, shard: &str, worker: &str, error: &str) -> RequestOp {
    let failure = ShardFailure {
        error: error.chars().take(ERROR_CHARS_MAX).collect(),
        ..ShardFailure::default()
    };
    put(
        &keys.failure(shard, worker),
        failure.encode_to_vec().into(),
        0,
    )
}

/// Counts a failure if the ownership still exists. Must precede the ownership's [`release`] in the same transaction, so that a
/// repeated release counts once.
pub fn record_failure(keys: &Keys, owner: &ShardOwner, error: &str) -> RequestOp {
    let key = keys.owner(&owner.shard, owner.session);
    let failure = failure(keys, &owner.shard, &owner.worker, error);
    nested(when(
        vec![if_created(&key, owner.fencing_token)],
        vec![failure],
    ))
}

/// Deletes `key` unless it has changed.
pub(super) fn expire(key: &Bytes, mod_revision: i64) -> RequestOp {
    nested(when(
        vec![if_modified(key, mod_revision)],
        vec![delete(key)],
    ))
}

/// Deletes `key` if `absent` does not exist.
pub(super) fn forget(key: &Bytes, absent: &Bytes) -> RequestOp {
    nested(when(vec![if_created(absent, 0)], vec![delete(key)]))
}

fn rewrite(key: &Bytes, value: Option<Bytes>) -> RequestOp {
    op(Request::RequestPut(PutRequest {
        key: key.clone(),
        ignore_value: value.is_none(),
        value: value.unwrap_or_default(),
        ignore_lease: true,
        ..PutRequest::default()
    }))
}

/// Returns the key and the value with which a worker joins a group, by writing them with its session's lease.
///
/// # Errors
/// The ID is invalid, or the address or the weight exceeds its limit.
pub fn registration(keys: &Keys, worker: &ShardWorker) -> Result<(Bytes, Bytes), Invalid> {
    check_worker(worker)?;
    Ok((keys.worker(&worker.id), worker.encode_to_vec().into()))
}

/// Returns the transaction that deletes a worker's registration if it has `lease`, and otherwise reads it.
pub fn leave(keys: &Keys, id: &str, lease: i64) -> TxnRequest {
    let key = keys.worker(id);
    let own = when(vec![if_attached(&key, lease)], vec![delete(&key)]);
    or_get(own, &key)
}

/// Returns the transaction that ends those of a session's ownerships that still have their fencing token.
pub fn release<'a>(
    keys: &Keys,
    lease: i64,
    shards: impl Iterator<Item = (&'a str, i64)>,
) -> TxnRequest {
    let release = |(shard, token)| {
        let key = keys.owner(shard, lease);
        nested(when(vec![if_created(&key, token)], vec![delete(&key)]))
    };
    when(Vec::new(), shards.map(release).collect())
}

/// Returns the transaction that deletes a group if it has neither workers nor owners.
pub fn delete_group(keys: &Keys) -> TxnRequest {
    let delete = op(Request::RequestDeleteRange(delete_prefix(&keys.root())));
    when(
        vec![if_empty(keys.workers()), if_empty(keys.owners())],
        vec![delete],
    )
}
