//! The RevokeToken handler.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_base::auth::{SimpleTokens, Tokens};
use batond_coordination::Coordinator;
use batond_coordination::rpc::error::RpcError;

pub(super) async fn revoke(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::RevokeTokenRequest,
) -> Result<pb::RevokeTokenResponse, RpcError> {
    let rpc = &coordinator.rpc;
    let revoked = match (&rpc.auth.tokens, SimpleTokens::revocation(&request.token)) {
        // No member keeps track of JWTs.
        (Tokens::Jwt(_), _) => false,
        (Tokens::Simple(_), Some(revocation)) if rpc.auth.is_enabled() => {
            match rpc.write_at_once(caller, revocation).await {
                Err(RpcError::MembersTooOld) => false,
                written => written.map(|_| true)?,
            }
        }
        // Such a token is already invalid.
        (Tokens::Simple(_), _) => true,
    };
    Ok(pb::RevokeTokenResponse { revoked })
}
