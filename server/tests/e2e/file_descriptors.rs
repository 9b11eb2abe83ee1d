//! File descriptor limits under many client connections.

use baton_test_cluster::process::{Cluster, Member, Program, poll_again};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::baton;
use crate::support::http::{metrics, value};
use crate::support::{TIMEOUT, start_cluster, startup_error, until};

/// Returns a server that starts after the `ulimit` commands in `limits`.
pub fn limited(limits: &str) -> Program {
    let script = format!("{limits} && exec \"$0\" \"$@\"");
    baton().launched_by(["sh", "-c", &script])
}

/// More connections than the server has descriptors for.
pub const TOO_MANY_CONNECTIONS: usize = 400;

/// Opens connections that send nothing.
pub async fn silent_connections(member: &Member, size: usize) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    for _ in 0..size {
        let connection = TcpStream::connect(member.address()).await;
        connections.push(connection.expect("a connection"));
    }
    connections
}

#[tokio::test]
async fn the_soft_limit_is_raised_to_the_hard_one() {
    let program = limited("ulimit -n 320 && ulimit -Sn 100");
    let cluster = start_cluster(&program, 1).await;
    let page = metrics(&cluster.members[0]).await;
    assert_eq!(value(&page, "process_max_fds"), 320.0);
}

#[tokio::test]
async fn idle_connections_leave_descriptors_for_the_wal_and_the_state_store() {
    let cluster = start_cluster(&limited("ulimit -n 320"), 1).await;
    let member = &cluster.members[0];
    let client = member.client();
    client.revision().await.expect("a connection");
    let _idle = silent_connections(member, TOO_MANY_CONNECTIONS).await;
    // Write enough to need new WAL and state files.
    for number in 0..40 {
        let put = client.put(format!("key{number}"), vec![b'x'; 1_000_000]);
        put.await.expect("a connected client is served");
    }
}

#[tokio::test]
async fn a_member_with_too_many_connections_still_responds_to_health_checks() {
    let cluster = start_cluster(&limited("ulimit -n 320"), 1).await;
    let member = &cluster.members[0];
    let _idle = silent_connections(member, TOO_MANY_CONNECTIONS).await;
    let response = async {
        loop {
            match health(&member.address()).await {
                Ok(response) if !response.is_empty() => return response,
                _ => poll_again().await,
            }
        }
    };
    let response = tokio::time::timeout(TIMEOUT, response).await;
    assert!(response.expect("a response").contains("200 OK"));
}

/// Requests `/health` on a new connection. The response is empty if the server closes the connection.
async fn health(address: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    let request = "GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    Ok(response)
}

#[tokio::test]
async fn rejected_clients_are_counted_and_served_once_connections_close() {
    let cluster = start_cluster(&limited("ulimit -n 320"), 1).await;
    let member = &cluster.members[0];
    let idle = silent_connections(member, TOO_MANY_CONNECTIONS).await;
    // A descriptor that the server frees in the meantime goes to the next client.
    let mut admitted = Vec::new();
    until("a rejected client", async || {
        let client = member.client();
        let is_rejected = client.put("key", "value").await.is_err();
        admitted.push(client);
        is_rejected
    })
    .await;
    drop((idle, admitted));
    let is_served = async || member.client().put("key", "value").await.is_ok();
    until("a free descriptor", is_served).await;
    let page = metrics(member).await;
    assert!(value(&page, "baton_connections_refused_total") > 0.0);
}

#[tokio::test]
async fn a_limit_that_is_too_low_fails_startup_and_names_a_sufficient_one() {
    let cluster = Cluster::new(&limited("ulimit -n 64"), 1).expect("a directory");
    let text = startup_error(cluster.members[0].command()).await;
    let (_, rest) = text
        .split_once("LimitNOFILE=")
        .unwrap_or_else(|| panic!("no limit is named: {text}"));
    let limit: String = rest.chars().take_while(char::is_ascii_digit).collect();
    let cluster = Cluster::start(&limited(&format!("ulimit -n {limit}")), 1).await;
    cluster.expect("a server");
}
