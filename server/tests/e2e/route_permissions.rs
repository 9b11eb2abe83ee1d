//! Permissions on every RPC and HTTP route, for each kind of caller.
//!
//! The routes come from the protobuf descriptors and the server's routing tables, so a new one
//! fails until it has a row here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use baton_proto::authpb::{Permission, permission};
use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthStatusRequest, AuthUserAddRequest,
    AuthUserDeleteRequest, LeaseGrantRequest, WatchResponse,
};
use baton_proto::{DESCRIPTORS, HTTP_PATHS, RPCS};
use baton_test_cluster::certificates::Authority;
use baton_test_cluster::process::{Cluster, free_port};
use batond::api::http::{MOUNTS, Paths, page_paths};
use batond_base::auth::{Jwt, JwtOptions};
use batond_base::config::{self, Action};
use batond_base::tls::Tls;
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::{ServiceExt, service_fn};

use crate::baton;
use crate::support::auth::{AuthServer, USERS, add_user, authenticate, call_rpc, session_holding};
use crate::support::requests;

/// The callers that may use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Anyone,
    AnyUser,
    /// This user only.
    Only(&'static str),
    /// Users that may read the keys under the name in the request.
    Read,
    Write,
    ReadWrite,
    /// Users with permission for the name under `baton.recipes/`, or for the session key too.
    Owner,
    /// Users with permission for the session key.
    AnyTeam,
    Root,
}

use Access::{AnyTeam, AnyUser, Anyone, Only, Owner, Read, ReadWrite, Root, Write};

/// An RPC, its callers, and a request in JSON.
type Row = (&'static str, Access, &'static str);

