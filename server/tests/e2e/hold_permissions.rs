//! `Hold` with authentication enabled: the permissions that it needs, and what happens when they are revoked.

use baton_proto::authpb::{Permission, permission};
use baton_proto::etcdserverpb as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{self, HoldRequest, HoldResponse, Instance};
use baton_proto::{v3electionpb, v3lockpb};
use baton_test_cluster::process::poll_again;
use tonic::{Code, Request, Status};

use crate::support::auth::{AuthServer, authenticate, with_token};
use crate::support::hold::{
    Call, candidate, group_member, job, lock, request_for, resuming, semaphore, with_ttl,
};
use crate::support::{TIMEOUT, requests, until};

/// May read and write `k/` and nothing else.
const USER: &str = "both";
const HOLD: &str = "/baton.v1.Baton/Hold";

impl AuthServer {
    fn as_user<T>(&self, message: T) -> Request<T> {
        with_token(&self.user, message)
    }

    async fn hold(&self, request: HoldRequest) -> Call {
        Call::of(&self.client, self.as_user(request)).await
    }

    async fn grant_reserved_keys(&self) {
        let grant = pb::AuthRoleGrantPermissionRequest {
            name: USER.into(),
            perm: Some(Permission {
                perm_type: permission::Type::Readwrite.into(),
                key: "baton.recipes/".into(),
                range_end: "baton.recipes0".into(),
            }),
        };
        self.as_root("/etcdserverpb.Auth/RoleGrantPermission", grant)
            .await;
    }

    async fn delete_user(&self) {
        let delete = pb::AuthUserDeleteRequest { name: USER.into() };
        self.as_root("/etcdserverpb.Auth/UserDelete", delete).await;
    }

    async fn push_job(&self) {
        let push = v1::PushJobRequest {
            queue: "q".into(),
            ..Default::default()
        };
        self.as_root("/baton.v1.Baton/PushJob", push).await;
    }

    async fn exists(&self, key: &[u8]) -> bool {
        self.count(requests::get(key.to_vec())).await > 0
    }

    async fn until_gone(&self, key: &[u8]) {
        until("the key's removal", async || !self.exists(key).await).await;
    }
}

/// One request for each kind of hold. Those that take a path use `<prefix><kind>`.
pub fn every_kind(prefix: &str) -> [HoldRequest; 6] {
    [
        lock(&format!("{prefix}lock")),
        candidate(&format!("{prefix}election"), 0),
        HoldRequest {
            instance: Some(Instance {
                address: "127.0.0.1:1".into(),
                ..Instance::default()
            }),
            ..request_for(What::Service(format!("{prefix}service")))
        },
        group_member(&format!("{prefix}group"), "m"),
        semaphore("s"),
        job("q"),
    ]
}

#[tokio::test]
async fn a_release_request_leaves_the_lease_to_its_holder_and_to_no_other_user() {
    let server = AuthServer::start(&[]).await;
    let mut call = server.hold(lock("k/lock")).await;
    let (id, _) = call.held_with_session().await;
    let request = v1::AskToReleaseRequest {
        of: Some(v1::ask_to_release_request::Of::Lock("k/lock".into())),
        ..Default::default()
    };
    server
        .as_root("/baton.v1.Baton/AskToRelease", request)
        .await;
    let stranger = authenticate(&server.client.channel(), "reader").await;
    for (token, code) in [
        (&stranger, Some(Code::PermissionDenied)),
        (&server.user, None),
    ] {
        let renew = pb::LeaseKeepAliveRequest {
            id,
            ..Default::default()
        };
        let put = requests::leased_put("k/data", "", id);
        let revoke = pb::LeaseRevokeRequest { id };
        let outcomes: [Result<(), Status>; 3] = [
            server
                .call(token, "/etcdserverpb.Lease/LeaseKeepAlive", renew)
                .await,
            server.call(token, "/etcdserverpb.KV/Put", put).await,
            server
                .call(token, "/etcdserverpb.Lease/LeaseRevoke", revoke)
                .await,
        ];
        assert_eq!(outcomes.map(|it| it.err().map(|it| it.code())), [code; 3]);
    }
}

#[tokio::test]
async fn a_narrow_role_can_resume_a_hold() {
    let server = AuthServer::start(&[]).await;
    let mut first = server.hold(lock("k/lock")).await;
    let (session, held) = first.held_with_session().await;
    let resume = resuming(lock("k/lock"), session, held.fencing_token);
    assert_eq!(server.hold(resume).await.held().await, held);
}

#[tokio::test]
#[ignore = "slow"]
async fn every_kind_of_hold_ends_with_its_user() {
    let server = AuthServer::start(&[]).await;
    server.grant_reserved_keys().await;
    server.push_job().await;
    let mut holds = Vec::new();
    for request in every_kind("k/") {
        let mut call = server.hold(with_ttl(request, 4000)).await;
        holds.push((call.held().await.key, call));
    }
    server.delete_user().await;
    for (key, call) in holds {
        assert!(call.lost().await.contains("permission"));
        server.until_gone(&key).await;
    }
}

