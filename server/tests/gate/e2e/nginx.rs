//! Streams through nginx with its default settings, which buffer responses and speak HTTP/1.0 to the member.

use std::process::Stdio;

use baton_test_cluster::process::{Member, free_port};
use baton_test_cluster::programs::tool;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use crate::baton;
use crate::support::{Fixture, TIMEOUT, until, until_queue_len};

/// The name of the upstream, which nginx also sends as the `Host` header.
const UPSTREAM: &str = "baton";

struct Nginx {
    port: u16,
    _process: Child,
    _directory: TempDir,
}

impl Nginx {
    /// Starts nginx in front of `member`.
    async fn start(member: &Member) -> Self {
        let nginx = tool("nginx");
        let (directory, port) = (tempfile::tempdir().expect("a directory"), free_port());
        let (root, address) = (directory.path().display(), member.address());
        let temp = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temp = temp
            .map(|kind| format!("{kind}_temp_path {root}/{kind};"))
            .concat();
        let config = format!(
            "daemon off; master_process off; pid {root}/pid; events {{}}
             http {{ access_log off; {temp} upstream {UPSTREAM} {{ server {address}; }}
                     server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://{UPSTREAM}; }} }} }}"
        );
        let file = directory.path().join("nginx.conf");
        std::fs::write(&file, config).expect("a file");
        let mut command = Command::new(nginx);
        command
            .args(["-e", "stderr", "-c"])
            .arg(file)
            .stdin(Stdio::null());
        let process = command.kill_on_drop(true).spawn().expect("nginx starts");
        let listens = async || TcpStream::connect(("127.0.0.1", port)).await.is_ok();
        until("nginx listens", listens).await;
        Self {
            port,
            _process: process,
            _directory: directory,
        }
    }

    /// Sends a request and reads until the response contains `text`. Returns the open connection.
    async fn expect(&self, request: &str, body: &str, text: &str) -> TcpStream {
        let connection = TcpStream::connect(("127.0.0.1", self.port)).await;
        let mut connection = connection.expect("a connection");
        let length = body.len();
        let request =
            format!("{request} HTTP/1.1\r\nHost: proxy\r\nContent-Length: {length}\r\n\r\n{body}");
        connection
            .write_all(request.as_bytes())
            .await
            .expect("a request");
        let mut response = Vec::new();
        while !String::from_utf8_lossy(&response).contains(text) {
            // Shorter than the 60 s after which nginx gives up on a silent member and flushes its buffer.
            let read = tokio::time::timeout(TIMEOUT / 2, connection.read_buf(&mut response)).await;
            let seen = String::from_utf8_lossy(&response);
            assert!(matches!(read, Ok(Ok(1..))), "no {text} in {seen}");
        }
        connection
    }
}

#[tokio::test]
#[ignore = "needs nginx"]
async fn each_kind_of_stream_delivers_its_first_response_while_it_is_open() {
    let fixture = Fixture::with(&baton().flag("--enable-v2"), 1).await;
    let nginx = Nginx::start(&fixture.cluster.members[0]).await;
    nginx
        .expect(
            "POST /v1/election/observe",
            r#"{"election": "a"}"#,
            "revision",
        )
        .await;
    nginx
        .expect(
            "POST /v3/watch",
            r#"{"create_request": {"key": "YQ=="}}"#,
            "created",
        )
        .await;
    nginx.expect("PUT /v2/keys/a?value=1", "", "action").await;
    nginx
        .expect(
            "GET /v2/keys/a?wait=true&stream=true&waitIndex=1",
            "",
            "action",
        )
        .await;
    let request = r#"{"lock": "a", "keep_on_disconnect": false}"#;
    let hold = nginx.expect("POST /v1/hold", request, "held").await;
    drop(hold);
    until_queue_len(fixture.client(), "a", 0).await;
}

#[tokio::test]
#[ignore = "needs nginx"]
async fn the_host_allowlist_sees_the_name_of_the_upstream() {
    for (allowed, text) in [
        (UPSTREAM, "held"),
        ("proxy", r#""reason":"PERMISSION_DENIED""#),
    ] {
        let program = baton().flag(format!("--host-whitelist={allowed}"));
        let fixture = Fixture::with(&program, 1).await;
        let nginx = Nginx::start(&fixture.cluster.members[0]).await;
        nginx
            .expect("POST /v1/hold", r#"{"lock": "a"}"#, text)
            .await;
    }
}
