//! Audit records of administrative actions and failed logins.

use std::io::Write;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::Member;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::Full;
use prost::Message;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::baton;
use crate::support::auth::{AuthServer, session_holding};
use crate::support::http::{base64, post, send};
use crate::support::{grant, log, revoke, start_cluster, start_single, until, until_logged};

fn records(member: &Member, action: &str) -> Vec<Value> {
    let log = log(member);
    let lines = log.lines().flat_map(serde_json::from_str::<Value>);
    lines
        .filter(|it| it["msg"] == "audit" && it["action"] == action)
        .collect()
}

/// Asserts that the records of `action` have these users, protocols and outcomes, and the client's address. Returns the records.
async fn expect(member: &Member, action: &str, expected: &[[&str; 3]]) -> Vec<Value> {
    until(action, async || {
        records(member, action).len() >= expected.len()
    })
    .await;
    let records = records(member, action);
    let found = records
        .iter()
        .map(|it| json!([it["user"], it["protocol"], it["outcome"]]));
    assert_eq!(found.collect::<Value>(), json!(expected), "{records:?}");
    for record in &records {
        assert!(
            record["remote"].to_string().contains("127.0.0.1:"),
            "{record}"
        );
    }
    records
}

async fn post_as(server: &AuthServer, token: &str, path: &str, body: Value) {
    let header = format!("Authorization: {token}\r\n");
    post(&server.cluster.members[0], path, &header, &body.to_string()).await;
}

#[tokio::test]
async fn every_outcome_is_recorded_over_grpc_and_http_at_any_log_level() {
    let server = AuthServer::start(&["--log-level=error"]).await;
    let request = pb::AuthRoleDeleteRequest {
        role: "reader".into(),
    };
    for token in [&server.user, &server.root] {
        let _ = server
            .call::<_, ()>(token, "/etcdserverpb.Auth/RoleDelete", request.clone())
            .await;
        post_as(
            &server,
            token,
            "/v3/auth/role/delete",
            json!({"role": "reader"}),
        )
        .await;
    }
    let expected = [
        ["both", "grpc", "denied"],
        ["both", "http", "denied"],
        ["root", "grpc", "success"],
        ["root", "http", "failure"],
    ];
    for record in expect(&server.cluster.members[0], "RoleDelete", &expected).await {
        assert_eq!(record["request"], json!({"role": "reader"}));
    }
}

#[tokio::test]
async fn only_failed_logins_are_recorded() {
    let server = AuthServer::start(&[]).await;
    let member = &server.cluster.members[0];
    post(
        member,
        "/v3/auth/authenticate",
        "",
        r#"{"name": "root", "password": "wrong"}"#,
    )
    .await;
    expect(member, "Authenticate", &[["root", "http", "denied"]]).await;
}

#[tokio::test]
async fn records_are_bounded_and_contain_no_secrets_or_values() {
    let server = AuthServer::start(&[]).await;
    let long = "é\n".repeat(1000);
    for (path, body) in [
        (
            "/v3/auth/authenticate",
            json!({"name": long, "password": "SECRET"}),
        ),
        (
            "/v3/auth/user/add",
            json!({"name": long, "password": "SECRET", "hashedPassword": "SECRET"}),
        ),
        (
            "/v1/queue/cancel",
            json!({"queue": "q", "ids": vec!["a"; 1000]}),
        ),
        (
            "/v1/schedule/set",
            json!({"schedule": {"queue": "q", "name": "last", "cron": "@yearly", "text": "SECRET"}}),
        ),
    ] {
        post_as(&server, &server.root, path, body).await;
    }
    let member = &server.cluster.members[0];
    until_logged(member, "@yearly").await;
    let log = log(member);
    assert!(
        log.contains("990 more") && !log.contains("SECRET") && !log.contains(&server.root),
        "{log}"
    );
    assert!(log.lines().all(|line| line.len() < 2000), "{log}");
}

