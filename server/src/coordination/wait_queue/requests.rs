//! What is asked of the store about keys in line: all of it in terms of create and modification revisions.

use baton_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use baton_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::response_op::Response as Answer;
use baton_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use baton_proto::mvccpb::KeyValue;
use baton_state_machine::KeyRange;
use bytes::Bytes;

/// A read of the key that was created first.
pub fn first_created(directory: &KeyRange) -> RangeRequest {
    let (key, range_end) = directory.bounds_on_wire();
    RangeRequest {
        key,
        range_end,
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

/// A transaction that deletes a key created at `create_revision`. It leaves a younger one of that name,
/// which its response then has.
pub fn delete_if_created(key: &Bytes, create_revision: i64) -> TxnRequest {
    TxnRequest {
        compare: vec![if_created(key, create_revision)],
        success: vec![delete(key)],
        failure: vec![op(read(key))],
    }
}

/// A transaction that puts `value` into a key created at `create_revision`, which stays with its lease.
pub fn put_if_created(key: &Bytes, create_revision: i64, value: Bytes) -> TxnRequest {
    let put = Request::RequestPut(PutRequest {
        key: key.clone(),
        value,
        ignore_lease: true,
        ..PutRequest::default()
    });
    TxnRequest {
        compare: vec![if_created(key, create_revision)],
        success: vec![op(put)],
        failure: Vec::new(),
    }
}

/// A transaction that puts a key created at `create_revision` again, as it is: whoever watches it looks again.
pub fn put_again(key: &Bytes, create_revision: i64) -> TxnRequest {
    TxnRequest {
        compare: vec![if_created(key, create_revision)],
        success: vec![op(Request::RequestPut(PutRequest {
            key: key.clone(),
            ignore_value: true,
            ignore_lease: true,
            ..PutRequest::default()
        }))],
        failure: Vec::new(),
    }
}

/// The pair a transaction read first, if it found one.
pub fn found(response: &TxnResponse) -> Option<&KeyValue> {
    response
        .responses
        .iter()
        .find_map(|op| match op.response.as_ref()? {
            Answer::ResponseRange(range) => range.kvs.first(),
            _ => None,
        })
}

/// An operation that deletes a key.
pub fn delete(key: &Bytes) -> RequestOp {
    op(Request::RequestDeleteRange(DeleteRangeRequest {
        key: key.clone(),
        ..DeleteRangeRequest::default()
    }))
}

/// An operation of a transaction.
pub fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

pub(super) fn read(key: &Bytes) -> Request {
    Request::RequestRange(RangeRequest {
        key: key.clone(),
        keys_only: true,
        ..RangeRequest::default()
    })
}

/// A condition of a transaction. A create revision of 0 is that of a missing key.
pub fn if_created(key: &Bytes, create_revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(create_revision)),
        ..Compare::default()
    }
}

/// The same for all keys of a range. One that is empty is like a missing key.
pub(super) fn over(compare: Compare, range_end: Bytes) -> Compare {
    Compare {
        range_end,
        ..compare
    }
}

/// A condition that a key was last written at this revision. One of 0 is that of a missing key.
pub fn if_modified(key: &Bytes, mod_revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(mod_revision)),
        ..Compare::default()
    }
}

/// A condition that a key was not written after this revision, if it exists.
pub(super) fn if_modified_by(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(revision + 1)),
        ..Compare::default()
    }
}
