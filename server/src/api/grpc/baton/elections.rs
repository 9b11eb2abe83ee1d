//! Handlers for elections.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_state_machine::Remembered;
use batond_coordination::Coordinator;
use batond_coordination::elections::observe;
use batond_coordination::rpc::error::RpcError;

use super::stream::{Call, Streamed, serve};

pub(super) fn observe(
    call: Call,
    request: pb::ObserveElectionRequest,
) -> Streamed<pb::ObserveElectionResponse> {
    serve!(call, |coordinator, caller, responses| {
        observe::observe(coordinator, caller, request, responses)
    })
}

pub(super) async fn proclaim(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ProclaimRequest,
) -> Result<pb::ProclaimResponse, RpcError> {
    let (of, token) = (request.of.into(), request.fencing_token);
    coordinator
        .proclaim(caller, of, token, request.value)
        .await?;
    Ok(pb::ProclaimResponse {})
}

pub(super) async fn hand_over(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::HandOverRequest,
) -> Result<pb::HandOverResponse, RpcError> {
    let write = coordinator.hand_over(caller, request);
    let replay = |first: Remembered| Some(first.revision);
    let fencing_token = coordinator.deduplicate_with(caller, replay, write).await?;
    Ok(pb::HandOverResponse { fencing_token })
}
