//! The ReleaseHold RPC.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::hold_status::State;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session_holds::{self, StoredHold, record_key};
use baton_recipes_core::txn::delete;
use bytes::Bytes;

use super::status::{Tracked, session_expired};
use super::{check_id, retire};
use crate::coordination::Coordinator;
use crate::coordination::common::lease::check_session;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Deletes a hold's keys and its record, and retires its ID.
pub async fn release(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ReleaseHoldRequest,
) -> Result<pb::ReleaseHoldResponse, RpcError> {
    let (lease, id) = (check_session(request.session)?, check_id(request.id)?);
    let core = coordinator.core();
    // The read needs no barrier: if it is outdated, the transaction fails, and this member has caught up by then.
    loop {
        let record = scan::pair(core, &record_key(lease, id)).await?;
        let hold = record.as_ref().and_then(StoredHold::parse);
        let hold = hold.map(|hold| Tracked::new(coordinator, hold));
        let fulfilled = match &hold {
            Some(hold) => fulfilled_requests(coordinator, caller, hold).await?,
            None => Vec::new(),
        };
        let write = |mut txn: TxnRequest| {
            txn.success.extend(fulfilled.iter().map(delete));
            coordinator
                .rpc
                .write_planned(caller, txn, Priority::Release, 0)
        };
        let stored = hold.as_ref().map(|hold| &hold.stored);
        let retire = retire(coordinator, lease, id).await?;
        let end = session_holds::end(lease, id, record.as_ref(), stored, retire);
        let ended = write(end).await;
        let committed = match (ended, &hold) {
            // Retiring the ID takes a put. The record also keeps the ID from being used again, and ends with the session.
            (Err(RpcError::NoSpace), Some(hold)) => Box::pin(write(hold.stored.abandon())).await?,
            (ended, _) => ended?,
        };
        if !committed.response.succeeded {
            continue;
        }
        let is_open = || core.state().read().is_sdk_session(lease);
        let lost = match hold {
            Some(hold) => hold
                .stored
                .was_lost(&committed.response)
                .then(|| hold.loss()),
            None => (!is_open()).then(session_expired),
        };
        return Ok(pb::ReleaseHoldResponse { lost });
    }
}

/// Returns the release requests for a hold that is ending. They name only the session, so they would reach its next hold, too.
async fn fulfilled_requests(
    coordinator: &Coordinator,
    caller: &Caller,
    hold: &Tracked<'_>,
) -> Result<Vec<Bytes>, RpcError> {
    let mut keys = hold.release_request_keys();
    keys.retain(|key| {
        let state = coordinator.core().state().read();
        let is_newer = state.mod_revision(key) > Some(hold.stored.held().1);
        is_newer && state.may_write(Some(caller), key).is_ok()
    });
    // Only holders are asked, so a waiter that gives up must leave the request to the session's holder.
    if !keys.is_empty() && Box::pin(hold.status()).await?.state() == State::Waiting {
        keys.clear();
    }
    Ok(keys)
}
