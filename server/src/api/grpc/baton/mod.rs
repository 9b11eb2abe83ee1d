//! The `baton.v1.Baton` service: the handler of each RPC. The recipes use the same keys as etcd's lock and election services and
//! the client libraries.
//!
//! [`dispatch`] admits each call as its row in the [table of RPCs](batond_coordination::rpc::table) says. Where a function of `coordination`
//! takes the request and returns the response, that function is the handler. The other handlers are in this module, by recipe.

mod autopilot;
mod barriers;
mod capabilities;
mod config;
mod diagnostics;
mod discovery;
mod dispatch;
mod elections;
mod job_queue;
mod locks;
mod quotas;
mod sessions;
mod shards;
mod stream;
mod tokens;

use baton_proto::v1 as pb;
use batond_coordination::barriers::latch;
use batond_coordination::inspect::{self, directories};
use batond_coordination::job_queue::{manage, visibility};
use batond_coordination::locks::history;
use batond_coordination::shards::{manage as shard_groups, owners, worker};
use batond_coordination::{Coordinator, counter, rate_limiter, run_once, schedule};

use stream::Stream;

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
}

dispatch::service! {
    // Capabilities
    unary get_capabilities(GetCapabilities) -> pb::Capabilities = capabilities::get;

    // Authentication
    unary get_permissions(GetPermissions) -> pb::GetPermissionsResponse = inspect::permissions::get;
    unary revoke_token(RevokeToken) -> pb::RevokeTokenResponse = tokens::revoke;

    // Autopilot
    unary resize_cluster(ResizeCluster) -> pb::ResizeClusterResponse = autopilot::resize;

    // Barriers and latches
    unary close_barrier(CloseBarrier) -> pb::CloseBarrierResponse = barriers::close;
    unary open_barrier(OpenBarrier) -> pb::OpenBarrierResponse = barriers::open;
    stream wait_at_barrier(WaitAtBarrier) -> Stream<pb::WaitAtBarrierResponse> as WaitAtBarrierStream = barriers::wait;
    unary arrive_at_latch(ArriveAtLatch) -> pb::ArriveAtLatchResponse = latch::arrive;
    stream wait_at_latch(WaitAtLatch) -> Stream<pb::WaitAtLatchResponse> as WaitAtLatchStream = barriers::wait_at_latch;
    unary reset_latch(ResetLatch) -> pb::ResetLatchResponse = barriers::reset_latch;

    // Configuration
    stream follow(Follow) -> Stream<pb::FollowResponse> as FollowStream = config::follow;

    // Counters
    unary count(Count) -> pb::CountResponse = counter::count;

    // Service discovery and groups
    listing find_service(FindService) -> pb::FindServiceResponse = discovery::find_service;
    stream watch_service(WatchService) -> Stream<pb::FindServiceResponse> as WatchServiceStream = discovery::watch_service;
    stream watch_service_changes(WatchServiceChanges) -> Stream<pb::ServiceChanges> as WatchServiceChangesStream
        = discovery::watch_service_changes;
    listing list_group(ListGroup) -> pb::ListGroupResponse = discovery::list_group;
    stream watch_group(WatchGroup) -> Stream<pb::ListGroupResponse> as WatchGroupStream = discovery::watch_group;
    stream watch_group_changes(WatchGroupChanges) -> Stream<pb::GroupChanges> as WatchGroupChangesStream
        = discovery::watch_group_changes;

    // Elections
    stream observe_election(ObserveElection) -> Stream<pb::ObserveElectionResponse> as ObserveElectionStream = elections::observe;
    unary proclaim(Proclaim) -> pb::ProclaimResponse = elections::proclaim;
    unary hand_over(HandOver) -> pb::HandOverResponse = elections::hand_over;

    // Inspection
    unary get_overview(GetOverview) -> pb::Overview = inspect::overview::get;
    unary get_quorum(GetQuorum) -> pb::Quorum = inspect::overview::quorum;
    listing list_locks(ListLocks) -> pb::ListLocksResponse = inspect::locks::list;
    listing describe_lock(DescribeLock) -> pb::DescribeLockResponse = inspect::locks::describe;
    listing get_wait_graph(GetWaitGraph) -> pb::WaitGraph = inspect::waits::graph;
    listing list_sessions(ListSessions) -> pb::ListSessionsResponse = inspect::sessions::list;
    listing describe_session(DescribeSession) -> pb::SessionInfo = inspect::sessions::describe;
    listing list_services(ListServices) -> pb::ListServicesResponse = directories::list_services;
    listing describe_service(DescribeService) -> pb::DescribeServiceResponse = directories::describe_service;
    unary drain_instance(DrainInstance) -> pb::DrainInstanceResponse = directories::drain;
    listing list_groups(ListGroups) -> pb::ListGroupsResponse = directories::list_groups;
    listing describe_group(DescribeGroup) -> pb::DescribeGroupResponse = directories::describe_group;
    listing list_double_barriers(ListDoubleBarriers) -> pb::ListDoubleBarriersResponse = inspect::barriers::list;
    unary get_queue_activity(GetQueueActivity) -> pb::QueueActivity = Coordinator::queue_activity;
    unary get_diagnostics(GetDiagnostics) -> pb::Diagnostics = diagnostics::get;

    // Job queues
    unary push_job(PushJob) -> pb::PushJobResponse = job_queue::push;
    unary push_jobs(PushJobs) -> pb::PushJobsResponse = job_queue::push_all;
    raw next_jobs(NextJobs) -> pb::NextJobsResponse = job_queue::next;
    raw take_jobs(TakeJobs) -> pb::TakeJobsResponse = job_queue::take;
    raw select_queue(SelectQueue) -> pb::SelectQueueResponse = job_queue::select;
    unary start_job(StartJob) -> pb::StartJobResponse = job_queue::start;
    unary report_progress(ReportProgress) -> pb::ReportProgressResponse = job_queue::report_progress;
    unary extend_job(ExtendJob) -> pb::ExtendJobResponse = visibility::extend_job;
    unary extend_jobs(ExtendJobs) -> pb::ExtendJobsResponse = job_queue::extend_session;
    unary acknowledge_job(AcknowledgeJob) -> pb::AcknowledgeJobResponse = job_queue::acknowledge;
    unary acknowledge_jobs(AcknowledgeJobs) -> pb::AcknowledgeJobsResponse = job_queue::acknowledge_all;
    unary fail_job(FailJob) -> pb::FailJobResponse = job_queue::fail;
    unary return_job(ReturnJob) -> pb::ReturnJobResponse = job_queue::release;
    listing dead_jobs(DeadJobs) -> pb::DeadJobsResponse = job_queue::dead;
    unary revive_jobs(ReviveJobs) -> pb::ReviveJobsResponse = job_queue::revive;
    unary discard_jobs(DiscardJobs) -> pb::DiscardJobsResponse = job_queue::discard;
    unary queue_stats(QueueStats) -> pb::QueueStatsResponse = job_queue::stats;
    listing list_queues(ListQueues) -> pb::ListQueuesResponse = manage::list_queues;
    unary get_queue(GetQueue) -> pb::QueueInfo = manage::get_queue;
    unary set_queue_policy(SetQueuePolicy) -> pb::SetQueuePolicyResponse = manage::set_policy;
    unary pause_queue(PauseQueue) -> pb::PauseQueueResponse = manage::pause;
    unary resume_queue(ResumeQueue) -> pb::ResumeQueueResponse = manage::resume;
    unary purge_queue(PurgeQueue) -> pb::PurgeQueueResponse = manage::purge;
    listing list_jobs(ListJobs) -> pb::ListJobsResponse = manage::list_jobs;
    listing get_job(GetJob) -> pb::JobInfo = manage::get_job;
    raw wait_for_job(WaitForJob) -> pb::JobInfo = job_queue::wait;
    unary cancel_jobs(CancelJobs) -> pb::CancelJobsResponse = manage::cancel;
    unary run_jobs_now(RunJobsNow) -> pb::RunJobsNowResponse = manage::run_now;

    // Locks and semaphores
    listing line(Line) -> pb::LineResponse = locks::line;
    unary why(Why) -> pb::WhyResponse = locks::why;
    unary release(Release) -> pb::ReleaseResponse = Coordinator::release_by_token;
    unary ask_to_release(AskToRelease) -> pb::AskToReleaseResponse = locks::ask_to_release;
    unary check_fence(CheckFence) -> pb::CheckFenceResponse = locks::check_fence;
    unary set_limit(SetLimit) -> pb::SetLimitResponse = locks::set_limit;
    unary delete_semaphore(DeleteSemaphore) -> pb::DeleteSemaphoreResponse = Coordinator::delete_semaphore;
    unary add_guard(AddGuard) -> pb::AddGuardResponse = locks::add_guard;
    unary remove_guard(RemoveGuard) -> pb::RemoveGuardResponse = locks::remove_guard;
    listing list_guards(ListGuards) -> pb::ListGuardsResponse = locks::list_guards;
    unary keep_history(KeepHistory) -> pb::KeepHistoryResponse = locks::keep_history;
    listing history(History) -> pb::HistoryResponse = history::read;

    // Quotas
    unary set_quota(SetQuota) -> pb::SetQuotaResponse = quotas::set;
    unary remove_quota(RemoveQuota) -> pb::RemoveQuotaResponse = quotas::remove;
    listing list_quotas(ListQuotas) -> pb::ListQuotasResponse = quotas::list;

    // Rate limiters
    unary acquire_rate(AcquireRate) -> pb::AcquireRateResponse = rate_limiter::acquire;

    // Run-once tasks
    unary complete_once(CompleteOnce) -> pb::CompleteOnceResponse = run_once::complete;
    listing get_once(GetOnce) -> pb::GetOnceResponse = run_once::get;
    unary forget_once(ForgetOnce) -> pb::ForgetOnceResponse = run_once::forget;

    // Schedules
    unary set_schedule(SetSchedule) -> pb::ScheduleInfo = schedule::set;
    unary delete_schedule(DeleteSchedule) -> pb::DeleteScheduleResponse = schedule::delete;
    listing list_schedules(ListSchedules) -> pb::ListSchedulesResponse = schedule::list;

    // Sessions and holds
    raw open_session(OpenSession) -> pb::OpenSessionResponse = sessions::open;
    raw renew_session(RenewSession) -> pb::RenewSessionResponse = sessions::renew;
    unary close_session(CloseSession) -> pb::CloseSessionResponse = batond_coordination::sessions::close;
    stream watch_session(WatchSession) -> sessions::WatchStream as WatchSessionStream = sessions::watch;
    unary acquire(Acquire) -> pb::HoldStatus = batond_coordination::sessions::acquire;
    unary release_hold(ReleaseHold) -> pb::ReleaseHoldResponse = batond_coordination::sessions::release;
    raw hold(Hold) -> sessions::HoldStream as HoldStream = sessions::hold;

    // Shard groups
    unary set_shard_group(SetShardGroup) -> pb::SetShardGroupResponse = shard_groups::set;
    listing get_shard_group(GetShardGroup) -> pb::ShardGroupInfo = shard_groups::get;
    listing list_shard_groups(ListShardGroups) -> pb::ListShardGroupsResponse = shard_groups::list;
    unary delete_shard_group(DeleteShardGroup) -> pb::DeleteShardGroupResponse = shard_groups::delete;
    unary drain_shard_worker(DrainShardWorker) -> pb::DrainShardWorkerResponse = shard_groups::drain;
    unary sync_shards(SyncShards) -> pb::SyncShardsResponse = worker::sync;
    unary release_shards(ReleaseShards) -> pb::ReleaseShardsResponse = worker::release;
    unary find_shard_owner(FindShardOwner) -> pb::FindShardOwnerResponse = owners::find;
    stream watch_shard_owners(WatchShardOwners) -> Stream<pb::ShardOwnerChanges> as WatchShardOwnersStream = shards::watch_owners;
}
