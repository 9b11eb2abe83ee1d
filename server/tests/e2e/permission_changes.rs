//! Effects of permission and credential changes on open streams and pending calls, and the handling of secrets.

use std::fs;
use std::path::Path;

use baton_proto::etcdserverpb::{self as pb, WatchResponse};
use baton_proto::v3electionpb as election;
use baton_proto::v3lockpb as lock;
use baton_test_cluster::watcher::create_request;
use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use tonic::{Request, Response, Status};

use crate::support::auth::{AuthServer, USERS, authenticate, call_rpc, with_token};
use crate::support::http::http1;
use crate::support::{next_message, requests, until};

impl AuthServer {
    /// Returns a request with a new token of user `name`.
    async fn request_as<T>(&self, name: &str, message: T) -> Request<T> {
        with_token(&authenticate(&self.client.channel(), name).await, message)
    }

    async fn watch(&self, name: &str, key: &'static str) -> BoxStream<'static, WatchResponse> {
        let create = pb::WatchCreateRequest {
            key: key.into(),
            ..pb::WatchCreateRequest::default()
        };
        let requests = stream::iter([create_request(create)]).chain(stream::pending());
        let request = self.request_as(name, requests).await;
        let mut client = self.cluster.members[0].client().watch();
        let responses = client.watch(request).await.expect("a stream").into_inner();
        responses
            .map(|response| response.expect("the stream stays open"))
            .boxed()
    }

    /// Returns a call by user `name` for the lock `k/job`, with a new lease that outlives the test.
    async fn lock(
        &self,
        name: &str,
    ) -> impl Future<Output = Result<Response<lock::LockResponse>, Status>> + use<> {
        let grant = pb::LeaseGrantRequest { ttl: 600, id: 0 };
        let granted = self.call(&self.root, "/etcdserverpb.Lease/LeaseGrant", grant);
        let granted: pb::LeaseGrantResponse = granted.await.expect("root is authorized");
        let request = lock::LockRequest {
            name: "k/job".into(),
            lease: granted.id,
        };
        let request = self.request_as(name, request).await;
        let mut client = self.cluster.members[0].client().lock();
        async move { client.lock(request).await }
    }

    /// Waits until the lock's wait queue has `count` keys.
    async fn until_queue_len(&self, count: i64) {
        let range = || requests::range("k/job/", "k/job0");
        let has_len = async || self.count(range()).await == count;
        until(&format!("a wait queue of {count}"), has_len).await;
    }
}

#[tokio::test]
async fn revoking_a_permission_cancels_a_watch_before_later_events() {
    let fixture = AuthServer::start(&[]).await;
    let mut watch = fixture.watch("reader", "k/a").await;
    assert!(watch.next().await.expect("a response").created);
    fixture.put("k/a").await;
    assert_eq!(watch.next().await.expect("an event").events.len(), 1);
    fixture.revoke_role("reader").await;
    fixture.put("k/a").await;
    let last = watch.next().await.expect("a reason");
    assert!(last.canceled && last.events.is_empty());
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(last.cancel_reason, reason);
}

#[tokio::test]
async fn revoking_a_permission_ends_an_idle_observer() {
    let fixture = AuthServer::start(&[]).await;
    let campaign = election::CampaignRequest {
        name: "k/office".into(),
        ..election::CampaignRequest::default()
    };
    fixture
        .as_root("/v3electionpb.Election/Campaign", campaign)
        .await;
    let request = election::LeaderRequest {
        name: "k/office".into(),
    };
    let request = fixture.request_as("reader", request).await;
    let mut client = fixture.cluster.members[0].client().election();
    let stream = client.observe(request).await.expect("a stream");
    let mut leaders = stream.into_inner();
    next_message(&mut leaders).await;
    fixture.revoke_role("reader").await;
    let ended = leaders.message().await.expect_err("a reason");
    assert_eq!(ended.message(), "etcdserver: permission denied");
}

#[tokio::test]
async fn a_waiter_keeps_its_position_when_its_auth_token_is_invalidated() {
    let fixture = AuthServer::start(&[]).await;
    let held = fixture.lock("both").await.await;
    let key = held.expect("a lock").into_inner().key;
    let waiting = tokio::spawn(fixture.lock("both").await);
    fixture.until_queue_len(2).await;
    fixture.change_password("both").await;
    let unlock = lock::UnlockRequest { key };
    fixture.as_root("/v3lockpb.Lock/Unlock", unlock).await;
    waiting.await.unwrap().expect("acquire");
}

#[tokio::test]
async fn a_cancelled_waiter_is_dequeued_with_authentication_enabled() {
    let fixture = AuthServer::start(&[]).await;
    let held = fixture.lock("root").await.await;
    held.expect("a lock");
    let waiting = tokio::spawn(fixture.lock("both").await);
    fixture.until_queue_len(2).await;
    waiting.abort();
    fixture.until_queue_len(1).await;
}

#[tokio::test]
async fn a_waiter_whose_permission_is_revoked_fails_and_is_dequeued() {
    let fixture = AuthServer::start(&[]).await;
    let held = fixture.lock("root").await.await;
    let key = held.expect("a lock").into_inner().key;
    let waiting = tokio::spawn(fixture.lock("both").await);
    fixture.until_queue_len(2).await;
    fixture.revoke_role("both").await;
    let unlock = lock::UnlockRequest { key };
    fixture.as_root("/v3lockpb.Lock/Unlock", unlock).await;
    let refused = waiting.await.unwrap().expect_err("permission denied");
    assert_eq!(refused.message(), "etcdserver: permission denied");
    fixture.until_queue_len(0).await;
}

/// Whether the file at `path`, or any file below it, contains `secret`.
fn contains_secret(path: &Path, secret: &str) -> bool {
    if path.is_dir() {
        let mut entries = fs::read_dir(path).expect("the target exists");
        return entries
            .any(|entry| contains_secret(&entry.expect("the target exists").path(), secret));
    }
    let content = fs::read(path).expect("read");
    memchr::memmem::find(&content, secret.as_bytes()).is_some()
}

/// Covers CVE-2021-28235.
#[tokio::test]
async fn passwords_and_tokens_appear_in_no_log_page_or_data_file() {
    let mut fixture = AuthServer::start(&["--log-level=debug"]).await;
    let password = "Correct-Horse-7";
    let add = pb::AuthUserAddRequest {
        name: "ann".into(),
        password: password.into(),
        ..pb::AuthUserAddRequest::default()
    };
    fixture.as_root("/etcdserverpb.Auth/UserAdd", add).await;
    let mut secrets = vec![password.to_owned(), fixture.root.clone()];
    for (name, _) in USERS {
        secrets.push(authenticate(&fixture.client.channel(), name).await);
    }
    let wrong = pb::AuthenticateRequest {
        name: "ann".into(),
        password: "Wrong-Horse-8".into(),
    };
    let path = "/etcdserverpb.Auth/Authenticate";
    call_rpc::<_, ()>(fixture.client.channel(), path, None, wrong)
        .await
        .unwrap_err();
    secrets.push("Wrong-Horse-8".to_owned());

    let member = &mut fixture.cluster.members[0];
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
    for path in [member.log_file(), member.data_directory()] {
        for secret in &secrets {
            let letters = secret.split('.').next().unwrap_or_default();
            assert!(
                !contains_secret(&path, letters),
                "{secret} is in {}",
                path.display()
            );
        }
    }
}
