//! The machine-readable reason of an error, from each layer that can produce one.

use baton_proto::etcdserverpb::{PutRequest, RangeRequest};
use baton_proto::v3lockpb::LockRequest;
use baton_test_cluster::process::Member;
use serde_json::{Value, json};
use tonic::Status;

use crate::baton;
use crate::support::auth::{AuthServer, call_rpc};
use crate::support::hold::{Call, lock};
use crate::support::http::{post, send};
use crate::support::{Fixture, requests, until, until_queue_len};

const REQUIRE_LEADER: &str = "Grpc-Metadata-Hasleader: true\r\n";

/// Returns the reason of the error on the last line of an HTTP response.
fn reason_in(body: &str) -> String {
    let last = body.lines().last().unwrap_or_default();
    let error: Value = serde_json::from_str(last).expect(body);
    let reason = error["reason"]
        .as_str()
        .or(error["error"]["reason"].as_str());
    reason.unwrap_or_default().to_owned()
}

async fn http_reason(member: &Member, path: &str, headers: &str, body: Value) -> String {
    reason_in(&post(member, path, headers, &body.to_string()).await.body)
}

fn grpc_reason(result: Result<(), Status>) -> String {
    let status = result.expect_err("an error");
    let reasons: Vec<_> = status.metadata().get_all("baton-error").iter().collect();
    assert_eq!(reasons.len(), 1, "{status:?}");
    reasons[0].to_str().expect("ASCII").to_owned()
}

#[tokio::test]
async fn unary_and_streamed_http_errors_have_a_reason() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let mut holder = Call::of(fixture.client(), lock("a")).await;
    let (session, _) = holder.held_with_session().await;
    #[rustfmt::skip]
    let rows = [
        ("/v1/hold", json!({"lock": "a", "wait_ms": 0}), "BUSY"),
        // The error follows a response.
        ("/v1/hold", json!({"lock": "a", "wait_ms": 1}), "BUSY"),
        ("/v1/hold", json!({"lock": "a", "read": true, "session": session}), "DEADLOCK"),
        ("/v1/hold", json!({"lock": "a", "session": 1}), "SESSION_EXPIRED"),
        ("/v1/hold", json!({}), "INVALID_ARGUMENT"),
        ("/v1/hold", json!({"lock": 1}), "INVALID_ARGUMENT"),
        ("/v1/line?fieldValidation=Strict", json!({"lock": "a", "color": 1}), "INVALID_ARGUMENT"),
        ("/v1/proclaim", json!({"lock": "a", "fencing_token": 1}), "NOT_HELD"),
        ("/v1/queue/job", json!({"queue": "q", "id": "01000/a"}), "NOT_FOUND"),
        ("/v1/queue/push-all", json!({"queue": "q", "jobs": [{}, {}], "capacity": 1}), "QUEUE_FULL"),
        ("/v1/no-such-route", json!({}), "UNSUPPORTED"),
        ("/v3/kv/range", json!({"key": "YQ==", "revision": 1000}), "CONFLICT"),
        ("/v3/kv/put", json!({"key": "YQ==", "value": "A".repeat(3 << 20)}), "INVALID_ARGUMENT"),
        ("/v3/kv/put", json!({"key": "YQ==", "value": "A".repeat(5 << 20)}), "INVALID_ARGUMENT"),
        ("/v3/lock/lock", json!({"name": "YQ==", "lease": 1}), "SESSION_EXPIRED"),
        ("/v3/lease/keepalive", json!({"ID": []}), "INVALID_ARGUMENT"),
        ("/v3/auth/authenticate", json!({"name": "a", "password": "a"}), "AUTH_NOT_ENABLED"),
        ("/v3/auth/user/add", json!({}), "INVALID_ARGUMENT"),
    ];
    for (row, (path, body, reason)) in rows.into_iter().enumerate() {
        assert_eq!(
            http_reason(member, path, "", body).await,
            reason,
            "row {row}: {path}"
        );
    }
    let wait = json!({"queue": "q", "wait_ms": 600_000});
    let expired = http_reason(member, "/v1/queue/take", "Grpc-Timeout: 10m\r\n", wait).await;
    assert_eq!(expired, "OUTCOME_UNKNOWN");
}

