//! The `baton.v1.Baton` service. Handlers admit a call and delegate to `coordination`. The recipes use the same keys as
//! etcd's lock and election services and the client libraries.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_proto::v1::why_request;
use baton_state_machine::{Remembered, State};
use futures_util::TryFutureExt;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::capabilities;
use crate::base::ack_timeout::AckTimeout;
use crate::base::core_thread::pausable;
use crate::coordination::barriers::{barrier, latch};
use crate::coordination::discovery::directory;
use crate::coordination::elections::observe;
use crate::coordination::job_queue::{Queue, manage, poll, visibility};
use crate::coordination::locks::{history, write_guards};
use crate::coordination::sessions::hold::Hold;
use crate::coordination::sessions::{self, binding};
use crate::coordination::{
    Coordinator, check_segment, config, counter, inspect, quotas, rate_limiter, run_once, schedule,
    shards,
};
use crate::rpc::error::RpcError;
use crate::rpc::metadata;

/// Number of responses that a stream buffers for a slow client.
const RESPONSE_BUFFER: usize = 4;

/// Implementation of the `baton.v1.Baton` service.
pub(super) struct Baton {
    coordinator: Coordinator,
}

impl Baton {
    pub(super) fn new(coordinator: &Coordinator) -> Self {
        Self {
            coordinator: coordinator.clone(),
        }
    }

    /// Admits a server-streaming call. The returned future resolves with the error that must end the stream.
    fn streaming<T: 'static>(
        &self,
        request: &Request<T>,
    ) -> Result<
        (
            Coordinator,
            Caller,
            impl Future<Output = RpcError> + Send + use<T>,
        ),
        Status,
    > {
        let core = self.coordinator.core();
        let caller = metadata::admit(core, request, metadata::Call::Stream)?;
        let end = metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
        let (coordinator, user) = (self.coordinator.clone(), caller.clone());
        let end = async move {
            // Each read checks permissions, but would not notice a user that was deleted and added again.
            let exists = |state: &State| state.auth().rights(Some(&user)).map(drop);
            tokio::select! {
                biased;
                error = end => error,
                error = coordinator.until_denied(exists) => error,
            }
        };
        Ok((self.coordinator.clone(), caller, end))
    }

    /// Runs a call unless it is a retry, which gets the first response.
    async fn deduplicate<A: Message + Default>(
        &self,
        caller: &Caller,
        work: impl Future<Output = Result<A, RpcError>>,
    ) -> Result<Response<A>, Status> {
        Ok(Response::new(
            self.coordinator.deduplicate(caller, work).await?,
        ))
    }
}

/// Serves a response stream from a task until the client disconnects.
macro_rules! spawn_stream {
    ($end:expr, |$responses:ident| $call:expr) => {{
        let ($responses, receiver) = mpsc::channel(RESPONSE_BUFFER);
        let end = $end;
        tokio::spawn(pausable(async move {
            let ended = tokio::select! {
                biased;
                () = $responses.closed() => return,
                error = end => Err(error),
                ended = $call => ended,
            };
            if let Err(error) = ended {
                let _ = $responses.send(Err(error.into())).await;
            }
        }));
        Response::new(ReceiverStream::new(receiver))
    }};
}

#[tonic::async_trait]
impl pb::baton_server::Baton for Baton {
    async fn get_capabilities(
        &self,
        _: Request<pb::GetCapabilitiesRequest>,
    ) -> Result<Response<pb::Capabilities>, Status> {
        Ok(Response::new(capabilities::of(&self.coordinator.rpc)))
    }

