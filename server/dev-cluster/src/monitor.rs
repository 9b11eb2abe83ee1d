//! Probes a member's state without a certificate or a password.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use http_body_util::BodyExt;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A member without a leader holds a readiness check, so an attempt is abandoned after this time.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// A scrape surveys the keys in time slices, which is slow on a saturated machine.
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(10);

/// The ports on which one member is probed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Monitor {
    pub(crate) metrics_port: u16,
    pub(crate) client_port: u16,
}

impl Monitor {
    /// Whether the member has started its servers, with or without quorum.
    pub(crate) async fn is_up(self) -> bool {
        self.get("/livez", ATTEMPT_TIMEOUT).await.is_ok()
    }

    /// Whether the member has published its feature level and serves clients. Until then, a connection is refused or waits in
    /// the listen queue, where nothing reacts to its end.
    pub(crate) async fn accepts_clients(self) -> bool {
        let attempt = async {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.client_port)).await?;
            stream.shutdown().await?;
            stream.read_to_end(&mut Vec::new()).await
        };
        matches!(
            tokio::time::timeout(ATTEMPT_TIMEOUT, attempt).await,
            Ok(Ok(_))
        )
    }

    /// Whether the member serves a linearizable read.
    pub(crate) async fn is_ready(self) -> bool {
        self.get("/readyz/linearizable_read", ATTEMPT_TIMEOUT)
            .await
            .is_ok()
    }

    /// Whether the member considers itself the Raft leader.
    pub(crate) async fn is_leader(self) -> bool {
        let metrics = self
            .get("/metrics", SCRAPE_TIMEOUT)
            .await
            .unwrap_or_default();
        metrics
            .lines()
            .any(|line| line == "etcd_server_is_leader 1")
    }

    async fn get(self, path: &str, timeout: Duration) -> Result<String> {
        let attempt = async {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.metrics_port)).await?;
            let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
            let (mut sender, connection) = handshake.await?;
            tokio::spawn(connection);
            let request = http::Request::get(path).header(http::header::HOST, "127.0.0.1");
            let response = sender.send_request(request.body(String::new())?).await?;
            ensure!(response.status().is_success(), "{}", response.status());
            let body = response.into_body().collect().await?.to_bytes();
            Ok(String::from_utf8_lossy(&body).into_owned())
        };
        tokio::time::timeout(timeout, attempt).await?
    }
}
