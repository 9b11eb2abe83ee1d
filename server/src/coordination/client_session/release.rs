//! The ReleaseHold RPC.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session_holds::{self, StoredHold, ended_key, record_key};
use baton_recipes_core::txn::delete;
use bytes::Bytes;

use super::status::{Tracked, session_expired};
use super::{check_id, check_session};
use crate::coordination::Coordinator;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Deletes a hold's keys and its record, and retires its ID.
pub(crate) async fn release(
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
        let mut txn = session_holds::end(lease, id, record.as_ref());
        if let Some(hold) = &hold {
            let answered = answered_requests(coordinator, caller, hold);
            txn.success.extend(answered.iter().map(delete));
        }
        let rpc = &coordinator.rpc;
        let committed = rpc.write_planned(caller, txn, Priority::Release, 0).await?;
        if !committed.response.succeeded {
            continue;
        }
        let is_open = || core.state().read().lease_of(&ended_key(lease)).is_some();
        let lost = match hold {
            Some(hold) => session_holds::was_lost(&committed.response).then(|| hold.loss()),
            None => (!is_open()).then(session_expired),
        };
        return Ok(pb::ReleaseHoldResponse { lost });
    }
}

/// Returns the release requests for a hold that is ending. They name only the session, so they would reach its next hold, too.
fn answered_requests(coordinator: &Coordinator, caller: &Caller, hold: &Tracked<'_>) -> Vec<Bytes> {
    let state = coordinator.core().state().read();
    let mut keys = hold.release_request_keys();
    keys.retain(|key| {
        state.create_revision(key).is_some() && state.may_write(Some(caller), key).is_ok()
    });
    keys
}
