//! `baton.v1.Baton`: what etcd has no calls for. It shares its locks, elections, queues and barriers with the lock and election
//! services and with all clients that keep them in keys.

mod copies;
mod counting;
mod follow;
mod guards;
mod history;
mod hold;
mod jobs;
mod once;
mod permission;
mod presence;
mod queue;
mod retention;
mod session;
mod standing;

use std::pin::pin;
use std::time::Duration;

use baton_proto::etcdserverpb::request_op::Request as Operation;
use baton_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest};
use baton_proto::log::Caller;
use baton_proto::mvccpb::KeyValue;
use baton_proto::v1 as pb;
use baton_proto::v1::{new_job, push_job_request, why_request};
use baton_state_machine::{Remembered, State};
use bytes::Bytes;
use futures_util::TryFutureExt;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::status::RpcError;
use super::validate::{check_unreserved, check_unreserved_lock};
use super::{Services, metadata};
use crate::core_thread::patient;
use crate::line::{if_created, op};
use crate::scan;
use crate::silence::SilenceMax;
use counting::Latch;
use hold::Hold;
use presence::Directory;
use queue::{New, Queue};

pub use queue::Taking;

/// Answers that wait for a client to read.
const ANSWERS_MAX: usize = 4;

/// The service.
pub(super) struct Baton {
    services: Services,
}

/// So often there is an answer at least where somebody follows something. Whoever hears nothing for longer has lost the connection.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Validates the name of an election, a service or a group.
fn check_name(name: String) -> Result<String, RpcError> {
    check_unreserved(name.as_bytes())?;
    check_directory(name)
}

/// Validates the name of a lock.
fn check_lock(name: String) -> Result<String, RpcError> {
    check_unreserved_lock(name.as_bytes())?;
    check_directory(name)
}

/// With a trailing slash, the keys of a name would lie among those of another name.
fn check_directory(name: String) -> Result<String, RpcError> {
    match name.is_empty() || name.ends_with('/') {
        true => Err(RpcError::InvalidName),
        false => Ok(name),
    }
}

/// One key, as this member knows it.
async fn read(
    services: &Services,
    caller: &Caller,
    key: &Bytes,
) -> Result<Option<KeyValue>, RpcError> {
    let request = RangeRequest {
        key: key.clone(),
        ..RangeRequest::default()
    };
    let (mut range, _) = scan::range(&services.core, caller, &request).await?;
    Ok(range.kvs.pop())
}

/// The key of a barrier. It is there while the barrier is closed.
fn barrier_of(request: pb::BarrierRequest) -> Result<Bytes, RpcError> {
    check_unreserved(request.barrier.as_bytes())?;
    match request.barrier.is_empty() {
        true => Err(RpcError::InvalidName),
        false => Ok(request.barrier.into()),
    }
}

impl Baton {
    pub(super) fn new(services: &Services) -> Self {
        Self {
            services: services.clone(),
        }
    }

    /// Admits a call that is answered for as long as the client wants, until the last of these says why it ends.
    fn streaming<T>(
        &self,
        request: &Request<T>,
    ) -> Result<
        (
            Services,
            Caller,
            impl Future<Output = RpcError> + Send + use<T>,
        ),
        Status,
    > {
        let core = &self.services.core;
        let caller = metadata::admit(core, request, metadata::Call::Stream)?;
        let end = metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
        let (services, user) = (self.services.clone(), caller.clone());
        let end = async move {
            // Each read checks permissions, but would not notice a user that was deleted and added again.
            let exists = |state: &State| state.auth().rights(Some(&user)).map(drop);
            tokio::select! {
                biased;
                error = end => error,
                error = services.until_denied(exists) => error,
            }
        };
        Ok((self.services.clone(), caller, end))
    }

    /// Answers a call that may be sent again.
    async fn once<A: Message + Default>(
        &self,
        caller: &Caller,
        work: impl Future<Output = Result<A, RpcError>>,
    ) -> Result<Response<A>, Status> {
        Ok(Response::new(self.services.once(caller, work).await?))
    }

    async fn close(&self, caller: &Caller, key: Bytes) -> Result<(), RpcError> {
        let put = Operation::RequestPut(PutRequest {
            key: key.clone(),
            ..PutRequest::default()
        });
        let txn = TxnRequest {
            compare: vec![if_created(&key, 0)],
            success: vec![op(put)],
            failure: Vec::new(),
        };
        self.services.write(caller, txn).await.map(drop)
    }
}

