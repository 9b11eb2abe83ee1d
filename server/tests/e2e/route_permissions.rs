//! Permissions on every RPC and HTTP route, for no user, a narrow role and root.
//!
//! The routes come from the protobuf descriptors and the server's routing tables, so a new one fails until it has a row here.
//! `rpc_permissions.rs` covers read-only and write-only roles and invalid tokens.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use baton_proto::authpb::{Permission, permission};
use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGrantPermissionRequest, LeaseGrantRequest, WatchResponse,
};
use baton_proto::{DESCRIPTORS, HTTP_PATHS, RPCS};
use baton_test_cluster::certificates::Authority;
use baton_test_cluster::process::{Cluster, free_port};
use batond::api::http::{MOUNTS, Paths, page_paths};
use batond_base::config::{self, Action};
use batond_base::tls::Tls;
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use prost_reflect::{DescriptorPool, DynamicMessage};
use tokio::net::TcpStream;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::{ServiceExt, service_fn};

use crate::baton;
use crate::support::auth::{add_user, authenticate, call_rpc, session_holding};
use crate::support::requests;

/// The callers that may use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Access {
    Anyone,
    AnyUser,
    /// A user with permission for the name in the request.
    Owner,
    Root,
}

use Access::{AnyUser, Anyone, Owner, Root};

