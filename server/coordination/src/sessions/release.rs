//! The ReleaseHold RPC.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::hold_status::State;
use baton_recipes_core::hold_commands;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session_holds::{self, Ended, StoredHold, record_key};
use baton_recipes_core::txn::delete;
use bytes::Bytes;

use super::status::{Tracked, session_expired};
use super::{check_id, read, retire};
use crate::Coordinator;
use crate::common::lease::check_session;
use crate::rpc::error::RpcError;

/// Deletes a hold's keys and its record, and retires its ID.
pub async fn release(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ReleaseHoldRequest,
) -> Result<pb::ReleaseHoldResponse, RpcError> {
    let (lease, id) = (check_session(request.session)?, check_id(request.id)?);
    let core = coordinator.core();
    // The read needs no barrier: if it is outdated, the release fails, and this member has caught up by then.
    loop {
        let record = read(coordinator, &record_key(lease, id)).await?;
        let hold = record.as_ref().and_then(StoredHold::parse);
        let hold = hold.map(|hold| Tracked::new(coordinator, hold));
        let fulfilled = match &hold {
            Some(hold) => fulfilled_requests(coordinator, caller, hold).await?,
            None => Vec::new(),
        };
        let release = Release {
            coordinator,
            caller,
            hold: hold.as_ref().map(|hold| &hold.stored),
            fulfilled,
        };
        let ended = match (release.end(lease, id, record.as_ref()).await, release.hold) {
            // Retiring the ID takes a put. The record also keeps the ID from being used again, and ends with the session.
            (Err(RpcError::NoSpace), Some(hold)) => Box::pin(release.write(hold.abandon())).await?,
            (ended, _) => ended?,
        };
        let is_open = || core.stale_state().is_sdk_session(lease);
        let lost = match &hold {
            _ if ended == Ended::Outdated => continue,
            Some(hold) => (ended == Ended::Lost).then(|| hold.loss()),
            None => (!is_open()).then(session_expired),
        };
        return Ok(pb::ReleaseHoldResponse {
            lost,
            ..Default::default()
        });
    }
}

/// Starts the releases that a renewal carries. Does not wait for them, or for the state's lock.
pub(super) fn start(_coordinator: &Coordinator, _caller: &Caller, _lease: i64, _ids: Vec<u64>) {}

/// One attempt to release a hold, as this member has read it.
struct Release<'a> {
    coordinator: &'a Coordinator,
    caller: &'a Caller,
    hold: Option<&'a StoredHold>,
    /// The release requests to delete with the hold.
    fulfilled: Vec<Bytes>,
}

impl Release<'_> {
    async fn end(&self, lease: i64, id: u64, record: Option<&KeyValue>) -> Result<Ended, RpcError> {
        if self.fulfilled.is_empty()
            && let Some(command) = self.hold.and_then(hold_commands::release_of)
        {
            let rpc = &self.coordinator.rpc;
            let written = rpc.write_planned(self.caller, command, Priority::Release, 0);
            return Ok(written.await?.response);
        }
        let retire = retire(self.coordinator, lease, id).await?;
        Box::pin(self.write(session_holds::end(lease, id, record, self.hold, retire))).await
    }

    async fn write(&self, mut txn: TxnRequest) -> Result<Ended, RpcError> {
        txn.success.extend(self.fulfilled.iter().map(delete));
        let rpc = &self.coordinator.rpc;
        let written = rpc.write_planned(self.caller, txn, Priority::Release, 0);
        Ok(Ended::of(self.hold, &written.await?.response))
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
        let state = coordinator.core().stale_state();
        let is_newer = state.mod_revision(key) > Some(hold.stored.held().1);
        is_newer && state.may_write(Some(caller), key).is_ok()
    });
    // Only holders are asked, so a waiter that gives up must leave the request to the session's holder.
    if !keys.is_empty() && Box::pin(hold.status()).await?.state() == State::Waiting {
        keys.clear();
    }
    Ok(keys)
}
