//! The SetQueuePolicy, PauseQueue and ResumeQueue RPCs.

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::{Policy, manage};

use super::local::Local;
use crate::Coordinator;
use crate::common::dedup::with_note;
use crate::job_queue::Queue;
use crate::rpc::error::RpcError;

/// The SetQueuePolicy RPC: merges changes into the stored policy, and returns the result.
pub async fn set_policy(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::SetQueuePolicyRequest,
) -> Result<pb::SetQueuePolicyResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    let changes = Policy::from(request.policy.unwrap_or_default());
    if changes == Policy::default() && request.unset.is_empty() && !request.reset {
        let why =
            "the request changes nothing: put the settings in `policy`, or pass `unset` or `reset`";
        return Err(RpcError::InvalidQueueRequest(why.into()));
    }
    if let Some(limit) = changes.time_limit_ms {
        coordinator.rpc.check_hold_ttl("time_limit_ms", limit)?;
    }
    let fields = [("unique_for_ms", changes.unique_for_ms.is_some())];
    coordinator.check_new_fields(fields).await?;
    let change = async {
        queue.authorize(coordinator, caller)?;
        // The validation depends on the stored policy.
        let local = Local::new(coordinator.core().read_barrier().await?, caller);
        loop {
            let (stored, revision) = manage::stored_policy(&local, &queue.keys).await?;
            let policy = stored.updated(changes, &request.unset, request.reset);
            let policy =
                policy.map_err(|error| RpcError::InvalidQueueRequest(error.to_string().into()))?;
            let response = pb::SetQueuePolicyResponse {
                policy: Some(policy.into()),
            };
            let txn = manage::set_policy(&queue.keys, stored, policy, revision);
            if coordinator
                .rpc
                .write(&with_note(caller, &response), txn)
                .await?
                .succeeded
            {
                return Ok(response);
            }
        }
    };
    coordinator.deduplicate(caller, change).await
}

/// The PauseQueue RPC: stops the delivery of jobs. Pushes and existing claims are unaffected.
pub async fn pause(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::PauseQueueRequest,
) -> Result<pb::PauseQueueResponse, RpcError> {
    let txn = manage::pause(&Queue::new(request.queue)?.keys);
    write_once(coordinator, caller, txn).await?;
    Ok(pb::PauseQueueResponse {})
}

/// The ResumeQueue RPC: resumes the delivery of a paused queue's jobs. Idempotent.
pub async fn resume(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ResumeQueueRequest,
) -> Result<pb::ResumeQueueResponse, RpcError> {
    let txn = manage::resume(&Queue::new(request.queue)?.keys);
    write_once(coordinator, caller, txn).await?;
    Ok(pb::ResumeQueueResponse {})
}

/// Deduplicates the write, so that a late retry of a pause does not undo a resumption.
async fn write_once(
    coordinator: &Coordinator,
    caller: &Caller,
    txn: TxnRequest,
) -> Result<(), RpcError> {
    let write = async { coordinator.rpc.write(caller, txn).await.map(drop) };
    coordinator.deduplicate(caller, write).await
}
