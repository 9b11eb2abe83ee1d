//! Effects of permission and credential changes on open streams and pending calls, and the handling of secrets.

use std::fs;
use std::path::Path;

use baton_proto::etcdserverpb::watch_request::RequestUnion;
use baton_proto::etcdserverpb::{self as pb, WatchResponse};
use baton_proto::v3electionpb as election;
use baton_proto::v3lockpb as lock;
use baton_test_cluster::process::Cluster;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use prost::Message;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use crate::baton;
use crate::support::auth::{USERS, ask, guard, log_in, with_token};
use crate::support::http::http1;
use crate::support::until;

/// A member whose users have to say who they are.
struct Guarded {
    cluster: Cluster,
    channel: Channel,
    root: String,
}

impl Guarded {
    async fn start(flags: &[&str]) -> Self {
        let program = flags
            .iter()
            .fold(baton(), |program, flag| program.flag(*flag));
        let program = program.flag("--bcrypt-cost=4");
        let cluster = Cluster::start(&program, 1).await.expect("a member");
        let channel = cluster.members[0].client().channel();
        guard(&channel).await;
        let root = log_in(&channel, "root").await;
        Self {
            cluster,
            channel,
            root,
        }
    }

    /// Has root ask something.
    async fn root<Q: Message + 'static>(&self, path: &'static str, message: Q) {
        let token = Some(self.root.clone());
        let asked = ask::<_, ()>(self.channel.clone(), path, token, message);
        asked.await.expect("root may do everything");
    }

    async fn put(&self, key: &'static str) {
        let put = pb::PutRequest {
            key: key.into(),
            ..pb::PutRequest::default()
        };
        self.root("/etcdserverpb.KV/Put", put).await;
    }

    /// Takes the role from a user that has the user's name.
    async fn take_role(&self, name: &str) {
        let revoke = pb::AuthUserRevokeRoleRequest {
            name: name.into(),
            role: name.into(),
        };
        self.root("/etcdserverpb.Auth/UserRevokeRole", revoke).await;
    }

    async fn as_user<T>(&self, name: &str, message: T) -> Request<T> {
        with_token(&log_in(&self.channel, name).await, message)
    }

    async fn watch(&self, name: &str, key: &'static str) -> BoxStream<'static, WatchResponse> {
        let create = pb::WatchCreateRequest {
            key: key.into(),
            ..pb::WatchCreateRequest::default()
        };
        let request = pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let requests = stream::iter([request]).chain(stream::pending());
        let request = self.as_user(name, requests).await;
        let mut client = self.cluster.members[0].client().watch();
        let answers = client.watch(request).await.expect("a stream").into_inner();
        answers
            .map(|answer| answer.expect("the stream goes on"))
            .boxed()
    }

    /// Asks for the lock `k/job`, in the name of a user, by a lease of its own that outlives the test.
    async fn lock(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Response<lock::LockResponse>, Status>> + use<> {
        let grant = pb::LeaseGrantRequest { ttl: 600, id: 0 };
        let (channel, token) = (self.channel.clone(), Some(self.root.clone()));
        let granted = ask(channel, "/etcdserverpb.Lease/LeaseGrant", token, grant);
        let granted: pb::LeaseGrantResponse = granted.await.expect("root may do everything");
        let request = lock::LockRequest {
            name: "k/job".into(),
            lease: granted.id,
        };
        let request = self.as_user(name, request).await;
        let mut client = self.cluster.members[0].client().lock();
        async move { client.lock(request).await }
    }

    /// Returns once as many keys stand in line for the lock.
    async fn until_line_has(&self, count: i64) {
        let range = || pb::RangeRequest {
            key: "k/job/".into(),
            range_end: "k/job0".into(),
            count_only: true,
            ..pb::RangeRequest::default()
        };
        until(&format!("a wait queue of {count}"), async || {
            let token = Some(self.root.clone());
            let response = ask(
                self.channel.clone(),
                "/etcdserverpb.KV/Range",
                token,
                range(),
            );
            let response: pb::RangeResponse = response.await.expect("range");
            response.count == count
        })
        .await;
    }
}

#[tokio::test]
async fn a_watch_ends_with_the_right_to_it_and_tells_nothing_that_came_later() {
    let site = Guarded::start(&[]).await;
    let mut told = site.watch("reader", "k/a").await;
    assert!(told.next().await.expect("an answer").created);
    site.put("k/a").await;
    assert_eq!(told.next().await.expect("an event").events.len(), 1);
    site.take_role("reader").await;
    site.put("k/a").await;
    let last = told.next().await.expect("a reason");
    assert!(last.canceled && last.events.is_empty());
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(last.cancel_reason, reason);
}

#[tokio::test]
async fn an_observer_is_told_that_it_has_lost_its_right_while_nothing_else_happens() {
    let site = Guarded::start(&[]).await;
    let campaign = election::CampaignRequest {
        name: "k/office".into(),
        ..election::CampaignRequest::default()
    };
    site.root("/v3electionpb.Election/Campaign", campaign).await;
    let request = election::LeaderRequest {
        name: "k/office".into(),
    };
    let request = site.as_user("reader", request).await;
    let mut client = site.cluster.members[0].client().election();
    let stream = client.observe(request).await.expect("a stream");
    let mut leaders = stream.into_inner();
    leaders
        .message()
        .await
        .expect("no error")
        .expect("a leader");
    site.take_role("reader").await;
    let ended = leaders.message().await.expect_err("a reason");
    assert_eq!(ended.message(), "etcdserver: permission denied");
}

#[tokio::test]
async fn whoever_waits_for_a_lock_keeps_its_place_when_its_token_ends() {
    let site = Guarded::start(&[]).await;
    let held = site.lock("both").await.await.expect("a lock").into_inner();
    let waiting = tokio::spawn(site.lock("both").await);
    site.until_line_has(2).await;
    let change = pb::AuthUserChangePasswordRequest {
        name: "both".into(),
        password: "another".into(),
        ..pb::AuthUserChangePasswordRequest::default()
    };
    site.root("/etcdserverpb.Auth/UserChangePassword", change)
        .await;
    let unlock = lock::UnlockRequest { key: held.key };
    site.root("/v3lockpb.Lock/Unlock", unlock).await;
    waiting.await.unwrap().expect("its turn came");
}

#[tokio::test]
async fn whoever_goes_away_while_it_waits_leaves_the_line() {
    let site = Guarded::start(&[]).await;
    let held = site.lock("root").await.await;
    held.expect("a lock");
    let waiting = tokio::spawn(site.lock("both").await);
    site.until_line_has(2).await;
    waiting.abort();
    site.until_line_has(1).await;
}

#[tokio::test]
async fn whoever_has_lost_the_right_to_a_lock_does_not_get_it_and_leaves_the_line() {
    let site = Guarded::start(&[]).await;
    let held = site.lock("root").await.await.expect("a lock").into_inner();
    let waiting = tokio::spawn(site.lock("both").await);
    site.until_line_has(2).await;
    site.take_role("both").await;
    let unlock = lock::UnlockRequest { key: held.key };
    site.root("/v3lockpb.Lock/Unlock", unlock).await;
    let refused = waiting.await.unwrap().expect_err("it may not");
    assert_eq!(refused.message(), "etcdserver: permission denied");
    site.until_line_has(0).await;
}

/// Whether a file, or one below a directory, has these bytes.
fn holds(path: &Path, secret: &str) -> bool {
    if path.is_dir() {
        let mut entries = fs::read_dir(path).expect("it is there");
        return entries.any(|entry| holds(&entry.expect("it is there").path(), secret));
    }
    let content = fs::read(path).expect("it can be read");
    memchr::memmem::find(&content, secret.as_bytes()).is_some()
}

/// CVE-2021-28235, and more: passwords and tokens are in no log, on no page and not on disk.
#[tokio::test]
async fn secrets_stay_secret() {
    let mut site = Guarded::start(&["--log-level=debug"]).await;
    let password = "Correct-Horse-7";
    let add = pb::AuthUserAddRequest {
        name: "ann".into(),
        password: password.into(),
        ..pb::AuthUserAddRequest::default()
    };
    site.root("/etcdserverpb.Auth/UserAdd", add).await;
    let mut secrets = vec![password.to_owned(), site.root.clone()];
    for (name, _) in USERS {
        secrets.push(log_in(&site.channel, name).await);
    }
    let wrong = pb::AuthenticateRequest {
        name: "ann".into(),
        password: "Wrong-Horse-8".into(),
    };
    let path = "/etcdserverpb.Auth/Authenticate";
    ask::<_, ()>(site.channel.clone(), path, None, wrong)
        .await
        .unwrap_err();
    secrets.push("Wrong-Horse-8".to_owned());

    let member = &mut site.cluster.members[0];
    let debug = http1(member, "GET", "/debug/vars").await;
    assert_eq!(
        (debug.status, debug.body.trim_end()),
        (401, "etcdserver: user name is empty")
    );
    for page in ["/metrics", "/health", "/version"] {
        let text = http1(member, "GET", page).await.body;
        assert!(
            secrets.iter().all(|secret| !text.contains(secret)),
            "{page}"
        );
    }
    // Stopping flushes the server log, and no file disappears during the search.
    member.terminate().await.expect("stop");
    for place in [member.log_file(), member.data_directory()] {
        for secret in &secrets {
            let letters = secret.split('.').next().unwrap_or_default();
            assert!(
                !holds(&place, letters),
                "{secret} is in {}",
                place.display()
            );
        }
    }
}
