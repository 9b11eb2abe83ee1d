//! Tells the [wait after a recovery](baton_recipes_core::recovery) from an outage. The server
//! delays a request to join a queue until that wait is over.

use std::future::pending;
use std::time::Duration;

use baton_client::{Get, Txn};
use baton_recipes_core::recovery::{WAITS, wait_key};
use bytes::Bytes;

use crate::deadline::Deadline;
use crate::response::reads;
use crate::session::Shared;

/// Time without a response after which a request that must not wait looks for a recovery.
const TRY_DELAY: Duration = Duration::from_millis(250);

/// Resolves if a request for `keys` must give up because it is still delayed by a recovery.
pub(super) async fn refuses(
    shared: &Shared,
    keys: Vec<Bytes>,
    is_try: bool,
    deadline: Option<Deadline>,
) {
    if !is_try {
        Deadline::passed(deadline).await;
    }
    tokio::time::sleep(TRY_DELAY).await;
    let waits = keys
        .iter()
        .filter_map(|key| wait_key(key, shared.id.lease()));
    let waits = waits
        .chain([WAITS.into()])
        .map(|key| Get::key(key).keys_only());
    let response = shared.client.txn(waits.fold(Txn::new(), Txn::then)).await;
    if !response.is_ok_and(|it| reads(it).flatten().next().is_some()) {
        pending().await
    }
}
