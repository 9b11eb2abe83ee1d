//! Guards: prefixes that only the holder of a lock may write under.

use baton_proto::log::{AddGuard, Caller, RemoveGuard};
use baton_proto::v1 as pb;

use super::check_lock;
use crate::service::Services;
use crate::service::status::RpcError;

/// Longest prefix, and longest name of a lock: they are keys of the state store.
const BYTES_MAX: usize = 4096;

pub(super) async fn add(
    services: &Services,
    caller: &Caller,
    request: pb::AddGuardRequest,
) -> Result<(), RpcError> {
    let pb::AddGuardRequest { prefix, lock } = request;
    let lock = check_lock(lock)?;
    if prefix.is_empty() || prefix.len().max(lock.len()) > BYTES_MAX {
        return Err(RpcError::InvalidPrefix);
    }
    let guard = AddGuard {
        prefix: prefix.into(),
        lock: lock.into(),
    };
    services.core.propose(caller, guard).await?;
    Ok(())
}

pub(super) async fn remove(
    services: &Services,
    caller: &Caller,
    request: pb::RemoveGuardRequest,
) -> Result<(), RpcError> {
    let prefix = request.prefix.into();
    let guard = RemoveGuard { prefix };
    services.core.propose(caller, guard).await?;
    Ok(())
}

pub(super) async fn list(services: &Services) -> Result<Vec<pb::Guard>, RpcError> {
    services.core.read_barrier().await?;
    let state = services.core.state().read();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let guards = state.guards().map(|(prefix, lock)| pb::Guard {
        prefix: text(prefix),
        lock: text(lock),
    });
    Ok(guards.collect())
}
