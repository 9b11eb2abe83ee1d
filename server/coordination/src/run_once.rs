//! Run-once tasks: the `once` target of `Hold`, and the RPCs that store, read and delete a task's result.

use baton_proto::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::complete_once_request::Content;
use baton_proto::v1::hold_request::What;
use baton_recipes_core::{name, run_once};
use baton_state_machine::{KeyRange, Remembered, Response};
use batond_replication::core::scan;
use bytes::Bytes;

use super::common::ChangeListener;
use super::common::events::Events;
use super::locks::wait_queue::first_created;
use super::{Coordinator, read};
use crate::rpc::error::RpcError;

/// Validates a task's name and returns the name of its lock.
pub(super) fn lock(task: &str) -> Result<String, RpcError> {
    check_name(task).map(run_once::lock)
}

fn result_key(task: &str) -> Result<Bytes, RpcError> {
    Ok(run_once::result_key(check_name(task)?).into())
}

fn check_name(task: &str) -> Result<&str, RpcError> {
    name::check_segment(task).map_err(|_| RpcError::InvalidTask(task.into()))?;
    Ok(task)
}

fn to_proto(result: Bytes) -> pb::OnceResult {
    let content = match str::from_utf8(&result) {
        Ok(text) => pb::once_result::Content::Text(text.to_owned()),
        Err(_) => pb::once_result::Content::Data(result),
    };
    pb::OnceResult {
        content: Some(content),
    }
}

/// The task of a `Hold` call. The call acquires the task's lock like any other lock, and ends once the task has a result.
pub(super) struct Task {
    coordinator: Coordinator,
    caller: Caller,
    key: Bytes,
    /// Revision at which the call began.
    began: i64,
    /// The result at that revision.
    initial: Option<Bytes>,
}

impl Task {
    /// Returns the task that a request names, if any.
    pub(super) async fn open(
        coordinator: &Coordinator,
        caller: &Caller,
        request: &pb::HoldRequest,
    ) -> Result<Option<Box<Self>>, RpcError> {
        let Some(What::Once(name)) = &request.what else {
            return Ok(None);
        };
        let result = RangeRequest {
            key: result_key(name)?,
            ..RangeRequest::default()
        };
        coordinator.core().read_barrier().await?;
        let (mut found, began) = scan::range(coordinator.core(), caller, &result).await?;
        Ok(Some(Box::new(Self {
            coordinator: coordinator.clone(),
            caller: coordinator.established(caller)?,
            key: result.key,
            began,
            initial: found.kvs.pop().map(|pair| pair.value),
        })))
    }

    /// Runs `hold` until it ends or the task completes. Returns the task's result, or else the reason that the hold ended.
    pub(super) async fn run<T>(
        &self,
        hold: impl Future<Output = Result<T, RpcError>>,
    ) -> Result<Result<pb::OnceResult, T>, RpcError> {
        let changes = ChangeListener::of_keys(self.coordinator.core(), [self.key.clone()]);
        let mut hold = Box::pin(hold);
        let ended = loop {
            if let Some(result) = self.result().await? {
                return Ok(Ok(result));
            }
            tokio::select! {
                biased;
                () = changes.next() => {}
                ended = &mut hold => break ended,
            }
        };
        match self.result().await? {
            Some(result) => Ok(Ok(result)),
            None => ended.map(Err),
        }
    }

    /// Returns a result that has existed since the call began, even if the result was forgotten at once.
    pub(super) async fn result(&self) -> Result<Option<pb::OnceResult>, RpcError> {
        if let Some(result) = &self.initial {
            return Ok(Some(to_proto(result.clone())));
        }
        if let Some(pair) = read(&self.coordinator, &self.caller, &self.key).await? {
            return Ok(Some(to_proto(pair.value)));
        }
        let core = self.coordinator.core();
        let mut history = Events::after(core, &self.key, self.began)?;
        // The key did not exist when the call began, so its first event is a put.
        match history.read(core).await {
            Ok(events) => {
                let pair = events.into_iter().next().and_then(|event| event.kv);
                Ok(pair.map(|pair| to_proto(pair.value)))
            }
            // Without the history, the current state decides.
            Err(RpcError::Compacted) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Stores the result and releases the task's lock, if the fencing token is the holder's.
pub async fn complete(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::CompleteOnceRequest,
) -> Result<pb::CompleteOnceResponse, RpcError> {
    let wait_queue = KeyRange::directory(lock(&request.once)?.as_bytes());
    let result = match request.content {
        Some(Content::Text(text)) => text.into(),
        Some(Content::Data(data)) => data,
        None => Bytes::new(),
    };
    let complete = async {
        let core = coordinator.core();
        core.read_barrier().await?;
        let (first, _) = scan::range(core, caller, &first_created(&wait_queue)).await?;
        let holder = first.kvs.first();
        let holder = holder.filter(|holder| holder.create_revision == request.fencing_token);
        let not_held = || RpcError::TaskNotHeld(request.fencing_token);
        let txn = run_once::complete(&request.once, holder.ok_or_else(not_held)?, result);
        match coordinator.rpc.write(caller, txn).await?.succeeded {
            true => Ok(pb::CompleteOnceResponse {}),
            false => Err(not_held()),
        }
    };
    coordinator.deduplicate(caller, complete).await
}

/// The GetOnce RPC: returns a task's result, if it has completed. The read is linearizable.
pub async fn get(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::GetOnceRequest,
) -> Result<pb::GetOnceResponse, RpcError> {
    let key = result_key(&request.once)?;
    coordinator.core().read_barrier().await?;
    let stored = read(coordinator, caller, &key).await?;
    Ok(pb::GetOnceResponse {
        result: stored.map(|pair| to_proto(pair.value)),
    })
}

/// The ForgetOnce RPC: deletes a task's result, so that the task can run again.
pub async fn forget(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ForgetOnceRequest,
) -> Result<pb::ForgetOnceResponse, RpcError> {
    let delete = DeleteRangeRequest {
        key: result_key(&request.once)?,
        ..DeleteRangeRequest::default()
    };
    let replay = |first: Remembered| match first.response {
        Some(Response::DeleteRange(response)) => Some(response),
        _ => None,
    };
    let delete = coordinator.rpc.write(caller, delete);
    let response = coordinator.deduplicate_with(caller, replay, delete).await?;
    Ok(pb::ForgetOnceResponse {
        forgotten: response.deleted > 0,
    })
}
