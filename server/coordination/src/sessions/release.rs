//! The ReleaseHold RPC, and the releases that other calls carry.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_proto::v1::hold_status::State;
use baton_recipes_core::hold_commands;
use baton_recipes_core::hold_ids::{parse_watermark, tombstone_key};
use baton_recipes_core::priority::Priority;
use baton_recipes_core::session_holds::{self, Ended, StoredHold, ended_key, record_key};
use baton_recipes_core::txn::{delete, when};
use batond_base::core_thread::{self, pausable};
use bytes::Bytes;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout_at};

use super::status::{Tracked, session_expired};
use super::{check_id, read, retire};
use crate::Coordinator;
use crate::common::lease::check_session;
use crate::rpc::error::RpcError;

/// Maximum number of hold IDs in one call.
const IDS_MAX: usize = 100_000;
/// Number of releases that a call starts together. That occupies its thread for a few milliseconds.
const CONCURRENT_MAX: usize = 256;

/// Determines which call tells the client that a hold was lost before its release.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reporting {
    /// This call.
    Now,
    /// The client's own ReleaseHold call, so the record of a lost hold must stay.
    Deferred,
}

/// Deletes the keys and the records of holds, and retires their IDs.
pub async fn release(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ReleaseHoldRequest,
) -> Result<pb::ReleaseHoldResponse, RpcError> {
    let (lease, is_list) = (check_session(request.session)?, !request.ids.is_empty());
    core_thread::leave_to_visit(request.ids.len()).await;
    let ids = sorted_ids(request)?;
    let mut released = match ids[..] {
        [id] => vec![end(coordinator, caller, lease, id, Reporting::Now).await?],
        _ => {
            let results = Box::pin(end_all(coordinator, caller, lease, &ids, Reporting::Now)).await;
            match results.iter().any(Result::is_ok) {
                true => results.into_iter().flatten().collect(),
                false => results.into_iter().collect::<Result<_, _>>()?,
            }
        }
    };
    let lost = match is_list {
        true => None,
        false => released.pop().and_then(|hold| hold.lost),
    };
    Ok(pb::ReleaseHoldResponse { lost, released })
}

/// Starts the releases that a renewal carries. Does not wait for them, or for the state's lock.
pub(super) fn start(coordinator: &Coordinator, caller: &Caller, lease: i64, mut ids: Vec<u64>) {
    let (coordinator, caller) = (coordinator.clone(), caller.clone());
    tokio::spawn(pausable(async move {
        // A renewal must not fail because of its list.
        ids.truncate(IDS_MAX);
        ids.sort_unstable();
        ids.dedup();
        end_all(&coordinator, &caller, lease, &ids, Reporting::Deferred).await;
    }));
}

/// Validates the IDs of a request, and returns them in ascending order.
pub(super) fn sorted_ids(request: pb::ReleaseHoldRequest) -> Result<Vec<u64>, RpcError> {
    let pb::ReleaseHoldRequest { id, mut ids, .. } = request;
    if ids.is_empty() {
        return Ok(vec![check_id(id)?]);
    }
    if id != 0 {
        let why = "set either `id` or `ids`, not both";
        return Err(RpcError::InvalidSessionRequest(why.into()));
    }
    check_count("ids", ids.len())?;
    ids.sort_unstable();
    ids.dedup();
    check_id(ids[0])?;
    Ok(ids)
}

/// Checks the number of hold IDs in `field`.
pub(super) fn check_count(field: &str, count: usize) -> Result<(), RpcError> {
    if count > IDS_MAX {
        let why = format!("`{field}` has {count} hold IDs, but the maximum is {IDS_MAX}");
        return Err(RpcError::InvalidSessionRequest(why.into()));
    }
    Ok(())
}

/// Whether a release has failed because of the cluster's condition, and was not refused for good.
pub(super) fn is_transient(error: &RpcError) -> bool {
    matches!(
        error.reason(),
        Reason::Unavailable | Reason::Overloaded | Reason::OutcomeUnknown
    )
}

/// Ends holds in shared entries. `ids` must be ascending. After a transient error, the results may
/// omit the higher IDs.
pub(super) async fn end_all(
    coordinator: &Coordinator,
    caller: &Caller,
    lease: i64,
    ids: &[u64],
    reporting: Reporting,
) -> Vec<Result<pb::ReleasedHold, RpcError>> {
    let mut results = Vec::with_capacity(ids.len());
    for ids in ids.chunks(CONCURRENT_MAX) {
        // In descending order, only the first release has to raise the watermark.
        let descending = ids.iter().rev();
        let ends = descending.map(|id| end(coordinator, caller, lease, *id, reporting));
        let ended = coordinator.core().sharing_entries(join_all(ends)).await;
        let is_stalled = (ended.iter()).any(|it| it.as_ref().is_err_and(is_transient));
        results.extend(ended.into_iter().rev());
        if is_stalled {
            break;
        }
        if ids.len() > 1 {
            // After a failure, the session's next release does the same.
            let _ = fold_tombstones(coordinator, caller, lease).await;
        }
        tokio::task::coop::consume_budget().await;
    }
    results
}

