//! The GetDiagnostics RPC.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_coordination::Coordinator;
use batond_coordination::rpc::error::RpcError;

pub(super) async fn get(
    coordinator: &Coordinator,
    _: &Caller,
    _: pb::GetDiagnosticsRequest,
) -> Result<pb::Diagnostics, RpcError> {
    Ok(coordinator.diagnostics().await)
}
