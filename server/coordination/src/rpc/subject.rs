//! Names the resource in the errors of `baton.v1`, so that no client has to.

use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use baton_recipes_core::resource::{Kind, PERMISSION_DENIED, Resource};
use tonic::Status;

use super::reason::{reason_of, with_reason};

/// A request of `baton.v1`.
pub trait NamesResource {
    /// Returns the recipe that the request uses, if it names one.
    fn resource(&self) -> Option<Resource> {
        None
    }

    /// Whether the request can also be denied for keys outside its resource.
    fn writes_elsewhere(&self) -> bool {
        false
    }
}

/// The part of a request that its errors need after the handler has consumed it.
pub struct Subject {
    resource: Option<Resource>,
    writes_elsewhere: bool,
}

impl Subject {
    /// Returns the subject of `request`.
    pub fn of(request: &impl NamesResource) -> Self {
        Self {
            resource: request.resource(),
            writes_elsewhere: request.writes_elsewhere(),
        }
    }

    /// Returns the status of `error`, with the resource in its message. `user` is the caller.
    pub fn explain(&self, error: impl Into<Status>, user: &str) -> Status {
        let status = error.into();
        let Some(resource) = &self.resource else {
            return status;
        };
        let (reason, mut message) = (reason_of(&status), status.message().to_owned());
        match reason {
            Reason::PermissionDenied if self.writes_elsewhere => {
                message = format!(
                    "{PERMISSION_DENIED}: user {user:?} needs permission for {resource}, and for \
                     the keys of the results and the queues of the follow-ups"
                );
            }
            Reason::PermissionDenied => message = resource.denial(user),
            // Released clients compare these texts verbatim, like etcd's.
            Reason::Busy | Reason::Deadlock => return status,
            // These errors are about the member, and clients retry them.
            Reason::Unavailable | Reason::Overloaded | Reason::OutcomeUnknown => return status,
            _ if message.starts_with("baton: ") => resource.add_to(&mut message),
            _ => return status,
        }
        with_reason(Status::new(status.code(), message), reason)
    }
}

/// Implements [`NamesResource`] for requests that have the name of a resource in a field.
macro_rules! by_field {
    ($($kind:ident by $field:ident: $($request:ident),*;)*) => {
        $($(impl NamesResource for pb::$request {
            fn resource(&self) -> Option<Resource> {
                Some(Resource::new(Kind::$kind, &self.$field))
            }
        })*)*
    };
}

by_field! {
    Barrier by barrier: BarrierRequest;
    Counter by counter: CountRequest;
    Election by election: HandOverRequest, ObserveElectionRequest;
    Group by group: DescribeGroupRequest, ListGroupRequest;
    Latch by latch: ArriveAtLatchRequest, ResetLatchRequest, WaitAtLatchRequest;
    Lock by lock: HistoryRequest;
    Once by once: CompleteOnceRequest, ForgetOnceRequest, GetOnceRequest;
    Queue by queue: CancelJobsRequest, DeadJobsRequest, DeleteScheduleRequest, DiscardJobsRequest,
        ExtendJobRequest, FailJobRequest, GetJobRequest, GetQueueActivityRequest, GetQueueRequest,
        ListJobsRequest, PauseQueueRequest, PurgeQueueRequest, PushJobRequest, PushJobsRequest,
        QueueStatsRequest, ReportProgressRequest, ResumeQueueRequest, ReturnJobRequest,
        ReviveJobsRequest, RunJobsNowRequest, SetQueuePolicyRequest, StartJobRequest,
        TakeJobsRequest, WaitForJobRequest;
    Rate by limiter: AcquireRateRequest;
    Semaphore by semaphore: DeleteSemaphoreRequest, SetLimitRequest;
    Service by service: DescribeServiceRequest, DrainInstanceRequest, FindServiceRequest;
    Shards by group: DeleteShardGroupRequest, DrainShardWorkerRequest, FindShardOwnerRequest,
        GetShardGroupRequest, ReleaseShardsRequest, SetShardGroupRequest, SyncShardsRequest,
        WatchShardOwnersRequest;
}

/// Like `by_field`, for a `oneof` named `of`, whose variants are named like their kinds.
macro_rules! by_oneof {
    ($($request:ident in $module:ident: $($kind:ident),*;)*) => {
        $(impl NamesResource for pb::$request {
            fn resource(&self) -> Option<Resource> {
                Some(match self.of.as_ref()? {
                    $(pb::$module::Of::$kind(name) => Resource::new(Kind::$kind, name),)*
                })
            }
        })*
    };
}