    async fn open_session(
        &self,
        request: Request<pb::OpenSessionRequest>,
    ) -> Result<Response<pb::OpenSessionResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let token = binding::token_hash(&request);
        let call = sessions::open(&self.coordinator, &caller, token, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn renew_session(
        &self,
        request: Request<pb::RenewSessionRequest>,
    ) -> Result<Response<pb::RenewSessionResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        binding::authorize(&self.coordinator, &request, request.get_ref().session)?;
        let token = binding::token_hash(&request);
        let call = sessions::renew(&self.coordinator, &caller, token, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn close_session(
        &self,
        request: Request<pb::CloseSessionRequest>,
    ) -> Result<Response<pb::CloseSessionResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        binding::authorize(&self.coordinator, &request, request.get_ref().session)?;
        let call = sessions::close(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn acquire(
        &self,
        request: Request<pb::AcquireRequest>,
    ) -> Result<Response<pb::HoldStatus>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = sessions::acquire(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn release_hold(
        &self,
        request: Request<pb::ReleaseHoldRequest>,
    ) -> Result<Response<pb::ReleaseHoldResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        binding::authorize(&self.coordinator, &request, request.get_ref().session)?;
        let call = sessions::release(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    type WatchSessionStream = ReceiverStream<Result<pb::WatchSessionResponse, Status>>;

    async fn watch_session(
        &self,
        mut request: Request<pb::WatchSessionRequest>,
    ) -> Result<Response<Self::WatchSessionStream>, Status> {
        // A member that is cut off would never report a grant.
        metadata::require_leader(request.metadata_mut());
        let (coordinator, caller, end) = self.streaming(&request)?;
        binding::authorize(&self.coordinator, &request, request.get_ref().session)?;
        Ok(spawn_stream!(end, |responses| sessions::watch(
            &coordinator,
            &caller,
            request.into_inner(),
            &responses
        )))
    }

    type ObserveElectionStream = ReceiverStream<Result<pb::ObserveElectionResponse, Status>>;

    async fn observe_election(
        &self,
        request: Request<pb::ObserveElectionRequest>,
    ) -> Result<Response<Self::ObserveElectionStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        Ok(spawn_stream!(end, |responses| observe::observe(
            &coordinator,
            &caller,
            request.into_inner(),
            &responses
        )))
    }

    async fn set_shard_group(
        &self,
        request: Request<pb::SetShardGroupRequest>,
    ) -> Result<Response<pb::SetShardGroupResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("SetShardGroup", request)?;
        let call = shards::manage::set(&self.coordinator, &caller, request);
        self.deduplicate(&caller, call).await
    }

    async fn get_shard_group(
        &self,
        request: Request<pb::GetShardGroupRequest>,
    ) -> Result<Response<pb::ShardGroupInfo>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = shards::manage::get(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn list_shard_groups(
        &self,
        request: Request<pb::ListShardGroupsRequest>,
    ) -> Result<Response<pb::ListShardGroupsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = shards::manage::list(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn delete_shard_group(
        &self,
        request: Request<pb::DeleteShardGroupRequest>,
    ) -> Result<Response<pb::DeleteShardGroupResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("DeleteShardGroup", request)?;
        let call = shards::manage::delete(&self.coordinator, &caller, request);
        self.deduplicate(&caller, call).await
    }

    async fn drain_shard_worker(
        &self,
        request: Request<pb::DrainShardWorkerRequest>,
    ) -> Result<Response<pb::DrainShardWorkerResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("DrainShardWorker", request)?;
        let call = shards::manage::drain(&self.coordinator, &caller, request);
        self.deduplicate(&caller, call).await
    }

    async fn sync_shards(
        &self,
        request: Request<pb::SyncShardsRequest>,
    ) -> Result<Response<pb::SyncShardsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = shards::worker::sync(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn release_shards(
        &self,
        request: Request<pb::ReleaseShardsRequest>,
    ) -> Result<Response<pb::ReleaseShardsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = shards::worker::release(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn find_shard_owner(
        &self,
        request: Request<pb::FindShardOwnerRequest>,
    ) -> Result<Response<pb::FindShardOwnerResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = shards::owners::find(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    type WatchShardOwnersStream = ReceiverStream<Result<pb::ShardOwnerChanges, Status>>;

    async fn watch_shard_owners(
        &self,
        request: Request<pb::WatchShardOwnersRequest>,
    ) -> Result<Response<Self::WatchShardOwnersStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        Ok(spawn_stream!(end, |responses| shards::owners::watch(
            &coordinator,
            &caller,
            request.into_inner(),
            &responses
        )))
    }

    type HoldStream = ReceiverStream<Result<pb::HoldResponse, Status>>;

    async fn hold(
        &self,
        request: Request<pb::HoldRequest>,
    ) -> Result<Response<Self::HoldStream>, Status> {
        let core = self.coordinator.core();
        let caller = metadata::admit(core, &request, metadata::Call::Stream)?;
        let end = metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
        // A separate task, so that the lease is revoked again if the call is cancelled during the grant.
        let opening = tokio::spawn(pausable(Hold::open(
            self.coordinator.clone(),
            caller,
            request.into_inner(),
        )));
        let hold = opening.await.unwrap_or(Err(RpcError::Stopped))?;
        let silence_max = AckTimeout(hold.session.ttl);
        let (responses, receiver) = mpsc::channel(RESPONSE_BUFFER);
        tokio::spawn(hold.serve(responses, end));
        let mut response = Response::new(ReceiverStream::new(receiver));
        response.extensions_mut().insert(silence_max);
        Ok(response)
    }

    async fn line(
        &self,
        request: Request<pb::LineRequest>,
    ) -> Result<Response<pb::LineResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let of = request.into_inner().of.into();
        let line = self.coordinator.list_queue(&caller, of).await?;
        Ok(Response::new(line))
    }

    async fn why(
        &self,
        request: Request<pb::WhyRequest>,
    ) -> Result<Response<pb::WhyResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let coordinator = &self.coordinator;
        let why = match request.into_inner().of {
            Some(why_request::Of::Queue(name)) => {
                Queue::new(name)?.workers(coordinator, &caller).await?
            }
            of => coordinator.why(&caller, of.into()).await?,
        };
        Ok(Response::new(why))
    }

    async fn release(
        &self,
        request: Request<pb::ReleaseRequest>,
    ) -> Result<Response<pb::ReleaseResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("Release", request)?;
        let pb::ReleaseRequest { of, fencing_token } = request;
        let released = self
            .coordinator
            .force_release(&caller, of.into(), fencing_token);
        self.deduplicate(&caller, released).await
    }

    async fn ask_to_release(
        &self,
        request: Request<pb::AskToReleaseRequest>,
    ) -> Result<Response<pb::AskToReleaseResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("AskToRelease", request)?;
        let pb::AskToReleaseRequest {
            of,
            reason,
            fencing_token,
        } = request;
        let coordinator = &self.coordinator;
        let asked = coordinator.ask_to_release(&caller, of.into(), reason, fencing_token);
        self.deduplicate(&caller, asked).await
    }

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("Proclaim", request)?;
        let pb::ProclaimRequest {
            of,
            fencing_token,
            value,
        } = request;
        let proclaimed = self
            .coordinator
            .proclaim(&caller, of.into(), fencing_token, value);
        let answer = |()| pb::ProclaimResponse {};
        self.deduplicate(&caller, proclaimed.map_ok(answer)).await
    }

