//! The barrier RPCs: close, open and wait.

use std::pin::pin;

use baton_proto::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::barrier;
use bytes::Bytes;
use tokio::time::timeout;

use crate::rpc::error::RpcError;
use crate::rpc::field_limits;
use crate::rpc::validate::check_unreserved;
use crate::{Coordinator, KEEPALIVE_INTERVAL, Responses};

/// Validates a barrier's name and returns its key.
pub fn key(request: pb::BarrierRequest) -> Result<Bytes, RpcError> {
    check_unreserved(request.barrier.as_bytes())?;
    match request.barrier.is_empty() {
        true => Err(RpcError::InvalidField(
            "barrier name must not be empty".into(),
        )),
        false => Ok(request.barrier.into()),
    }
}

/// The CloseBarrier RPC: makes waiters block until the barrier is opened. Idempotent.
pub async fn close(coordinator: &Coordinator, caller: &Caller, key: Bytes) -> Result<(), RpcError> {
    field_limits::barrier(&key)?;
    coordinator
        .rpc
        .write(caller, barrier::close(&key))
        .await
        .map(drop)
}

/// The OpenBarrier RPC: deletes the barrier's key, which unblocks all waiters. Idempotent.
pub async fn open(coordinator: &Coordinator, caller: &Caller, key: Bytes) -> Result<(), RpcError> {
    let delete = DeleteRangeRequest {
        key,
        ..DeleteRangeRequest::default()
    };
    coordinator.rpc.write(caller, delete).await.map(drop)
}

/// Streams keepalives while the barrier is closed, then reports that it is open.
pub async fn wait(
    coordinator: &Coordinator,
    caller: &Caller,
    key: &Bytes,
    responses: &Responses<pb::WaitAtBarrierResponse>,
) -> Result<(), RpcError> {
    let core = coordinator.core();
    let read = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let closed_at = {
        let state = core.read_barrier().await?.state();
        state.may_read(Some(caller), &read)?;
        state.create_revision(key)
    };
    // If the client has disconnected, the call is cancelled anyway.
    let send = |open| responses.send(Ok(pb::WaitAtBarrierResponse { open }));
    if let Some(closed_at) = closed_at {
        let opened = coordinator
            .wait_queues
            .gone(std::slice::from_ref(key), closed_at);
        let mut opened = pin!(opened);
        loop {
            let _ = send(false).await;
            if timeout(KEEPALIVE_INTERVAL, &mut opened).await.is_ok() {
                break;
            }
        }
    }
    let _ = send(true).await;
    Ok(())
}
