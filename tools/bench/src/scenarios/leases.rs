//! Lease keep-alive throughput.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use baton_proto::etcdserverpb as pb;

use super::requests::Concurrency;
use crate::generator::Generator;
use crate::grpc::Connection;
use crate::metric::Metrics;
use crate::rpc::{self, KEEP_ALIVE, LONG_TTL};
use crate::target::Target;

/// Measures closed-loop clients that each renew their own lease.
pub async fn renewals(
    target: &Target,
    concurrency: Concurrency,
    time: Duration,
) -> Result<Metrics> {
    let connections = Connection::open_many(&target.urls(), concurrency.connections).await?;
    let mut generator = Generator::new(target.pids())?;
    for connection in connections.iter().cycle().take(concurrency.clients) {
        let connection = connection.clone();
        generator.spawn(|recorder| async move {
            let id = rpc::grant(&connection, LONG_TTL).await?;
            let renew = pb::LeaseKeepAliveRequest {
                id,
                ..Default::default()
            };
            let mut sent = Instant::now();
            let stream = connection.stream(KEEP_ALIVE, &renew).await?;
            loop {
                let response: pb::LeaseKeepAliveResponse = stream.next().await?;
                let is_renewed = response.ttl >= LONG_TTL.as_secs().cast_signed();
                ensure!(response.id == id && is_renewed, "the lease was not found");
                recorder.complete(sent);
                if recorder.is_stopped() {
                    return rpc::revoke(&connection, id).await;
                }
                sent = Instant::now();
                stream.send(&renew).await?;
            }
        });
    }
    generator.measure(time).await
}
