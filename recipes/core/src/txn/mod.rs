//! Builders for the conditions and operations of an etcd transaction.

pub mod response;

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use bytes::Bytes;

/// Condition that `key` was created at `revision`. Revision 0 means that the key does not exist.
pub fn if_created(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        ..Compare::default()
    }
}

/// Condition that `key` was last modified at `revision`. Revision 0 means that the key does not exist.
pub fn if_modified(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    }
}

/// Condition that `key` is absent or was not modified after `revision`.
pub fn if_modified_by(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        ..if_modified(key, revision + 1)
    }
}

/// Condition that `key` exists and has this value.
pub fn if_value(key: &Bytes, value: Bytes) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Value.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::Value(value)),
        ..Compare::default()
    }
}

/// Condition that `key` is attached to `lease`, which must not be 0.
pub fn if_attached(key: &Bytes, lease: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Lease.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::Lease(lease)),
        ..Compare::default()
    }
}

/// Extends a condition to all keys up to `range_end`. An empty range compares like a missing key.
pub fn over(compare: Compare, range_end: Bytes) -> Compare {
    Compare {
        range_end,
        ..compare
    }
}

/// Wraps a request as an operation of a transaction.
pub fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

/// Operation that reads a key or a range.
pub fn range(request: RangeRequest) -> RequestOp {
    op(Request::RequestRange(request))
}

/// Operation that reads `key` and its value.
pub fn get(key: &Bytes) -> RequestOp {
    range(RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    })
}

/// Operation that writes `key`. Lease 0 means no lease.
pub fn put(key: &Bytes, value: Bytes, lease: i64) -> RequestOp {
    op(Request::RequestPut(PutRequest {
        key: key.clone(),
        value,
        lease,
        ..PutRequest::default()
    }))
}

/// Operation that deletes `key`.
pub fn delete(key: &Bytes) -> RequestOp {
    op(Request::RequestDeleteRange(DeleteRangeRequest {
        key: key.clone(),
        ..DeleteRangeRequest::default()
    }))
}

/// Operation that runs a nested transaction.
pub fn nested(txn: TxnRequest) -> RequestOp {
    op(Request::RequestTxn(txn))
}

/// Transaction that runs `success` if all conditions hold, and otherwise does nothing.
pub fn when(compare: Vec<Compare>, success: Vec<RequestOp>) -> TxnRequest {
    TxnRequest {
        compare,
        success,
        failure: Vec::new(),
    }
}

/// Transaction that writes `key` without a lease if it was last modified at `revision`.
pub fn compare_and_swap(key: &Bytes, revision: i64, value: Bytes) -> TxnRequest {
    when(vec![if_modified(key, revision)], vec![put(key, value, 0)])
}

/// Makes a transaction read `key` if a condition fails.
pub fn or_get(mut txn: TxnRequest, key: &Bytes) -> TxnRequest {
    txn.failure.push(get(key));
    txn
}

/// Returns the range end of all keys that start with `prefix`.
///
/// # Panics
/// If `prefix` is empty or ends with the byte 0xff. UTF-8 never contains that byte.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    let last = end.last_mut().expect("the prefix must not be empty");
    *last = last
        .checked_add(1)
        .expect("the prefix must not end with 0xff");
    end.into()
}

/// Request that reads all keys that start with `prefix`. See [`prefix_end`].
pub fn prefix(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        ..RangeRequest::default()
    }
}

/// Request that deletes all keys that start with `prefix`. See [`prefix_end`].
pub fn delete_prefix(prefix: &Bytes) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: prefix.clone(),
        range_end: prefix_end(prefix),
        prev_kv: false,
    }
}
