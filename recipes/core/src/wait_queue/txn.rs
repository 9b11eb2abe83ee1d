//! Transactions on a waiter's keys.
//!
//! Each is conditional on the key's create revision, so a request that arrives late never touches a newer key of the same name.

use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use super::keys::{self, Range};
use crate::txn::{delete, if_created, op, over, put, range, when};

/// Condition that a range has no keys.
pub fn if_empty(range: Range) -> Compare {
    if_only(range, 0)
}

/// Condition that every key in a range was created at `create_revision`: one waiter is alone in its queue.
pub fn if_only((start, end): Range, create_revision: i64) -> Compare {
    over(if_created(&start, create_revision), end)
}

/// Request for the oldest key of a range.
pub fn first_created((key, range_end): Range) -> RangeRequest {
    RangeRequest {
        key,
        range_end,
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

/// Operation that reads `key` without its value.
pub fn get_metadata(key: &Bytes) -> RequestOp {
    range(RangeRequest {
        key: key.clone(),
        keys_only: true,
        ..RangeRequest::default()
    })
}

/// Deletes a key. If a newer key has replaced it, the response contains that key: see [`found`].
pub fn delete_if_created(key: &Bytes, create_revision: i64) -> TxnRequest {
    TxnRequest {
        compare: vec![if_created(key, create_revision)],
        success: vec![delete(key)],
        failure: vec![get_metadata(key)],
    }
}

/// Returns the first key that a transaction read.
pub fn found(response: &TxnResponse) -> Option<&KeyValue> {
    let mut responses = response.responses.iter();
    responses.find_map(|op| match op.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first(),
        _ => None,
    })
}

/// Asks `holder` to release `name`. The request is attached to the holder's lease, so it is deleted with the session.
pub fn request_release(name: &str, holder: &KeyValue, reason: Bytes) -> TxnRequest {
    let request = keys::release_request(name, holder.lease);
    when(
        vec![if_created(&holder.key, holder.create_revision)],
        vec![put(&request, reason, holder.lease)],
    )
}

/// Changes the value of a key and keeps its lease.
pub fn put_if_created(key: &Bytes, create_revision: i64, value: Bytes) -> TxnRequest {
    update(key, create_revision, Some(value))
}

/// Rewrites a key unchanged, which increments its version and wakes its watchers.
pub fn put_again(key: &Bytes, create_revision: i64) -> TxnRequest {
    update(key, create_revision, None)
}

fn update(key: &Bytes, create_revision: i64, value: Option<Bytes>) -> TxnRequest {
    let put = op(Request::RequestPut(PutRequest {
        key: key.clone(),
        ignore_value: value.is_none(),
        value: value.unwrap_or_default(),
        ignore_lease: true,
        ..PutRequest::default()
    }));
    when(vec![if_created(key, create_revision)], vec![put])
}
