//! Authorization of each RPC for each kind of caller, checked against an independent table.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::RPCS;
use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_proto::etcdserverpb::request_op::Request as Operation;
use baton_proto::etcdserverpb::{self as pb, RequestOp};
use baton_proto::{DESCRIPTORS, v1, v3electionpb, v3lockpb};
use baton_test_cluster::watcher::create_request;
use batond_base::auth::{Jwt, JwtOptions};
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::baton;
use crate::support::auth::{
    Caller, add_user, authenticate, call_rpc, enable_auth, session_holding,
};
use crate::support::requests::range;
use crate::support::{requests, start_cluster};

/// The permission that a row requires. Keys are under `k/`, except for those that only root may access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Needs {
    Nothing,
    Identity,
    Read,
    Write,
    ReadAndWrite,
    /// The caller must be this user.
    User(&'static str),
    Root,
}

use Needs::{Identity, Nothing, Read, ReadAndWrite, Root, User, Write};

/// Returns the expected authorization error, if any.
fn expected_error(caller: Caller, needs: Needs) -> Option<&'static str> {
    let denied = Some("etcdserver: permission denied");
    match (caller, needs) {
        (_, Nothing) | (Caller::Root, _) | (Caller::User(_), Identity) => None,
        (Caller::Anonymous, _) => Some("etcdserver: user name is empty"),
        (Caller::InvalidToken | Caller::DeletedUser | Caller::ExpiredToken, _) => {
            Some("etcdserver: invalid auth token")
        }
        (Caller::User(_), Root) => denied,
        (Caller::User(name), User(user)) => denied.filter(|_| name != user),
        (Caller::User(name), Read) => denied.filter(|_| !["reader", "both"].contains(&name)),
        (Caller::User(name), Write) => denied.filter(|_| !["writer", "both"].contains(&name)),
        (Caller::User(name), ReadAndWrite) => denied.filter(|_| name != "both"),
    }
}

fn barrier(number: i64) -> v1::BarrierRequest {
    v1::BarrierRequest {
        barrier: format!("k/barrier/{number}"),
    }
}

fn service(_: i64) -> v1::FindServiceRequest {
    v1::FindServiceRequest {
        service: "k".to_owned(),
    }
}

fn group(_: i64) -> v1::ListGroupRequest {
    v1::ListGroupRequest {
        group: "k".to_owned(),
    }
}

/// The RPCs whose request names a client-renewed session.
const SESSION_CALLS: [&str; 7] = [
    "/baton.v1.Baton/Acquire",
    "/baton.v1.Baton/CloseSession",
    "/baton.v1.Baton/ReleaseHold",
    "/baton.v1.Baton/ReleaseShards",
    "/baton.v1.Baton/RenewSession",
    "/baton.v1.Baton/SyncShards",
    "/baton.v1.Baton/WatchSession",
];

type CallFuture = BoxFuture<'static, Result<(), Status>>;

struct Row {
    path: &'static str,
    needs: Needs,
    /// Makes the call with a token and a fresh number. For lease calls, the number is the ID of a lease with the key
    /// `k/{number}`. For [session calls](SESSION_CALLS), it is the ID of a session that holds a lock under `k/`.
    call: Box<dyn Fn(Channel, Option<String>, i64) -> CallFuture>,
}

fn row<Q: Message + Send + Sync + 'static>(
    path: &'static str,
    needs: Needs,
    request: impl Fn(i64) -> Q + 'static,
) -> Row {
    let call = move |channel, token, number| {
        call_rpc::<Q, ()>(channel, path, token, request(number)).boxed()
    };
    Row {
        path,
        needs,
        call: Box::new(call),
    }
}

/// Returns a row whose request has no field set, which is the same on the wire for every message type.
fn empty(path: &'static str, needs: Needs) -> Row {
    row(path, needs, |_| ())
}

/// Returns a row of `baton.v1` whose request is given in JSON.
fn json(path: &'static str, needs: Needs, request: &str) -> Row {
    let pool = DescriptorPool::decode(DESCRIPTORS).expect("descriptors");
    let service = pool
        .get_service_by_name("baton.v1.Baton")
        .expect("a service");
    let method = service
        .methods()
        .find(|it| path.rsplit('/').next() == Some(it.name()));
    let mut text = serde_json::Deserializer::from_str(request);
    let request = DynamicMessage::deserialize(method.expect(path).input(), &mut text).expect(path);
    row(path, needs, move |_| request.clone())
}

