//! The ObserveElection RPC.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;

use super::{Coordinator, Responses};
use crate::rpc::error::RpcError;

/// Streams the leader until the client disconnects.
pub(crate) async fn observe(
    _coordinator: &Coordinator,
    _caller: &Caller,
    _request: pb::ObserveElectionRequest,
    _responses: &Responses<pb::ObserveElectionResponse>,
) -> Result<(), RpcError> {
    Err(RpcError::SessionsUnsupported)
}
