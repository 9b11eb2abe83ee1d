//! Decides a `no_wait` call for a hold that has a record.
//!
//! The attempts of a call are duplicated and delayed, so one may see the hold waiting and another
//! may see it granted. Each attempt therefore commits its verdict as a compare-and-swap on the
//! record: it deletes the record, or sets `is_immediate`. The first verdict stands, and no attempt
//! withdraws a hold that another has reported as held.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::hold_status::State;
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session_holds::{self, StoredHold, record_key};
use baton_recipes_core::txn::if_modified;

use super::status::Tracked;
use super::{read, retire};
use crate::Coordinator;
use crate::rpc::error::RpcError;

/// First feature level at which every member commits its verdict before it reports a grant.
const WITHDRAWAL_LEVEL: u32 = 22;

/// Keeps the hold if it is granted, and withdraws it if it waits.
///
/// This member must have applied a write that it proposed during the call. Otherwise it could
/// withdraw a hold that was granted before the call began.
pub(super) async fn unless_granted(
    coordinator: &Coordinator,
    caller: &Caller,
    lease: i64,
    id: u64,
) -> Result<pb::HoldStatus, RpcError> {
    let (core, key) = (coordinator.core(), record_key(lease, id));
    loop {
        let may_withdraw = core.feature_level() >= WITHDRAWAL_LEVEL;
        let record = read(coordinator, &key).await?;
        let (Some(stored), Some(record)) = (record.as_ref().and_then(StoredHold::parse), record)
        else {
            return Err(match core.stale_state().is_sdk_session(lease) {
                true => RpcError::StaleHoldId(id),
                false => RpcError::LeaseNotFound,
            });
        };
        let hold = Tracked::new(coordinator, stored);
        let (status, stored) = (hold.status().await?, &hold.stored);
        let (mut verdict, outcome) = match (status.state(), stored.record.is_immediate) {
            (State::Held, false) => (stored.keep(), Ok(status)),
            (State::Waiting, false) if may_withdraw => {
                let retire = retire(coordinator, lease, id).await?;
                let end = session_holds::end(lease, id, Some(&record), Some(stored), retire);
                (end, Err(RpcError::AlreadyHeld))
            }
            (State::Waiting, true) if core.delays_hold(stored.held().0, lease) => {
                return Err(RpcError::AwaitingOldHolder);
            }
            // The semaphore's limit was lowered after the grant.
            (State::Waiting, true) => return hold.granted().await,
            // Another attempt has withdrawn the hold since the read.
            (State::Lost, _) if core.stale_state().create_revision(&key).is_none() => continue,
            _ => return Ok(status),
        };
        verdict.compare.push(if_modified(&key, record.mod_revision));
        let rpc = &coordinator.rpc;
        let written = rpc.write_planned(caller, verdict, Priority::Release, 0);
        if written.await?.response.succeeded {
            return outcome;
        }
    }
}