/// A denied watch is reported in a response, not as a gRPC status.
fn watch(needs: Needs, key: &'static str, range_end: &'static str) -> Row {
    let path = "/etcdserverpb.Watch/Watch";
    let call = move |channel, token, _| {
        let create = pb::WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            ..pb::WatchCreateRequest::default()
        };
        let request = create_request(create);
        async move {
            let response: pb::WatchResponse = call_rpc(channel, path, token, request).await?;
            match response.cancel_reason.split_once(" desc = ") {
                Some((_, reason)) => Err(Status::unknown(reason)),
                None => Ok(()),
            }
        }
        .boxed()
    };
    Row {
        path,
        needs,
        call: Box::new(call),
    }
}

fn key(number: i64) -> Bytes {
    format!("k/{number}").into()
}

fn put(key: Bytes, prev_kv: bool) -> pb::PutRequest {
    pb::PutRequest {
        key,
        prev_kv,
        ..pb::PutRequest::default()
    }
}

fn delete(key: Bytes, prev_kv: bool) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key,
        prev_kv,
        ..pb::DeleteRangeRequest::default()
    }
}

/// Returns a transaction with `operation` nested in the branch that is not taken.
fn nested(operation: Operation) -> pb::TxnRequest {
    let failure = |operation| pb::TxnRequest {
        failure: vec![RequestOp {
            request: Some(operation),
        }],
        ..pb::TxnRequest::default()
    };
    failure(Operation::RequestTxn(failure(operation)))
}

fn leader(number: i64) -> Option<v3electionpb::LeaderKey> {
    Some(v3electionpb::LeaderKey {
        key: key(number),
        rev: 1,
        ..v3electionpb::LeaderKey::default()
    })
}

