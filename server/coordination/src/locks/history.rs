//! The hold history RPCs: an audit log of past lock holders.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::log::{Caller, KeepHistory, StoredHold};
use baton_proto::v1 as pb;
use baton_state_machine::KeyRange;

use crate::rpc::error::RpcError;
use crate::{Coordinator, check_lock};

/// Maximum number of holds to retain.
const COUNT_MAX: u32 = 100_000;
/// Maximum number of holds in a response.
const PAGE: usize = 1000;

/// The KeepHistory RPC: enables, resizes or disables the cluster-wide hold history.
pub async fn keep(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::KeepHistoryRequest,
) -> Result<(), RpcError> {
    let count = request.count;
    if count > COUNT_MAX {
        return Err(RpcError::too_large("count", count, COUNT_MAX));
    }
    let history = KeepHistory { count };
    coordinator.rpc.write_at_once(caller, history).await?;
    Ok(())
}

/// Returns a page of past holds. It requires read permission on the lock's wait queue.
pub async fn read(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::HistoryRequest,
) -> Result<pb::HistoryResponse, RpcError> {
    let pb::HistoryRequest {
        lock,
        after,
        newest_first,
    } = request;
    let keys = match lock.is_empty() {
        true => KeyRange::all(),
        false => KeyRange::directory(check_lock(lock.clone())?.as_bytes()),
    };
    let (key, range_end) = keys.bounds_on_wire();
    let range = RangeRequest {
        key,
        range_end,
        ..RangeRequest::default()
    };
    let state = coordinator.core().read_barrier().await?.state();
    state.may_read(Some(caller), &range)?;
    let (first, last) = match newest_first {
        true => (0, after.checked_sub(1).unwrap_or(u64::MAX)),
        false => (after.saturating_add(1), u64::MAX),
    };
    let holds: Vec<_> = match (lock.is_empty(), newest_first) {
        (true, true) => {
            let older = state.holds_after(0).take_while(|it| it.0 <= last);
            Vec::from_iter(older).into_iter().rev().take(PAGE).collect()
        }
        (true, false) => state.holds_after(after).take(PAGE).collect(),
        (false, true) => {
            let holds = state.holds_of(lock.into(), first, last);
            holds.rev().take(PAGE).collect()
        }
        (false, false) => {
            let holds = state.holds_of(lock.into(), first, last);
            holds.take(PAGE).collect()
        }
    };
    Ok(pb::HistoryResponse {
        holds: holds
            .into_iter()
            .map(|(number, hold)| past_hold(number, hold))
            .collect(),
        count: state.holds_kept(),
    })
}

fn past_hold(number: u64, hold: &StoredHold) -> pb::PastHold {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    pb::PastHold {
        number,
        lock: text(&hold.lock),
        fencing_token: hold.fencing_token,
        session: hold.session,
        label: text(&hold.label),
        value: text(&hold.value),
        from_ms: hold.from.cast_signed(),
        until_ms: hold.until.cast_signed(),
        // The stored enum and the API's enum have the same values.
        end: hold.end,
    }
}