by_oneof! {
    AskToReleaseRequest in ask_to_release_request: Lock, Election, Semaphore;
    CheckFenceRequest in check_fence_request: Lock, Election, Semaphore;
    DescribeLockRequest in describe_lock_request: Lock, Election, Semaphore;
    LineRequest in line_request: Lock, Election, Semaphore;
    ProclaimRequest in proclaim_request: Lock, Election, Semaphore;
    ReleaseRequest in release_request: Lock, Election, Semaphore;
    WhyRequest in why_request: Lock, Election, Semaphore, Queue;
}

macro_rules! without_resource {
    ($($request:ident),*) => {
        $(impl NamesResource for pb::$request {})*
    };
}

without_resource! {
    AddGuardRequest, CloseSessionRequest, DescribeSessionRequest, ExtendJobsRequest,
    GetCapabilitiesRequest, GetDiagnosticsRequest, GetOverviewRequest, GetPermissionsRequest,
    GetQuorumRequest, GetWaitGraphRequest, KeepHistoryRequest, ListGuardsRequest, ListLocksRequest,
    ListQueuesRequest, ListQuotasRequest, ListRequest, ListSchedulesRequest, ListSessionsRequest,
    ListShardGroupsRequest, OpenSessionRequest, ReleaseHoldRequest, RemoveGuardRequest,
    RemoveQuotaRequest, RenewSessionRequest, ResizeClusterRequest, RevokeTokenRequest,
    SetQuotaRequest, WatchSessionRequest
}

impl NamesResource for pb::AcquireRequest {
    fn resource(&self) -> Option<Resource> {
        use pb::acquire_request::What;
        let (kind, name) = match self.what.as_ref()? {
            What::Lock(name) => (Kind::Lock, name),
            What::Election(name) => (Kind::Election, name),
            What::Semaphore(name) => (Kind::Semaphore, name),
            What::Service(name) => (Kind::Service, name),
            What::Group(name) => (Kind::Group, name),
            What::ShardGroup(name) => (Kind::Shards, name),
        };
        Some(Resource::new(kind, name).and(self.also.iter().map(String::as_str)))
    }
}

impl NamesResource for pb::HoldRequest {
    fn resource(&self) -> Option<Resource> {
        use pb::hold_request::What;
        let (kind, name) = match self.what.as_ref()? {
            What::Lock(name) => (Kind::Lock, name),
            What::Election(name) => (Kind::Election, name),
            What::Queue(name) => (Kind::Queue, name),
            What::Semaphore(name) => (Kind::Semaphore, name),
            What::Service(name) => (Kind::Service, name),
            What::Group(name) => (Kind::Group, name),
            What::Once(name) => (Kind::Once, name),
        };
        Some(Resource::new(kind, name).and(self.also.iter().map(String::as_str)))
    }
}

impl NamesResource for pb::FollowRequest {
    fn resource(&self) -> Option<Resource> {
        Resource::config(&self.prefix)
    }
}

impl NamesResource for pb::SelectQueueRequest {
    fn resource(&self) -> Option<Resource> {
        let mut names = self.queues.iter().map(|it| it.queue.as_str());
        Some(Resource::new(Kind::Queue, names.next()?).and(names))
    }
}

impl NamesResource for pb::SetScheduleRequest {
    fn resource(&self) -> Option<Resource> {
        Some(Resource::new(Kind::Queue, &self.schedule.as_ref()?.queue))
    }
}

/// Like `by_field`, for acknowledgements, which `$jobs` returns.
macro_rules! acknowledging {
    ($($request:ident: |$it:ident| $jobs:expr;)*) => {
        $(impl NamesResource for pb::$request {
            fn resource(&self) -> Option<Resource> {
                Some(Resource::new(Kind::Queue, &self.queue))
            }

            fn writes_elsewhere(&self) -> bool {
                let $it = self;
                $jobs.iter().any(|job| !(job.results.is_empty() && job.follow_ups.is_empty()))
            }
        })*
    };
}

acknowledging! {
    AcknowledgeJobRequest: |it| [it];
    AcknowledgeJobsRequest: |it| it.jobs;
    NextJobsRequest: |it| it.acknowledge;
}
