//! Holders that use the lock service, and renew their leases as etcd's Go client does.
//!
//! A client has one connection, one keepalive stream and one timer for all of its leases. Every 500 ms it sends a renewal for each
//! lease whose last response is older than a third of the TTL, so it repeats unanswered renewals. After a stream fails, it waits
//! 500 ms, connects to another member and renews all leases.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::Result;
use baton_proto::etcdserverpb as pb;
use tokio::time::MissedTickBehavior;

use super::{Client, TICK};
use crate::grpc::{Connection, Stream};
use crate::rpc::{self, KEEP_ALIVE};

/// Maximum number of unanswered renewals on a stream. They fit in the smallest flow control window.
const IN_FLIGHT_MAX: usize = 2000;

impl Client {
    /// Grants a lease.
    pub(super) async fn grant(&self, connection: &Connection) -> Result<i64> {
        let id = rpc::grant(connection, self.ttl).await?;
        self.state.lock().add_lease(id, Instant::now());
        Ok(id)
    }

    pub(super) async fn renew_on_stream(&self, connection: &Connection) -> Result<Infallible> {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut due = self.unrenewed_for(Duration::ZERO);
        let stream: Stream = loop {
            ticks.tick().await;
            if let Some(id) = due.pop() {
                let first = pb::LeaseKeepAliveRequest {
                    id,
                    ..Default::default()
                };
                break connection.stream(KEEP_ALIVE, &first).await?;
            }
            due = self.unrenewed_for(Duration::ZERO);
        };
        let mut in_flight = 1;
        loop {
            while in_flight < IN_FLIGHT_MAX
                && let Some(id) = due.pop()
            {
                stream
                    .send(&pb::LeaseKeepAliveRequest {
                        id,
                        ..Default::default()
                    })
                    .await?;
                in_flight += 1;
            }
            tokio::select! {
                biased;
                response = stream.next::<pb::LeaseKeepAliveResponse>() => {
                    let response = response?;
                    let renewed_at = (response.ttl > 0).then(Instant::now);
                    self.state.lock().record(response.id, renewed_at);
                    in_flight -= 1;
                }
                _ = ticks.tick(), if due.is_empty() => due = self.unrenewed_for(self.ttl / 3),
            }
        }
    }
}