#[tokio::test]
async fn a_revoked_permission_ends_the_call_but_keeps_the_promised_time() {
    let server = AuthServer::start(&[]).await;
    let long = |name| with_ttl(lock(name), 3_600_000);
    let mut holder = server.hold(long("k/lock")).await;
    let held = holder.held().await;
    let mut waiter = server.hold(long("k/lock")).await;
    let waiting = waiter.next().await.unwrap().unwrap();
    assert!(matches!(waiting.event, Some(Event::Waiting(_))));
    server.revoke_role(USER).await;
    assert_eq!(holder.loss().await.code(), v1::lost::Code::PermissionDenied);
    let error = waiter.next().await.unwrap_err();
    assert_eq!(error.code(), Code::PermissionDenied);
    let place = format!("k/lock/{:x}", waiting.session);
    server.until_gone(place.as_bytes()).await;
    assert!(server.exists(&held.key).await);
}

#[tokio::test]
async fn a_waiting_take_ends_with_its_user() {
    let server = AuthServer::start(&[]).await;
    server.grant_reserved_keys().await;
    let take = v1::TakeJobsRequest {
        queue: "q".into(),
        wait_ms: 3_600_000,
        ..Default::default()
    };
    let taking = server.call::<_, ()>(&server.user, "/baton.v1.Baton/TakeJobs", take);
    let deleting = async {
        loop {
            let stats = v1::QueueStatsRequest { queue: "q".into() };
            let stats = server.call(&server.root, "/baton.v1.Baton/QueueStats", stats);
            let stats: v1::QueueStatsResponse = stats.await.unwrap();
            if stats.waiting > 0 {
                break server.delete_user().await;
            }
            poll_again().await;
        }
    };
    let both = tokio::time::timeout(TIMEOUT, async { tokio::join!(taking, deleting) });
    let (taken, ()) = both.await.expect("the call ends");
    assert_eq!(taken.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test]
async fn open_calls_survive_a_password_change() {
    let server = AuthServer::start(&[]).await;
    server.grant_reserved_keys().await;
    let mut worker = server.hold(job("q")).await;
    let waiting = worker.response().await.unwrap();
    assert!(matches!(waiting.event, Some(Event::Waiting(_))));
    let follow = server.as_user(v1::FollowRequest {
        prefix: "k/".into(),
    });
    let mut client = BatonClient::new(server.client.channel());
    let mut values = client.follow(follow).await.unwrap().into_inner();
    values.message().await.unwrap();

    server.change_password(USER).await;
    server.push_job().await;
    server.put("k/new").await;
    assert!(worker.held().await.job.is_some());
    while values.message().await.unwrap().unwrap().values.is_empty() {}
}

#[tokio::test]
async fn a_candidate_needs_permission_for_the_election() {
    let server = AuthServer::start(&[]).await;
    server.grant_reserved_keys().await;
    let mut client = BatonClient::new(server.client.channel());
    let refused = client.hold(server.as_user(candidate("other", 0))).await;
    assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);
    // As the Rust library and batonctl do it.
    let put = requests::put("baton.recipes/candidates/other/00000/1");
    let refused = server.call::<_, ()>(&server.user, "/etcdserverpb.KV/Put", put);
    assert_eq!(refused.await.unwrap_err().code(), Code::PermissionDenied);
}

#[tokio::test]
async fn reserved_names_are_rejected_even_for_root() {
    let server = AuthServer::start(&[]).await;
    let root = &server.root;
    for name in ["baton.recipes", "baton.recipes/queue/q/job/01000"] {
        let mut outcomes: Vec<Result<(), Status>> = Vec::new();
        let also = HoldRequest {
            also: vec![name.into()],
            ..lock("a")
        };
        let paths = every_kind(&format!("{name}/")).into_iter().take(4);
        for request in paths.chain([lock(name), also]) {
            outcomes.push(server.call(root, HOLD, request).await);
        }
        let barrier = v1::BarrierRequest {
            barrier: name.into(),
        };
        let close = server.call(root, "/baton.v1.Baton/CloseBarrier", barrier);
        outcomes.push(close.await);
        let release = v1::ReleaseRequest {
            of: Some(v1::release_request::Of::Lock(name.into())),
            fencing_token: 1,
            forced: true,
        };
        let release = server.call(root, "/baton.v1.Baton/Release", release);
        outcomes.push(release.await);
        let lock = v3lockpb::LockRequest {
            name: name.into(),
            lease: 0,
        };
        outcomes.push(server.call(root, "/v3lockpb.Lock/Lock", lock).await);
        let campaign = v3electionpb::CampaignRequest {
            name: name.into(),
            ..Default::default()
        };
        let campaign = server.call(root, "/v3electionpb.Election/Campaign", campaign);
        outcomes.push(campaign.await);
        for (at, outcome) in outcomes.into_iter().enumerate() {
            let error = outcome.expect_err(&format!("call {at} with {name}"));
            assert_eq!(error.code(), Code::InvalidArgument);
            assert!(error.message().contains(name), "{error}");
        }
    }
}

#[tokio::test]
async fn the_lock_of_the_once_recipe_is_accepted() {
    let server = AuthServer::start(&[]).await;
    let once = lock("baton.recipes/once/work/line");
    let first: HoldResponse = server.call(&server.root, HOLD, once).await.unwrap();
    assert!(matches!(first.event, Some(Event::Held(_))));
}