fn rows() -> Vec<Row> {
    let outside = || Bytes::from_static(b"other");
    vec![
        empty("/etcdserverpb.Auth/AuthStatus", Nothing),
        empty("/etcdserverpb.Auth/Authenticate", Nothing),
        empty("/etcdserverpb.Auth/RoleAdd", Root),
        empty("/etcdserverpb.Auth/RoleDelete", Root),
        row("/etcdserverpb.Auth/RoleGet", User("reader"), |_| {
            pb::AuthRoleGetRequest {
                role: "reader".into(),
            }
        }),
        empty("/etcdserverpb.Auth/RoleGrantPermission", Root),
        empty("/etcdserverpb.Auth/RoleList", Root),
        empty("/etcdserverpb.Auth/RoleRevokePermission", Root),
        row("/etcdserverpb.Auth/UserAdd", Root, |_| {
            pb::AuthUserAddRequest {
                name: "root".into(),
                ..pb::AuthUserAddRequest::default()
            }
        }),
        empty("/etcdserverpb.Auth/UserChangePassword", Root),
        empty("/etcdserverpb.Auth/UserDelete", Root),
        row("/etcdserverpb.Auth/UserGet", User("none"), |_| {
            pb::AuthUserGetRequest {
                name: "none".into(),
            }
        }),
        empty("/etcdserverpb.Auth/UserGrantRole", Root),
        empty("/etcdserverpb.Auth/UserList", Root),
        empty("/etcdserverpb.Auth/UserRevokeRole", Root),
        empty("/etcdserverpb.Cluster/MemberAdd", Root),
        empty("/etcdserverpb.Cluster/MemberList", Identity),
        empty("/etcdserverpb.Cluster/MemberPromote", Root),
        empty("/etcdserverpb.Cluster/MemberRemove", Root),
        empty("/etcdserverpb.Cluster/MemberUpdate", Root),
        empty("/etcdserverpb.KV/Compact", Root),
        row("/etcdserverpb.KV/DeleteRange", Write, |n| {
            delete(key(n), false)
        }),
        row("/etcdserverpb.KV/DeleteRange", ReadAndWrite, |n| {
            delete(key(n), true)
        }),
        row("/etcdserverpb.KV/DeleteRange", Root, move |_| {
            delete(outside(), false)
        }),
        row("/etcdserverpb.KV/Put", Write, |n| put(key(n), false)),
        row("/etcdserverpb.KV/Put", ReadAndWrite, |n| put(key(n), true)),
        row("/etcdserverpb.KV/Put", Root, move |_| put(outside(), false)),
        row("/etcdserverpb.KV/Range", Read, |n| range(key(n), "")),
        row("/etcdserverpb.KV/Range", Read, |_| range("k/", "k0")),
        row("/etcdserverpb.KV/Range", Root, |_| range("k/", "k1")),
        row("/etcdserverpb.KV/Range", Root, |_| range("k/", "\0")),
        row("/etcdserverpb.KV/Range", Root, |_| pb::RangeRequest {
            serializable: true,
            count_only: true,
            ..range("\0", "\0")
        }),
        row("/etcdserverpb.KV/RangeStream", Read, |n| range(key(n), "")),
        row("/etcdserverpb.KV/RangeStream", Root, move |_| {
            range(outside(), "")
        }),
        row("/etcdserverpb.KV/Txn", Read, |n| {
            nested(Operation::RequestRange(range(key(n), "")))
        }),
        row("/etcdserverpb.KV/Txn", Root, move |_| {
            nested(Operation::RequestRange(range(outside(), "")))
        }),
        row("/etcdserverpb.KV/Txn", ReadAndWrite, |n| {
            nested(Operation::RequestPut(put(key(n), true)))
        }),
        row("/etcdserverpb.KV/Txn", Root, move |_| pb::TxnRequest {
            compare: vec![pb::Compare {
                key: outside(),
                ..pb::Compare::default()
            }],
            ..pb::TxnRequest::default()
        }),
        row("/etcdserverpb.Lease/LeaseGrant", Identity, |_| {
            pb::LeaseGrantRequest { ttl: 60, id: 0 }
        }),
        row("/etcdserverpb.Lease/LeaseKeepAlive", Write, |id| {
            pb::LeaseKeepAliveRequest { id }
        }),
        empty("/etcdserverpb.Lease/LeaseLeases", Read),
        row("/etcdserverpb.Lease/LeaseRevoke", Write, |id| {
            pb::LeaseRevokeRequest { id }
        }),
        row("/etcdserverpb.Lease/LeaseTimeToLive", Identity, |id| {
            pb::LeaseTimeToLiveRequest { id, keys: false }
        }),
        // CVE-2023-32082
        row("/etcdserverpb.Lease/LeaseTimeToLive", Read, |id| {
            pb::LeaseTimeToLiveRequest { id, keys: true }
        }),
        empty("/etcdserverpb.Maintenance/Alarm", Identity),
        row("/etcdserverpb.Maintenance/Alarm", Root, |_| {
            pb::AlarmRequest {
                action: pb::alarm_request::AlarmAction::Deactivate.into(),
                ..pb::AlarmRequest::default()
            }
        }),
        empty("/etcdserverpb.Maintenance/Defragment", Root),
        empty("/etcdserverpb.Maintenance/Downgrade", Root),
        empty("/etcdserverpb.Maintenance/Hash", Root),
        empty("/etcdserverpb.Maintenance/HashKV", Root),
        empty("/etcdserverpb.Maintenance/MoveLeader", Root),
        empty("/etcdserverpb.Maintenance/Snapshot", Root),
        empty("/etcdserverpb.Maintenance/Status", Identity),
        watch(Read, "k/1", ""),
        watch(Read, "k/", "k0"),
        watch(Root, "other", ""),
        // GHSA-xg4h-6gfc-h4m8
        watch(Root, "k/", "\0"),
        row("/v3electionpb.Election/Campaign", ReadAndWrite, |n| {
            v3electionpb::CampaignRequest {
                name: format!("k/election/{n}").into(),
                ..v3electionpb::CampaignRequest::default()
            }
        }),
        row("/v3electionpb.Election/Leader", Read, |_| {
            v3electionpb::LeaderRequest { name: "k".into() }
        }),
        row("/v3electionpb.Election/Observe", Read, |_| {
            v3electionpb::LeaderRequest { name: "k".into() }
        }),
        row("/v3electionpb.Election/Proclaim", ReadAndWrite, |n| {
            v3electionpb::ProclaimRequest {
                leader: leader(n),
                value: Bytes::new(),
            }
        }),
        row("/v3electionpb.Election/Resign", ReadAndWrite, |n| {
            v3electionpb::ResignRequest { leader: leader(n) }
        }),
        row("/baton.v1.Baton/History", Read, |_| v1::HistoryRequest {
            lock: "k/lock".into(),
            ..Default::default()
        }),
        empty("/baton.v1.Baton/KeepHistory", Root),
        row("/baton.v1.Baton/Hold", ReadAndWrite, |n| v1::HoldRequest {
            what: Some(v1::hold_request::What::Lock(format!("k/hold/{n}"))),
            ..v1::HoldRequest::default()
        }),
        row("/baton.v1.Baton/Line", Read, |_| v1::LineRequest {
            of: Some(v1::line_request::Of::Lock("k/lock".to_owned())),
        }),
        row("/baton.v1.Baton/Release", ReadAndWrite, |_| {
            v1::ReleaseRequest {
                of: Some(v1::release_request::Of::Lock("k/lock".to_owned())),
                fencing_token: 1,
            }
        }),
        row("/baton.v1.Baton/AskToRelease", ReadAndWrite, |_| {
            v1::AskToReleaseRequest {
                of: Some(v1::ask_to_release_request::Of::Lock("k/lock".to_owned())),
                ..v1::AskToReleaseRequest::default()
            }
        }),
        row("/baton.v1.Baton/Proclaim", ReadAndWrite, |_| {
            v1::ProclaimRequest {
                of: Some(v1::proclaim_request::Of::Lock("k/lock".to_owned())),
                ..v1::ProclaimRequest::default()
            }
        }),
        row("/baton.v1.Baton/HandOver", ReadAndWrite, |_| {
            v1::HandOverRequest {
                election: "k/election".to_owned(),
                ..v1::HandOverRequest::default()
            }
        }),
        row("/baton.v1.Baton/CheckFence", Read, |_| {
            v1::CheckFenceRequest {
                of: Some(v1::check_fence_request::Of::Lock("k/lock".to_owned())),
                fencing_token: 1,
            }
        }),
        row("/baton.v1.Baton/Why", Read, |_| v1::WhyRequest {
            of: Some(v1::why_request::Of::Lock("k/lock".to_owned())),
        }),
        row("/baton.v1.Baton/FindService", Read, service),
        row("/baton.v1.Baton/WatchService", Read, service),
        row("/baton.v1.Baton/ListGroup", Read, group),
        row("/baton.v1.Baton/WatchGroup", Read, group),
        row("/baton.v1.Baton/WatchServiceChanges", Read, service),
        row("/baton.v1.Baton/WatchGroupChanges", Read, group),
        // The keys of semaphores, counters, latches, queues, rate limiters and tasks are outside `k/`.
        row("/baton.v1.Baton/SetLimit", Root, |_| v1::SetLimitRequest {
            semaphore: "s".to_owned(),
            limit: 1,
        }),
        row("/baton.v1.Baton/Count", Root, |_| v1::CountRequest {
            counter: "c".to_owned(),
            add: 1,
        }),
        row("/baton.v1.Baton/ArriveAtLatch", Root, |_| {
            v1::ArriveAtLatchRequest {
                latch: "l".to_owned(),
                count: 1,
                who: "w".to_owned(),
            }
        }),
        row("/baton.v1.Baton/WaitAtLatch", Root, |_| {
            v1::WaitAtLatchRequest {
                latch: "l".to_owned(),
                count: 1,
            }
        }),
        row("/baton.v1.Baton/ResetLatch", Root, |_| {
            v1::ResetLatchRequest {
                latch: "l".to_owned(),
            }
        }),
        row("/baton.v1.Baton/PushJob", Root, |_| v1::PushJobRequest {
            queue: "q".to_owned(),
            ..v1::PushJobRequest::default()
        }),
        row("/baton.v1.Baton/AcknowledgeJob", Root, |_| {
            v1::AcknowledgeJobRequest {
                queue: "q".to_owned(),
                id: "01000/a".to_owned(),
                fencing_token: 1,
                results: Vec::new(),
                ..v1::AcknowledgeJobRequest::default()
            }
        }),
        row("/baton.v1.Baton/AddGuard", Root, |number| {
            v1::AddGuardRequest {
                prefix: format!("guarded/{number}"),
                lock: "lock".into(),
            }
        }),
        empty("/baton.v1.Baton/ListGuards", Root),
        empty("/baton.v1.Baton/RemoveGuard", Root),
        empty("/baton.v1.Baton/ResizeCluster", Root),
        empty("/baton.v1.Baton/SetQuota", Root),
        empty("/baton.v1.Baton/ListQuotas", Identity),
        empty("/baton.v1.Baton/RemoveQuota", Root),
        row("/baton.v1.Baton/PushJobs", Root, |_| v1::PushJobsRequest {
            queue: "q".to_owned(),
            jobs: vec![v1::NewJob::default()],
            capacity: 0,
        }),
        row("/baton.v1.Baton/TakeJobs", Root, |_| v1::TakeJobsRequest {
            queue: "q".to_owned(),
            ..v1::TakeJobsRequest::default()
        }),
        row("/baton.v1.Baton/AcknowledgeJobs", Root, |_| {
            v1::AcknowledgeJobsRequest {
                queue: "q".to_owned(),
                jobs: vec![v1::DoneJob::default()],
            }
        }),
        row("/baton.v1.Baton/FailJob", Root, |_| v1::FailJobRequest {
            queue: "q".to_owned(),
            ..v1::FailJobRequest::default()
        }),
        row("/baton.v1.Baton/ReturnJob", Root, |_| {
            v1::ReturnJobRequest {
                queue: "q".to_owned(),
                ..v1::ReturnJobRequest::default()
            }
        }),
        row("/baton.v1.Baton/DeadJobs", Root, |_| v1::DeadJobsRequest {
            queue: "q".to_owned(),
            ..v1::DeadJobsRequest::default()
        }),
        row("/baton.v1.Baton/ReviveJobs", Root, |_| {
            v1::ReviveJobsRequest {
                queue: "q".to_owned(),
                ids: vec!["01000/a".to_owned()],
                all: false,
                force: false,
            }
        }),
        row("/baton.v1.Baton/DiscardJobs", Root, |_| {
            v1::DiscardJobsRequest {
                queue: "q".to_owned(),
                ids: vec!["01000/a".to_owned()],
                all: false,
            }
        }),
        row("/baton.v1.Baton/QueueStats", Root, |_| {
            v1::QueueStatsRequest {
                queue: "q".to_owned(),
            }
        }),
        json(
            "/baton.v1.Baton/CancelJobs",
            Root,
            r#"{"queue": "q", "ids": ["01000/a"]}"#,
        ),
        json(
            "/baton.v1.Baton/DeleteSchedule",
            Root,
            r#"{"queue": "q", "name": "a"}"#,
        ),
        json(
            "/baton.v1.Baton/ExtendJob",
            Root,
            r#"{"queue": "q", "id": "01000/a", "fencing_token": 1}"#,
        ),
        json(
            "/baton.v1.Baton/GetJob",
            Root,
            r#"{"queue": "q", "id": "01000/a"}"#,
        ),
        json(
            "/baton.v1.Baton/StartJob",
            Root,
            r#"{"queue": "q", "id": "01000/a", "fencing_token": 1}"#,
        ),
        json(
            "/baton.v1.Baton/ReportProgress",
            Root,
            r#"{"queue": "q", "id": "01000/a", "fencing_token": 1}"#,
        ),
        json(
            "/baton.v1.Baton/SelectQueue",
            Root,
            r#"{"queues": [{"queue": "q"}]}"#,
        ),
        json(
            "/baton.v1.Baton/WaitForJob",
            Root,
            r#"{"queue": "q", "id": "01000/a"}"#,
        ),
        json("/baton.v1.Baton/GetQueue", Root, r#"{"queue": "q"}"#),
        json("/baton.v1.Baton/ListJobs", Root, r#"{"queue": "q"}"#),
        json("/baton.v1.Baton/NextJobs", Root, r#"{"queue": "q"}"#),
        json("/baton.v1.Baton/PauseQueue", Root, r#"{"queue": "q"}"#),
        json("/baton.v1.Baton/PurgeQueue", Root, r#"{"queue": "q"}"#),
        json("/baton.v1.Baton/ResumeQueue", Root, r#"{"queue": "q"}"#),
        json(
            "/baton.v1.Baton/RunJobsNow",
            Root,
            r#"{"queue": "q", "ids": ["01000/a"]}"#,
        ),
        json(
            "/baton.v1.Baton/SetQueuePolicy",
            Root,
            r#"{"queue": "q", "policy": {"attempts": 3}}"#,
        ),
        json(
            "/baton.v1.Baton/SetSchedule",
            Root,
            r#"{"schedule": {"queue": "q", "name": "a", "cron": "@yearly"}}"#,
        ),
        json(
            "/baton.v1.Baton/AcquireRate",
            Root,
            r#"{"limiter": "q", "limit": 1000}"#,
        ),
        json(
            "/baton.v1.Baton/CompleteOnce",
            Root,
            r#"{"once": "q", "fencing_token": 1}"#,
        ),
        json("/baton.v1.Baton/GetOnce", Root, r#"{"once": "q"}"#),
        json("/baton.v1.Baton/ForgetOnce", Root, r#"{"once": "q"}"#),
        json(
            "/baton.v1.Baton/DeleteSemaphore",
            Root,
            r#"{"semaphore": "q"}"#,
        ),
        json("/baton.v1.Baton/Hold", Root, r#"{"once": "q"}"#),
        // These omit whatever the caller may not read.
        empty("/baton.v1.Baton/ListQueues", Identity),
        empty("/baton.v1.Baton/ListSchedules", Identity),
        row("/baton.v1.Baton/ExtendJobs", Write, |session| {
            v1::ExtendJobsRequest { session }
        }),
        empty("/baton.v1.Baton/GetCapabilities", Nothing),
        json(
            "/baton.v1.Baton/ObserveElection",
            Read,
            r#"{"election": "k/election"}"#,
        ),
        // Session keys are outside `k/`, so permission on the session's locks is not enough.
        empty("/baton.v1.Baton/OpenSession", Root),
        row("/baton.v1.Baton/Acquire", Root, |session| {
            v1::AcquireRequest {
                session,
                id: 2,
                what: Some(v1::acquire_request::What::Lock(format!(
                    "k/acquire/{session}"
                ))),
                ..v1::AcquireRequest::default()
            }
        }),
        row("/baton.v1.Baton/CloseSession", Root, |session| {
            v1::CloseSessionRequest { session }
        }),
        row("/baton.v1.Baton/ReleaseHold", Root, |session| {
            v1::ReleaseHoldRequest { session, id: 1 }
        }),
        row("/baton.v1.Baton/RenewSession", Root, |session| {
            v1::RenewSessionRequest { session }
        }),
        row("/baton.v1.Baton/WatchSession", Root, |session| {
            v1::WatchSessionRequest { session }
        }),
        // The keys of shard groups are outside `k/`.
        json(
            "/baton.v1.Baton/DeleteShardGroup",
            Root,
            r#"{"group": "g"}"#,
        ),
        json(
            "/baton.v1.Baton/DrainShardWorker",
            Root,
            r#"{"group": "g", "worker": "a"}"#,
        ),
        json(
            "/baton.v1.Baton/FindShardOwner",
            Root,
            r#"{"group": "g", "key": "a"}"#,
        ),
        json("/baton.v1.Baton/GetShardGroup", Root, r#"{"group": "g"}"#),
        empty("/baton.v1.Baton/ListShardGroups", Identity),
        empty("/baton.v1.Baton/GetOverview", Identity),
        empty("/baton.v1.Baton/GetQuorum", Nothing),
        empty("/baton.v1.Baton/ListLocks", Identity),
        empty("/baton.v1.Baton/GetWaitGraph", Identity),
        empty("/baton.v1.Baton/ListSessions", Identity),
        empty("/baton.v1.Baton/ListServices", Identity),
        empty("/baton.v1.Baton/ListGroups", Identity),
        empty("/baton.v1.Baton/ListDoubleBarriers", Identity),
        empty("/baton.v1.Baton/DescribeSession", Identity),
        empty("/baton.v1.Baton/GetDiagnostics", Root),
        json(
            "/baton.v1.Baton/DescribeLock",
            Read,
            r#"{"lock": "k/lock"}"#,
        ),
        json(
            "/baton.v1.Baton/DescribeService",
            Read,
            r#"{"service": "k"}"#,
        ),
        json("/baton.v1.Baton/DescribeGroup", Read, r#"{"group": "k"}"#),
        json(
            "/baton.v1.Baton/DrainInstance",
            ReadAndWrite,
            r#"{"service": "k", "id": "a"}"#,
        ),
        json(
            "/baton.v1.Baton/GetQueueActivity",
            Root,
            r#"{"queue": "q"}"#,
        ),
        json(
            "/baton.v1.Baton/SetShardGroup",
            Root,
            r#"{"group": "g", "config": {"count": 1}}"#,
        ),
        json(
            "/baton.v1.Baton/WatchShardOwners",
            Root,
            r#"{"group": "g"}"#,
        ),
        row("/baton.v1.Baton/ReleaseShards", Root, |session| {
            v1::ReleaseShardsRequest {
                group: "g".to_owned(),
                session,
                shards: vec![v1::OwnedShard {
                    shard: "0".to_owned(),
                    fencing_token: 1,
                    ..v1::OwnedShard::default()
                }],
                ..v1::ReleaseShardsRequest::default()
            }
        }),
        row("/baton.v1.Baton/SyncShards", Root, |session| {
            v1::SyncShardsRequest {
                group: "g".to_owned(),
                session,
                worker: "a".to_owned(),
                ..v1::SyncShardsRequest::default()
            }
        }),
        row("/baton.v1.Baton/CloseBarrier", ReadAndWrite, barrier),
        row("/baton.v1.Baton/OpenBarrier", Write, barrier),
        row("/baton.v1.Baton/WaitAtBarrier", Read, barrier),
        row("/baton.v1.Baton/Follow", Read, |_| v1::FollowRequest {
            prefix: "k/".to_owned(),
        }),
        row("/v3lockpb.Lock/Lock", ReadAndWrite, |n| {
            v3lockpb::LockRequest {
                name: format!("k/lock/{n}").into(),
                lease: 0,
            }
        }),
        row("/v3lockpb.Lock/Unlock", Write, |_| {
            v3lockpb::UnlockRequest {
                key: "k/no-such-lock".into(),
            }
        }),
    ]
}

/// Grants a lease under a fresh number, and attaches a key to it.
async fn lease(channel: &Channel, root: &Option<String>, number: i64) {
    let call_rpc = |path, message| call_rpc::<_, ()>(channel.clone(), path, root.clone(), message);
    let grant = pb::LeaseGrantRequest {
        ttl: 3600,
        id: number,
    };
    call_rpc("/etcdserverpb.Lease/LeaseGrant", grant)
        .await
        .expect("a lease");
    let put = requests::leased_put(key(number), "", number);
    let put = self::call_rpc::<_, ()>(channel.clone(), "/etcdserverpb.KV/Put", root.clone(), put);
    put.await.expect("a key");
}

/// Makes each call as each caller, and checks the authorization error.
async fn check_rows(
    channel: &Channel,
    rows: &[Row],
    callers: &[(Caller, Option<String>)],
    first: i64,
    expected: impl Fn(Caller, Needs) -> Option<&'static str>,
) {
    let (_, root) = callers.last().expect("root");
    let mut number = first;
    for row in rows {
        for (caller, token) in callers {
            number += 1;
            if row.path.starts_with("/etcdserverpb.Lease/") || row.path.ends_with("/ExtendJobs") {
                lease(channel, root, number).await;
            }
            let id = match SESSION_CALLS.contains(&row.path) {
                true => session_holding(channel, root.clone(), &format!("k/held/{number}")).await,
                false => number,
            };
            let response = (row.call)(channel.clone(), token.clone(), id).await;
            let refused = response.err().map(|status| status.message().to_owned());
            let auth_errors = [
                "user name is empty",
                "invalid auth token",
                "permission denied",
            ];
            let refused = refused.filter(|text| auth_errors.iter().any(|a| text.contains(a)));
            // Only Baton's own RPCs add the resource and the remedy to a denial.
            let is_own = row.path.starts_with("/baton.v1.");
            let refused = refused.map(|text| match is_own && text.contains("permission denied") {
                true => "etcdserver: permission denied".to_owned(),
                false => text,
            });
            let what = format!("{} that needs {:?}, by {caller:?}", row.path, row.needs);
            assert_eq!(refused.as_deref(), expected(*caller, row.needs), "{what}");
        }
    }
}

/// Covers CVE-2026-33413: some of etcd's RPCs did not authenticate the caller.
#[tokio::test]
#[ignore = "slow"]
async fn every_rpc_enforces_its_permission() {
    let program = baton().flag("--bcrypt-cost=4");
    let cluster = start_cluster(&program, 1).await;
    let channel = cluster.members[0].client().channel();
    let rows = rows();
    let enable = empty("/etcdserverpb.Auth/AuthEnable", Root);
    let disable = empty("/etcdserverpb.Auth/AuthDisable", Root);
    let covered = rows.iter().chain([&enable, &disable]).map(|row| row.path);
    let covered: BTreeSet<_> = covered.collect();
    assert!(
        covered.into_iter().eq(RPCS.iter().copied()),
        "each RPC has a row"
    );

    let callers = enable_auth(&channel).await;
    check_rows(&channel, &rows, &callers, 1_000, expected_error).await;
    // Root calls last, and disables authentication.
    let toggles = [enable, disable];
    check_rows(&channel, &toggles, &callers, 10_000, expected_error).await;
    check_rows(&channel, &rows, &callers, 20_000, |_, _| None).await;
}

/// Uses a JWT, because an expired one can be created without waiting.
#[tokio::test]
async fn every_protected_rpc_rejects_an_expired_token() {
    let directory = tempfile::tempdir().expect("a directory");
    let secret = directory.path().join("secret").display().to_string();
    std::fs::write(&secret, "secret").expect("a file");
    let program = baton().flag("--bcrypt-cost=4").flag(format!(
        "--auth-token=jwt,sign-method=HS256,priv-key={secret}"
    ));
    let cluster = start_cluster(&program, 1).await;
    let channel = cluster.members[0].client().channel();
    let mut auth = AuthClient::new(channel.clone());
    add_user(&mut auth, "root", Some("root")).await;
    auth.auth_enable(pb::AuthEnableRequest {})
        .await
        .expect("enable authentication");
    let status = auth.auth_status(pb::AuthStatusRequest {}).await;
    let revision = status.expect("a status").into_inner().auth_revision;

    let jwt = Jwt::new(&JwtOptions {
        sign_method: "HS256",
        public_key: None,
        private_key: Some(&secret),
        ttl: Duration::from_secs(60),
    });
    let expired = jwt
        .expect("a secret")
        .sign("root", revision, Duration::ZERO);
    let root = authenticate(&channel, "root").await;
    let callers = [(Caller::ExpiredToken, expired), (Caller::Root, Some(root))];
    check_rows(&channel, &rows(), &callers, 1_000, expected_error).await;
}

/// CVE-2026-33186: a non-canonical path reached the handler but bypassed its authorization check.
#[tokio::test]
async fn non_canonical_rpc_paths_are_not_routed() {
    let program = baton().flag("--bcrypt-cost=4");
    let cluster = start_cluster(&program, 1).await;
    let channel = cluster.members[0].client().channel();
    enable_auth(&channel).await;
    for (path, code) in [
        ("/etcdserverpb.KV/Compact", Code::InvalidArgument),
        ("//etcdserverpb.KV/Compact", Code::Unimplemented),
        ("/etcdserverpb.KV/Compact/", Code::Unimplemented),
        ("/etcdserverpb.KV//Compact", Code::Unimplemented),
        ("/etcdserverpb.kv/compact", Code::Unimplemented),
        ("/etcdserverpb.KV/%43ompact", Code::Unimplemented),
        ("/./etcdserverpb.KV/Compact", Code::Unimplemented),
    ] {
        let compact = pb::CompactionRequest::default();
        let result = call_rpc::<_, ()>(channel.clone(), path, None, compact).await;
        assert_eq!(result.expect_err(path).code(), code, "{path}");
    }
}

#[tokio::test]
async fn a_resize_needs_a_valid_size_and_autopilot() {
    let cluster = start_cluster(&baton(), 1).await;
    for (size, code) in [(0, Code::InvalidArgument), (3, Code::FailedPrecondition)] {
        let (channel, request) = (
            cluster.members[0].client().channel(),
            v1::ResizeClusterRequest { size },
        );
        let resized =
            call_rpc::<_, ()>(channel, "/baton.v1.Baton/ResizeCluster", None, request).await;
        assert_eq!(resized.map_err(|status| status.code()), Err(code));
    }
}
