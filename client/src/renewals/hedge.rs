//! Hedged lease renewals: finds a member that responds while the keep-alive stream is silent.
//!
//! A short lease would expire before the stream times out. A shorter timeout is no remedy: it would
//! abandon a healthy member that only waits for an election, possibly for the hung leader. The
//! stream therefore stays open, and the client fails over only if a hedge gets its response first.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use super::responses::Responses;
use crate::BootInstant;
use crate::connection::{Connection, Raw};
use crate::core::Core;
use crate::endpoints::Endpoint;
use crate::retry::{self, Failure};
use crate::simulation::chance;

const DELAY_MIN: Duration = Duration::from_millis(100);
const DELAY_MAX: Duration = Duration::from_millis(1500);
/// Bounds the open hedges, and still lets a slow cluster respond.
const HEDGE_TIMEOUT: Duration = DELAY_MAX.saturating_mul(7);

/// A renewal that has succeeded on a new connection.
pub(super) struct Winner {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) connection: Connection,
    pub(super) sent: BootInstant,
    pub(super) response: pb::LeaseKeepAliveResponse,
}

/// The hedges since the last response of the stream.
pub(super) struct Hedges<'a> {
    core: &'a Core,
    /// Delay of the first hedge, for the shortest TTL since the stream was last idle.
    delay: Option<Duration>,
    /// Time from which the delay counts.
    since: Instant,
    started: usize,
    running: FuturesUnordered<BoxFuture<'a, Option<Winner>>>,
}

impl<'a> Hedges<'a> {
    pub(super) fn new(core: &'a Core) -> Self {
        Self {
            core,
            delay: None,
            since: Instant::now(),
            started: 0,
            running: FuturesUnordered::new(),
        }
    }

    /// Records a new renewal of a lease with this TTL.
    pub(super) fn arm(&mut self, ttl: Duration) {
        // The jitter spreads the handshakes of a member's clients.
        let delay = (ttl / 10).clamp(DELAY_MIN, DELAY_MAX * 2 / 3);
        let delay = delay + delay * (chance() % 512) as u32 / 1024;
        if self.delay.is_none() {
            self.since = Instant::now();
        }
        self.delay = Some(self.delay.map_or(delay, |other| other.min(delay)));
    }

    /// Whether a hedge will find a hung member.
    pub(super) fn is_armed(&self) -> bool {
        self.delay.is_some()
    }

    /// Cancels the hedges and restarts the delay.
    pub(super) fn restart(&mut self) {
        (self.since, self.started) = (Instant::now(), 0);
        self.running.clear();
    }

    /// Stops hedging until the next renewal.
    pub(super) fn disarm(&mut self) {
        self.restart();
        self.delay = None;
    }

    /// Starts a hedge after each delay, at the endpoints in turn, until one succeeds.
    /// `pending` returns a renewal that a caller still waits for. Cancel safe.
    pub(super) async fn winner(
        &mut self,
        pending: impl Fn() -> Option<pb::LeaseKeepAliveRequest>,
    ) -> Winner {
        while let Some(delay) = self.delay {
            // A load balancer may route a hedge to the hung member, so the second follows soon.
            // Then back off, because handshakes add to the load of a member that is merely slow.
            let delay = match self.started {
                0 => delay,
                started => (delay / 4).saturating_mul(1 << started.min(8)),
            };
            let due = self.since + delay.min(DELAY_MAX);
            match timeout_at(due, self.running.next()).await {
                Ok(Some(Some(winner))) => {
                    self.restart();
                    return winner;
                }
                Ok(Some(None)) => continue,
                Ok(None) => tokio::time::sleep_until(due).await,
                Err(_) => {}
            }
            match pending() {
                Some(request) => {
                    self.running
                        .push(hedge(self.core, self.started, request).boxed());
                    (self.since, self.started) = (Instant::now(), self.started + 1);
                }
                None => self.disarm(),
            }
        }
        std::future::pending().await
    }
}

/// Renews a lease at the first endpoint that accepts a connection. The connection is a new one,
/// because it may lead to another address of the name, or another member behind a load balancer.
async fn hedge(
    core: &Core,
    earlier_hedges: usize,
    request: pb::LeaseKeepAliveRequest,
) -> Option<Winner> {
    let mut endpoints = core.endpoints.failover_order();
    let first = earlier_hedges % endpoints.len();
    endpoints.rotate_left(first);
    for endpoint in endpoints {
        if let Ok(connection) = endpoint.second_connection(&core.lane).await {
            let sent = BootInstant::now();
            let renewal = renew(core, connection.clone(), request);
            let response = timeout(HEDGE_TIMEOUT, renewal).await;
            return Some(Winner {
                endpoint,
                connection,
                sent,
                response: response.ok()??,
            });
        }
    }
    None
}

async fn renew(
    core: &Core,
    connection: Connection,
    request: pb::LeaseKeepAliveRequest,
) -> Option<pb::LeaseKeepAliveResponse> {
    let token = core.token_for(&connection, core.options.attempt_timeout);
    let token = token.await.ok()?;
    let via = Raw {
        connection,
        token: token.clone(),
        // The silent member may be the leader, so wait for its successor.
        require_leader: false,
    };
    // The sender stays open, because a proxy may cancel a call whose request stream has ended.
    let (requests, receiver) = mpsc::unbounded_channel();
    let _ = requests.send(request);
    let response = Responses::open(core, via, receiver).next().await;
    if response
        .as_ref()
        .is_err_and(|status| retry::classify(status) == Failure::Unauthenticated)
    {
        core.token.rejected(token.as_ref());
    }
    response.ok()
}