    async fn hand_over(
        &self,
        request: Request<pb::HandOverRequest>,
    ) -> Result<Response<pb::HandOverResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("HandOver", request)?;
        let handed = self.coordinator.hand_over(&caller, request);
        let again = |first: Remembered| Some(first.revision);
        let fencing_token = self
            .coordinator
            .deduplicate_with(&caller, again, handed)
            .await?;
        Ok(Response::new(pb::HandOverResponse { fencing_token }))
    }

    async fn check_fence(
        &self,
        request: Request<pb::CheckFenceRequest>,
    ) -> Result<Response<pb::CheckFenceResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let pb::CheckFenceRequest { of, fencing_token } = request.into_inner();
        let valid = self.coordinator.is_valid(&caller, of.into(), fencing_token);
        let valid = valid.await?;
        Ok(Response::new(pb::CheckFenceResponse { valid }))
    }

    async fn set_limit(
        &self,
        request: Request<pb::SetLimitRequest>,
    ) -> Result<Response<pb::SetLimitResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("SetLimit", request)?;
        let set = self.coordinator.set_limit(&caller, request);
        self.deduplicate(&caller, set.map_ok(|()| pb::SetLimitResponse {}))
            .await
    }

    async fn count(
        &self,
        request: Request<pb::CountRequest>,
    ) -> Result<Response<pb::CountResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("Count", request)?;
        let counted = counter::count(&self.coordinator, &caller, request);
        self.deduplicate(&caller, counted).await
    }

    async fn arrive_at_latch(
        &self,
        request: Request<pb::ArriveAtLatchRequest>,
    ) -> Result<Response<pb::ArriveAtLatchResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("ArriveAtLatch", request)?;
        Ok(Response::new(
            latch::arrive(&self.coordinator, &caller, request).await?,
        ))
    }

    async fn reset_latch(
        &self,
        request: Request<pb::ResetLatchRequest>,
    ) -> Result<Response<pb::ResetLatchResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("ResetLatch", request)?;
        let reset = latch::reset(&self.coordinator, &caller, &request.latch);
        self.deduplicate(&caller, reset.map_ok(|()| pb::ResetLatchResponse {}))
            .await
    }

    type WaitAtLatchStream = ReceiverStream<Result<pb::WaitAtLatchResponse, Status>>;

    async fn wait_at_latch(
        &self,
        request: Request<pb::WaitAtLatchRequest>,
    ) -> Result<Response<Self::WaitAtLatchStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        let request = request.into_inner();
        check_segment("latch name", &request.latch)?;
        Ok(spawn_stream!(end, |responses| latch::wait(
            &coordinator,
            &caller,
            &request,
            &responses
        )))
    }

    async fn find_service(
        &self,
        request: Request<pb::FindServiceRequest>,
    ) -> Result<Response<pb::FindServiceResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let service = directory::service(request.into_inner().service)?;
        Ok(Response::new(
            service.list(&self.coordinator, &caller).await?,
        ))
    }

    type WatchServiceStream = ReceiverStream<Result<pb::FindServiceResponse, Status>>;

    async fn watch_service(
        &self,
        request: Request<pb::FindServiceRequest>,
    ) -> Result<Response<Self::WatchServiceStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        let service = directory::service(request.into_inner().service)?;
        Ok(spawn_stream!(end, |responses| service.watch(
            &coordinator,
            &caller,
            &responses
        )))
    }

    async fn list_group(
        &self,
        request: Request<pb::ListGroupRequest>,
    ) -> Result<Response<pb::ListGroupResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let group = directory::group(request.into_inner().group)?;
        Ok(Response::new(group.list(&self.coordinator, &caller).await?))
    }

    type WatchGroupStream = ReceiverStream<Result<pb::ListGroupResponse, Status>>;

    async fn watch_group(
        &self,
        request: Request<pb::ListGroupRequest>,
    ) -> Result<Response<Self::WatchGroupStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        let group = directory::group(request.into_inner().group)?;
        Ok(spawn_stream!(end, |responses| group.watch(
            &coordinator,
            &caller,
            &responses
        )))
    }

    type WatchServiceChangesStream = ReceiverStream<Result<pb::ServiceChanges, Status>>;

    async fn watch_service_changes(
        &self,
        request: Request<pb::FindServiceRequest>,
    ) -> Result<Response<Self::WatchServiceChangesStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        let service = directory::service(request.into_inner().service)?;
        Ok(spawn_stream!(end, |responses| service.watch_changes(
            &coordinator,
            &caller,
            &responses
        )))
    }

    type WatchGroupChangesStream = ReceiverStream<Result<pb::GroupChanges, Status>>;

    async fn watch_group_changes(
        &self,
        request: Request<pb::ListGroupRequest>,
    ) -> Result<Response<Self::WatchGroupChangesStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        let group = directory::group(request.into_inner().group)?;
        Ok(spawn_stream!(end, |responses| group.watch_changes(
            &coordinator,
            &caller,
            &responses
        )))
    }

    async fn push_job(
        &self,
        request: Request<pb::PushJobRequest>,
    ) -> Result<Response<pb::PushJobResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("PushJob", request)?;
        let queue = Queue::new(request.queue.clone())?;
        let pushed = queue.push_one(&self.coordinator, &caller, request);
        Ok(Response::new(pushed.await?))
    }

    async fn push_jobs(
        &self,
        request: Request<pb::PushJobsRequest>,
    ) -> Result<Response<pb::PushJobsResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("PushJobs", request)?;
        let pb::PushJobsRequest {
            queue,
            jobs,
            capacity,
        } = request;
        let queue = Queue::new(queue)?;
        let jobs = queue
            .push_all(&self.coordinator, &caller, jobs, capacity)
            .await?;
        Ok(Response::new(pb::PushJobsResponse { jobs }))
    }

    async fn take_jobs(
        &self,
        request: Request<pb::TakeJobsRequest>,
    ) -> Result<Response<pb::TakeJobsResponse>, Status> {
        let core = self.coordinator.core();
        let end = metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
        let (caller, request) = self.coordinator.admit_write("TakeJobs", request)?;
        let taking = poll::take(&self.coordinator, caller, request);
        tokio::select! {
            biased;
            taken = taking => Ok(taken?),
            error = end => Err(error.into()),
        }
    }

    async fn extend_jobs(
        &self,
        request: Request<pb::ExtendJobsRequest>,
    ) -> Result<Response<pb::ExtendJobsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let safe_ms =
            visibility::extend(&self.coordinator, &caller, request.into_inner().session).await?;
        Ok(Response::new(pb::ExtendJobsResponse { safe_ms }))
    }

    async fn acknowledge_job(
        &self,
        request: Request<pb::AcknowledgeJobRequest>,
    ) -> Result<Response<pb::AcknowledgeJobResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("AcknowledgeJob", request)?;
        let pb::AcknowledgeJobRequest {
            queue,
            id,
            fencing_token,
            results,
        } = request;
        let job = pb::DoneJob {
            id,
            fencing_token,
            results,
        };
        let queue = Queue::new(queue)?;
        let lost = queue.acknowledge(&self.coordinator, &caller, vec![job]);
        match lost.await?.is_empty() {
            true => Ok(Response::new(pb::AcknowledgeJobResponse {})),
            false => Err(RpcError::JobNotHeld.into()),
        }
    }

    async fn acknowledge_jobs(
        &self,
        request: Request<pb::AcknowledgeJobsRequest>,
    ) -> Result<Response<pb::AcknowledgeJobsResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("AcknowledgeJobs", request)?;
        let pb::AcknowledgeJobsRequest { queue, jobs } = request;
        let queue = Queue::new(queue)?;
        let lost = queue.acknowledge(&self.coordinator, &caller, jobs).await?;
        Ok(Response::new(pb::AcknowledgeJobsResponse { lost }))
    }

    async fn fail_job(
        &self,
        request: Request<pb::FailJobRequest>,
    ) -> Result<Response<pb::FailJobResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("FailJob", request)?;
        let queue = Queue::new(request.queue.clone())?;
        let failed = queue.fail(&self.coordinator, &caller, request);
        Ok(Response::new(failed.await?))
    }

    async fn return_job(
        &self,
        request: Request<pb::ReturnJobRequest>,
    ) -> Result<Response<pb::ReturnJobResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("ReturnJob", request)?;
        let queue = Queue::new(request.queue.clone())?;
        let returned = queue.release(&self.coordinator, &caller, request);
        Ok(Response::new(returned.await?))
    }

    async fn dead_jobs(
        &self,
        request: Request<pb::DeadJobsRequest>,
    ) -> Result<Response<pb::DeadJobsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let pb::DeadJobsRequest { queue, after, most } = request.into_inner();
        let queue = Queue::new(queue)?;
        let jobs = queue.dead(&self.coordinator, &caller, &after, most).await?;
        Ok(Response::new(pb::DeadJobsResponse { jobs }))
    }

    async fn revive_jobs(
        &self,
        request: Request<pb::ReviveJobsRequest>,
    ) -> Result<Response<pb::ReviveJobsResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("ReviveJobs", request)?;
        let pb::ReviveJobsRequest { queue, ids, all } = request;
        let queue = Queue::new(queue)?;
        let revived = queue.revive(&self.coordinator, &caller, &ids, all).await?;
        Ok(Response::new(pb::ReviveJobsResponse { revived }))
    }

    async fn discard_jobs(
        &self,
        request: Request<pb::DiscardJobsRequest>,
    ) -> Result<Response<pb::DiscardJobsResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("DiscardJobs", request)?;
        let pb::DiscardJobsRequest { queue, ids, all } = request;
        let queue = Queue::new(queue)?;
        let discarded = queue.discard(&self.coordinator, &caller, &ids, all).await?;
        Ok(Response::new(pb::DiscardJobsResponse { discarded }))
    }

    async fn queue_stats(
        &self,
        request: Request<pb::QueueStatsRequest>,
    ) -> Result<Response<pb::QueueStatsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let queue = Queue::new(request.into_inner().queue)?;
        let stats = queue.stats(&self.coordinator, &caller).await?;
        Ok(Response::new(stats))
    }

    async fn next_jobs(
        &self,
        mut request: Request<pb::NextJobsRequest>,
    ) -> Result<Response<pb::NextJobsResponse>, Status> {
        let core = self.coordinator.core();
        let end = metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
        // Without this field, the request equals the one that it abandons.
        let abandon = std::mem::take(&mut request.get_mut().abandon);
        let (caller, request) = self.coordinator.admit_write("NextJobs", request)?;
        let request = pb::NextJobsRequest { abandon, ..request };
        tokio::select! {
            biased;
            next = poll::next(&self.coordinator, caller, request) => Ok(next?),
            error = end => Err(error.into()),
        }
    }

    async fn extend_job(
        &self,
        request: Request<pb::ExtendJobRequest>,
    ) -> Result<Response<pb::ExtendJobResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let response = visibility::extend_job(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(response.await?))
    }

    async fn list_queues(
        &self,
        request: Request<pb::ListQueuesRequest>,
    ) -> Result<Response<pb::ListQueuesResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let response = manage::list_queues(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(response.await?))
    }

    async fn get_queue(
        &self,
        request: Request<pb::GetQueueRequest>,
    ) -> Result<Response<pb::QueueInfo>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let response = manage::get_queue(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(response.await?))
    }

    async fn set_queue_policy(
        &self,
        request: Request<pb::SetQueuePolicyRequest>,
    ) -> Result<Response<pb::SetQueuePolicyResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("SetQueuePolicy", request)?;
        let response = manage::set_policy(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn pause_queue(
        &self,
        request: Request<pb::PauseQueueRequest>,
    ) -> Result<Response<pb::PauseQueueResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("PauseQueue", request)?;
        let response = manage::pause(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn resume_queue(
        &self,
        request: Request<pb::ResumeQueueRequest>,
    ) -> Result<Response<pb::ResumeQueueResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("ResumeQueue", request)?;
        let response = manage::resume(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn purge_queue(
        &self,
        request: Request<pb::PurgeQueueRequest>,
    ) -> Result<Response<pb::PurgeQueueResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("PurgeQueue", request)?;
        let response = manage::purge(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn list_jobs(
        &self,
        request: Request<pb::ListJobsRequest>,
    ) -> Result<Response<pb::ListJobsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let response = manage::list_jobs(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(response.await?))
    }

    async fn get_job(
        &self,
        request: Request<pb::GetJobRequest>,
    ) -> Result<Response<pb::JobInfo>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let response = manage::get_job(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(response.await?))
    }

    async fn cancel_jobs(
        &self,
        request: Request<pb::CancelJobsRequest>,
    ) -> Result<Response<pb::CancelJobsResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("CancelJobs", request)?;
        let response = manage::cancel(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn run_jobs_now(
        &self,
        request: Request<pb::RunJobsNowRequest>,
    ) -> Result<Response<pb::RunJobsNowResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("RunJobsNow", request)?;
        let response = manage::run_now(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn set_schedule(
        &self,
        request: Request<pb::SetScheduleRequest>,
    ) -> Result<Response<pb::ScheduleInfo>, Status> {
        let (caller, request) = self.coordinator.admit_write("SetSchedule", request)?;
        let response = schedule::set(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn delete_schedule(
        &self,
        request: Request<pb::DeleteScheduleRequest>,
    ) -> Result<Response<pb::DeleteScheduleResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("DeleteSchedule", request)?;
        let response = schedule::delete(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn list_schedules(
        &self,
        request: Request<pb::ListSchedulesRequest>,
    ) -> Result<Response<pb::ListSchedulesResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let response = schedule::list(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(response.await?))
    }

    async fn acquire_rate(
        &self,
        request: Request<pb::AcquireRateRequest>,
    ) -> Result<Response<pb::AcquireRateResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("AcquireRate", request)?;
        let response = rate_limiter::acquire(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn complete_once(
        &self,
        request: Request<pb::CompleteOnceRequest>,
    ) -> Result<Response<pb::CompleteOnceResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("CompleteOnce", request)?;
        let response = run_once::complete(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn get_once(
        &self,
        request: Request<pb::GetOnceRequest>,
    ) -> Result<Response<pb::GetOnceResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let response = run_once::get(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(response.await?))
    }

    async fn forget_once(
        &self,
        request: Request<pb::ForgetOnceRequest>,
    ) -> Result<Response<pb::ForgetOnceResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("ForgetOnce", request)?;
        let response = run_once::forget(&self.coordinator, &caller, request);
        Ok(Response::new(response.await?))
    }

    async fn close_barrier(
        &self,
        request: Request<pb::BarrierRequest>,
    ) -> Result<Response<pb::CloseBarrierResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("CloseBarrier", request)?;
        let closed = barrier::close(&self.coordinator, &caller, barrier::key(request)?);
        self.deduplicate(&caller, closed.map_ok(|()| pb::CloseBarrierResponse {}))
            .await
    }

    async fn open_barrier(
        &self,
        request: Request<pb::BarrierRequest>,
    ) -> Result<Response<pb::OpenBarrierResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("OpenBarrier", request)?;
        let opened = barrier::open(&self.coordinator, &caller, barrier::key(request)?);
        self.deduplicate(&caller, opened.map_ok(|()| pb::OpenBarrierResponse {}))
            .await
    }

    async fn add_guard(
        &self,
        request: Request<pb::AddGuardRequest>,
    ) -> Result<Response<pb::AddGuardResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("AddGuard", request)?;
        let added = write_guards::add(&self.coordinator, &caller, request);
        self.deduplicate(&caller, added.map_ok(|()| pb::AddGuardResponse {}))
            .await
    }

    async fn remove_guard(
        &self,
        request: Request<pb::RemoveGuardRequest>,
    ) -> Result<Response<pb::RemoveGuardResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("RemoveGuard", request)?;
        let removed = write_guards::remove(&self.coordinator, &caller, request);
        self.deduplicate(&caller, removed.map_ok(|()| pb::RemoveGuardResponse {}))
            .await
    }

    async fn list_guards(
        &self,
        request: Request<pb::ListGuardsRequest>,
    ) -> Result<Response<pb::ListGuardsResponse>, Status> {
        self.coordinator.rpc.admit(&request)?;
        let guards = write_guards::list(&self.coordinator).await?;
        Ok(Response::new(pb::ListGuardsResponse { guards }))
    }

    async fn set_quota(
        &self,
        request: Request<pb::SetQuotaRequest>,
    ) -> Result<Response<pb::SetQuotaResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("SetQuota", request)?;
        let set = quotas::set(&self.coordinator, &caller, request);
        self.deduplicate(&caller, set.map_ok(|()| pb::SetQuotaResponse {}))
            .await
    }

    async fn remove_quota(
        &self,
        request: Request<pb::RemoveQuotaRequest>,
    ) -> Result<Response<pb::RemoveQuotaResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("RemoveQuota", request)?;
        let removed = quotas::remove(&self.coordinator, &caller, request);
        self.deduplicate(&caller, removed.map_ok(|()| pb::RemoveQuotaResponse {}))
            .await
    }

    async fn list_quotas(
        &self,
        request: Request<pb::ListQuotasRequest>,
    ) -> Result<Response<pb::ListQuotasResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let quotas = quotas::list(&self.coordinator, &caller).await?;
        Ok(Response::new(pb::ListQuotasResponse { quotas }))
    }

    async fn keep_history(
        &self,
        request: Request<pb::KeepHistoryRequest>,
    ) -> Result<Response<pb::KeepHistoryResponse>, Status> {
        let (caller, request) = self.coordinator.admit_write("KeepHistory", request)?;
        let kept = history::keep(&self.coordinator, &caller, request);
        self.deduplicate(&caller, kept.map_ok(|()| pb::KeepHistoryResponse {}))
            .await
    }

    async fn history(
        &self,
        request: Request<pb::HistoryRequest>,
    ) -> Result<Response<pb::HistoryResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let history = history::read(&self.coordinator, &caller, request.into_inner()).await?;
        Ok(Response::new(history))
    }

    type WaitAtBarrierStream = ReceiverStream<Result<pb::WaitAtBarrierResponse, Status>>;

    async fn wait_at_barrier(
        &self,
        request: Request<pb::BarrierRequest>,
    ) -> Result<Response<Self::WaitAtBarrierStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        let key = barrier::key(request.into_inner())?;
        Ok(spawn_stream!(end, |responses| barrier::wait(
            &coordinator,
            &caller,
            &key,
            &responses
        )))
    }

    type FollowStream = ReceiverStream<Result<pb::FollowResponse, Status>>;

    async fn follow(
        &self,
        request: Request<pb::FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let (coordinator, caller, end) = self.streaming(&request)?;
        let prefix = request.into_inner().prefix;
        Ok(spawn_stream!(end, |responses| config::follow(
            &coordinator,
            &caller,
            &prefix,
            &responses
        )))
    }

    async fn get_overview(
        &self,
        request: Request<pb::GetOverviewRequest>,
    ) -> Result<Response<pb::Overview>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::overview::get(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn list_locks(
        &self,
        request: Request<pb::ListLocksRequest>,
    ) -> Result<Response<pb::ListLocksResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::locks::list(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn describe_lock(
        &self,
        request: Request<pb::DescribeLockRequest>,
    ) -> Result<Response<pb::DescribeLockResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::locks::describe(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn get_wait_graph(
        &self,
        request: Request<pb::GetWaitGraphRequest>,
    ) -> Result<Response<pb::WaitGraph>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::waits::graph(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn list_sessions(
        &self,
        request: Request<pb::ListSessionsRequest>,
    ) -> Result<Response<pb::ListSessionsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::sessions::list(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn describe_session(
        &self,
        request: Request<pb::DescribeSessionRequest>,
    ) -> Result<Response<pb::SessionInfo>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::sessions::describe(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn list_services(
        &self,
        request: Request<pb::ListRequest>,
    ) -> Result<Response<pb::ListServicesResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call =
            inspect::directories::list_services(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn describe_service(
        &self,
        request: Request<pb::DescribeServiceRequest>,
    ) -> Result<Response<pb::DescribeServiceResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::directories::describe_service(
            &self.coordinator,
            &caller,
            request.into_inner(),
        );
        Ok(Response::new(call.await?))
    }

    async fn drain_instance(
        &self,
        request: Request<pb::DrainInstanceRequest>,
    ) -> Result<Response<pb::DrainInstanceResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::directories::drain(&self.coordinator, &caller, request.into_inner());
        self.deduplicate(&caller, call).await
    }

    async fn list_groups(
        &self,
        request: Request<pb::ListRequest>,
    ) -> Result<Response<pb::ListGroupsResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call =
            inspect::directories::list_groups(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn describe_group(
        &self,
        request: Request<pb::DescribeGroupRequest>,
    ) -> Result<Response<pb::DescribeGroupResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call =
            inspect::directories::describe_group(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn list_double_barriers(
        &self,
        request: Request<pb::ListRequest>,
    ) -> Result<Response<pb::ListDoubleBarriersResponse>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = inspect::barriers::list(&self.coordinator, &caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn get_queue_activity(
        &self,
        request: Request<pb::GetQueueActivityRequest>,
    ) -> Result<Response<pb::QueueActivity>, Status> {
        let caller = self.coordinator.rpc.admit(&request)?;
        let call = self
            .coordinator
            .queue_activity(&caller, request.into_inner());
        Ok(Response::new(call.await?))
    }

    async fn get_diagnostics(
        &self,
        request: Request<pb::GetDiagnosticsRequest>,
    ) -> Result<Response<pb::Diagnostics>, Status> {
        let call = metadata::Call::UnaryOnLearner;
        metadata::admit(self.coordinator.core(), &request, call)?;
        Ok(Response::new(self.coordinator.diagnostics().await))
    }
}
