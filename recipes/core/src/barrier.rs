//! Barriers, as in etcd's recipe: a barrier is closed while the key `<name>` exists. The key has no lease, and deleting it
//! opens the barrier.

use baton_proto::etcdserverpb::TxnRequest;
use bytes::Bytes;

use crate::txn;

/// Transaction that closes a barrier unless it is already closed.
pub fn close(key: &Bytes) -> TxnRequest {
    txn::when(
        vec![txn::if_created(key, 0)],
        vec![txn::put(key, Bytes::new(), 0)],
    )
}
