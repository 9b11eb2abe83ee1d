//! Multiplexes all lease renewals of a client on one keep-alive stream.
//!
//! A task opens the stream on demand and matches responses to the renewals of each lease in FIFO order. If the stream breaks
//! or times out, the task fails over and resends the pending renewals, which are idempotent.
//!
//! A short lease would expire before that timeout. If a lease is renewed again while its previous
//! renewal is still pending, the task therefore *hedges*: it also sends a renewal to another
//! endpoint, and fails over if that one responds first. A shorter timeout would instead abandon a
//! healthy member that is only waiting for an election.

use std::collections::{BTreeSet, VecDeque};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use futures_util::future::{Fuse, FusedFuture, FutureExt};
use http::HeaderValue;
use pb::lease_client::LeaseClient;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::connection::Raw;
use crate::core::Core;
use crate::endpoints::Endpoint;
use crate::retry::{self, Failure};
use crate::{BootInstant, Error, Refusal};

/// Delay of a hedge, so that renewals that merely coincide open no second connection.
const HEDGE_DELAY: Duration = Duration::from_millis(100);

/// A successful renewal of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Renewal {
    /// The time at which the request was *sent*. The server restarts the TTL later than this, so a deadline computed from
    /// `sent` passes before the lease expires on the server.
    pub sent: BootInstant,
    /// The time to live, counted from `sent`.
    pub ttl: Duration,
}

type Reply = Result<Option<Renewal>, Error>;

/// A renewal request and its reply channel.
pub(crate) struct RenewalRequest {
    pub(crate) id: i64,
    pub(crate) reply: oneshot::Sender<Reply>,
}

struct Pending {
    request: RenewalRequest,
    sent: BootInstant,
    reauthentications: u32,
}

impl Pending {
    fn new(request: RenewalRequest) -> Self {
        Self {
            request,
            sent: BootInstant::now(),
            reauthentications: 0,
        }
    }
}

/// Runs the renewal task until the last sender is dropped.
pub(crate) async fn serve(core: Arc<Core>, mut incoming: mpsc::UnboundedReceiver<RenewalRequest>) {
    let mut pending: VecDeque<Pending> = VecDeque::new();
    loop {
        pending.retain(|pending| !pending.request.reply.is_closed());
        if pending.is_empty() {
            match incoming.recv().await {
                Some(request) => pending.push_back(Pending::new(request)),
                None => return,
            }
        }
        let Some(connected) = connect(&core, &mut incoming, &mut pending).await else {
            return;
        };
        let (endpoint, via) = match connected {
            Ok(connected) => connected,
            Err(error) => {
                for pending in pending.drain(..) {
                    let _ = pending.request.reply.send(Err(error.clone()));
                }
                continue;
            }
        };
        let (token, peer) = (via.token.clone(), via.connection.peer);
        let (requests, receiver) = mpsc::unbounded_channel();
        for pending in &mut pending {
            pending.sent = BootInstant::now();
            let _ = requests.send(pb::LeaseKeepAliveRequest {
                id: pending.request.id,
            });
        }
        let mut responses = Responses::open(via, receiver);
        let mut hedging = pin!(Fuse::terminated());
        // Leases renewed since their last response. Searching `pending` would take quadratic time.
        let mut pending_ids: BTreeSet<i64> = pending.iter().map(|it| it.request.id).collect();
        let mut last_response = Instant::now();
        let end = loop {
            let silence = last_response + core.options.attempt_timeout;
            tokio::select! {
                response = responses.next() => match response {
                    Ok(response) => {
                        last_response = Instant::now();
                        hedging.set(Fuse::terminated());
                        endpoint.record_response();
                        core.endpoints.prefer(&endpoint);
                        pending_ids.remove(&response.id);
                        settle(&mut pending, &response);
                    }
                    Err(status) => break StreamEnd::Failed(status),
                },
                request = incoming.recv() => match request {
                    Some(request) => {
                        if pending.is_empty() {
                            last_response = Instant::now();
                        }
                        let id = request.id;
                        if !pending_ids.insert(id) && hedging.is_terminated() {
                            hedging.set(hedge(&core, &endpoint, token.clone(), id).fuse());
                        }
                        pending.push_back(Pending::new(request));
                        let _ = requests.send(pb::LeaseKeepAliveRequest { id });
                    }
                    None => return,
                },
                hedged = tokio::time::timeout_at(silence, &mut hedging), if !pending.is_empty() => match hedged {
                    Ok(Some((other, response))) => {
                        // The overdue renewal was sent before the hedge, so its deadline is safe.
                        settle(&mut pending, &response);
                        core.endpoints.prefer(&other);
                        break StreamEnd::TimedOut;
                    }
                    Ok(None) => {}
                    Err(_) => break StreamEnd::TimedOut,
                },
            }
        };
        match end {
            StreamEnd::TimedOut => {
                let waited = last_response.elapsed();
                endpoint.timed_out(
                    peer,
                    format!(
                        "{}: lease renewal timed out after {waited:.1?}",
                        endpoint.address
                    ),
                );
            }
            StreamEnd::Failed(status) => match retry::classify(&status) {
                // Responses arrive in request order, so the rejection belongs to the oldest pending renewal.
                Failure::Refused => {
                    if let Some(refused) = pending.pop_front() {
                        let _ = refused.request.reply.send(Err(Refusal::of(&status).into()));
                    }
                }
                Failure::Unauthenticated => {
                    core.token.rejected(token.as_ref()).await;
                    if let Some(first) = pending.front_mut() {
                        first.reauthentications += 1;
                    }
                    let is_lost = |pending: &Pending| pending.reauthentications > 3;
                    if (pending.front().is_some_and(is_lost) || !core.token.is_wanted())
                        && let Some(refused) = pending.pop_front()
                    {
                        let _ = refused.request.reply.send(Err(Refusal::of(&status).into()));
                    }
                }
                Failure::NotDone | Failure::Unknown | Failure::Failed => {
                    endpoint.failed(peer, format!("{}: {}", endpoint.address, status.message()));
                }
            },
        }
    }
}

