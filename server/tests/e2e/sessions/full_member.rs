//! A member whose clients fill its memory or its file descriptors.

use baton_test_cluster::process::{Cluster, Member, Program};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::baton;
use crate::file_descriptors::{limited, silent_connections};
use crate::support::http::{http1, metrics, post, until_metric, value};
use crate::support::{renew, start_cluster, until, until_logged};

async fn call(member: &Member, path: &str, body: &Value) -> Value {
    let page = post(member, path, "", &body.to_string()).await;
    serde_json::from_str(&page.body).unwrap()
}

async fn open(member: &Member) -> Value {
    call(member, "/v1/session/open", &json!({"ttl_ms": 600_000})).await
}

/// Returns the connection of a new `WatchSession` stream, or `None` if the member refuses the stream.
async fn watch(member: &Member, session: &Value) -> Option<TcpStream> {
    let body = session.to_string();
    let request = format!(
        "POST /v1/session/watch HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(member.address()).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    (&status == b"HTTP/1.1 200").then_some(stream)
}

fn little_memory() -> Program {
    baton().flag("--memory-limit-bytes=4194304")
}

/// Opens streams until the member refuses a session. Returns a request that names an existing session, and the streams.
async fn fill(program: &Program) -> (Cluster, Value, Vec<TcpStream>) {
    let cluster = start_cluster(program, 1).await;
    let member = &cluster.members[0];
    until_metric(member, "baton_client_memory_limit_bytes", |it| it > 0.0).await;
    let session = json!({"session": open(member).await["session"]});
    let mut streams = Vec::new();
    while open(member).await["reason"] != "UNAVAILABLE" {
        for _ in 0..4 {
            streams.push(watch(member, &session).await.expect("room for a stream"));
        }
    }
    (cluster, session, streams)
}

#[tokio::test]
#[ignore = "slow"]
async fn a_full_member_serves_existing_sessions_on_new_connections() {
    for program in [little_memory(), limited("ulimit -n 400")] {
        let (cluster, session, _streams) = fill(&program).await;
        let member = &cluster.members[0];
        assert!(watch(member, &session).await.is_some());
        let acquire = json!({"session": session["session"], "id": 1, "lock": "l"});
        let hold = call(member, "/v1/session/acquire", &acquire).await;
        assert_eq!(hold["state"], "HELD", "{hold}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_full_member_is_reported() {
    let (cluster, _, _streams) = fill(&little_memory()).await;
    let member = &cluster.members[0];
    until_logged(member, "this member refuses new sessions").await;
    assert_eq!(
        value(&metrics(member).await, "baton_sessions_refused_total"),
        1.0
    );
    let overview = call(member, "/v1/overview", &json!({})).await;
    assert_eq!(overview["problems"][0]["kind"], "MEMBER_FULL", "{overview}");
}

#[tokio::test]
#[ignore = "slow"]
async fn sessions_open_again_once_clients_disconnect() {
    let (cluster, _, streams) = fill(&little_memory()).await;
    drop(streams);
    let is_opened = async || open(&cluster.members[0]).await["session"].is_string();
    until("room for a session", is_opened).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn without_memory_for_connections_renewals_and_health_checks_are_still_served() {
    let (cluster, session, mut streams) = fill(&little_memory()).await;
    let member = &cluster.members[0];
    while let Some(stream) = watch(member, &session).await {
        streams.push(stream);
    }
    while post(member, "/v3/maintenance/status", "", "{}")
        .await
        .status
        == 200
    {
        streams.extend(silent_connections(member, 8).await);
    }
    let renewal = post(member, "/v1/session/renew", "", &session.to_string()).await;
    assert_eq!(renewal.status, 200, "{renewal:?}");
    let lease = session["session"].as_str().unwrap().parse().unwrap();
    renew(&member.client(), lease).await;
    assert_eq!(http1(member, "GET", "/health").await.status, 200);
}
