//! Barriers: a key that exists while the barrier is closed.

use std::pin::pin;

use baton_proto::etcdserverpb::request_op::Request as Operation;
use baton_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Status;

use super::wait_queue::{if_created, op};
use super::{Coordinator, SILENCE_MAX};
use crate::rpc::error::RpcError;
use crate::rpc::validate::check_unreserved;

/// The key of a barrier. It is there while the barrier is closed.
pub(crate) fn key(request: pb::BarrierRequest) -> Result<Bytes, RpcError> {
    check_unreserved(request.barrier.as_bytes())?;
    match request.barrier.is_empty() {
        true => Err(RpcError::InvalidName),
        false => Ok(request.barrier.into()),
    }
}

pub(crate) async fn close(
    coordinator: &Coordinator,
    caller: &Caller,
    key: Bytes,
) -> Result<(), RpcError> {
    let put = Operation::RequestPut(PutRequest {
        key: key.clone(),
        ..PutRequest::default()
    });
    let txn = TxnRequest {
        compare: vec![if_created(&key, 0)],
        success: vec![op(put)],
        failure: Vec::new(),
    };
    coordinator.rpc.write(caller, txn).await.map(drop)
}

pub(crate) async fn open(
    coordinator: &Coordinator,
    caller: &Caller,
    key: Bytes,
) -> Result<(), RpcError> {
    let delete = DeleteRangeRequest {
        key,
        ..DeleteRangeRequest::default()
    };
    coordinator.rpc.write(caller, delete).await.map(drop)
}

/// Tells whether a barrier is open, again and again, until it is.
pub(crate) async fn wait(
    coordinator: &Coordinator,
    caller: &Caller,
    key: &Bytes,
    answers: &mpsc::Sender<Result<pb::WaitAtBarrierResponse, Status>>,
) -> Result<(), RpcError> {
    let core = &coordinator.core;
    let read = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    core.read_barrier().await?;
    let closed_at = {
        let state = core.state().read();
        state.may_read(Some(caller), &read)?;
        state.create_revision(key)
    };
    // Whoever is told of that may answer late. The call ends anyway if there is nobody.
    let tell = |open| answers.send(Ok(pb::WaitAtBarrierResponse { open }));
    if let Some(closed_at) = closed_at {
        let opened = coordinator.line.gone(std::slice::from_ref(key), closed_at);
        let mut opened = pin!(opened);
        loop {
            let _ = tell(false).await;
            if timeout(SILENCE_MAX, &mut opened).await.is_ok() {
                break;
            }
        }
    }
    let _ = tell(true).await;
    Ok(())
}