/// The placeholders in the requests:
///
/// - `$NAME` is a fresh name, and `$KEY` the same in base64.
/// - `$START` and `$END` are the range that the team may access, and `$BEYOND` a later end.
/// - `$HELD` is, in base64, a lock or election that the lease `$LEASE` holds with the key `$HOLDER`.
/// - `$TEAM` is the name of a user and of its role.
/// - `$SESSION` is a client-renewed session whose hold 1 is the lock `$NAME`.
#[rustfmt::skip]
const RPC_ROWS: &[Row] = &[
    ("/baton.v1.Baton/AcknowledgeJob", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/AcknowledgeJobs", Owner, r#"{"queue": "$NAME", "jobs": [{"id": "01000/a", "fencing_token": 1}]}"#),
    ("/baton.v1.Baton/Acquire", Owner, r#"{"session": $SESSION, "id": 2, "lock": "$NAME-other"}"#),
    ("/baton.v1.Baton/Acquire", Owner, r#"{"session": $SESSION, "id": 1, "lock": "$NAME"}"#),
    ("/baton.v1.Baton/Acquire", Owner, r#"{"session": $SESSION, "id": 2, "semaphore": "$NAME"}"#),
    ("/baton.v1.Baton/Acquire", Owner, r#"{"session": $SESSION, "id": 2, "service": "$NAME-other", "instance": {"address": "a:1"}}"#),
    ("/baton.v1.Baton/AcquireRate", Owner, r#"{"limiter": "$NAME", "limit": 1000}"#),
    ("/baton.v1.Baton/AddGuard", Root, r#"{"prefix": "$NAME/", "lock": "$NAME-lock"}"#),
    ("/baton.v1.Baton/ArriveAtLatch", Owner, r#"{"latch": "$NAME", "count": 1, "who": "a"}"#),
    ("/baton.v1.Baton/AskToRelease", ReadWrite, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/CancelJobs", Owner, r#"{"queue": "$NAME", "ids": ["01000/a"]}"#),
    ("/baton.v1.Baton/CheckFence", Owner, r#"{"semaphore": "$NAME", "fencing_token": 1}"#),
    ("/baton.v1.Baton/CheckFence", Read, r#"{"lock": "$NAME", "fencing_token": 1}"#),
    ("/baton.v1.Baton/CloseBarrier", ReadWrite, r#"{"barrier": "$NAME"}"#),
    ("/baton.v1.Baton/CloseSession", Owner, r#"{"session": $SESSION}"#),
    ("/baton.v1.Baton/CompleteOnce", Owner, r#"{"once": "$NAME", "fencing_token": 1}"#),
    ("/baton.v1.Baton/Count", Owner, r#"{"counter": "$NAME", "add": 1}"#),
    ("/baton.v1.Baton/Count", Owner, r#"{"counter": "$NAME"}"#),
    ("/baton.v1.Baton/DeadJobs", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/DeleteSchedule", Owner, r#"{"queue": "$NAME", "name": "a"}"#),
    ("/baton.v1.Baton/DeleteSemaphore", Owner, r#"{"semaphore": "$NAME"}"#),
    ("/baton.v1.Baton/DeleteShardGroup", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/DescribeGroup", Read, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/DescribeLock", Read, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/DescribeService", Read, r#"{"service": "$NAME"}"#),
    ("/baton.v1.Baton/DescribeSession", AnyUser, "{}"),
    ("/baton.v1.Baton/DiscardJobs", Owner, r#"{"queue": "$NAME", "ids": ["01000/a"]}"#),
    ("/baton.v1.Baton/DiscardJobs", Owner, r#"{"queue": "$NAME", "all": true}"#),
    ("/baton.v1.Baton/DrainInstance", ReadWrite, r#"{"service": "$NAME", "id": "a"}"#),
    ("/baton.v1.Baton/DrainShardWorker", Owner, r#"{"group": "$NAME", "worker": "a"}"#),
    ("/baton.v1.Baton/ExtendJob", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/ExtendJobs", Write, r#"{"session": $LEASE}"#),
    ("/baton.v1.Baton/FailJob", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/FindService", Read, r#"{"service": "$NAME"}"#),
    ("/baton.v1.Baton/FindShardOwner", Owner, r#"{"group": "$NAME", "key": "a"}"#),
    ("/baton.v1.Baton/Follow", Read, r#"{"prefix": "$NAME/"}"#),
    ("/baton.v1.Baton/ForgetOnce", Owner, r#"{"once": "$NAME"}"#),
    ("/baton.v1.Baton/GetCapabilities", Anyone, "{}"),
    ("/baton.v1.Baton/GetDiagnostics", Root, "{}"),
    ("/baton.v1.Baton/GetJob", Owner, r#"{"queue": "$NAME", "id": "01000/a"}"#),
    ("/baton.v1.Baton/GetOnce", Owner, r#"{"once": "$NAME"}"#),
    ("/baton.v1.Baton/GetOverview", AnyUser, "{}"),
    ("/baton.v1.Baton/GetPermissions", AnyUser, r#"{"targets": [{"key": "$KEY"}]}"#),
    ("/baton.v1.Baton/GetQuorum", Anyone, "{}"),
    ("/baton.v1.Baton/GetQueue", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/GetQueueActivity", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/GetShardGroup", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/GetWaitGraph", AnyUser, "{}"),
    ("/baton.v1.Baton/HandOver", ReadWrite, r#"{"election": "$NAME"}"#),
    ("/baton.v1.Baton/History", Read, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/History", Root, "{}"),
    ("/baton.v1.Baton/Hold", ReadWrite, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/Hold", ReadWrite, r#"{"lock": "$NAME", "session": $LEASE}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"election": "$NAME", "priority": 1}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"semaphore": "$NAME"}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/Hold", Write, r#"{"service": "$NAME", "instance": {"address": "a:1"}}"#),
    ("/baton.v1.Baton/Hold", Write, r#"{"group": "$NAME", "member": "a"}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"once": "$NAME"}"#),
    ("/baton.v1.Baton/KeepHistory", Root, "{}"),
    ("/baton.v1.Baton/Line", Read, r#"{"election": "$NAME"}"#),
    ("/baton.v1.Baton/Line", Read, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/ListDoubleBarriers", AnyUser, "{}"),
    ("/baton.v1.Baton/ListGroup", Read, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/ListGroups", AnyUser, "{}"),
    ("/baton.v1.Baton/ListGuards", Root, "{}"),
    ("/baton.v1.Baton/ListJobs", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/ListLocks", AnyUser, "{}"),
    ("/baton.v1.Baton/ListQueues", AnyUser, "{}"),
    ("/baton.v1.Baton/ListQuotas", AnyUser, "{}"),
    ("/baton.v1.Baton/ListSchedules", AnyUser, "{}"),
    ("/baton.v1.Baton/ListSchedules", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/ListServices", AnyUser, "{}"),
    ("/baton.v1.Baton/ListSessions", AnyUser, "{}"),
    ("/baton.v1.Baton/ListShardGroups", AnyUser, "{}"),
    ("/baton.v1.Baton/NextJobs", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/NextJobs", Owner, r#"{"queue": "$NAME", "most": 0, "acknowledge": [{"id": "01000/a", "fencing_token": 1}]}"#),
    ("/baton.v1.Baton/ObserveElection", Read, r#"{"election": "$NAME"}"#),
    ("/baton.v1.Baton/OpenBarrier", Write, r#"{"barrier": "$NAME"}"#),
    ("/baton.v1.Baton/OpenSession", AnyTeam, "{}"),
    ("/baton.v1.Baton/PauseQueue", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/Proclaim", ReadWrite, r#"{"election": "$NAME"}"#),
    ("/baton.v1.Baton/Proclaim", ReadWrite, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/PurgeQueue", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/PushJob", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/PushJobs", Owner, r#"{"queue": "$NAME", "jobs": [{"key": "a", "group": "a"}]}"#),
    ("/baton.v1.Baton/QueueStats", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/Release", ReadWrite, r#"{"lock": "$NAME", "fencing_token": 1}"#),
    ("/baton.v1.Baton/ReleaseHold", Owner, r#"{"session": $SESSION, "id": 1}"#),
    ("/baton.v1.Baton/ReleaseShards", Owner, r#"{"group": "$NAME", "session": $SESSION, "shards": [{"shard": "0", "fencing_token": 1}]}"#),
    ("/baton.v1.Baton/RemoveGuard", Root, r#"{"prefix": "$NAME/"}"#),
    ("/baton.v1.Baton/RemoveQuota", Root, r#"{"prefix": "$NAME/"}"#),
    ("/baton.v1.Baton/RenewSession", Owner, r#"{"session": $SESSION}"#),
    ("/baton.v1.Baton/ReportProgress", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/ResetLatch", Owner, r#"{"latch": "$NAME"}"#),
    ("/baton.v1.Baton/ResizeCluster", Root, r#"{"size": 1}"#),
    ("/baton.v1.Baton/ResumeQueue", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/ReturnJob", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/ReviveJobs", Owner, r#"{"queue": "$NAME", "ids": ["01000/a"]}"#),
    ("/baton.v1.Baton/ReviveJobs", Owner, r#"{"queue": "$NAME", "all": true}"#),
    ("/baton.v1.Baton/RevokeToken", AnyUser, r#"{"token": "unknown.1"}"#),
    ("/baton.v1.Baton/RunJobsNow", Owner, r#"{"queue": "$NAME", "ids": ["01000/a"]}"#),
    ("/baton.v1.Baton/SelectQueue", Owner, r#"{"queues": [{"queue": "$NAME"}]}"#),
    ("/baton.v1.Baton/SetLimit", Owner, r#"{"semaphore": "$NAME", "limit": 1}"#),
    ("/baton.v1.Baton/SetQueuePolicy", Owner, r#"{"queue": "$NAME", "policy": {"attempts": 3}}"#),
    ("/baton.v1.Baton/SetQuota", Root, r#"{"prefix": "$NAME/", "max_keys": 1000}"#),
    ("/baton.v1.Baton/SetSchedule", Owner, r#"{"schedule": {"queue": "$NAME", "name": "a", "cron": "@yearly"}}"#),
    ("/baton.v1.Baton/SetShardGroup", Owner, r#"{"group": "$NAME", "config": {"count": 1}}"#),
    ("/baton.v1.Baton/StartJob", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/SyncShards", Owner, r#"{"group": "$NAME", "session": $SESSION, "worker": "a"}"#),
    ("/baton.v1.Baton/TakeJobs", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/WaitAtBarrier", Read, r#"{"barrier": "$NAME"}"#),
    ("/baton.v1.Baton/WaitAtLatch", Owner, r#"{"latch": "$NAME", "count": 1}"#),
    ("/baton.v1.Baton/WaitForJob", Owner, r#"{"queue": "$NAME", "id": "01000/a"}"#),
    ("/baton.v1.Baton/WatchGroup", Read, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/WatchGroupChanges", Read, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/WatchService", Read, r#"{"service": "$NAME"}"#),
    ("/baton.v1.Baton/WatchServiceChanges", Read, r#"{"service": "$NAME"}"#),
    ("/baton.v1.Baton/WatchSession", Owner, r#"{"session": $SESSION}"#),
    ("/baton.v1.Baton/WatchShardOwners", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/Why", Read, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/Why", Owner, r#"{"queue": "$NAME"}"#),
    ("/etcdserverpb.Auth/AuthDisable", Root, "{}"),
    ("/etcdserverpb.Auth/AuthEnable", Root, "{}"),
    ("/etcdserverpb.Auth/AuthStatus", Anyone, "{}"),
    ("/etcdserverpb.Auth/Authenticate", Anyone, r#"{"name": "root", "password": "root"}"#),
    ("/etcdserverpb.Auth/RoleAdd", Root, r#"{"name": "$NAME"}"#),
    ("/etcdserverpb.Auth/RoleDelete", Root, r#"{"role": "$NAME"}"#),
    ("/etcdserverpb.Auth/RoleGet", Only("team"), r#"{"role": "$TEAM"}"#),
    ("/etcdserverpb.Auth/RoleGrantPermission", Root, r#"{"name": "$TEAM"}"#),
    ("/etcdserverpb.Auth/RoleList", Root, "{}"),
    ("/etcdserverpb.Auth/RoleRevokePermission", Root, r#"{"role": "$TEAM"}"#),
    ("/etcdserverpb.Auth/UserAdd", Root, r#"{"name": "$NAME", "password": "a"}"#),
    ("/etcdserverpb.Auth/UserChangePassword", Root, r#"{"name": "$NAME"}"#),
    ("/etcdserverpb.Auth/UserDelete", Root, r#"{"name": "$NAME"}"#),
    ("/etcdserverpb.Auth/UserGet", Only("team"), r#"{"name": "$TEAM"}"#),
    ("/etcdserverpb.Auth/UserGet", Only("none"), r#"{"name": "none"}"#),
    ("/etcdserverpb.Auth/UserGrantRole", Root, r#"{"user": "$TEAM", "role": "$NAME"}"#),
    ("/etcdserverpb.Auth/UserList", Root, "{}"),
    ("/etcdserverpb.Auth/UserRevokeRole", Root, r#"{"name": "$TEAM", "role": "$NAME"}"#),
    ("/etcdserverpb.Cluster/MemberAdd", Root, "{}"),
    ("/etcdserverpb.Cluster/MemberList", AnyUser, "{}"),
    ("/etcdserverpb.Cluster/MemberPromote", Root, "{}"),
    ("/etcdserverpb.Cluster/MemberRemove", Root, "{}"),
    ("/etcdserverpb.Cluster/MemberUpdate", Root, "{}"),
    ("/etcdserverpb.KV/Compact", Root, "{}"),
    ("/etcdserverpb.KV/DeleteRange", Write, r#"{"key": "$KEY"}"#),
    ("/etcdserverpb.KV/DeleteRange", ReadWrite, r#"{"key": "$KEY", "prev_kv": true}"#),
    ("/etcdserverpb.KV/Put", Write, r#"{"key": "$KEY"}"#),
    ("/etcdserverpb.KV/Put", ReadWrite, r#"{"key": "$KEY", "prev_kv": true}"#),
    ("/etcdserverpb.KV/Range", Read, r#"{"key": "$KEY"}"#),
    ("/etcdserverpb.KV/Range", Read, r#"{"key": "$START", "range_end": "$END"}"#),
    ("/etcdserverpb.KV/Range", Root, r#"{"key": "$START", "range_end": "$BEYOND"}"#),
    ("/etcdserverpb.KV/Range", Root, r#"{"key": "$START", "range_end": "AA=="}"#),
    ("/etcdserverpb.KV/Range", Root, r#"{"key": "AA==", "range_end": "AA==", "serializable": true, "count_only": true}"#),
    ("/etcdserverpb.KV/RangeStream", Read, r#"{"key": "$KEY"}"#),
    ("/etcdserverpb.KV/Txn", Write, r#"{"success": [{"request_put": {"key": "$KEY"}}]}"#),
    ("/etcdserverpb.KV/Txn", Read, r#"{"compare": [{"key": "$KEY"}]}"#),
    // Nested in branches that are not taken.
    ("/etcdserverpb.KV/Txn", Read, r#"{"failure": [{"request_txn": {"failure": [{"request_range": {"key": "$KEY"}}]}}]}"#),
    ("/etcdserverpb.KV/Txn", ReadWrite, r#"{"failure": [{"request_txn": {"failure": [{"request_put": {"key": "$KEY", "prev_kv": true}}]}}]}"#),
    ("/etcdserverpb.Lease/LeaseGrant", AnyUser, r#"{"TTL": 60}"#),
    ("/etcdserverpb.Lease/LeaseKeepAlive", Write, r#"{"ID": $LEASE}"#),
    // Needs read permission on the keys of every lease, and earlier rows leave leases of the other team.
    ("/etcdserverpb.Lease/LeaseLeases", Root, "{}"),
    ("/etcdserverpb.Lease/LeaseRevoke", Write, r#"{"ID": $LEASE}"#),
    ("/etcdserverpb.Lease/LeaseTimeToLive", AnyUser, r#"{"ID": $LEASE}"#),
    // CVE-2023-32082
    ("/etcdserverpb.Lease/LeaseTimeToLive", Read, r#"{"ID": $LEASE, "keys": true}"#),
    ("/etcdserverpb.Maintenance/Alarm", AnyUser, "{}"),
    ("/etcdserverpb.Maintenance/Alarm", Root, r#"{"action": "DEACTIVATE"}"#),
    ("/etcdserverpb.Maintenance/Defragment", Root, "{}"),
    ("/etcdserverpb.Maintenance/Downgrade", Root, "{}"),
    ("/etcdserverpb.Maintenance/Hash", Root, "{}"),
    ("/etcdserverpb.Maintenance/HashKV", Root, "{}"),
    ("/etcdserverpb.Maintenance/MoveLeader", Root, "{}"),
    ("/etcdserverpb.Maintenance/Snapshot", Root, "{}"),
    ("/etcdserverpb.Maintenance/Status", AnyUser, "{}"),
    ("/etcdserverpb.Watch/Watch", Read, r#"{"create_request": {"key": "$KEY"}}"#),
    ("/etcdserverpb.Watch/Watch", Read, r#"{"create_request": {"key": "$START", "range_end": "$END"}}"#),
    // GHSA-xg4h-6gfc-h4m8
    ("/etcdserverpb.Watch/Watch", Root, r#"{"create_request": {"key": "$START", "range_end": "AA=="}}"#),
    ("/v3electionpb.Election/Campaign", ReadWrite, r#"{"name": "$KEY"}"#),
    ("/v3electionpb.Election/Leader", Read, r#"{"name": "$HELD"}"#),
    ("/v3electionpb.Election/Observe", Read, r#"{"name": "$HELD"}"#),
    ("/v3electionpb.Election/Proclaim", ReadWrite, r#"{"leader": {"name": "$HELD", "key": "$HOLDER", "rev": 1, "lease": $LEASE}}"#),
    ("/v3electionpb.Election/Resign", ReadWrite, r#"{"leader": {"name": "$HELD", "key": "$HOLDER", "rev": 1, "lease": $LEASE}}"#),
    ("/v3lockpb.Lock/Lock", ReadWrite, r#"{"name": "$KEY"}"#),
    ("/v3lockpb.Lock/Unlock", ReadWrite, r#"{"key": "$HOLDER"}"#),
    ("/v3lockpb.Lock/Unlock", Write, r#"{"key": "$KEY"}"#),
];

/// The HTTP routes that are not RPCs: methods, path and access.
const HTTP_ROWS: &[(&str, &str, Access)] = &[
    ("GET", "/version", Anyone),
    ("GET", "/health", Anyone),
    ("GET", "/livez", Anyone),
    ("GET", "/livez/serializable_read", Anyone),
    ("GET", "/readyz", Anyone),
    ("GET", "/readyz/linearizable_read", Anyone),
    ("GET", "/metrics", Anyone),
    ("GET", "/debug/vars", Root),
    ("GET", "/debug/state-hashes", Root),
    ("GET PUT", "/debug/chaos/points", Root),
    // Static files. The web UI gets its data from the RPCs.
    ("GET HEAD", "/ui", Anyone),
    ("GET HEAD", "/ui/main.js", Anyone),
    ("GET", "/v2/keys", Root),
    ("GET HEAD PUT POST DELETE", "/v2/keys/team.a", Root),
    ("GET POST", "/v2/members", Root),
    ("GET", "/v2/members/leader", Root),
    ("PUT DELETE", "/v2/members/1", Root),
    ("GET", "/v2/auth/enable", Anyone),
    ("PUT DELETE", "/v2/auth/enable", Root),
    ("GET", "/v2/auth/users", Root),
    ("GET PUT DELETE", "/v2/auth/users/team", Root),
    ("GET", "/v2/auth/roles", Root),
    ("GET PUT DELETE", "/v2/auth/roles/team", Root),
    ("GET", "/v2/machines", Root),
    ("GET", "/v2/stats/self", Root),
    ("GET", "/v2/stats/leader", Root),
    ("GET", "/v2/stats/store", Root),
];

/// The key prefixes of `role grant-recipe team all --prefix team.` that these requests use, without the final `team.`.
const GRANTED: [&str; 9] = [
    "",
    "baton.recipes/candidates/",
    "baton.recipes/counter/",
    "baton.recipes/latch/",
    "baton.recipes/once/",
    "baton.recipes/queue/",
    "baton.recipes/rate/",
    "baton.recipes/semaphore/",
    "baton.recipes/shards/",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    NoUser,
    /// Presents this entry of [`Server::tokens`], which the server must not accept.
    InvalidToken(&'static str),
    /// One of [`USERS`], whose permission covers the team's names but nothing under `baton.recipes/`.
    User(&'static str),
    /// Presents root's client certificate and no token.
    RootCertificate,
    /// The narrow role, with one of its own names.
    Team,
    /// The narrow role, with a name of another team that starts with the same letters.
    TeamElsewhere,
    Root,
}

const CALLERS: [Caller; 5] = [
    Caller::NoUser,
    Caller::RootCertificate,
    Caller::Team,
    Caller::TeamElsewhere,
    Caller::Root,
];

/// Further callers for gRPC. The gateway leads to the same handlers.
const GRPC_CALLERS: [Caller; 7] = [
    Caller::InvalidToken("made up"),
    Caller::InvalidToken("malformed"),
    Caller::InvalidToken("deleted"),
    Caller::User("none"),
    Caller::User("reader"),
    Caller::User("writer"),
    Caller::User("both"),
];

const NO_USER: &str = "etcdserver: user name is empty";
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const DENIED: &str = "etcdserver: permission denied";

impl Caller {
    fn may(self, access: Access, is_grpc: bool) -> bool {
        match (self, access) {
            (_, Anyone) | (Self::Root, _) => true,
            // A browser would present the certificate on behalf of any web page.
            (Self::RootCertificate, _) => is_grpc,
            (Self::NoUser | Self::InvalidToken(_), _) | (_, Root) => false,
            (_, AnyUser) => true,
            (Self::Team, Only(user)) => user == "team",
            (Self::Team, _) => true,
            (Self::TeamElsewhere, _) => access == AnyTeam,
            (Self::User(name), Only(user)) => name == user,
            (Self::User(name), Read) => matches!(name, "reader" | "both"),
            (Self::User(name), Write) => matches!(name, "writer" | "both"),
            (Self::User(name), ReadWrite) => name == "both",
            (Self::User(_), Owner | AnyTeam) => false,
        }
    }

    /// Returns whether `text` is the error with which a gRPC call must refuse this caller.
    fn is_refused_by(self, rpc: &str, text: &str) -> bool {
        match self {
            Self::NoUser => text == NO_USER,
            Self::InvalidToken(_) => text == INVALID_TOKEN,
            // Only Baton's own RPCs add the resource and the remedy.
            _ if rpc.starts_with("/baton.v1.") => text.contains("permission denied"),
            _ => text == DENIED,
        }
    }
}

struct Server {
    _files: (Cluster, Authority),
    plain: Channel,
    certified: Channel,
    /// The token of each user, and the invalid ones.
    tokens: BTreeMap<&'static str, String>,
    descriptors: DescriptorPool,
    last_number: i64,
}

impl Server {
    async fn start(more_flags: &[String]) -> Self {
        let authority = Authority::new().expect("a CA");
        let identity = authority
            .certify("root", &["127.0.0.1"])
            .expect("a certificate");
        let files = |side: &str| {
            vec![
                format!("--{side}cert-file={}", identity.certificate.display()),
                format!("--{side}key-file={}", identity.key.display()),
                format!(
                    "--{side}trusted-ca-file={}",
                    authority.certificate().display()
                ),
            ]
        };
        let program = baton()
            .flag("--bcrypt-cost=4")
            .flag("--enable-v2")
            .flag("--client-cert-auth");
        let mut cluster = Cluster::new(&program, 1).expect("a directory");
        let (member, port) = (&mut cluster.members[0], free_port());
        let mut flags = [&files("")[..], more_flags].concat();
        flags.push(format!(
            "--listen-client-urls={},https://127.0.0.1:{port}",
            member.url()
        ));
        member.start_with(&flags).expect("start");
        cluster.ready().await.expect("wait until ready");

        let plain = cluster.members[0].client().channel();
        let mut auth = AuthClient::new(plain.clone());
        let names = GRANTED.map(|above| (format!("{above}team."), format!("{above}team/")));
        let sessions = [("baton.recipes/sessions".to_owned(), String::new())];
        let ranges = [&names[..], &sessions].concat();
        add_role(&mut auth, "team", permission::Type::Readwrite, &ranges).await;
        for (name, permission) in USERS {
            if let Some(permission) = permission {
                add_role(&mut auth, name, permission, &names[..1]).await;
            }
            add_user(&mut auth, name, permission.map(|_| name)).await;
        }
        for name in ["team", "root"] {
            add_user(&mut auth, name, Some(name)).await;
        }
        let mut server = Self {
            certified: connect_with_certificate(&files("peer-"), port).await,
            _files: (cluster, authority),
            plain,
            tokens: BTreeMap::from([
                ("made up", "aBcDeFgHiJkLmNoP.1".to_owned()),
                ("malformed", "no token at all".to_owned()),
            ]),
            descriptors: DescriptorPool::decode(DESCRIPTORS).expect("descriptors"),
            last_number: 0,
        };
        server.enable_auth().await;
        server
    }

    async fn as_root(&self, rpc: &'static str, request: impl Message + 'static) {
        let call = call_rpc::<_, ()>(self.certified.clone(), rpc, None, request);
        call.await.expect(rpc);
    }

    async fn enable_auth(&mut self) {
        self.as_root("/etcdserverpb.Auth/AuthEnable", ()).await;
        let add = AuthUserAddRequest {
            name: "deleted".into(),
            password: "deleted".into(),
            ..AuthUserAddRequest::default()
        };
        self.as_root("/etcdserverpb.Auth/UserAdd", add).await;
        let users = USERS.map(|(name, _)| name);
        for name in users.into_iter().chain(["deleted", "team", "root"]) {
            let token = authenticate(&self.plain, name).await;
            self.tokens.insert(name, token);
        }
        let name = "deleted".into();
        let delete = AuthUserDeleteRequest { name };
        self.as_root("/etcdserverpb.Auth/UserDelete", delete).await;
    }

    fn credentials(&self, caller: Caller) -> (Channel, Option<String>) {
        let name = match caller {
            Caller::NoUser => return (self.plain.clone(), None),
            Caller::RootCertificate => return (self.certified.clone(), None),
            Caller::InvalidToken(name) | Caller::User(name) => name,
            Caller::Team | Caller::TeamElsewhere => "team",
            Caller::Root => "root",
        };
        (self.plain.clone(), Some(self.tokens[name].clone()))
    }

    /// Fills in the placeholders of a request, and creates the hold that it refers to.
    async fn prepare(&mut self, template: &str, caller: Caller) -> String {
        self.last_number += 1;
        let lease = self.last_number;
        let team = if caller == Caller::TeamElsewhere {
            "team2"
        } else {
            "team"
        };
        let name = format!("{team}.{lease}");
        let (held, holder) = (format!("{name}-held"), format!("{name}-held/{lease:x}"));
        if ["$LEASE", "$HELD", "$HOLDER"]
            .iter()
            .any(|word| template.contains(word))
        {
            let grant = LeaseGrantRequest {
                ttl: 3600,
                id: lease,
            };
            let put = requests::leased_put(holder.clone(), "", lease);
            self.as_root("/etcdserverpb.Lease/LeaseGrant", grant).await;
            self.as_root("/etcdserverpb.KV/Put", put).await;
        }
        let session = match template.contains("$SESSION") {
            true => session_holding(&self.certified, None, &name).await,
            false => 0,
        };
        template
            .replace("$SESSION", &session.to_string())
            .replace("$NAME", &name)
            .replace("$TEAM", team)
            .replace("$LEASE", &lease.to_string())
            .replace("$KEY", &BASE64_STANDARD.encode(&name))
            .replace("$START", &BASE64_STANDARD.encode(format!("{team}.")))
            .replace("$END", &BASE64_STANDARD.encode(format!("{team}/")))
            .replace("$BEYOND", &BASE64_STANDARD.encode(format!("{team}0")))
            .replace("$HELD", &BASE64_STANDARD.encode(held))
            .replace("$HOLDER", &BASE64_STANDARD.encode(holder))
    }

    /// Returns the error text of a gRPC call, which is empty if the call succeeds.
    async fn grpc(&mut self, caller: Caller, (rpc, _, template): Row) -> String {
        let json = self.prepare(template, caller).await;
        let (service, name) = rpc[1..].split_once('/').expect("a path");
        let service = self.descriptors.get_service_by_name(service).expect(rpc);
        let method = service.methods().find(|method| method.name() == name);
        let mut json = serde_json::Deserializer::from_str(&json);
        let request = DynamicMessage::deserialize(method.expect(rpc).input(), &mut json);
        let request = request.expect(template);
        let (channel, token) = self.credentials(caller);
        let result = match rpc {
            // A denied watch is reported in a response, not as a gRPC status.
            "/etcdserverpb.Watch/Watch" => {
                let response = call_rpc::<_, WatchResponse>(channel, rpc, token, request).await;
                response.map(
                    |response| match response.cancel_reason.split_once(" desc = ") {
                        Some((_, reason)) => reason.to_owned(),
                        None => response.cancel_reason.clone(),
                    },
                )
            }
            _ => call_rpc(channel, rpc, token, request)
                .await
                .map(|()| String::new()),
        };
        result.unwrap_or_else(|status| status.message().to_owned())
    }

    /// Makes each gRPC call as each caller, and checks who is refused, and with which error.
    async fn check_grpc(&mut self, rows: &[Row], callers: &[Caller]) {
        let mut wrong = Vec::new();
        for &row @ (rpc, access, _) in rows {
            for &caller in callers {
                let (text, may) = (self.grpc(caller, row).await, caller.may(access, true));
                let is_right = match may {
                    true => !is_denial(&text),
                    false => caller.is_refused_by(rpc, &text),
                };
                if !is_right {
                    wrong.push(format!("{row:?} by {caller:?}: {text:?}"));
                }
                if may && rpc.ends_with("/AuthDisable") {
                    self.enable_auth().await;
                }
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    /// Returns the status of an HTTP request and the first chunk of its response.
    async fn http(&self, caller: Caller, method: &str, path: &str, body: String) -> (u16, String) {
        let (channel, token) = self.credentials(caller);
        let mut request = http::Request::builder().method(method).uri(path);
        if let Some(token) = token {
            request = request.header("authorization", token);
        }
        let request = request.body(Body::new(body)).expect("a request");
        let mut response = channel.oneshot(request).await.expect("a response");
        let frame = response.body_mut().frame().await;
        let chunk = frame.and_then(|frame| frame.ok()?.into_data().ok());
        let text = String::from_utf8_lossy(&chunk.unwrap_or_default()).into_owned();
        (response.status().as_u16(), text)
    }
}

async fn add_role(
    auth: &mut AuthClient<Channel>,
    name: &str,
    permission: permission::Type,
    ranges: &[(String, String)],
) {
    let role = AuthRoleAddRequest { name: name.into() };
    auth.role_add(role).await.expect("a role");
    for (key, range_end) in ranges.iter().cloned() {
        let permission = Permission {
            perm_type: permission.into(),
            key: key.into(),
            range_end: range_end.into(),
        };
        let grant = AuthRoleGrantPermissionRequest {
            name: name.into(),
            perm: Some(permission),
        };
        let granted = auth.role_grant_permission(grant).await;
        granted.expect("a permission");
    }
}

/// Connects over TLS, with the files that the peer `flags` name.
async fn connect_with_certificate(flags: &[String], port: u16) -> Channel {
    let Ok(Action::Serve(config)) = config::load(flags, &[]) else {
        panic!("invalid flags: {flags:?}");
    };
    let tls = Tls::load(&config.peer_tls.expect("TLS")).expect("valid files");
    let connector = service_fn(move |_| {
        let tls = Arc::clone(&tls);
        async move {
            let stream = TcpStream::connect(("127.0.0.1", port)).await?;
            stream.set_nodelay(true)?;
            tls.connect(stream, "127.0.0.1").await.map(TokioIo::new)
        }
    });
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).expect("a URL");
    endpoint
        .connect_with_connector(connector)
        .await
        .expect("a connection")
}

fn is_denial(text: &str) -> bool {
    let denials = [
        "user name is empty",
        "invalid auth token",
        "permission denied",
    ];
    denials.iter().any(|denial| text.contains(denial))
}

/// Returns every path under which the gateway serves an RPC.
fn gateway_paths(rpc: &str) -> Vec<String> {
    let paths = HTTP_PATHS.iter().filter(|(_, of)| *of == rpc);
    let spellings = paths.flat_map(|(path, _)| {
        ["/v3/", "/v3alpha/", "/v3beta/"].map(|prefix| path.replacen("/v3/", prefix, 1))
    });
    spellings.collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
fn every_rpc_and_http_route_has_a_row() {
    let rpcs: BTreeSet<_> = RPC_ROWS.iter().map(|(rpc, ..)| *rpc).collect();
    assert_eq!(rpcs, RPCS.iter().copied().collect());

    let mut tested: Vec<_> = RPCS.iter().flat_map(|rpc| gateway_paths(rpc)).collect();
    tested.extend(HTTP_ROWS.iter().map(|(_, path, _)| (*path).to_owned()));
    let routes = page_paths(Paths::Client).chain(batond::api::v2::route_paths());
    for route in routes.chain(MOUNTS) {
        let below = format!("{}/", route.trim_end_matches('/'));
        let has_row = tested
            .iter()
            .any(|path| path == route || path.starts_with(&below));
        assert!(has_row, "add {route} to HTTP_ROWS");
    }
}

/// The peer and monitoring listeners know no users.
#[test]
fn listeners_without_authentication_serve_only_public_pages() {
    let paths = |listener| page_paths(listener).collect::<Vec<_>>();
    assert_eq!(paths(Paths::Peer), ["/version", "/members"]);
    assert_eq!(
        paths(Paths::Monitoring),
        ["/health", "/livez", "/readyz", "/metrics"]
    );
}

/// Covers CVE-2026-33413: some of etcd's RPCs did not authenticate the caller.
#[tokio::test]
#[ignore = "slow"]
async fn every_rpc_admits_exactly_its_callers_over_grpc() {
    let callers = [&CALLERS[..], &GRPC_CALLERS].concat();
    let mut server = Server::start(&[]).await;
    server.check_grpc(RPC_ROWS, &callers).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn every_rpc_admits_exactly_its_callers_over_http() {
    let mut server = Server::start(&[]).await;
    let mut wrong = Vec::new();
    for &(rpc, access, template) in RPC_ROWS {
        for path in gateway_paths(rpc) {
            // The old prefixes lead to the same handler, so one caller is enough.
            let is_alias = path.starts_with("/v3a") || path.starts_with("/v3b");
            for &caller in if is_alias { &CALLERS[..1] } else { &CALLERS } {
                let json = server.prepare(template, caller).await;
                let (_, text) = server.http(caller, "POST", &path, json).await;
                if is_denial(&text) == caller.may(access, false) {
                    wrong.push(format!("{path} {template} by {caller:?}: {text:?}"));
                }
                if rpc.ends_with("/AuthDisable") {
                    server.enable_auth().await;
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
#[ignore = "slow"]
async fn every_rpc_admits_every_caller_once_authentication_is_disabled() {
    let mut server = Server::start(&[]).await;
    server.as_root("/etcdserverpb.Auth/AuthDisable", ()).await;
    let rows = RPC_ROWS
        .iter()
        .filter(|row| !row.0.ends_with("/AuthEnable"));
    for &row in rows {
        for caller in CALLERS.into_iter().chain(GRPC_CALLERS) {
            let text = server.grpc(caller, row).await;
            assert!(!is_denial(&text), "{row:?} by {caller:?}: {text:?}");
        }
    }
}

#[tokio::test]
async fn listing_leases_needs_read_permission_on_their_keys() {
    let mut server = Server::start(&[]).await;
    server.prepare("$LEASE", Caller::Team).await;
    let row = ("/etcdserverpb.Lease/LeaseLeases", Read, "{}");
    server.check_grpc(&[row], &GRPC_CALLERS).await;
}

/// Uses a JWT, because an expired one can be created without waiting.
#[tokio::test]
async fn every_protected_rpc_rejects_an_expired_token() {
    let directory = tempfile::tempdir().expect("a directory");
    let secret = directory.path().join("secret").display().to_string();
    std::fs::write(&secret, "secret").expect("a file");
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={secret}");
    let mut server = Server::start(&[flag]).await;
    let mut auth = AuthClient::new(server.plain.clone());
    let status = auth.auth_status(AuthStatusRequest {}).await;
    let revision = status.expect("a status").into_inner().auth_revision;
    let jwt = Jwt::new(&JwtOptions {
        sign_method: "HS256",
        public_key: None,
        private_key: Some(&secret),
        ttl: Duration::from_secs(60),
    });
    let jwt = jwt.expect("a secret");
    let expired = jwt.sign("root", revision, Duration::ZERO);
    server.tokens.insert("expired", expired.expect("a token"));
    let callers = [Caller::InvalidToken("expired")];
    server.check_grpc(RPC_ROWS, &callers).await;
}

#[tokio::test]
async fn every_other_http_route_admits_exactly_its_callers() {
    let server = Server::start(&[]).await;
    let mut wrong = Vec::new();
    for &(methods, path, access) in HTTP_ROWS {
        for method in methods.split(' ') {
            for caller in CALLERS {
                let (status, text) = server.http(caller, method, path, String::new()).await;
                let is_denied = matches!(status, 401 | 403);
                if is_denied == caller.may(access, false) || text.contains("page not found") {
                    wrong.push(format!("{method} {path} by {caller:?}: {status} {text:?}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// CVE-2026-33186: a non-canonical path reached the handler but bypassed its authorization check.
#[tokio::test]
async fn non_canonical_rpc_paths_are_not_routed() {
    let server = AuthServer::start(&[]).await;
    for (path, code) in [
        ("/etcdserverpb.KV/Compact", Code::InvalidArgument),
        ("//etcdserverpb.KV/Compact", Code::Unimplemented),
        ("/etcdserverpb.KV/Compact/", Code::Unimplemented),
        ("/etcdserverpb.KV//Compact", Code::Unimplemented),
        ("/etcdserverpb.kv/compact", Code::Unimplemented),
        ("/etcdserverpb.KV/%43ompact", Code::Unimplemented),
        ("/./etcdserverpb.KV/Compact", Code::Unimplemented),
    ] {
        let result = call_rpc::<_, ()>(server.client.channel(), path, None, ()).await;
        assert_eq!(result.expect_err(path).code(), code, "{path}");
    }
}
