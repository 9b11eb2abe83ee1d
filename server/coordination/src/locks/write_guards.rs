//! The write guard RPCs. A write guard restricts writes under a prefix to the holder of a lock.

use baton_proto::log::{AddGuard, Caller, RemoveGuard};
use baton_proto::v1 as pb;
use baton_recipes_core::shards;

use crate::rpc::error::RpcError;
use crate::{Coordinator, check_lock};

/// Maximum length of a prefix and of a lock name, which become keys in the state store.
const BYTES_MAX: usize = 4096;

/// The AddGuard RPC: adds a write guard, replacing any guard on the same prefix.
pub async fn add(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::AddGuardRequest,
) -> Result<(), RpcError> {
    let pb::AddGuardRequest { prefix, lock } = request;
    let lock = match shards::is_lock(&lock) {
        true => lock,
        false => check_lock(lock)?,
    };
    if prefix.is_empty() || prefix.len().max(lock.len()) > BYTES_MAX {
        return Err(RpcError::InvalidPrefix);
    }
    let guard = AddGuard {
        prefix: prefix.into(),
        lock: lock.into(),
    };
    coordinator.rpc.write_at_once(caller, guard).await?;
    Ok(())
}

/// The RemoveGuard RPC: removes the write guard with exactly this prefix. Fails if there is none.
pub async fn remove(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::RemoveGuardRequest,
) -> Result<(), RpcError> {
    let prefix = request.prefix.into();
    let guard = RemoveGuard { prefix };
    coordinator.rpc.write_at_once(caller, guard).await?;
    Ok(())
}

/// The ListGuards RPC: returns all write guards. The read is linearizable.
pub async fn list(coordinator: &Coordinator) -> Result<Vec<pb::Guard>, RpcError> {
    let state = coordinator.core().read_barrier().await?.state();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let guards = state.guards().map(|(prefix, lock)| pb::Guard {
        prefix: text(prefix),
        lock: text(lock),
    });
    Ok(guards.collect())
}