#[tokio::test]
async fn an_abandoned_call_has_an_unknown_outcome() {
    // Hashing outlasts the deadline.
    let cluster = start_cluster(&baton().flag("--bcrypt-cost=20"), 1).await;
    let member = &cluster.members[0];
    post(
        member,
        "/v3/auth/user/add",
        "grpc-timeout: 200m\r\n",
        r#"{"name": "a", "password": "b"}"#,
    )
    .await;
    expect(member, "UserAdd", &[["", "http", "unknown"]]).await;
}

#[tokio::test]
async fn a_snapshot_is_recorded_when_its_stream_ends() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    post(member, "/v3/maintenance/snapshot", "", "").await;
    expect(member, "Snapshot", &[["", "http", "success"]]).await;
}

#[tokio::test]
async fn only_changes_to_alarms_are_recorded() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    for body in ["{}", r#"{"action": "DEACTIVATE", "alarm": "NOSPACE"}"#] {
        post(member, "/v3/maintenance/alarm", "", body).await;
    }
    let records = expect(member, "Alarm", &[["", "http", "success"]]).await;
    assert_eq!(records[0]["request"]["action"], "DEACTIVATE");
}

#[tokio::test]
async fn only_the_revocation_of_another_clients_lease_is_recorded() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let holder = member.client();
    let (own, other) = (grant(&holder, 600).await, grant(&holder, 600).await);
    revoke(&holder, own).await;
    revoke(&member.client(), other).await;
    let records = expect(member, "LeaseRevoke", &[["", "grpc", "success"]]).await;
    assert_eq!(records[0]["request"]["ID"], format!("{other:016x}"));
}

#[tokio::test]
async fn only_closing_another_users_session_is_recorded() {
    let server = AuthServer::start(&[]).await;
    let permission = json!({"permType": "READWRITE", "key": base64("baton.recipes/sessions")});
    post_as(
        &server,
        &server.root,
        "/v3/auth/role/grant",
        json!({"name": "both", "perm": permission}),
    )
    .await;
    for token in [&server.user, &server.root] {
        let session = session_holding(
            &server.client.channel(),
            Some(server.user.clone()),
            "k/lock",
        )
        .await;
        post_as(
            &server,
            token,
            "/v1/session/close",
            json!({"session": session.to_string()}),
        )
        .await;
    }
    expect(
        &server.cluster.members[0],
        "CloseSession",
        &[["root", "http", "success"]],
    )
    .await;
}

#[tokio::test]
async fn v2_administration_and_failed_logins_are_recorded() {
    let server = AuthServer::start(&["--enable-v2"]).await;
    let member = &server.cluster.members[0];
    let body = r#"{"user": "new", "password": "SECRET"}"#;
    for credentials in ["root:SECRET", "both:both", "root:root"] {
        let headers = format!(
            "Authorization: Basic {}\r\nContent-Length: {}\r\n",
            base64(credentials),
            body.len()
        );
        send(member, "PUT", "/v2/auth/users/new", &headers, body).await;
    }
    let expected = [
        ["", "http", "denied"],
        ["both", "http", "denied"],
        ["root", "http", "success"],
    ];
    let records = expect(member, "v2 PUT", &expected).await;
    assert_eq!(records[2]["request"], json!({"path": "/v2/auth/users/new"}));
    expect(member, "Authenticate", &[["root", "http", "denied"]]).await;
}

#[tokio::test]
async fn a_compressed_call_is_served_and_recorded() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let request = pb::AuthRoleAddRequest {
        name: "zipped".into(),
    };
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&request.encode_to_vec()).expect("gzip");
    let message = encoder.finish().expect("gzip");
    let framed = [&[1, 0, 0, 0, message.len() as u8][..], &message].concat();
    let call = http::Request::post("/etcdserverpb.Auth/RoleAdd")
        .header("content-type", "application/grpc")
        .header("grpc-encoding", "gzip")
        .body(tonic::body::Body::new(Full::new(Bytes::from(framed))));
    let channel = member.client().channel();
    let response = channel.oneshot(call.expect("a request")).await;
    response.expect("a response");
    let records = expect(member, "RoleAdd", &[["", "grpc", "success"]]).await;
    assert!(records[0].to_string().contains("zipped"), "{records:?}");
}
