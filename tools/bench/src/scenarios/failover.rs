//! Lock failover: how long after a crashed holder's lease should have expired the next waiter acquires the lock.

use std::time::{Duration, Instant};

use anyhow::Result;
use baton_proto::etcdserverpb as pb;
use tokio::task::JoinSet;

use super::contender::{Contender, Endpoint, LeaseContender, Method};
use crate::grpc::Connection;
use crate::rpc::KEEP_ALIVE;
use crate::stats::Latencies;
use crate::target::Target;

/// The shortest TTL that etcd grants with its default election timeout.
const TTL: Duration = Duration::from_secs(2);
/// Renewals per TTL.
const RENEWALS: u32 = 3;

/// Stops renewing the leases of `count` lock holders. Each latency starts one TTL after the last renewal was *sent*.
pub async fn holder_crashes(
    target: &Target,
    method: Method,
    name: &str,
    count: usize,
) -> Result<Latencies> {
    let endpoints = Endpoint::open_many(target, count).await?;
    let count = u32::try_from(count)?;
    let mut crashes = JoinSet::new();
    for (index, endpoint) in (0..count).zip(endpoints.into_iter().cycle()) {
        // Staggered, so that the expiries do not all meet the same tick of the server.
        let delay = TTL / RENEWALS * index / count;
        crashes.spawn(crash(endpoint, method, format!("{name}/{index}"), delay));
    }
    let mut latencies = Latencies::default();
    while let Some(latency) = crashes.join_next().await {
        latencies.record(latency??);
    }
    Ok(latencies)
}

async fn crash(
    endpoint: Endpoint,
    method: Method,
    name: String,
    delay: Duration,
) -> Result<Duration> {
    let mut holder = LeaseContender::new(&endpoint, method.without_library(), &name, TTL).await?;
    holder.acquire().await?;
    let mut waiter = Contender::new(&endpoint, method, &name).await?;
    let waiting = async {
        waiter.acquire().await?;
        anyhow::Ok(Instant::now())
    };
    let holding = async {
        endpoint.wait_for_queue(&name, 2).await?;
        tokio::time::sleep(delay).await;
        renew(&endpoint.connection, holder.lease).await
    };
    let (acquired, renewed) = tokio::try_join!(waiting, holding)?;
    waiter.close().await?;
    Ok(acquired.saturating_duration_since(renewed + TTL))
}

/// Renews a lease as a session would for one TTL. Returns when the last renewal was sent.
async fn renew(connection: &Connection, id: i64) -> Result<Instant> {
    let request = pb::LeaseKeepAliveRequest { id };
    let mut sent = Instant::now();
    let stream = connection.stream(KEEP_ALIVE, &request).await?;
    stream.next::<pb::LeaseKeepAliveResponse>().await?;
    for _ in 1..RENEWALS {
        tokio::time::sleep(TTL / RENEWALS).await;
        sent = Instant::now();
        stream.send(&request).await?;
        stream.next::<pb::LeaseKeepAliveResponse>().await?;
    }
    Ok(sent)
}
