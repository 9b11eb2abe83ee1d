//! The countdown latch RPCs. A request with a count of 0 uses the stored count.

use baton_proto::etcdserverpb::response_op::Response;
use baton_proto::etcdserverpb::{RangeRequest, TxnResponse};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::latch::{Latch, Tally, missing};
use baton_recipes_core::{parse_decimal, txn};
use batond_replication::core::scan;
use bytes::Bytes;
use tokio::time::timeout;

use super::latch_progress::Progress;
use crate::common::dedup::{self, with_note};
use crate::rpc::error::RpcError;
use crate::{Coordinator, KEEPALIVE_INTERVAL, Responses, check_segment, read};

/// Records an arrival. A retried call gets its first response.
pub async fn arrive(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ArriveAtLatchRequest,
) -> Result<pb::ArriveAtLatchResponse, RpcError> {
    let arrival = record_arrival(coordinator, caller, request);
    let (count, response) = coordinator
        .deduplicate_with(caller, dedup::txn, arrival)
        .await?;
    let missing = match response
        .responses
        .last()
        .and_then(|op| op.response.as_ref())
    {
        Some(Response::ResponseRange(arrivals)) => missing(count, arrivals.count),
        _ => count,
    };
    Ok(pb::ArriveAtLatchResponse { missing })
}

/// Returns the latch's count, and the response of the transaction that counted the arrivals.
async fn record_arrival(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ArriveAtLatchRequest,
) -> Result<(u32, TxnResponse), RpcError> {
    check_segment("latch name", &request.latch)?;
    let latch = Latch(&request.latch);
    let who = match request.who {
        who if who.is_empty() => format!("{:016x}", coordinator.rpc.lease_ids.draw()),
        who => who,
    };
    check_segment("participant name", &who)?;
    coordinator.core().read_barrier().await?;
    loop {
        let (count, created) = agreed_count(coordinator, caller, latch, request.count).await?;
        let txn = latch.arrive_and_count(&who, count, created);
        let response = coordinator
            .rpc
            .write(&with_note(caller, &count), txn)
            .await?;
        if response.succeeded {
            return Ok((count, response));
        }
    }
}

/// The ResetLatch RPC: deletes the count and all arrivals, so that the latch can be reused.
pub async fn reset(coordinator: &Coordinator, caller: &Caller, name: &str) -> Result<(), RpcError> {
    check_segment("latch name", name)?;
    let delete = txn::delete_prefix(&Latch(name).prefix());
    coordinator.rpc.write(caller, delete).await.map(drop)
}

/// Streams the number of missing participants until it is 0, even if a reset follows at once. The caller has validated the
/// latch's name.
pub async fn wait(
    coordinator: &Coordinator,
    caller: &Caller,
    request: &pb::WaitAtLatchRequest,
    responses: &Responses<pb::WaitAtLatchResponse>,
) -> Result<(), RpcError> {
    let latch = Latch(&request.latch);
    let core = coordinator.core();
    core.read_barrier().await?;
    let caller = &coordinator.established(caller)?;
    let mut known = read_progress(coordinator, caller, latch).await?;
    let mut feed = None;
    let mut sent = None;
    while sent != Some(0) {
        let arrivals = latch.count_arrivals();
        core.stale_state().may_read(Some(caller), &arrivals)?;
        let missing = missing_for(&known.tally, request.count)?;
        if sent != Some(missing) {
            sent = Some(missing);
            // If the client has disconnected, the call is cancelled anyway.
            let _ = responses
                .send(Ok(pb::WaitAtLatchResponse { missing }))
                .await;
            continue;
        }
        let reports = match &mut feed {
            Some(reports) => reports,
            None => feed.insert(coordinator.latches.subscribe(core, request, &known)?),
        };
        let report = match timeout(KEEPALIVE_INTERVAL, reports.changed()).await {
            Ok(Ok(())) => reports.borrow_and_update().clone(),
            Ok(Err(_ended)) => {
                feed = None;
                continue;
            }
            Err(_elapsed) => {
                sent = None;
                continue;
            }
        };
        match report {
            Ok(progress) if progress.revision > known.revision => known = progress,
            Ok(_) => {}
            Err(RpcError::Compacted) => known = read_progress(coordinator, caller, latch).await?,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns the number of missing participants for a request with the count `requested`.
pub(super) fn missing_for(tally: &Tally, requested: u32) -> Result<u32, RpcError> {
    let count = agreed(tally.count.as_ref(), requested)?;
    Ok(missing(count, tally.arrived))
}

/// Reads the latch's state at one revision.
async fn read_progress(
    coordinator: &Coordinator,
    caller: &Caller,
    latch: Latch<'_>,
) -> Result<Progress, RpcError> {
    let core = coordinator.core();
    loop {
        let (arrivals, revision) = scan::range(core, caller, &latch.count_arrivals()).await?;
        let count = RangeRequest {
            key: latch.count_key(),
            revision,
            ..RangeRequest::default()
        };
        let count = scan::range(core, caller, &count).await;
        let mut count = match count.map_err(RpcError::from) {
            Err(RpcError::Compacted) => continue,
            count => count?.0,
        };
        let tally = Tally {
            count: count.kvs.pop().map(|pair| pair.value),
            arrived: u64::try_from(arrivals.count).unwrap_or(0),
        };
        return Ok(Progress { revision, tally });
    }
}

/// Returns the latch's count and the create revision of its key, which is 0 before the first arrival.
async fn agreed_count(
    coordinator: &Coordinator,
    caller: &Caller,
    latch: Latch<'_>,
    requested: u32,
) -> Result<(u32, i64), RpcError> {
    let stored = read(coordinator, caller, &latch.count_key()).await?;
    let count = agreed(stored.as_ref().map(|pair| &pair.value), requested)?;
    Ok((count, stored.map_or(0, |pair| pair.create_revision)))
}

/// Returns the count that applies to a request, given the value of the count key.
fn agreed(stored: Option<&Bytes>, requested: u32) -> Result<u32, RpcError> {
    let Some(stored) = stored else {
        return (requested != 0)
            .then_some(requested)
            .ok_or(RpcError::LatchCountMissing);
    };
    let count = parse_decimal(stored).ok_or_else(|| RpcError::not_an_integer(stored))?;
    match requested == 0 || requested == count {
        true => Ok(count),
        false => Err(RpcError::LatchCountMismatch {
            stored: count,
            requested,
        }),
    }
}
