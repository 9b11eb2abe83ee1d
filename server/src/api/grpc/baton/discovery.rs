//! Handlers for services and groups.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_coordination::Coordinator;
use batond_coordination::discovery::directory;
use batond_coordination::rpc::error::RpcError;

use super::stream::{Call, Streamed, serve};

pub(super) async fn find_service(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::FindServiceRequest,
) -> Result<pb::FindServiceResponse, RpcError> {
    let service = directory::service(request.service)?;
    service.list(coordinator, caller).await
}

pub(super) fn watch_service(
    call: Call,
    request: pb::FindServiceRequest,
) -> Streamed<pb::FindServiceResponse> {
    let service = directory::service(request.service)?;
    serve!(call, |coordinator, caller, responses| {
        service.watch(coordinator, caller, responses)
    })
}

pub(super) fn watch_service_changes(
    call: Call,
    request: pb::FindServiceRequest,
) -> Streamed<pb::ServiceChanges> {
    let service = directory::service(request.service)?;
    serve!(call, |coordinator, caller, responses| {
        service.watch_changes(coordinator, caller, responses)
    })
}

pub(super) async fn list_group(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ListGroupRequest,
) -> Result<pb::ListGroupResponse, RpcError> {
    let group = directory::group(request.group)?;
    group.list(coordinator, caller).await
}

pub(super) fn watch_group(
    call: Call,
    request: pb::ListGroupRequest,
) -> Streamed<pb::ListGroupResponse> {
    let group = directory::group(request.group)?;
    serve!(call, |coordinator, caller, responses| {
        group.watch(coordinator, caller, responses)
    })
}

pub(super) fn watch_group_changes(
    call: Call,
    request: pb::ListGroupRequest,
) -> Streamed<pb::GroupChanges> {
    let group = directory::group(request.group)?;
    serve!(call, |coordinator, caller, responses| {
        group.watch_changes(coordinator, caller, responses)
    })
}
