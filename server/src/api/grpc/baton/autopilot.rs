//! The ResizeCluster RPC.

use baton_proto::log::Caller;
use baton_proto::peer::member_change::Kind;
use baton_proto::v1 as pb;
use batond_base::config::EXPECTED_SIZES;
use batond_coordination::Coordinator;
use batond_coordination::rpc::error::RpcError;

use crate::api::grpc::auth_interceptor::Authenticator;

pub(super) async fn resize(
    coordinator: &Coordinator,
    caller: &Caller,
    pb::ResizeClusterRequest { size }: pb::ResizeClusterRequest,
) -> Result<pb::ResizeClusterResponse, RpcError> {
    if !EXPECTED_SIZES.contains(&size) {
        let (min, max) = EXPECTED_SIZES.into_inner();
        let why = format!("`size` is {size}, but must be from {min} to {max}");
        return Err(RpcError::InvalidField(why.into()));
    }
    Authenticator::new(&coordinator.rpc)
        .recheck_root(caller)
        .await?;
    let members = coordinator
        .core()
        .membership()
        .change(Kind::Resize(size))
        .await?;
    let voters = members.iter().map(|it| u32::from(!it.is_learner)).sum();
    Ok(pb::ResizeClusterResponse { voters })
}
