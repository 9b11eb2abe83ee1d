//! Accessors for the results in a transaction's response.

use baton_client::mvccpb::KeyValue;
use baton_client::pb;
use pb::response_op::Response;

/// Returns the key-value pairs that the operation at `index` read, or an empty slice if it is not a range read.
pub(crate) fn pairs(answer: &pb::TxnResponse, index: usize) -> &[KeyValue] {
    match answer
        .responses
        .get(index)
        .and_then(|op| op.response.as_ref())
    {
        Some(Response::ResponseRange(range)) => &range.kvs,
        _ => &[],
    }
}

/// Returns the revision of a response. For a read, this is the revision of its snapshot.
pub(crate) fn revision(header: Option<&pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Returns the key-value pairs of each range read in a transaction.
pub(crate) fn reads(answer: pb::TxnResponse) -> impl Iterator<Item = Vec<KeyValue>> {
    answer
        .responses
        .into_iter()
        .filter_map(|op| match op.response {
            Some(Response::ResponseRange(range)) => Some(range.kvs),
            _ => None,
        })
}

/// Returns the response of the nested transaction at `index`, or `None` if that operation is not a transaction.
pub(crate) fn nested(answer: &pb::TxnResponse, index: usize) -> Option<&pb::TxnResponse> {
    match answer.responses.get(index)?.response.as_ref()? {
        Response::ResponseTxn(nested) => Some(nested),
        _ => None,
    }
}