/// Renews a lease at the endpoints other than `silent`, in turn, and returns the first response.
async fn hedge(
    core: &Core,
    silent: &Arc<Endpoint>,
    token: Option<HeaderValue>,
    id: i64,
) -> Option<(Arc<Endpoint>, pb::LeaseKeepAliveResponse)> {
    tokio::time::sleep(HEDGE_DELAY).await;
    for endpoint in core.endpoints.alternatives_to(silent) {
        let Ok(connection) = endpoint.connection().await else {
            continue;
        };
        let via = Raw {
            connection,
            token: token.clone(),
            // The silent member may be the leader, so wait for its successor.
            require_leader: false,
        };
        let (requests, receiver) = mpsc::unbounded_channel();
        let _ = requests.send(pb::LeaseKeepAliveRequest { id });
        if let Ok(response) = Responses::open(via, receiver).next().await {
            endpoint.record_response();
            return Some((endpoint, response));
        }
    }
    None
}

enum StreamEnd {
    TimedOut,
    Failed(Status),
}

type Connected = Result<(Arc<Endpoint>, Raw), Error>;

/// Waits for a connection while queueing new renewals. Returns `None` once all senders are dropped.
async fn connect(
    core: &Core,
    incoming: &mut mpsc::UnboundedReceiver<RenewalRequest>,
    pending: &mut VecDeque<Pending>,
) -> Option<Connected> {
    let connected = core.connected(true);
    tokio::pin!(connected);
    loop {
        tokio::select! {
            connected = &mut connected => return Some(connected),
            request = incoming.recv() => {
                pending.push_back(Pending::new(request?));
                // Prune canceled renewals so that they do not accumulate during an outage.
                if pending.len().is_power_of_two() {
                    pending.retain(|pending| !pending.request.reply.is_closed());
                }
            }
        }
    }
}

/// Completes the oldest pending renewal of the lease in `response`.
fn settle(pending: &mut VecDeque<Pending>, response: &pb::LeaseKeepAliveResponse) {
    let first = pending
        .iter()
        .position(|pending| pending.request.id == response.id);
    let Some(pending) = first.and_then(|index| pending.remove(index)) else {
        return;
    };
    let renewal = u64::try_from(response.ttl)
        .ok()
        .filter(|ttl| *ttl > 0)
        .map(|ttl| Renewal {
            sent: pending.sent,
            ttl: Duration::from_secs(ttl),
        });
    let _ = pending.request.reply.send(Ok(renewal));
}

type Opening =
    Pin<Box<dyn Future<Output = Result<Streaming<pb::LeaseKeepAliveResponse>, Status>> + Send>>;

/// A response stream that may still be opening. Some servers send their headers only with the first response.
enum Responses {
    Opening(Opening),
    Open(Box<Streaming<pb::LeaseKeepAliveResponse>>),
}

impl Responses {
    fn open(via: Raw, requests: mpsc::UnboundedReceiver<pb::LeaseKeepAliveRequest>) -> Self {
        Self::Opening(Box::pin(async move {
            let mut client = LeaseClient::new(via);
            let opening = client.lease_keep_alive(UnboundedReceiverStream::new(requests));
            Ok(opening.await?.into_inner())
        }))
    }

    /// Returns the next response. Cancel safe.
    async fn next(&mut self) -> Result<pb::LeaseKeepAliveResponse, Status> {
        loop {
            match self {
                Self::Opening(opening) => {
                    let stream = opening.await?;
                    *self = Self::Open(Box::new(stream));
                }
                Self::Open(stream) => {
                    let response = stream.message().await?;
                    return response.ok_or_else(|| Status::unavailable("the stream ended"));
                }
            }
        }
    }
}
