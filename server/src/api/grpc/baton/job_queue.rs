//! Handlers for job queues.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_coordination::Coordinator;
use batond_coordination::job_queue::{Queue, manage, poll, select, visibility};
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::metadata;
use prost::Message;
use tonic::{Request, Response};

use crate::api::grpc::kv::respond_to_read;

pub(super) async fn push(
    coordinator: &Coordinator,
    caller: &Caller,
    mut request: pb::PushJobRequest,
) -> Result<pb::PushJobResponse, RpcError> {
    let queue = Queue::new(std::mem::take(&mut request.queue))?;
    queue.push_one(coordinator, caller, request).await
}

pub(super) async fn push_all(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::PushJobsRequest,
) -> Result<pb::PushJobsResponse, RpcError> {
    let queue = Queue::new(request.queue.clone())?;
    let jobs = queue.push_all(coordinator, caller, request).await?;
    Ok(pb::PushJobsResponse { jobs })
}

pub(super) async fn next(
    coordinator: &Coordinator,
    caller: Caller,
    request: Request<pb::NextJobsRequest>,
) -> Result<Response<pb::NextJobsResponse>, RpcError> {
    let end = poll_end(coordinator, &request);
    tokio::select! {
        biased;
        jobs = poll::next(coordinator, caller, request.into_inner()) => Ok(charged(coordinator, jobs?)),
        error = end => Err(error),
    }
}

pub(super) async fn take(
    coordinator: &Coordinator,
    caller: Caller,
    request: Request<pb::TakeJobsRequest>,
) -> Result<Response<pb::TakeJobsResponse>, RpcError> {
    let end = poll_end(coordinator, &request);
    tokio::select! {
        biased;
        jobs = poll::take(coordinator, caller, request.into_inner()) => Ok(charged(coordinator, jobs?)),
        error = end => Err(error),
    }
}

pub(super) async fn select(
    coordinator: &Coordinator,
    caller: Caller,
    request: Request<pb::SelectQueueRequest>,
) -> Result<Response<pb::SelectQueueResponse>, RpcError> {
    let end = poll_end(coordinator, &request);
    tokio::select! {
        biased;
        queue = select::select(coordinator, &caller, request.into_inner()) => queue.map(Response::new),
        error = end => Err(error),
    }
}

pub(super) async fn wait(
    coordinator: &Coordinator,
    caller: Caller,
    request: Request<pb::WaitForJobRequest>,
) -> Result<Response<pb::JobInfo>, RpcError> {
    let end = poll_end(coordinator, &request);
    tokio::select! {
        biased;
        job = manage::wait_for_job(coordinator, &caller, request.into_inner()) => respond_to_read(coordinator.core(), job?),
        error = end => Err(error),
    }
}

/// Charges the response to a claim, which has taken effect and so cannot be refused.
fn charged<T: Message>(coordinator: &Coordinator, mut response: Response<T>) -> Response<T> {
    let bytes = response.get_ref().encoded_len();
    if let Some(reservation) = coordinator.core().charge_response(bytes) {
        response.extensions_mut().insert(reservation);
    }
    response
}

/// Resolves with the error that must end a long poll.
fn poll_end<T>(
    coordinator: &Coordinator,
    request: &Request<T>,
) -> impl Future<Output = RpcError> + use<T> {
    let requires_leader = metadata::requires_leader(request.metadata());
    metadata::stream_end(coordinator.core().clone(), requires_leader)
}

pub(super) async fn start(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::StartJobRequest,
) -> Result<pb::StartJobResponse, RpcError> {
    let queue = Queue::new(request.queue.clone())?;
    queue.start(coordinator, caller, request).await
}

pub(super) async fn report_progress(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ReportProgressRequest,
) -> Result<pb::ReportProgressResponse, RpcError> {
    let queue = Queue::new(request.queue.clone())?;
    queue.report_progress(coordinator, caller, request).await
}

pub(super) async fn extend_session(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ExtendJobsRequest,
) -> Result<pb::ExtendJobsResponse, RpcError> {
    let safe_ms = visibility::extend(coordinator, caller, request.session).await?;
    Ok(pb::ExtendJobsResponse { safe_ms })
}

pub(super) async fn acknowledge(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::AcknowledgeJobRequest,
) -> Result<pb::AcknowledgeJobResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    let job = pb::DoneJob {
        id: request.id,
        fencing_token: request.fencing_token,
        results: request.results,
        output: request.output,
        follow_ups: request.follow_ups,
        ..pb::DoneJob::default()
    };
    let lost = queue.acknowledge(coordinator, caller, vec![job]).await?;
    match lost.is_empty() {
        true => Ok(pb::AcknowledgeJobResponse {}),
        false => Err(RpcError::JobNotHeld),
    }
}

pub(super) async fn acknowledge_all(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::AcknowledgeJobsRequest,
) -> Result<pb::AcknowledgeJobsResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    let lost = queue.acknowledge(coordinator, caller, request.jobs).await?;
    Ok(pb::AcknowledgeJobsResponse { lost })
}

pub(super) async fn fail(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::FailJobRequest,
) -> Result<pb::FailJobResponse, RpcError> {
    let queue = Queue::new(request.queue.clone())?;
    queue.fail(coordinator, caller, request).await
}

pub(super) async fn release(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ReturnJobRequest,
) -> Result<pb::ReturnJobResponse, RpcError> {
    let queue = Queue::new(request.queue.clone())?;
    queue.release(coordinator, caller, request).await
}

pub(super) async fn dead(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DeadJobsRequest,
) -> Result<pb::DeadJobsResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    let jobs = queue
        .dead(coordinator, caller, &request.after, request.most)
        .await?;
    Ok(pb::DeadJobsResponse { jobs })
}

pub(super) async fn revive(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::ReviveJobsRequest,
) -> Result<pb::ReviveJobsResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    let revived = queue
        .revive(
            coordinator,
            caller,
            &request.ids,
            request.all,
            request.force,
        )
        .await?;
    Ok(pb::ReviveJobsResponse { revived })
}

pub(super) async fn discard(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::DiscardJobsRequest,
) -> Result<pb::DiscardJobsResponse, RpcError> {
    let queue = Queue::new(request.queue)?;
    let discarded = queue
        .discard(coordinator, caller, &request.ids, request.all)
        .await?;
    Ok(pb::DiscardJobsResponse { discarded })
}

pub(super) async fn stats(
    coordinator: &Coordinator,
    caller: &Caller,
    request: pb::QueueStatsRequest,
) -> Result<pb::QueueStatsResponse, RpcError> {
    Queue::new(request.queue)?.stats(coordinator, caller).await
}
