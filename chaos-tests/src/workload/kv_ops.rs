//! Builders for common key-value requests.

use baton_proto::etcdserverpb as pb;
use bytes::Bytes;
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request as Op;

/// Returns the range end for `prefix`, which must not end in `0xff`.
pub fn prefix_end(prefix: &str) -> Bytes {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last = last.saturating_add(1);
    }
    end.into()
}

/// A read of one key.
pub fn get(key: &(impl AsRef<[u8]> + ?Sized)) -> pb::RangeRequest {
    pb::RangeRequest {
        key: Bytes::copy_from_slice(key.as_ref()),
        ..Default::default()
    }
}

/// A read of all keys under `prefix`.
pub fn get_prefix(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        range_end: prefix_end(prefix),
        ..get(prefix)
    }
}

/// A read of all keys under `prefix`, sorted by create revision.
pub fn by_creation(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        ..get_prefix(prefix)
    }
}

/// A read of the first key that was created under `prefix`.
pub fn first_created(prefix: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        limit: 1,
        ..by_creation(prefix)
    }
}

/// A read of the last key under `prefix` that was created before `revision`.
pub fn created_before(prefix: &str, revision: i64) -> pb::RangeRequest {
    pb::RangeRequest {
        limit: 1,
        sort_order: SortOrder::Descend as i32,
        max_create_revision: revision - 1,
        ..by_creation(prefix)
    }
}

/// A put with `lease`, or without a lease if that is 0.
pub fn put(
    key: &(impl AsRef<[u8]> + ?Sized),
    value: impl Into<Bytes>,
    lease: i64,
) -> pb::PutRequest {
    pb::PutRequest {
        key: Bytes::copy_from_slice(key.as_ref()),
        value: value.into(),
        lease,
        ..Default::default()
    }
}

/// A deletion of one key.
pub fn delete(key: &(impl AsRef<[u8]> + ?Sized)) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key: Bytes::copy_from_slice(key.as_ref()),
        ..Default::default()
    }
}

/// A deletion of all keys under `prefix`.
pub fn delete_prefix(prefix: &str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        range_end: prefix_end(prefix),
        ..delete(prefix)
    }
}

/// A comparison.
pub fn compare(
    key: Bytes,
    range_end: Bytes,
    result: CompareResult,
    union: TargetUnion,
) -> pb::Compare {
    let target = match union {
        TargetUnion::Version(_) => CompareTarget::Version,
        TargetUnion::CreateRevision(_) => CompareTarget::Create,
        TargetUnion::ModRevision(_) => CompareTarget::Mod,
        TargetUnion::Value(_) => CompareTarget::Value,
        TargetUnion::Lease(_) => CompareTarget::Lease,
    };
    pb::Compare {
        result: result as i32,
        target: target as i32,
        key,
        range_end,
        target_union: Some(union),
    }
}

/// An operation of a transaction.
pub fn op(request: Op) -> pb::RequestOp {
    pb::RequestOp {
        request: Some(request),
    }
}

/// A comparison that the key was created at `revision`, or is absent if that is 0.
pub fn created_at(key: &str, revision: i64) -> pb::Compare {
    let key = Bytes::copy_from_slice(key.as_ref());
    let union = TargetUnion::CreateRevision(revision);
    compare(key, Bytes::new(), CompareResult::Equal, union)
}

/// A transaction.
pub fn txn<const C: usize, const S: usize, const F: usize>(
    compare: [pb::Compare; C],
    success: [Op; S],
    failure: [Op; F],
) -> pb::TxnRequest {
    pb::TxnRequest {
        compare: compare.into(),
        success: success.into_iter().map(op).collect(),
        failure: failure.into_iter().map(op).collect(),
    }
}

/// A transaction without conditions.
pub fn batch(ops: impl IntoIterator<Item = Op>) -> pb::TxnRequest {
    pb::TxnRequest {
        success: ops.into_iter().map(op).collect(),
        ..Default::default()
    }
}

/// A put that takes effect only if the key was created at `revision`, or is absent if that is 0.
pub fn put_if_created(key: &str, revision: i64, value: String, lease: i64) -> pb::TxnRequest {
    let put = Op::RequestPut(put(key, value, lease));
    txn([created_at(key, revision)], [put], [])
}

/// Returns the results of a transaction's reads, in order.
pub fn ranges(response: pb::TxnResponse) -> Vec<pb::RangeResponse> {
    let responses = response.responses.into_iter();
    let ranges = responses.filter_map(|response| match response.response {
        Some(pb::response_op::Response::ResponseRange(range)) => Some(range),
        _ => None,
    });
    ranges.collect()
}
