//! Multiplexes all lease renewals of a client on one keep-alive stream.
//!
//! A task opens the stream on demand and matches responses to the renewals of each lease in FIFO order. If the stream breaks
//! or times out, the task fails over and resends the pending renewals, which are idempotent.

mod hedge;
mod responses;
mod seen;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tonic::Status;

use self::hedge::{Hedges, Winner};
use self::responses::Responses;
pub use self::seen::Seen;
use crate::connection::Raw;
use crate::core::Core;
use crate::endpoints::Endpoint;
use crate::retry::{self, Failure};
use crate::{BootInstant, Error, Refusal};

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
    /// TTL of the lease, if the renewal is to be hedged.
    pub(crate) ttl: Option<Duration>,
    /// Set if the lease is a session.
    pub(crate) seen: Option<Arc<Seen>>,
    pub(crate) reply: oneshot::Sender<Reply>,
}

impl RenewalRequest {
    fn message(&self) -> pb::LeaseKeepAliveRequest {
        let seen = self.seen.as_deref();
        pb::LeaseKeepAliveRequest {
            id: self.id,
            seen_revision: seen.map_or(0, Seen::revision),
            cluster_incarnation: seen.map_or(0, |it| it.incarnation),
        }
    }
}

struct Pending {
    request: RenewalRequest,
    requested: BootInstant,
    sent: BootInstant,
    reauthentications: u32,
}

fn enqueue(pending: &mut VecDeque<Pending>, hedges: &mut Hedges<'_>, request: RenewalRequest) {
    if let Some(ttl) = request.ttl {
        hedges.arm(ttl);
    }
    let now = BootInstant::now();
    pending.push_back(Pending {
        request,
        requested: now,
        sent: now,
        reauthentications: 0,
    });
}

/// Returns the oldest hedged renewal that has not been canceled.
fn renewal_to_hedge(pending: &VecDeque<Pending>) -> Option<pb::LeaseKeepAliveRequest> {
    let mut requests = pending.iter().map(|pending| &pending.request);
    let request = requests.find(|it| it.ttl.is_some() && !it.reply.is_closed())?;
    Some(request.message())
}

/// Runs the renewal task until the last sender is dropped.
pub(crate) async fn serve(core: Arc<Core>, mut incoming: mpsc::UnboundedReceiver<RenewalRequest>) {
    let mut pending: VecDeque<Pending> = VecDeque::new();
    let mut hedges = Hedges::new(&core);
    loop {
        pending.retain(|pending| !pending.request.reply.is_closed());
        if pending.is_empty() {
            hedges.disarm();
            match incoming.recv().await {
                Some(request) => enqueue(&mut pending, &mut hedges, request),
                None => return,
            }
        }
        let Some(connected) = connect(&core, &mut incoming, &mut pending, &mut hedges).await else {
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
            let _ = requests.send(pending.request.message());
        }
        let mut responses = Responses::open(&core, via, receiver);
        let mut last_response = Instant::now();
        let mut is_overdue = false;
        let end = loop {
            let silence = match is_overdue {
                true => last_response + core.options.request_timeout,
                false => last_response + core.options.attempt_timeout,
            };
            tokio::select! {
                response = responses.next() => match response {
                    Ok(response) => {
                        (last_response, is_overdue) = (Instant::now(), false);
                        endpoint.record_response();
                        core.endpoints.prefer(&endpoint);
                        settle(&mut pending, &response);
                        if pending.is_empty() { hedges.disarm() } else { hedges.restart() }
                    }
                    Err(status) => break StreamEnd::Failed(status),
                },
                request = incoming.recv() => match request {
                    Some(request) => {
                        if pending.is_empty() {
                            last_response = Instant::now();
                        }
                        let message = request.message();
                        enqueue(&mut pending, &mut hedges, request);
                        let _ = requests.send(message);
                    }
                    None => return,
                },
                () = tokio::time::sleep_until(silence), if !pending.is_empty() => {
                    if is_overdue || !hedges.is_armed() {
                        break StreamEnd::TimedOut(None);
                    }
                    // No hedge has done better, so the cluster may only be slow.
                    is_overdue = true;
                    endpoint.record_delay(timeout_error(&endpoint, last_response));
                }
                winner = hedges.winner(|| renewal_to_hedge(&pending)) => break StreamEnd::TimedOut(Some(Box::new(winner))),
            }
        };
        match end {
            StreamEnd::TimedOut(winner) => {
                endpoint.timed_out(peer, timeout_error(&endpoint, last_response));
                if let Some(winner) = winner {
                    adopt(&core, &mut pending, *winner);
                }
            }
            StreamEnd::Failed(status) => match retry::classify(&status) {
                // Responses arrive in request order, so the rejection belongs to the oldest pending renewal.
                Failure::Refused => {
                    if let Some(refused) = pending.pop_front() {
                        let _ = refused
                            .request
                            .reply
                            .send(Err(Refusal::from(&status).into()));
                    }
                }
                Failure::Unauthenticated => {
                    // A hedge that is logging in holds the token's lock, and is not polled here.
                    hedges.restart();
                    core.token.rejected(token.as_ref());
                    if let Some(first) = pending.front_mut() {
                        first.reauthentications += 1;
                    }
                    let is_lost = |pending: &Pending| pending.reauthentications > 3;
                    if (pending.front().is_some_and(is_lost) || !core.token.is_wanted())
                        && let Some(refused) = pending.pop_front()
                    {
                        let _ = refused
                            .request
                            .reply
                            .send(Err(Refusal::from(&status).into()));
                    }
                }
                Failure::NotDone | Failure::Unknown | Failure::Failed => {
                    endpoint.failed(peer, format!("{}: {}", endpoint.address, status.message()));
                }
            },
        }
    }
}

