//! Handlers for locks and semaphores, their write guards and their history.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::why_request;
use batond_coordination::Coordinator;
use batond_coordination::job_queue::Queue;
use batond_coordination::locks::{history, write_guards};
use batond_coordination::rpc::error::RpcError;

pub(super) async fn line(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::LineRequest,
) -> Result<pb::LineResponse, RpcError> {
    coordinator.list_queue(caller, request.of.into()).await
}

pub(super) async fn why(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::WhyRequest,
) -> Result<pb::WhyResponse, RpcError> {
    match request.of {
        Some(why_request::Of::Queue(name)) => Queue::new(name)?.workers(coordinator, caller).await,
        of => coordinator.why(caller, of.into()).await,
    }
}

pub(super) async fn ask_to_release(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::AskToReleaseRequest,
) -> Result<pb::AskToReleaseResponse, RpcError> {
    let (of, token) = (request.of.into(), request.fencing_token);
    coordinator
        .ask_to_release(caller, of, request.reason, token)
        .await
}

pub(super) async fn check_fence(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::CheckFenceRequest,
) -> Result<pb::CheckFenceResponse, RpcError> {
    let (of, token) = (request.of.into(), request.fencing_token);
    let valid = coordinator.is_valid(caller, of, token).await?;
    Ok(pb::CheckFenceResponse { valid })
}

pub(super) async fn set_limit(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::SetLimitRequest,
) -> Result<pb::SetLimitResponse, RpcError> {
    coordinator.set_limit(caller, request).await?;
    Ok(pb::SetLimitResponse {})
}

pub(super) async fn add_guard(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::AddGuardRequest,
) -> Result<pb::AddGuardResponse, RpcError> {
    write_guards::add(coordinator, caller, request).await?;
    Ok(pb::AddGuardResponse {})
}

pub(super) async fn remove_guard(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::RemoveGuardRequest,
) -> Result<pb::RemoveGuardResponse, RpcError> {
    write_guards::remove(coordinator, caller, request).await?;
    Ok(pb::RemoveGuardResponse {})
}

pub(super) async fn list_guards(
    coordinator: &Coordinator,
    _: &Caller,
    _: pb::ListGuardsRequest,
) -> Result<pb::ListGuardsResponse, RpcError> {
    let guards = write_guards::list(coordinator).await?;
    Ok(pb::ListGuardsResponse { guards })
}

pub(super) async fn keep_history(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::KeepHistoryRequest,
) -> Result<pb::KeepHistoryResponse, RpcError> {
    history::keep(coordinator, caller, request).await?;
    Ok(pb::KeepHistoryResponse {})
}
