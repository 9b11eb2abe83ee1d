//! Helpers for tests that run real `batond` processes. The calls tolerate a stalled machine and unplanned elections.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::poll_again;
use tokio::time::Instant;
use tonic::{Code, Status};

pub type Result<T = ()> = anyhow::Result<T>;

/// Timeout for anything that must eventually happen.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Retries an idempotent call while the cluster is unavailable, for up to [`TIMEOUT`].
pub async fn retry<T>(
    call: impl AsyncFn() -> std::result::Result<tonic::Response<T>, Status>,
) -> std::result::Result<T, Status> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match call().await {
            Err(status) if status.code() == Code::Unavailable && Instant::now() < deadline => {
                poll_again().await;
            }
            outcome => return outcome.map(tonic::Response::into_inner),
        }
    }
}

/// Returns the current revision through a linearizable read.
pub async fn revision(client: &Client) -> Result<i64> {
    let request = pb::RangeRequest {
        key: "\0".into(),
        count_only: true,
        ..pb::RangeRequest::default()
    };
    let response = retry(async || client.kv().range(request.clone()).await).await?;
    Ok(response.header.unwrap_or_default().revision)
}

pub async fn status(client: &Client) -> Result<pb::StatusResponse> {
    Ok(retry(async || client.maintenance().status(pb::StatusRequest {}).await).await?)
}