#[tokio::test]
async fn grpc_errors_of_handlers_and_of_the_transport_have_a_reason() {
    let fixture = Fixture::of(1).await;
    let channel = || fixture.client().channel();
    let expired = LockRequest {
        name: "a".into(),
        lease: 1,
    };
    let expired = call_rpc(channel(), "/v3lockpb.Lock/Lock", None, expired).await;
    assert_eq!(grpc_reason(expired), "SESSION_EXPIRED");
    let unknown = call_rpc(channel(), "/baton.v1.Baton/Nothing", None, ()).await;
    assert_eq!(grpc_reason(unknown), "UNSUPPORTED");
    let large = PutRequest {
        value: vec![0; 3 << 20].into(),
        ..requests::put("a")
    };
    let large = call_rpc(channel(), "/etcdserverpb.KV/Put", None, large).await;
    assert_eq!(grpc_reason(large), "INVALID_ARGUMENT");
    // The first field of this RPC is a string.
    let not_utf8 = RangeRequest {
        key: vec![0xff].into(),
        ..RangeRequest::default()
    };
    let malformed = call_rpc(channel(), "/baton.v1.Baton/Follow", None, not_utf8).await;
    assert_eq!(grpc_reason(malformed), "INVALID_ARGUMENT");
}

#[tokio::test]
async fn the_reason_indicates_whether_a_login_would_help() {
    let server = AuthServer::start(&[]).await;
    let member = &server.cluster.members[0];
    let of_user = format!("Authorization: {}\r\n", server.user);
    for (path, headers, reason) in [
        ("/v1/line", "", "UNAUTHENTICATED"),
        (
            "/v1/hold",
            "Authorization: made-up.1\r\n",
            "UNAUTHENTICATED",
        ),
        ("/v3/auth/user/list", "", "UNAUTHENTICATED"),
        ("/v1/line", &of_user, "PERMISSION_DENIED"),
        ("/v1/session/open", &of_user, "PERMISSION_DENIED"),
        ("/v3/auth/user/list", &of_user, "PERMISSION_DENIED"),
        ("/v3/auth/authenticate", "", "AUTH_FAILED"),
    ] {
        let body = json!({"lock": "other", "name": "root", "password": "wrong"});
        assert_eq!(
            http_reason(member, path, headers, body).await,
            reason,
            "{path}"
        );
    }
}

#[tokio::test]
#[ignore = "real time"]
async fn only_a_call_that_is_rejected_at_once_is_unavailable() {
    let mut fixture = Fixture::of(3).await;
    let (member, others) = fixture.cluster.members.split_first_mut().expect("members");
    let wait = json!({"queue": "q", "wait_ms": 600_000, "time_limit_ms": 600_000});
    let in_progress = http_reason(member, "/v1/queue/take", REQUIRE_LEADER, wait);
    let lose_quorum = async {
        until_queue_len(&fixture.clients[0], "baton.recipes/queue/q/line", 1).await;
        others.iter_mut().for_each(|member| member.kill());
    };
    assert_eq!(tokio::join!(in_progress, lose_quorum).0, "OUTCOME_UNKNOWN");

    let put = || json!({"key": "YQ=="});
    let is_rejected =
        async || http_reason(member, "/v3/kv/put", REQUIRE_LEADER, put()).await == "UNAVAILABLE";
    until("the member rejects a write", is_rejected).await;
    assert_eq!(
        http_reason(member, "/v3/kv/put", "", put()).await,
        "OUTCOME_UNKNOWN"
    );
}

#[tokio::test]
async fn a_rejected_origin_gets_a_reason_only_on_rpc_paths() {
    let fixture = Fixture::with(&baton().flag("--cors=http://allowed"), 1).await;
    let member = &fixture.cluster.members[0];
    let upgrade = "Upgrade: websocket\r\nOrigin: http://other\r\n";
    let page = send(member, "GET", "/v1/hold", upgrade, "").await;
    assert_eq!(
        (page.status, reason_in(&page.body)),
        (403, "PERMISSION_DENIED".into())
    );
    let page = send(member, "GET", "/version", upgrade, "").await;
    assert!(
        page.status == 403 && page.body.starts_with("A web page"),
        "{page:?}"
    );
}
