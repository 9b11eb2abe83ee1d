//! The CloseSession RPC.

use std::ops::Bound;

use baton_proto::etcdserverpb::LeaseRevokeRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::hold_ids::is_tombstone;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session_holds::ended_key;
use baton_recipes_core::txn::{delete, if_attached, nested, when};
use baton_recipes_core::wait_queue::keys::{LeaseHex, session_lease};
use baton_state_machine::{Access, State, cost};
use batond_base::core_thread;
use bytes::Bytes;

use crate::Coordinator;
use crate::common::dedup::{after_partial_effect, without_id};
use crate::common::lease::check_session;
use crate::rpc::error::RpcError;

/// Number of keys that one part of a large close deletes.
const PART_KEYS: usize = (cost::LIGHT / cost::ROW / 2) as usize;
/// A part ends early once its keys have this many bytes.
const PART_BYTES: usize = 32 << 10;

/// Revokes a session's lease, which deletes all of its keys.
pub async fn close(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::CloseSessionRequest,
) -> Result<pb::CloseSessionResponse, RpcError> {
    let id = check_session(request.session)?;
    if !is_large_session(&coordinator.core().stale_state(), id) {
        return revoke(coordinator, caller, id).await;
    }
    core_thread::leave().await;
    coordinator.rpc.check_lease(caller, Access::Write, id)?;
    // A task, so that the holds are released even if the client's timeout is shorter than the close.
    let (coordinator, caller) = (coordinator.clone(), caller.clone());
    let closing = tokio::spawn(core_thread::pausable(async move {
        // The revocation also deletes the keys that a part may not, such as those under a write guard.
        if let Err(error) = delete_in_parts(&coordinator, &caller, id).await {
            tracing::debug!(
                lease = %LeaseHex(id),
                ?error,
                "cannot close a session in parts; revoking its lease"
            );
        }
        revoke(&coordinator, &caller, id).await
    }));
    let closed = closing.await.unwrap_or(Err(RpcError::Stopped));
    closed.map_err(after_partial_effect)
}

async fn revoke(
    coordinator: &Coordinator,
    caller: &Caller,
    id: i64,
) -> Result<pb::CloseSessionResponse, RpcError> {
    let request = LeaseRevokeRequest { id };
    match coordinator.rpc.write(caller, request).await {
        Ok(_) | Err(RpcError::LeaseNotFound) => Ok(pb::CloseSessionResponse {}),
        Err(error) => Err(error),
    }
}

/// The holds of a session are independent, but the keys of any other lease must disappear at one revision.
fn is_large_session(state: &State, lease: i64) -> bool {
    state.revoke_cost(lease) >= cost::LIGHT && state.is_sdk_session(lease)
}

/// Deletes a session's keys in light entries, so that the locks of other clients commit in between. The keys of the holds go
/// first: while a hold's record exists, a late retry cannot acquire it again. The keys that
/// retire IDs stay until the revocation.
async fn delete_in_parts(
    coordinator: &Coordinator,
    caller: &Caller,
    lease: i64,
) -> Result<(), RpcError> {
    let (rpc, caller, ended) = (&coordinator.rpc, without_id(caller), ended_key(lease));
    for deletes_records in [false, true] {
        let mut after = Bound::Unbounded;
        loop {
            let mut keys = next_part(&coordinator.core().stale_state(), lease, after);
            let Some(last) = keys.last() else { break };
            after = Bound::Excluded(last.clone());
            keys.retain(|key| *key != ended && !is_tombstone(key));
            keys.retain(|key| session_lease(key).is_some() == deletes_records);
            if keys.is_empty() {
                tokio::task::consume_budget().await;
                continue;
            }
            let delete_own = |key| nested(when(vec![if_attached(key, lease)], vec![delete(key)]));
            let txn = when(Vec::new(), keys.iter().map(delete_own).collect());
            // The client has stopped renewing, and an expiry would delete the rest at once.
            let (deleted, _) = tokio::join!(
                biased;
                rpc.write_planned(&caller, txn, Priority::Release, 0),
                rpc.renew(lease)
            );
            deleted?;
        }
    }
    Ok(())
}

fn next_part(state: &State, lease: i64, after: Bound<Bytes>) -> Vec<Bytes> {
    let Some(lease) = state.lease(lease) else {
        return Vec::new();
    };
    let mut bytes = 0;
    let keys = lease.keys.range((after, Bound::Unbounded)).take(PART_KEYS);
    let fitting = keys.take_while(|key| {
        let fits = bytes < PART_BYTES;
        bytes += key.len();
        fits
    });
    fitting.cloned().collect()
}
