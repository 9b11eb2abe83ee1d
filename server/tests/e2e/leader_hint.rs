//! The response header with which a follower names the leader to a busy client.

use baton_proto::v1::PushJobRequest;
use baton_proto::v1::baton_client::BatonClient;
use baton_test_cluster::process::Member;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support::auth::enable_auth_over_http;
use crate::support::http::post;
use crate::support::{stable_leader, start_cluster, until};

/// Number of calls among which a busy connection gets one hint.
const CALLS: usize = 8;

/// Makes pushes on one HTTP connection, and returns the hint that any of them gets.
async fn http_hint(member: &Member, headers: &str) -> Option<String> {
    let body = r#"{"calls":[{"request":{"queue":"q"}}]}"#;
    let request = |option| {
        let (length, host) = (body.len(), member.address());
        format!(
            "POST /v1/queue/push/batch HTTP/1.1\r\nHost: {host}\r\nConnection: {option}\r\n\
             {headers}Content-Length: {length}\r\n\r\n{body}"
        )
    };
    let requests = request("keep-alive").repeat(CALLS - 1) + &request("close");
    let mut stream = TcpStream::connect(member.address()).await.unwrap();
    stream.write_all(requests.as_bytes()).await.unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    assert_eq!(text.matches("HTTP/1.1 200").count(), CALLS, "{text}");
    let hint = text
        .lines()
        .find_map(|it| it.strip_prefix("Baton-Leader: "));
    hint.map(str::to_owned)
}

#[tokio::test]
async fn only_a_follower_names_the_leader() {
    let mut cluster = start_cluster(&stable_leader(), 3).await;
    let at = cluster.leader().await.unwrap();
    let (leader, follower) = (&cluster.members[at], &cluster.members[(at + 1) % 3]);
    until("a hint over HTTP", async || {
        http_hint(follower, "").await == Some(leader.url())
    })
    .await;
    let mut client = BatonClient::new(follower.client().channel());
    until("a hint over gRPC", async || {
        let push = PushJobRequest {
            queue: "q".to_owned(),
            ..PushJobRequest::default()
        };
        let response = client.push_job(push).await.unwrap();
        let hint = response.metadata().get("baton-leader");
        hint.is_some_and(|hint| *hint == leader.url())
    })
    .await;
    assert_eq!(http_hint(leader, "").await, None);
}

#[tokio::test]
async fn a_client_that_is_not_logged_in_gets_no_hint() {
    let mut cluster = start_cluster(&stable_leader().flag("--bcrypt-cost=4"), 3).await;
    let at = cluster.leader().await.unwrap();
    let follower = &cluster.members[(at + 1) % 3];
    enable_auth_over_http(follower).await;
    let login = r#"{"name":"root","password":"1"}"#;
    let page = post(follower, "/v3/auth/authenticate", "", login).await;
    let login: serde_json::Value = serde_json::from_str(&page.body).unwrap();
    let token = format!("Authorization: {}\r\n", login["token"].as_str().unwrap());
    until("a hint", async || {
        http_hint(follower, &token).await.is_some()
    })
    .await;
    assert_eq!(http_hint(follower, "").await, None);
}