/// Each RPC with a request in JSON. `$NAME` is a fresh name and `$KEY` the same in base64. `$HELD` is, in base64, the name of a
/// lock or election that the lease `$LEASE` holds through the key `$HOLDER`. `$TEAM` is the name of a user and of its role.
/// `$SESSION` is a client-renewed session whose hold 1 is the lock `$NAME`.
#[rustfmt::skip]
const RPC_ROWS: &[(&str, Access, &str)] = &[
    ("/baton.v1.Baton/AcknowledgeJob", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/AcknowledgeJobs", Owner, r#"{"queue": "$NAME", "jobs": [{"id": "01000/a", "fencing_token": 1}]}"#),
    ("/baton.v1.Baton/Acquire", Owner, r#"{"session": $SESSION, "id": 2, "lock": "$NAME-other"}"#),
    ("/baton.v1.Baton/Acquire", Owner, r#"{"session": $SESSION, "id": 1, "lock": "$NAME"}"#),
    ("/baton.v1.Baton/Acquire", Owner, r#"{"session": $SESSION, "id": 2, "semaphore": "$NAME"}"#),
    ("/baton.v1.Baton/Acquire", Owner, r#"{"session": $SESSION, "id": 2, "service": "$NAME-other", "instance": {"address": "a:1"}}"#),
    ("/baton.v1.Baton/AcquireRate", Owner, r#"{"limiter": "$NAME", "limit": 1000}"#),
    ("/baton.v1.Baton/AddGuard", Root, r#"{"prefix": "$NAME/", "lock": "$NAME-lock"}"#),
    ("/baton.v1.Baton/ArriveAtLatch", Owner, r#"{"latch": "$NAME", "count": 1, "who": "a"}"#),
    ("/baton.v1.Baton/AskToRelease", Owner, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/CancelJobs", Owner, r#"{"queue": "$NAME", "ids": ["01000/a"]}"#),
    ("/baton.v1.Baton/CheckFence", Owner, r#"{"semaphore": "$NAME", "fencing_token": 1}"#),
    ("/baton.v1.Baton/CloseBarrier", Owner, r#"{"barrier": "$NAME"}"#),
    ("/baton.v1.Baton/CloseSession", Owner, r#"{"session": $SESSION}"#),
    ("/baton.v1.Baton/CompleteOnce", Owner, r#"{"once": "$NAME", "fencing_token": 1}"#),
    ("/baton.v1.Baton/Count", Owner, r#"{"counter": "$NAME", "add": 1}"#),
    ("/baton.v1.Baton/Count", Owner, r#"{"counter": "$NAME"}"#),
    ("/baton.v1.Baton/DeadJobs", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/DeleteSchedule", Owner, r#"{"queue": "$NAME", "name": "a"}"#),
    ("/baton.v1.Baton/DeleteSemaphore", Owner, r#"{"semaphore": "$NAME"}"#),
    ("/baton.v1.Baton/DeleteShardGroup", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/DescribeGroup", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/DescribeLock", Owner, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/DescribeService", Owner, r#"{"service": "$NAME"}"#),
    ("/baton.v1.Baton/DescribeSession", AnyUser, "{}"),
    ("/baton.v1.Baton/DiscardJobs", Owner, r#"{"queue": "$NAME", "ids": ["01000/a"]}"#),
    ("/baton.v1.Baton/DiscardJobs", Owner, r#"{"queue": "$NAME", "all": true}"#),
    ("/baton.v1.Baton/DrainInstance", Owner, r#"{"service": "$NAME", "id": "a"}"#),
    ("/baton.v1.Baton/DrainShardWorker", Owner, r#"{"group": "$NAME", "worker": "a"}"#),
    ("/baton.v1.Baton/ExtendJob", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/ExtendJobs", Owner, r#"{"session": $LEASE}"#),
    ("/baton.v1.Baton/FailJob", Owner, r#"{"queue": "$NAME", "id": "01000/a", "fencing_token": 1}"#),
    ("/baton.v1.Baton/FindService", Owner, r#"{"service": "$NAME"}"#),
    ("/baton.v1.Baton/FindShardOwner", Owner, r#"{"group": "$NAME", "key": "a"}"#),
    ("/baton.v1.Baton/Follow", Owner, r#"{"prefix": "$NAME/"}"#),
    ("/baton.v1.Baton/ForgetOnce", Owner, r#"{"once": "$NAME"}"#),
    ("/baton.v1.Baton/GetCapabilities", Anyone, "{}"),
    ("/baton.v1.Baton/GetDiagnostics", Root, "{}"),
    ("/baton.v1.Baton/GetJob", Owner, r#"{"queue": "$NAME", "id": "01000/a"}"#),
    ("/baton.v1.Baton/GetOnce", Owner, r#"{"once": "$NAME"}"#),
    ("/baton.v1.Baton/GetOverview", AnyUser, "{}"),
    ("/baton.v1.Baton/GetQuorum", Anyone, "{}"),
    ("/baton.v1.Baton/GetQueue", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/GetQueueActivity", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/GetShardGroup", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/GetWaitGraph", AnyUser, "{}"),
    ("/baton.v1.Baton/HandOver", Owner, r#"{"election": "$NAME"}"#),
    ("/baton.v1.Baton/History", Owner, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/History", Root, "{}"),
    ("/baton.v1.Baton/Hold", Owner, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"lock": "$NAME", "session": $LEASE}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"election": "$NAME", "priority": 1}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"semaphore": "$NAME"}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"service": "$NAME", "instance": {"address": "a:1"}}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"group": "$NAME", "member": "a"}"#),
    ("/baton.v1.Baton/Hold", Owner, r#"{"once": "$NAME"}"#),
    ("/baton.v1.Baton/KeepHistory", Root, "{}"),
    ("/baton.v1.Baton/Line", Owner, r#"{"election": "$NAME"}"#),
    ("/baton.v1.Baton/ListDoubleBarriers", AnyUser, "{}"),
    ("/baton.v1.Baton/ListGroup", Owner, r#"{"group": "$NAME"}"#),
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
    ("/baton.v1.Baton/ObserveElection", Owner, r#"{"election": "$NAME"}"#),
    ("/baton.v1.Baton/OpenBarrier", Owner, r#"{"barrier": "$NAME"}"#),
    ("/baton.v1.Baton/OpenSession", AnyUser, "{}"),
    ("/baton.v1.Baton/PauseQueue", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/Proclaim", Owner, r#"{"election": "$NAME"}"#),
    ("/baton.v1.Baton/PurgeQueue", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/PushJob", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/PushJobs", Owner, r#"{"queue": "$NAME", "jobs": [{"key": "a", "group": "a"}]}"#),
    ("/baton.v1.Baton/QueueStats", Owner, r#"{"queue": "$NAME"}"#),
    ("/baton.v1.Baton/Release", Owner, r#"{"lock": "$NAME", "fencing_token": 1}"#),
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
    ("/baton.v1.Baton/WaitAtBarrier", Owner, r#"{"barrier": "$NAME"}"#),
    ("/baton.v1.Baton/WaitAtLatch", Owner, r#"{"latch": "$NAME", "count": 1}"#),
    ("/baton.v1.Baton/WaitForJob", Owner, r#"{"queue": "$NAME", "id": "01000/a"}"#),
    ("/baton.v1.Baton/WatchGroup", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/WatchGroupChanges", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/WatchService", Owner, r#"{"service": "$NAME"}"#),
    ("/baton.v1.Baton/WatchServiceChanges", Owner, r#"{"service": "$NAME"}"#),
    ("/baton.v1.Baton/WatchSession", Owner, r#"{"session": $SESSION}"#),
    ("/baton.v1.Baton/WatchShardOwners", Owner, r#"{"group": "$NAME"}"#),
    ("/baton.v1.Baton/Why", Owner, r#"{"lock": "$NAME"}"#),
    ("/baton.v1.Baton/Why", Owner, r#"{"queue": "$NAME"}"#),
    ("/etcdserverpb.Auth/AuthDisable", Root, "{}"),
    ("/etcdserverpb.Auth/AuthEnable", Root, "{}"),
    ("/etcdserverpb.Auth/AuthStatus", Anyone, "{}"),
    ("/etcdserverpb.Auth/Authenticate", Anyone, r#"{"name": "root", "password": "root"}"#),
    ("/etcdserverpb.Auth/RoleAdd", Root, r#"{"name": "$NAME"}"#),
    ("/etcdserverpb.Auth/RoleDelete", Root, r#"{"role": "$NAME"}"#),
    ("/etcdserverpb.Auth/RoleGet", Owner, r#"{"role": "$TEAM"}"#),
    ("/etcdserverpb.Auth/RoleGrantPermission", Root, r#"{"name": "$TEAM"}"#),
    ("/etcdserverpb.Auth/RoleList", Root, "{}"),
    ("/etcdserverpb.Auth/RoleRevokePermission", Root, r#"{"role": "$TEAM"}"#),
    ("/etcdserverpb.Auth/UserAdd", Root, r#"{"name": "$NAME", "password": "a"}"#),
    ("/etcdserverpb.Auth/UserChangePassword", Root, r#"{"name": "$NAME"}"#),
    ("/etcdserverpb.Auth/UserDelete", Root, r#"{"name": "$NAME"}"#),
    ("/etcdserverpb.Auth/UserGet", Owner, r#"{"name": "$TEAM"}"#),
    ("/etcdserverpb.Auth/UserGrantRole", Root, r#"{"user": "$TEAM", "role": "$NAME"}"#),
    ("/etcdserverpb.Auth/UserList", Root, "{}"),
    ("/etcdserverpb.Auth/UserRevokeRole", Root, r#"{"name": "$TEAM", "role": "$NAME"}"#),
    ("/etcdserverpb.Cluster/MemberAdd", Root, "{}"),
    ("/etcdserverpb.Cluster/MemberList", AnyUser, "{}"),
    ("/etcdserverpb.Cluster/MemberPromote", Root, "{}"),
    ("/etcdserverpb.Cluster/MemberRemove", Root, "{}"),
    ("/etcdserverpb.Cluster/MemberUpdate", Root, "{}"),
    ("/etcdserverpb.KV/Compact", Root, "{}"),
    ("/etcdserverpb.KV/DeleteRange", Owner, r#"{"key": "$KEY"}"#),
    ("/etcdserverpb.KV/Put", Owner, r#"{"key": "$KEY"}"#),
    ("/etcdserverpb.KV/Range", Owner, r#"{"key": "$KEY"}"#),
    ("/etcdserverpb.KV/RangeStream", Owner, r#"{"key": "$KEY"}"#),
    ("/etcdserverpb.KV/Txn", Owner, r#"{"success": [{"request_put": {"key": "$KEY"}}]}"#),
    ("/etcdserverpb.Lease/LeaseGrant", AnyUser, r#"{"TTL": 60}"#),
    ("/etcdserverpb.Lease/LeaseKeepAlive", Owner, r#"{"ID": $LEASE}"#),
    // Needs read permission on the keys of every lease, and earlier rows leave leases of the other team.
    ("/etcdserverpb.Lease/LeaseLeases", Root, "{}"),
    ("/etcdserverpb.Lease/LeaseRevoke", Owner, r#"{"ID": $LEASE}"#),
    ("/etcdserverpb.Lease/LeaseTimeToLive", AnyUser, r#"{"ID": $LEASE}"#),
    ("/etcdserverpb.Lease/LeaseTimeToLive", Owner, r#"{"ID": $LEASE, "keys": true}"#),
    ("/etcdserverpb.Maintenance/Alarm", AnyUser, "{}"),
    ("/etcdserverpb.Maintenance/Alarm", Root, r#"{"action": "DEACTIVATE"}"#),
    ("/etcdserverpb.Maintenance/Defragment", Root, "{}"),
    ("/etcdserverpb.Maintenance/Downgrade", Root, "{}"),
    ("/etcdserverpb.Maintenance/Hash", Root, "{}"),
    ("/etcdserverpb.Maintenance/HashKV", Root, "{}"),
    ("/etcdserverpb.Maintenance/MoveLeader", Root, "{}"),
    ("/etcdserverpb.Maintenance/Snapshot", Root, "{}"),
    ("/etcdserverpb.Maintenance/Status", AnyUser, "{}"),
    ("/etcdserverpb.Watch/Watch", Owner, r#"{"create_request": {"key": "$KEY"}}"#),
    ("/v3electionpb.Election/Campaign", Owner, r#"{"name": "$KEY"}"#),
    ("/v3electionpb.Election/Leader", Owner, r#"{"name": "$HELD"}"#),
    ("/v3electionpb.Election/Observe", Owner, r#"{"name": "$HELD"}"#),
    ("/v3electionpb.Election/Proclaim", Owner, r#"{"leader": {"name": "$HELD", "key": "$HOLDER", "rev": 1, "lease": $LEASE}}"#),
    ("/v3electionpb.Election/Resign", Owner, r#"{"leader": {"name": "$HELD", "key": "$HOLDER", "rev": 1, "lease": $LEASE}}"#),
    ("/v3lockpb.Lock/Lock", Owner, r#"{"name": "$KEY"}"#),
    ("/v3lockpb.Lock/Unlock", Owner, r#"{"key": "$HOLDER"}"#),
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

impl Caller {
    fn may(self, access: Access, is_grpc: bool) -> bool {
        match self {
            Self::Root => true,
            // A browser would present the certificate on behalf of any web page.
            Self::RootCertificate => is_grpc || access == Anyone,
            Self::Team => access != Root,
            Self::TeamElsewhere => matches!(access, Anyone | AnyUser),
            Self::NoUser => access == Anyone,
        }
    }
}

struct Server {
    _files: (Cluster, Authority),
    plain: Channel,
    certified: Channel,
    team_token: String,
    root_token: String,
    last_number: i64,
}

impl Server {
    async fn start() -> Self {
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
        let mut flags = files("");
        flags.push(format!(
            "--listen-client-urls={},https://127.0.0.1:{port}",
            member.url()
        ));
        member.start_with(&flags).expect("start");
        cluster.ready().await.expect("wait until ready");

        let plain = cluster.members[0].client().channel();
        let mut auth = AuthClient::new(plain.clone());
        let role = AuthRoleAddRequest {
            name: "team".into(),
        };
        auth.role_add(role).await.expect("a role");
        let names = GRANTED.map(|above| (format!("{above}team."), format!("{above}team/")));
        let sessions = ("baton.recipes/sessions".to_owned(), String::new());
        for (key, range_end) in names.into_iter().chain([sessions]) {
            let permission = Permission {
                perm_type: permission::Type::Readwrite.into(),
                key: key.into(),
                range_end: range_end.into(),
            };
            let grant = AuthRoleGrantPermissionRequest {
                name: "team".into(),
                perm: Some(permission),
            };
            auth.role_grant_permission(grant)
                .await
                .expect("a permission");
        }
        for name in ["team", "root"] {
            add_user(&mut auth, name, Some(name)).await;
        }
        let mut server = Self {
            certified: connect_with_certificate(&files("peer-"), port).await,
            _files: (cluster, authority),
            plain,
            team_token: String::new(),
            root_token: String::new(),
            last_number: 0,
        };
        server.enable_auth().await;
        server
    }

    async fn enable_auth(&mut self) {
        let enable = call_rpc::<(), ()>(
            self.certified.clone(),
            "/etcdserverpb.Auth/AuthEnable",
            None,
            (),
        );
        enable.await.expect("root exists");
        self.team_token = authenticate(&self.plain, "team").await;
        self.root_token = authenticate(&self.plain, "root").await;
    }

    fn credentials(&self, caller: Caller) -> (Channel, Option<String>) {
        match caller {
            Caller::NoUser => (self.plain.clone(), None),
            Caller::RootCertificate => (self.certified.clone(), None),
            Caller::Team | Caller::TeamElsewhere => {
                (self.plain.clone(), Some(self.team_token.clone()))
            }
            Caller::Root => (self.plain.clone(), Some(self.root_token.clone())),
        }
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
            let root = || self.certified.clone();
            let granted = call_rpc::<_, ()>(root(), "/etcdserverpb.Lease/LeaseGrant", None, grant);
            granted.await.expect("a lease");
            let put = call_rpc::<_, ()>(root(), "/etcdserverpb.KV/Put", None, put);
            put.await.expect("a key");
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
            .replace("$HELD", &BASE64_STANDARD.encode(held))
            .replace("$HOLDER", &BASE64_STANDARD.encode(holder))
    }

    /// Returns the error text of a gRPC call, which is empty if the call succeeds.
    async fn grpc(&self, caller: Caller, rpc: &'static str, request: DynamicMessage) -> String {
        let (channel, token) = self.credentials(caller);
        let result = match rpc {
            "/etcdserverpb.Watch/Watch" => {
                let response = call_rpc::<_, WatchResponse>(channel, rpc, token, request).await;
                response.map(|response| response.cancel_reason)
            }
            _ => call_rpc(channel, rpc, token, request)
                .await
                .map(|()| String::new()),
        };
        result.unwrap_or_else(|status| status.message().to_owned())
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

#[tokio::test]
#[ignore = "slow"]
async fn every_rpc_admits_exactly_its_callers_over_grpc_and_http() {
    let mut server = Server::start().await;
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("descriptors");
    let mut wrong = Vec::new();
    for &(rpc, access, template) in RPC_ROWS {
        let (service, name) = rpc[1..].split_once('/').expect("a path");
        let service = pool.get_service_by_name(service).expect("a service");
        let method = service.methods().find(|method| method.name() == name);
        let input = method.expect("a method").input();
        for path in gateway_paths(rpc).into_iter().map(Some).chain([None]) {
            // The old prefixes lead to the same handler, so one caller is enough.
            let is_alias = path
                .as_ref()
                .is_some_and(|path| path.starts_with("/v3a") || path.starts_with("/v3b"));
            for &caller in if is_alias { &CALLERS[..1] } else { &CALLERS } {
                let json = server.prepare(template, caller).await;
                let text = match &path {
                    Some(path) => server.http(caller, "POST", path, json).await.1,
                    None => {
                        let mut json = serde_json::Deserializer::from_str(&json);
                        let request = DynamicMessage::deserialize(input.clone(), &mut json);
                        server.grpc(caller, rpc, request.expect(template)).await
                    }
                };
                if is_denial(&text) == caller.may(access, path.is_none()) {
                    wrong.push(format!(
                        "{rpc} {template} at {path:?} by {caller:?}: {text:?}"
                    ));
                }
                if name == "AuthDisable" {
                    server.enable_auth().await;
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn every_other_http_route_admits_exactly_its_callers() {
    let server = Server::start().await;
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
