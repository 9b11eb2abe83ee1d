//! The table of RPCs: one row for each, with its request, its permission and its other properties.
//!
//! Each property is a method of [`Row`], and is documented there. A handler names its row by type, such as [`kv::Put`]. The
//! transport, which has only a path, calls [`method_at`] once per call.

use baton_proto::RPCS;

use super::row::Audit::{AlarmChanges, FailedLogins, ForeignLeases, ForeignSessions};
use super::row::Requirement::{Anonymous, Authenticated, Backup, KeyPermissions, Root};
use super::row::{Method, Row, Rpc};
use super::{classify, field_limits};

/// Defines a module for each service, and in it a type for each RPC.
macro_rules! table {
    ($(mod $module:ident = $service:literal in $package:ident {
        $($rpc:ident($request:ty): $requirement:ident $(, $property:ident $(($argument:expr))?)*;)*
    })*) => {
        $(#[doc = concat!("The RPCs of `", $service, "`.")]
        pub mod $module {
            use baton_proto::$package as pb;

            use super::*;

            $(#[doc = concat!("`", $service, "/", stringify!($rpc), "`.")]
            pub enum $rpc {}

            impl Rpc for $rpc {
                type Request = $request;
                const NAME: &str = stringify!($rpc);
                const ROW: Row<$request> = Row::<$request>::new($requirement)$(.$property($($argument)?))*;
            })*
        })*

        const PATHS: &[&str] = &[$($(concat!("/", $service, "/", stringify!($rpc)),)*)*];

        /// Returns the properties of the RPC at a gRPC path.
        pub fn method_at(path: &str) -> Method {
            match path {
                $($(concat!("/", $service, "/", stringify!($rpc)) => $module::$rpc::ROW.method,)*)*
                _ => unlisted(path),
            }
        }
    };
}