/// Tells whether a barrier is open, again and again, until it is.
async fn wait_at_barrier(
    services: &Services,
    caller: &Caller,
    key: &Bytes,
    answers: &mpsc::Sender<Result<pb::WaitAtBarrierResponse, Status>>,
) -> Result<(), RpcError> {
    let core = &services.core;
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
        let opened = services.line.gone(std::slice::from_ref(key), closed_at);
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

/// Has a task answer a call, for as long as the client wants to know.
macro_rules! answering {
    ($end:expr, |$answers:ident| $call:expr) => {{
        let ($answers, receiver) = mpsc::channel(ANSWERS_MAX);
        let end = $end;
        tokio::spawn(patient(async move {
            let ended = tokio::select! {
                biased;
                () = $answers.closed() => return,
                error = end => Err(error),
                ended = $call => ended,
            };
            if let Err(error) = ended {
                let _ = $answers.send(Err(error.into())).await;
            }
        }));
        Response::new(ReceiverStream::new(receiver))
    }};
}

#[tonic::async_trait]
impl pb::baton_server::Baton for Baton {
    type HoldStream = ReceiverStream<Result<pb::HoldResponse, Status>>;

    async fn hold(
        &self,
        request: Request<pb::HoldRequest>,
    ) -> Result<Response<Self::HoldStream>, Status> {
        let core = &self.services.core;
        let caller = metadata::admit(core, &request, metadata::Call::Stream)?;
        let end = metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
        // Its own task: where nobody waits for it any more, the lease ends as soon as it is there.
        let opening = tokio::spawn(patient(Hold::open(
            self.services.clone(),
            caller,
            request.into_inner(),
        )));
        let hold = opening.await.unwrap_or(Err(RpcError::Stopped))?;
        let silence_max = SilenceMax(hold.session.ttl);
        let (answers, receiver) = mpsc::channel(ANSWERS_MAX);
        tokio::spawn(hold.serve(answers, end));
        let mut response = Response::new(ReceiverStream::new(receiver));
        response.extensions_mut().insert(silence_max);
        Ok(response)
    }

    async fn line(
        &self,
        request: Request<pb::LineRequest>,
    ) -> Result<Response<pb::LineResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let of = request.into_inner().of.into();
        let line = self.services.standing(&caller, of).await?;
        Ok(Response::new(line))
    }

    async fn why(
        &self,
        request: Request<pb::WhyRequest>,
    ) -> Result<Response<pb::WhyResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let services = &self.services;
        let why = match request.into_inner().of {
            Some(why_request::Of::Queue(name)) => {
                Queue::new(name)?.workers(services, &caller).await?
            }
            of => services.why(&caller, of.into()).await?,
        };
        Ok(Response::new(why))
    }

    async fn release(
        &self,
        request: Request<pb::ReleaseRequest>,
    ) -> Result<Response<pb::ReleaseResponse>, Status> {
        let (caller, request) = self.services.admit_change("Release", request)?;
        let pb::ReleaseRequest { of, fencing_token } = request;
        let released = self.services.free(&caller, of.into(), fencing_token);
        self.once(&caller, released).await
    }

    async fn ask_to_release(
        &self,
        request: Request<pb::AskToReleaseRequest>,
    ) -> Result<Response<pb::AskToReleaseResponse>, Status> {
        let (caller, request) = self.services.admit_change("AskToRelease", request)?;
        let pb::AskToReleaseRequest {
            of,
            reason,
            fencing_token,
        } = request;
        let services = &self.services;
        let asked = services.ask_to_release(&caller, of.into(), reason, fencing_token);
        self.once(&caller, asked).await
    }

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let (caller, request) = self.services.admit_change("Proclaim", request)?;
        let pb::ProclaimRequest {
            of,
            fencing_token,
            value,
        } = request;
        let proclaimed = self
            .services
            .proclaim(&caller, of.into(), fencing_token, value);
        let answer = |()| pb::ProclaimResponse {};
        self.once(&caller, proclaimed.map_ok(answer)).await
    }

    async fn hand_over(
        &self,
        request: Request<pb::HandOverRequest>,
    ) -> Result<Response<pb::HandOverResponse>, Status> {
        let (caller, request) = self.services.admit_change("HandOver", request)?;
        let handed = self.services.hand_over(&caller, request);
        let again = |first: Remembered| Some(first.revision);
        let fencing_token = self.services.once_or(&caller, again, handed).await?;
        Ok(Response::new(pb::HandOverResponse { fencing_token }))
    }

    async fn check_fence(
        &self,
        request: Request<pb::CheckFenceRequest>,
    ) -> Result<Response<pb::CheckFenceResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let pb::CheckFenceRequest { of, fencing_token } = request.into_inner();
        let valid = self.services.is_valid(&caller, of.into(), fencing_token);
        let valid = valid.await?;
        Ok(Response::new(pb::CheckFenceResponse { valid }))
    }

    async fn set_limit(
        &self,
        request: Request<pb::SetLimitRequest>,
    ) -> Result<Response<pb::SetLimitResponse>, Status> {
        let (caller, request) = self.services.admit_change("SetLimit", request)?;
        let set = self.services.set_limit(&caller, request);
        self.once(&caller, set.map_ok(|()| pb::SetLimitResponse {}))
            .await
    }

    async fn count(
        &self,
        request: Request<pb::CountRequest>,
    ) -> Result<Response<pb::CountResponse>, Status> {
        let (caller, request) = self.services.admit_change("Count", request)?;
        let counted = self.services.count(&caller, request);
        self.once(&caller, counted).await
    }

    async fn arrive_at_latch(
        &self,
        request: Request<pb::ArriveAtLatchRequest>,
    ) -> Result<Response<pb::ArriveAtLatchResponse>, Status> {
        let (caller, request) = self.services.admit_change("ArriveAtLatch", request)?;
        let arrived = self.services.arrive(&caller, request);
        let missing = self.services.once_or(&caller, once::txn, arrived).await?;
        let missing = counting::missing_after(missing);
        Ok(Response::new(pb::ArriveAtLatchResponse { missing }))
    }

    async fn reset_latch(
        &self,
        request: Request<pb::ResetLatchRequest>,
    ) -> Result<Response<pb::ResetLatchResponse>, Status> {
        let (caller, request) = self.services.admit_change("ResetLatch", request)?;
        let reset = self.services.reset_latch(&caller, request.latch);
        self.once(&caller, reset.map_ok(|()| pb::ResetLatchResponse {}))
            .await
    }

    type WaitAtLatchStream = ReceiverStream<Result<pb::WaitAtLatchResponse, Status>>;

    async fn wait_at_latch(
        &self,
        request: Request<pb::WaitAtLatchRequest>,
    ) -> Result<Response<Self::WaitAtLatchStream>, Status> {
        let (services, caller, end) = self.streaming(&request)?;
        let pb::WaitAtLatchRequest { latch, count } = request.into_inner();
        let latch = Latch::new(latch, count)?;
        Ok(answering!(end, |answers| latch.wait(&services, &caller, &answers)))
    }

    async fn find_service(
        &self,
        request: Request<pb::FindServiceRequest>,
    ) -> Result<Response<pb::FindServiceResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let service = Directory::new(request.into_inner().service)?;
        Ok(Response::new(service.find(&self.services, &caller).await?))
    }

    type WatchServiceStream = ReceiverStream<Result<pb::FindServiceResponse, Status>>;

    async fn watch_service(
        &self,
        request: Request<pb::FindServiceRequest>,
    ) -> Result<Response<Self::WatchServiceStream>, Status> {
        let (services, caller, end) = self.streaming(&request)?;
        let service = Directory::new(request.into_inner().service)?;
        Ok(answering!(end, |answers| service
            .watch_instances(&services, &caller, &answers)))
    }

    async fn list_group(
        &self,
        request: Request<pb::ListGroupRequest>,
    ) -> Result<Response<pb::ListGroupResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let group = Directory::new(request.into_inner().group)?;
        Ok(Response::new(group.list(&self.services, &caller).await?))
    }

    type WatchGroupStream = ReceiverStream<Result<pb::ListGroupResponse, Status>>;

    async fn watch_group(
        &self,
        request: Request<pb::ListGroupRequest>,
    ) -> Result<Response<Self::WatchGroupStream>, Status> {
        let (services, caller, end) = self.streaming(&request)?;
        let group = Directory::new(request.into_inner().group)?;
        Ok(answering!(end, |answers| group
            .watch_members(&services, &caller, &answers)))
    }

    async fn push_job(
        &self,
        request: Request<pb::PushJobRequest>,
    ) -> Result<Response<pb::PushJobResponse>, Status> {
        let (caller, request) = self.services.admit_change("PushJob", request)?;
        let new = New {
            content: match request.content {
                Some(push_job_request::Content::Text(text)) => text.into(),
                Some(push_job_request::Content::Data(data)) => data,
                None => Bytes::new(),
            },
            priority: request.priority,
            delay_ms: request.delay_ms,
            group: request.group,
            key: request.key,
        };
        let queue = Queue::new(request.queue)?;
        let pushed = queue.push(&self.services, &caller, vec![new], request.capacity);
        let pushed = pushed.await?.pop();
        Ok(Response::new(pushed.unwrap_or_default()))
    }

    async fn push_jobs(
        &self,
        request: Request<pb::PushJobsRequest>,
    ) -> Result<Response<pb::PushJobsResponse>, Status> {
        let (caller, request) = self.services.admit_change("PushJobs", request)?;
        let pb::PushJobsRequest {
            queue,
            jobs,
            capacity,
        } = request;
        let new = |job: pb::NewJob| New {
            content: match job.content {
                Some(new_job::Content::Text(text)) => text.into(),
                Some(new_job::Content::Data(data)) => data,
                None => Bytes::new(),
            },
            priority: job.priority,
            delay_ms: job.delay_ms,
            group: job.group,
            key: job.key,
        };
        let queue = Queue::new(queue)?;
        let jobs = jobs.into_iter().map(new).collect();
        let jobs = queue.push(&self.services, &caller, jobs, capacity).await?;
        Ok(Response::new(pb::PushJobsResponse { jobs }))
    }

    async fn take_jobs(
        &self,
        request: Request<pb::TakeJobsRequest>,
    ) -> Result<Response<pb::TakeJobsResponse>, Status> {
        let core = &self.services.core;
        let end = metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
        let (caller, request) = self.services.admit_change("TakeJobs", request)?;
        let taking = jobs::take(&self.services, caller, request);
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
        let caller = self.services.admit(&request)?;
        let safe_ms = jobs::extend(&self.services, &caller, request.into_inner().session).await?;
        Ok(Response::new(pb::ExtendJobsResponse { safe_ms }))
    }

    async fn acknowledge_job(
        &self,
        request: Request<pb::AcknowledgeJobRequest>,
    ) -> Result<Response<pb::AcknowledgeJobResponse>, Status> {
        let (caller, request) = self.services.admit_change("AcknowledgeJob", request)?;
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
        let lost = queue.acknowledge(&self.services, &caller, vec![job]);
        match lost.await?.is_empty() {
            true => Ok(Response::new(pb::AcknowledgeJobResponse {})),
            false => Err(RpcError::JobNotHeld.into()),
        }
    }

    async fn acknowledge_jobs(
        &self,
        request: Request<pb::AcknowledgeJobsRequest>,
    ) -> Result<Response<pb::AcknowledgeJobsResponse>, Status> {
        let (caller, request) = self.services.admit_change("AcknowledgeJobs", request)?;
        let pb::AcknowledgeJobsRequest { queue, jobs } = request;
        let queue = Queue::new(queue)?;
        let lost = queue.acknowledge(&self.services, &caller, jobs).await?;
        Ok(Response::new(pb::AcknowledgeJobsResponse { lost }))
    }

    async fn fail_job(
        &self,
        request: Request<pb::FailJobRequest>,
    ) -> Result<Response<pb::FailJobResponse>, Status> {
        let (caller, request) = self.services.admit_change("FailJob", request)?;
        let queue = Queue::new(request.queue.clone())?;
        let failed = queue.fail(&self.services, &caller, &request);
        self.once(&caller, failed).await
    }

    async fn return_job(
        &self,
        request: Request<pb::ReturnJobRequest>,
    ) -> Result<Response<pb::ReturnJobResponse>, Status> {
        let (caller, request) = self.services.admit_change("ReturnJob", request)?;
        let pb::ReturnJobRequest {
            queue,
            id,
            fencing_token,
        } = request;
        let queue = Queue::new(queue)?;
        let returned = queue.give_back(&self.services, &caller, &id, fencing_token);
        self.once(&caller, returned.map_ok(|()| pb::ReturnJobResponse {}))
            .await
    }

    async fn dead_jobs(
        &self,
        request: Request<pb::DeadJobsRequest>,
    ) -> Result<Response<pb::DeadJobsResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let pb::DeadJobsRequest { queue, after, most } = request.into_inner();
        let queue = Queue::new(queue)?;
        let jobs = queue.dead(&self.services, &caller, &after, most).await?;
        Ok(Response::new(pb::DeadJobsResponse { jobs }))
    }

    async fn revive_jobs(
        &self,
        request: Request<pb::ReviveJobsRequest>,
    ) -> Result<Response<pb::ReviveJobsResponse>, Status> {
        let (caller, request) = self.services.admit_change("ReviveJobs", request)?;
        let pb::ReviveJobsRequest { queue, ids } = request;
        let queue = Queue::new(queue)?;
        let revived = queue.settle(&self.services, &caller, &ids, true).await?;
        Ok(Response::new(pb::ReviveJobsResponse { revived }))
    }

    async fn discard_jobs(
        &self,
        request: Request<pb::DiscardJobsRequest>,
    ) -> Result<Response<pb::DiscardJobsResponse>, Status> {
        let (caller, request) = self.services.admit_change("DiscardJobs", request)?;
        let pb::DiscardJobsRequest { queue, ids } = request;
        let queue = Queue::new(queue)?;
        let discarded = queue.settle(&self.services, &caller, &ids, false).await?;
        Ok(Response::new(pb::DiscardJobsResponse { discarded }))
    }

    async fn queue_stats(
        &self,
        request: Request<pb::QueueStatsRequest>,
    ) -> Result<Response<pb::QueueStatsResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let queue = Queue::new(request.into_inner().queue)?;
        let stats = queue.stats(&self.services, &caller).await?;
        Ok(Response::new(stats))
    }

    async fn close_barrier(
        &self,
        request: Request<pb::BarrierRequest>,
    ) -> Result<Response<pb::CloseBarrierResponse>, Status> {
        let (caller, request) = self.services.admit_change("CloseBarrier", request)?;
        let closed = self.close(&caller, barrier_of(request)?);
        self.once(&caller, closed.map_ok(|()| pb::CloseBarrierResponse {}))
            .await
    }

    async fn open_barrier(
        &self,
        request: Request<pb::BarrierRequest>,
    ) -> Result<Response<pb::OpenBarrierResponse>, Status> {
        let (caller, request) = self.services.admit_change("OpenBarrier", request)?;
        let delete = DeleteRangeRequest {
            key: barrier_of(request)?,
            ..DeleteRangeRequest::default()
        };
        let opened = self.services.write(&caller, delete);
        self.once(&caller, opened.map_ok(|_| pb::OpenBarrierResponse {}))
            .await
    }

    async fn add_guard(
        &self,
        request: Request<pb::AddGuardRequest>,
    ) -> Result<Response<pb::AddGuardResponse>, Status> {
        let (caller, request) = self.services.admit_change("AddGuard", request)?;
        let added = guards::add(&self.services, &caller, request);
        self.once(&caller, added.map_ok(|()| pb::AddGuardResponse {}))
            .await
    }

    async fn remove_guard(
        &self,
        request: Request<pb::RemoveGuardRequest>,
    ) -> Result<Response<pb::RemoveGuardResponse>, Status> {
        let (caller, request) = self.services.admit_change("RemoveGuard", request)?;
        let removed = guards::remove(&self.services, &caller, request);
        self.once(&caller, removed.map_ok(|()| pb::RemoveGuardResponse {}))
            .await
    }

    async fn list_guards(
        &self,
        request: Request<pb::ListGuardsRequest>,
    ) -> Result<Response<pb::ListGuardsResponse>, Status> {
        self.services.admit(&request)?;
        let guards = guards::list(&self.services).await?;
        Ok(Response::new(pb::ListGuardsResponse { guards }))
    }

    async fn keep_history(
        &self,
        request: Request<pb::KeepHistoryRequest>,
    ) -> Result<Response<pb::KeepHistoryResponse>, Status> {
        let (caller, request) = self.services.admit_change("KeepHistory", request)?;
        let kept = history::keep(&self.services, &caller, request);
        self.once(&caller, kept.map_ok(|()| pb::KeepHistoryResponse {}))
            .await
    }

    async fn history(
        &self,
        request: Request<pb::HistoryRequest>,
    ) -> Result<Response<pb::HistoryResponse>, Status> {
        let caller = self.services.admit(&request)?;
        let history = history::read(&self.services, &caller, request.into_inner()).await?;
        Ok(Response::new(history))
    }

    type WaitAtBarrierStream = ReceiverStream<Result<pb::WaitAtBarrierResponse, Status>>;

    async fn wait_at_barrier(
        &self,
        request: Request<pb::BarrierRequest>,
    ) -> Result<Response<Self::WaitAtBarrierStream>, Status> {
        let (services, caller, end) = self.streaming(&request)?;
        let key = barrier_of(request.into_inner())?;
        Ok(answering!(end, |answers| wait_at_barrier(
            &services, &caller, &key, &answers
        )))
    }

    type FollowStream = ReceiverStream<Result<pb::FollowResponse, Status>>;

    async fn follow(
        &self,
        request: Request<pb::FollowRequest>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        let (services, caller, end) = self.streaming(&request)?;
        let prefix = request.into_inner().prefix;
        Ok(answering!(end, |answers| follow::follow(
            &services, &caller, &prefix, &answers
        )))
    }
}
