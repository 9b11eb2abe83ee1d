//! Accessors for the response to one operation of a transaction.

use baton_proto::etcdserverpb::TxnResponse;
use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::mvccpb::KeyValue;

fn at(txn: &TxnResponse, index: usize) -> Option<&Response> {
    txn.responses.get(index)?.response.as_ref()
}

/// The keys that the operation at `index` read; empty if it is not a range.
pub fn pairs(txn: &TxnResponse, index: usize) -> &[KeyValue] {
    match at(txn, index) {
        Some(Response::ResponseRange(range)) => &range.kvs,
        _ => &[],
    }
}

/// The number of keys in the range that the operation at `index` read.
pub fn count(txn: &TxnResponse, index: usize) -> u64 {
    match at(txn, index) {
        Some(Response::ResponseRange(range)) => u64::try_from(range.count).unwrap_or(0),
        _ => 0,
    }
}

/// The number of keys that the operation at `index` deleted.
pub fn deleted(txn: &TxnResponse, index: usize) -> i64 {
    match at(txn, index) {
        Some(Response::ResponseDeleteRange(deletion)) => deletion.deleted,
        _ => 0,
    }
}

/// The response to the nested transaction at `index`.
pub fn nested(txn: &TxnResponse, index: usize) -> Option<&TxnResponse> {
    match at(txn, index)? {
        Response::ResponseTxn(nested) => Some(nested),
        _ => None,
    }
}
