//! Handlers for barriers and latches.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_coordination::barriers::{barrier, latch};
use batond_coordination::rpc::error::RpcError;
use batond_coordination::{Coordinator, check_segment};

use super::stream::{Call, Streamed, serve};

pub(super) async fn close(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::BarrierRequest,
) -> Result<pb::CloseBarrierResponse, RpcError> {
    let write = barrier::close(coordinator, caller, barrier::key(request)?);
    coordinator.deduplicate(caller, write).await?;
    Ok(pb::CloseBarrierResponse {})
}

pub(super) async fn open(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::BarrierRequest,
) -> Result<pb::OpenBarrierResponse, RpcError> {
    let write = barrier::open(coordinator, caller, barrier::key(request)?);
    coordinator.deduplicate(caller, write).await?;
    Ok(pb::OpenBarrierResponse {})
}

pub(super) fn wait(call: Call, request: pb::BarrierRequest) -> Streamed<pb::WaitAtBarrierResponse> {
    let key = barrier::key(request)?;
    serve!(call, |coordinator, caller, responses| {
        barrier::wait(coordinator, caller, &key, responses)
    })
}

pub(super) fn wait_at_latch(
    call: Call,
    request: pb::WaitAtLatchRequest,
) -> Streamed<pb::WaitAtLatchResponse> {
    check_segment("latch name", &request.latch)?;
    serve!(call, |coordinator, caller, responses| {
        latch::wait(coordinator, caller, &request, responses)
    })
}

pub(super) async fn reset_latch(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ResetLatchRequest,
) -> Result<pb::ResetLatchResponse, RpcError> {
    latch::reset(coordinator, caller, &request.latch).await?;
    Ok(pb::ResetLatchResponse {})
}
