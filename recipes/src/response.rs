//! Response accessors that only the library needs. The shared ones are in [`baton_recipes_core::txn::response`].

use baton_client::mvccpb::KeyValue;
use baton_client::{Client, Error, Refusal, pb};
use pb::response_op::Response;

/// Returns the revision of a response. For a read, this is the revision of its snapshot.
pub(crate) fn revision(header: Option<&pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Whether an RPC of `baton.v1` has failed because only etcd's API is available: the client has a
/// namespace, or the server is etcd or an older Baton. The RPC had no effect.
pub(crate) fn needs_transactions(client: &Client, error: &Error) -> bool {
    client.is_namespaced() || error.refusal().is_some_and(Refusal::is_unimplemented)
}

/// Returns the key-value pairs of each range read in a transaction.
pub(crate) fn reads(response: pb::TxnResponse) -> impl Iterator<Item = Vec<KeyValue>> {
    response
        .responses
        .into_iter()
        .filter_map(|op| match op.response {
            Some(Response::ResponseRange(range)) => Some(range.kvs),
            _ => None,
        })
}