fn timeout_error(endpoint: &Endpoint, last_response: Instant) -> String {
    let (address, waited) = (&endpoint.address, last_response.elapsed());
    format!("{address}: lease renewal timed out after {waited:.1?}")
}

enum StreamEnd {
    /// The stream was silent until its timeout, or until a hedge succeeded.
    TimedOut(Option<Box<Winner>>),
    Failed(Status),
}

type Connected = Result<(Arc<Endpoint>, Raw), Error>;

/// Waits for a connection while queueing new renewals. Returns `None` once all senders are dropped.
async fn connect(
    core: &Core,
    incoming: &mut mpsc::UnboundedReceiver<RenewalRequest>,
    pending: &mut VecDeque<Pending>,
    hedges: &mut Hedges<'_>,
) -> Option<Connected> {
    let connected = core.connected(true);
    tokio::pin!(connected);
    loop {
        tokio::select! {
            connected = &mut connected => return Some(connected),
            winner = hedges.winner(|| renewal_to_hedge(pending)) => {
                adopt(core, pending, winner);
                connected.set(core.connected(true));
            }
            request = incoming.recv() => {
                enqueue(pending, hedges, request?);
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
    if let Some(pending) = first.and_then(|index| pending.remove(index)) {
        reply(pending.request, pending.sent, response);
    }
}

/// Fails over to the connection of a hedge, and completes the renewals that the hedge covers.
/// Resending them instead could starve them on a slow cluster, where the next hedge may win again.
fn adopt(core: &Core, pending: &mut VecDeque<Pending>, winner: Winner) {
    core.endpoints
        .fail_over_to(&winner.endpoint, &core.lane, winner.connection);
    for renewal in std::mem::take(pending) {
        if renewal.request.id == winner.response.id && renewal.requested <= winner.sent {
            reply(renewal.request, winner.sent, &winner.response);
        } else {
            pending.push_back(renewal);
        }
    }
}

fn reply(request: RenewalRequest, sent: BootInstant, response: &pb::LeaseKeepAliveResponse) {
    if let (Some(seen), Some(header)) = (&request.seen, &response.header) {
        seen.raise(header.revision);
    }
    let seconds = u64::try_from(response.ttl).ok().filter(|ttl| *ttl > 0);
    let renewal = seconds
        .map(Duration::from_secs)
        .map(|ttl| Renewal { sent, ttl });
    let _ = request.reply.send(Ok(renewal));
}
