//! Handlers for quotas.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::{Coordinator, quotas};

pub(super) async fn set(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::SetQuotaRequest,
) -> Result<pb::SetQuotaResponse, RpcError> {
    quotas::set(coordinator, caller, request).await?;
    Ok(pb::SetQuotaResponse {})
}

pub(super) async fn remove(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::RemoveQuotaRequest,
) -> Result<pb::RemoveQuotaResponse, RpcError> {
    quotas::remove(coordinator, caller, request).await?;
    Ok(pb::RemoveQuotaResponse {})
}

pub(super) async fn list(
    coordinator: &Coordinator,
    caller: &Caller,
    _: pb::ListQuotasRequest,
) -> Result<pb::ListQuotasResponse, RpcError> {
    let quotas = quotas::list(coordinator, caller).await?;
    Ok(pb::ListQuotasResponse { quotas })
}