table! {
    mod kv = "etcdserverpb.KV" in etcdserverpb {
        Range(pb::RangeRequest): KeyPermissions, brief, served_by_learner_if(|range| range.serializable);
        RangeStream(pb::RangeRequest): KeyPermissions;
        Put(pb::PutRequest): KeyPermissions, priority(classify::put), brief, deduplicated_on_apply;
        DeleteRange(pb::DeleteRangeRequest): KeyPermissions, priority(classify::delete_range), brief, deduplicated_on_apply;
        Txn(pb::TxnRequest): KeyPermissions, priority(classify::txn), not_rate_limited_if(classify::recovers_claims), brief,
            deduplicated_on_apply;
        Compact(pb::CompactionRequest): Root;
    }

    mod watch = "etcdserverpb.Watch" in etcdserverpb {
        // A holder must learn whether it has lost its lock.
        Watch(tonic::Streaming<pb::WatchRequest>): KeyPermissions, not_rate_limited, reports_rejected_token;
    }

    mod lease = "etcdserverpb.Lease" in etcdserverpb {
        LeaseGrant(pb::LeaseGrantRequest): Authenticated, holds_lease, acquisition, brief;
        LeaseRevoke(pb::LeaseRevokeRequest): KeyPermissions, audits(ForeignLeases), release, brief;
        LeaseKeepAlive(tonic::Streaming<pb::LeaseKeepAliveRequest>): KeyPermissions, holds_lease, renewal, brief, urgent,
            renews_out_of_service;
        // A holder must learn whether it has lost its lock.
        LeaseTimeToLive(pb::LeaseTimeToLiveRequest): Authenticated, not_rate_limited;
        LeaseLeases(pb::LeaseLeasesRequest): Authenticated;
    }

    mod cluster = "etcdserverpb.Cluster" in etcdserverpb {
        MemberAdd(pb::MemberAddRequest): Root;
        MemberRemove(pb::MemberRemoveRequest): Root;
        MemberUpdate(pb::MemberUpdateRequest): Root;
        MemberList(pb::MemberListRequest): Authenticated, served_out_of_service;
        MemberPromote(pb::MemberPromoteRequest): Root;
    }

    mod maintenance = "etcdserverpb.Maintenance" in etcdserverpb {
        // Enough to list alarms; changing them requires root.
        Alarm(pb::AlarmRequest): Authenticated, audits(AlarmChanges), served_out_of_service;
        Status(pb::StatusRequest): Authenticated, served_by_learner, served_out_of_service;
        Defragment(pb::DefragmentRequest): Root, served_out_of_service;
        Hash(pb::HashRequest): Root, read_only, served_out_of_service;
        HashKV(pb::HashKvRequest): Root, read_only, served_out_of_service;
        Snapshot(pb::SnapshotRequest): Backup, served_by_learner, served_out_of_service;
        MoveLeader(pb::MoveLeaderRequest): Root, served_out_of_service;
        Downgrade(pb::DowngradeRequest): Root, served_out_of_service;
    }

    mod auth = "etcdserverpb.Auth" in etcdserverpb {
        AuthEnable(pb::AuthEnableRequest): Root;
        AuthDisable(pb::AuthDisableRequest): Root;
        AuthStatus(pb::AuthStatusRequest): Anonymous;
        Authenticate(pb::AuthenticateRequest): Anonymous, audits(FailedLogins);
        UserAdd(pb::AuthUserAddRequest): Root;
        // Only the caller's own user, unless it is root.
        UserGet(pb::AuthUserGetRequest): Authenticated;
        UserList(pb::AuthUserListRequest): Root, read_only;
        UserDelete(pb::AuthUserDeleteRequest): Root;
        UserChangePassword(pb::AuthUserChangePasswordRequest): Root;
        UserGrantRole(pb::AuthUserGrantRoleRequest): Root;
        UserRevokeRole(pb::AuthUserRevokeRoleRequest): Root;
        RoleAdd(pb::AuthRoleAddRequest): Root;
        // Only the caller's own roles, unless it is root.
        RoleGet(pb::AuthRoleGetRequest): Authenticated;
        RoleList(pb::AuthRoleListRequest): Root, read_only;
        RoleDelete(pb::AuthRoleDeleteRequest): Root;
        RoleGrantPermission(pb::AuthRoleGrantPermissionRequest): Root;
        RoleRevokePermission(pb::AuthRoleRevokePermissionRequest): Root;
    }

    mod lock = "v3lockpb.Lock" in v3lockpb {
        Lock(pb::LockRequest): KeyPermissions, brief;
        Unlock(pb::UnlockRequest): KeyPermissions, release, brief;
    }

    mod election = "v3electionpb.Election" in v3electionpb {
        Campaign(pb::CampaignRequest): KeyPermissions, brief;
        Proclaim(pb::ProclaimRequest): KeyPermissions, brief;
        Leader(pb::LeaderRequest): KeyPermissions, brief;
        Observe(pb::LeaderRequest): KeyPermissions;
        Resign(pb::ResignRequest): KeyPermissions, release, brief;
    }

    mod baton = "baton.v1.Baton" in v1 {
        // Capabilities
        GetCapabilities(pb::GetCapabilitiesRequest): Anonymous, skips_admission, served_out_of_service;

        // Authentication
        GetPermissions(pb::GetPermissionsRequest): Authenticated, served_out_of_service;
        RevokeToken(pb::RevokeTokenRequest): Authenticated;

        // Autopilot
        ResizeCluster(pb::ResizeClusterRequest): Root;

        // Barriers and latches
        CloseBarrier(pb::BarrierRequest): KeyPermissions, deduplicated;
        OpenBarrier(pb::BarrierRequest): KeyPermissions, deduplicated;
        WaitAtBarrier(pb::BarrierRequest): KeyPermissions;
        ArriveAtLatch(pb::ArriveAtLatchRequest): KeyPermissions, deduplicated, limits(field_limits::arrive_at_latch);
        WaitAtLatch(pb::WaitAtLatchRequest): KeyPermissions;
        ResetLatch(pb::ResetLatchRequest): KeyPermissions, audited, replayed;

        // Configuration
        Follow(pb::FollowRequest): KeyPermissions;

        // Counters
        Count(pb::CountRequest): KeyPermissions, batchable, replayed, limits(field_limits::count);

        // Service discovery and groups
        FindService(pb::FindServiceRequest): KeyPermissions;
        WatchService(pb::FindServiceRequest): KeyPermissions;
        WatchServiceChanges(pb::FindServiceRequest): KeyPermissions;
        ListGroup(pb::ListGroupRequest): KeyPermissions;
        WatchGroup(pb::ListGroupRequest): KeyPermissions;
        WatchGroupChanges(pb::ListGroupRequest): KeyPermissions;

        // Elections
        ObserveElection(pb::ObserveElectionRequest): KeyPermissions;
        Proclaim(pb::ProclaimRequest): KeyPermissions, replayed;
        HandOver(pb::HandOverRequest): KeyPermissions, audited, release, deduplicated;

        // Inspection
        GetOverview(pb::GetOverviewRequest): Authenticated, served_out_of_service;
        // Logging in needs a quorum.
        GetQuorum(pb::GetQuorumRequest): Anonymous, skips_admission, served_out_of_service;
        ListLocks(pb::ListLocksRequest): Authenticated;
        DescribeLock(pb::DescribeLockRequest): KeyPermissions;
        GetWaitGraph(pb::GetWaitGraphRequest): Authenticated;
        ListSessions(pb::ListSessionsRequest): Authenticated;
        DescribeSession(pb::DescribeSessionRequest): Authenticated;
        ListServices(pb::ListRequest): Authenticated;
        DescribeService(pb::DescribeServiceRequest): KeyPermissions;
        DrainInstance(pb::DrainInstanceRequest): KeyPermissions, audited;
        ListGroups(pb::ListRequest): Authenticated;
        DescribeGroup(pb::DescribeGroupRequest): KeyPermissions;
        ListDoubleBarriers(pb::ListRequest): Authenticated;
        GetQueueActivity(pb::GetQueueActivityRequest): KeyPermissions;
        GetDiagnostics(pb::GetDiagnosticsRequest): Root, read_only, served_by_learner, served_out_of_service;

        // Job queues
        PushJob(pb::PushJobRequest): KeyPermissions, batchable, deduplicated, limits(field_limits::push_job);
        PushJobs(pb::PushJobsRequest): KeyPermissions, short, deduplicated, limits(field_limits::push_jobs);
        NextJobs(pb::NextJobsRequest): KeyPermissions, priority(classify::next_jobs), essential, brief, long_poll, deduplicated,
            fingerprint(classify::next_jobs_fingerprint), limits(field_limits::next_jobs), in_session(|it| it.session);
        TakeJobs(pb::TakeJobsRequest): KeyPermissions, brief, long_poll, deduplicated, limits(field_limits::take_jobs),
            in_session(|it| it.session);
        SelectQueue(pb::SelectQueueRequest): KeyPermissions, long_poll;
        StartJob(pb::StartJobRequest): KeyPermissions, release, accepts_expired_token;
        ReportProgress(pb::ReportProgressRequest): KeyPermissions, accepts_expired_token;
        ExtendJob(pb::ExtendJobRequest): KeyPermissions, renewal, accepts_expired_token;
        ExtendJobs(pb::ExtendJobsRequest): KeyPermissions, renewal, urgent, accepts_expired_token, in_session(|it| it.session);
        AcknowledgeJob(pb::AcknowledgeJobRequest): KeyPermissions, batchable, release, deduplicated, accepts_expired_token;
        AcknowledgeJobs(pb::AcknowledgeJobsRequest): KeyPermissions, short, release, deduplicated, accepts_expired_token;
        FailJob(pb::FailJobRequest): KeyPermissions, batchable, release, deduplicated, accepts_expired_token;
        ReturnJob(pb::ReturnJobRequest): KeyPermissions, batchable, release, deduplicated, accepts_expired_token;
        DeadJobs(pb::DeadJobsRequest): KeyPermissions;
        ReviveJobs(pb::ReviveJobsRequest): KeyPermissions, audited, deduplicated;
        DiscardJobs(pb::DiscardJobsRequest): KeyPermissions, audited, deduplicated;
        QueueStats(pb::QueueStatsRequest): KeyPermissions;
        // Only the queues that the caller may read.
        ListQueues(pb::ListQueuesRequest): Authenticated;
        GetQueue(pb::GetQueueRequest): KeyPermissions;
        SetQueuePolicy(pb::SetQueuePolicyRequest): KeyPermissions, audited, deduplicated, limits(field_limits::set_queue_policy);
        PauseQueue(pb::PauseQueueRequest): KeyPermissions, audited, deduplicated, limits(field_limits::pause_queue);
        ResumeQueue(pb::ResumeQueueRequest): KeyPermissions, audited, deduplicated;
        PurgeQueue(pb::PurgeQueueRequest): KeyPermissions, audited, deduplicated;
        ListJobs(pb::ListJobsRequest): KeyPermissions;
        GetJob(pb::GetJobRequest): KeyPermissions;
        WaitForJob(pb::WaitForJobRequest): KeyPermissions, long_poll;
        CancelJobs(pb::CancelJobsRequest): KeyPermissions, audited, deduplicated;
        RunJobsNow(pb::RunJobsNowRequest): KeyPermissions, audited, deduplicated;

        // Locks and semaphores
        Line(pb::LineRequest): KeyPermissions;
        Why(pb::WhyRequest): KeyPermissions;
        Release(pb::ReleaseRequest): KeyPermissions, audited, release, replayed;
        AskToRelease(pb::AskToReleaseRequest): KeyPermissions, audited, replayed, limits(field_limits::ask_to_release);
        CheckFence(pb::CheckFenceRequest): KeyPermissions, accepts_expired_token;
        SetLimit(pb::SetLimitRequest): KeyPermissions, audited, replayed, limits(field_limits::set_limit);
        DeleteSemaphore(pb::DeleteSemaphoreRequest): KeyPermissions, audited, deduplicated;
        AddGuard(pb::AddGuardRequest): Root, replayed;
        RemoveGuard(pb::RemoveGuardRequest): Root, replayed;
        ListGuards(pb::ListGuardsRequest): Root, read_only;
        KeepHistory(pb::KeepHistoryRequest): Root, replayed;
        History(pb::HistoryRequest): KeyPermissions;

        // Quotas
        // An administrator must be able to lift its own limit.
        SetQuota(pb::SetQuotaRequest): Root, not_rate_limited, replayed;
        RemoveQuota(pb::RemoveQuotaRequest): Root, not_rate_limited, replayed;
        // Only the caller's own rate limit and the quotas on keys that it may read, unless it is root.
        ListQuotas(pb::ListQuotasRequest): Authenticated;

        // Rate limiters
        AcquireRate(pb::AcquireRateRequest): KeyPermissions, long_poll, deduplicated, limits(field_limits::acquire_rate);

        // Run-once tasks
        CompleteOnce(pb::CompleteOnceRequest): KeyPermissions, release, deduplicated, accepts_expired_token;
        GetOnce(pb::GetOnceRequest): KeyPermissions;
        ForgetOnce(pb::ForgetOnceRequest): KeyPermissions, audited, deduplicated;

        // Schedules
        SetSchedule(pb::SetScheduleRequest): KeyPermissions, audited, deduplicated, limits(field_limits::set_schedule);
        DeleteSchedule(pb::DeleteScheduleRequest): KeyPermissions, audited, deduplicated;
        // Only the schedules that the caller may read.
        ListSchedules(pb::ListSchedulesRequest): Authenticated;

        // Sessions and holds
        OpenSession(pb::OpenSessionRequest): KeyPermissions;
        RenewSession(pb::RenewSessionRequest): KeyPermissions, renewal, urgent, accepts_expired_token, renews_out_of_service,
            in_session(|it| it.session);
        CloseSession(pb::CloseSessionRequest): KeyPermissions, audits(ForeignSessions), release, accepts_expired_token,
            in_session(|it| it.session);
        // A member that is cut off would never report a grant.
        WatchSession(pb::WatchSessionRequest): KeyPermissions, renewal, accepts_expired_token, requires_leader,
            in_session(|it| it.session);
        Acquire(pb::AcquireRequest): KeyPermissions, batchable, in_session(|it| it.session);
        ReleaseHold(pb::ReleaseHoldRequest): KeyPermissions, batchable, release, accepts_expired_token, in_session(|it| it.session);
        Hold(pb::HoldRequest): KeyPermissions, priority(classify::hold), essential, urgent, in_session(|it| it.session);

        // Shard groups
        SetShardGroup(pb::SetShardGroupRequest): KeyPermissions, audited, replayed;
        GetShardGroup(pb::GetShardGroupRequest): KeyPermissions;
        ListShardGroups(pb::ListShardGroupsRequest): Authenticated;
        DeleteShardGroup(pb::DeleteShardGroupRequest): KeyPermissions, audited, replayed;
        DrainShardWorker(pb::DrainShardWorkerRequest): KeyPermissions, audited, replayed;
        SyncShards(pb::SyncShardsRequest): KeyPermissions, renewal, long_poll, accepts_expired_token, in_session(|it| it.session);
        ReleaseShards(pb::ReleaseShardsRequest): KeyPermissions, release, accepts_expired_token, in_session(|it| it.session);
        FindShardOwner(pb::FindShardOwnerRequest): KeyPermissions;
        WatchShardOwners(pb::WatchShardOwnersRequest): KeyPermissions;
    }
}

/// Returns the properties of a path without a row: a health check, a peer's stream, or an unknown path, which fails in the router.
fn unlisted(path: &str) -> Method {
    let row = Row::<()>::new(Anonymous);
    if path.starts_with("/grpc.health.v1.Health/") {
        row.served_out_of_service().method
    } else if path.starts_with("/baton.peer.") {
        row.urgent().method
    } else {
        row.method
    }
}

/// An RPC without a row would need no permission, so it fails the build.
const _: () = {
    assert!(PATHS.len() == RPCS.len(), "each RPC must have one row");
    let mut at = 0;
    while at < RPCS.len() {
        assert!(has_row(RPCS[at].as_bytes()), "{}", RPCS[at]);
        at += 1;
    }
};

const fn has_row(path: &[u8]) -> bool {
    let mut at = 0;
    while at < PATHS.len() {
        let row = PATHS[at].as_bytes();
        // From the end, where paths differ.
        let mut left = path.len();
        while row.len() == path.len() && left > 0 && row[left - 1] == path[left - 1] {
            left -= 1;
        }
        if left == 0 {
            return true;
        }
        at += 1;
    }
    false
}