/// Raises the watermark past the tombstones next to it. Concurrent releases of IDs without a record
/// leave such tombstones, because each is planned without the others.
async fn fold_tombstones(
    coordinator: &Coordinator,
    caller: &Caller,
    lease: i64,
) -> Result<(), RpcError> {
    let next = watermark(coordinator, lease).await?.saturating_add(1);
    if exists(coordinator, &tombstone_key(lease, next)) {
        let txn = when(Vec::new(), retire(coordinator, lease, next).await?);
        let rpc = &coordinator.rpc;
        rpc.write_planned(caller, txn, Priority::Release, 0).await?;
    }
    Ok(())
}

/// Whether this member knows that the ID is retired and has no record. That is final, so the reads
/// need no barrier.
pub(super) async fn has_ended(
    coordinator: &Coordinator,
    lease: i64,
    id: u64,
) -> Result<bool, RpcError> {
    let record = record_key(lease, id);
    if exists(coordinator, &record) {
        return Ok(false);
    }
    let is_retired = id <= watermark(coordinator, lease).await?
        || exists(coordinator, &tombstone_key(lease, id));
    // The hold may have been created since, and the watermark passes holds that have a record.
    Ok(is_retired && !exists(coordinator, &record))
}

async fn watermark(coordinator: &Coordinator, lease: i64) -> Result<u64, RpcError> {
    let stored = read(coordinator, &ended_key(lease)).await?;
    Ok(stored.map_or(0, |pair| parse_watermark(&pair.value)))
}

fn exists(coordinator: &Coordinator, key: &Bytes) -> bool {
    let state = coordinator.core().stale_state();
    state.create_revision(key).is_some()
}

/// Ends one hold, unless it has ended, or a release in flight on this member ends it.
async fn end(
    coordinator: &Coordinator,
    caller: &Caller,
    lease: i64,
    id: u64,
    reporting: Reporting,
) -> Result<pb::ReleasedHold, RpcError> {
    let deadline = Instant::now() + coordinator.core().identity().request_timeout;
    while !has_ended(coordinator, lease, id).await? {
        match coordinator.releases.begin((lease, id)) {
            Ok(_in_flight) => {
                let lost = commit(coordinator, caller, lease, id, reporting).await?;
                return Ok(pb::ReleasedHold { id, lost });
            }
            Err(finished) if Instant::now() < deadline => {
                let _ = timeout_at(deadline, finished).await;
            }
            Err(_) => return Err(RpcError::Timeout),
        }
    }
    Ok(pb::ReleasedHold { id, lost: None })
}

/// Commits the release of one hold. Returns the hold's loss, if that came first.
async fn commit(
    coordinator: &Coordinator,
    caller: &Caller,
    lease: i64,
    id: u64,
    reporting: Reporting,
) -> Result<Option<pb::Lost>, RpcError> {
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
            reporting,
        };
        let ended = match (release.end(lease, id, record.as_ref()).await, release.hold) {
            // Retiring the ID takes a put. The record also keeps the ID from being used again, and ends with the session.
            // A carried release must not leave one, which the client's own call would take for a loss.
            (Err(RpcError::NoSpace), Some(hold)) if reporting == Reporting::Now => {
                Box::pin(release.write(hold.abandon())).await?
            }
            (ended, _) => ended?,
        };
        let is_open = || core.stale_state().is_sdk_session(lease);
        return Ok(match &hold {
            _ if ended == Ended::Outdated => continue,
            Some(hold) => (ended == Ended::Lost).then(|| hold.loss()),
            None => (!is_open()).then(session_expired),
        });
    }
}

/// One attempt to release a hold, as this member has read it.
struct Release<'a> {
    coordinator: &'a Coordinator,
    caller: &'a Caller,
    hold: Option<&'a StoredHold>,
    /// The release requests to delete with the hold.
    fulfilled: Vec<Bytes>,
    reporting: Reporting,
}

impl Release<'_> {
    async fn end(&self, lease: i64, id: u64, record: Option<&KeyValue>) -> Result<Ended, RpcError> {
        if self.reporting == Reporting::Now
            && self.fulfilled.is_empty()
            && let Some(command) = self.hold.and_then(hold_commands::release_of)
        {
            let rpc = &self.coordinator.rpc;
            let written = rpc.write_planned(self.caller, command, Priority::Release, 0);
            return Ok(written.await?.response);
        }
        let retire = retire(self.coordinator, lease, id).await?;
        let txn = match (self.reporting, self.hold) {
            (Reporting::Deferred, Some(hold)) => hold.end_unless_lost(retire),
            _ => session_holds::end(lease, id, record, self.hold, retire),
        };
        Box::pin(self.write(txn)).await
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
