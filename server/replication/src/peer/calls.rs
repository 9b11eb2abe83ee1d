//! Request-response calls to peers, multiplexed over one stream per peer and purpose.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::peer::{Call, Frame, Hello, Purpose, Refused, Reply, call, frame, reply};
use batond_startup::Lineage;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::time::Instant;

use super::routes::Router;
use super::traffic::{HeartbeatStats, Link};
use super::{Accept, FRAMES_BUFFERED, PeerNet, PeerStream, send_paced};

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The request was never sent and had no effect.
    #[error("member {0:x} is unreachable: {1}")]
    Unreachable(u64, String),
    /// The stream broke before the reply, so the outcome is unknown.
    #[error("connection to member {0:x} lost")]
    Lost(u64),
    /// The peer rejected the request, which had no effect.
    #[error("peer rejected the request: {}", .0.detail)]
    Refused(Refused),
}

type ReplySender = oneshot::Sender<Result<reply::Answer, CallError>>;

struct PendingCall {
    question: call::Question,
    reply_tx: ReplySender,
}

/// The other members, and the streams to them.
///
/// Call streams are opened lazily and reopened after they break. A call to an unreachable peer fails immediately.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<Shared>,
}

struct Shared {
    member_id: u64,
    /// Runs the streams: all peer traffic stays on the runtime of the core.
    runtime: tokio::runtime::Handle,
    router: Router,
    callers: Mutex<BTreeMap<(u64, i32), mpsc::Sender<PendingCall>>>,
    heartbeat_stats: Mutex<BTreeMap<u64, HeartbeatStats>>,
    appends_sent: AtomicU64,
    appends_received: AtomicU64,
}

impl Peers {
    /// Creates the peer set of `member_id`. `start` must be unique to this run of the process. Must be called on the runtime
    /// that will carry the traffic.
    pub fn new(
        net: Arc<dyn PeerNet>,
        cluster_id: u64,
        member_id: u64,
        start: u64,
        election_timeout: Duration,
    ) -> Self {
        Self {
            shared: Arc::new(Shared {
                member_id,
                runtime: tokio::runtime::Handle::current(),
                router: Router::new(net, cluster_id, member_id, start, election_timeout),
                callers: Mutex::default(),
                heartbeat_stats: Mutex::default(),
                appends_sent: AtomicU64::new(0),
                appends_received: AtomicU64::new(0),
            }),
        }
    }

    /// Returns the network that carries the streams.
    pub fn net(&self) -> &dyn PeerNet {
        &*self.shared.router.net
    }

    /// Returns the lineage that new streams announce and are checked against.
    pub fn lineage(&self) -> &Mutex<Lineage> {
        &self.shared.router.lineage
    }

    /// Sets a member's peer URLs.
    pub fn set_urls(&self, member_id: u64, urls: Vec<String>) {
        self.shared.router.set_urls(member_id, urls);
    }

    /// Forgets a member that was removed from the cluster.
    pub fn forget(&self, member_id: u64) {
        self.shared.router.forget(member_id);
        let mut callers = self.shared.callers.lock();
        callers.retain(|(id, _), _| *id != member_id);
        self.shared.heartbeat_stats.lock().remove(&member_id);
    }

    /// Returns heartbeat statistics for each peer that was sent a heartbeat.
    pub fn heartbeat_stats(&self) -> BTreeMap<u64, HeartbeatStats> {
        self.shared.heartbeat_stats.lock().clone()
    }

    /// Returns the number of append requests sent and received.
    pub fn appends(&self) -> (u64, u64) {
        let Shared {
            appends_sent,
            appends_received,
            ..
        } = &*self.shared;
        (
            appends_sent.load(Ordering::Relaxed),
            appends_received.load(Ordering::Relaxed),
        )
    }

    /// Counts a sent append request.
    pub fn append_sent(&self) {
        self.shared.appends_sent.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a received append request.
    pub fn append_received(&self) {
        self.shared.appends_received.fetch_add(1, Ordering::Relaxed);
    }

    /// Subscribes to the members' peer URLs.
    pub fn members(&self) -> watch::Receiver<BTreeMap<u64, Vec<String>>> {
        self.shared.router.members()
    }

    /// Becomes true once this member is known to have left the cluster.
    pub fn removed(&self) -> watch::Receiver<bool> {
        self.shared.router.removed()
    }

    /// Subscribes to peer process exits. An exit may be reported more than once.
    pub fn ended(&self) -> broadcast::Receiver<u64> {
        self.shared.router.ended()
    }

    /// How long another member has been connected.
    pub fn connected_for(&self, member_id: u64) -> Option<Duration> {
        self.shared.router.connected_for(member_id)
    }

    /// Keeps an offer open to every peer, so that a peer can reach this member even if it cannot dial it. Streams opened
    /// over an offer go to `accept`. Never returns.
    pub async fn maintain_offers(self, accept: Accept) {
        self.shared.router.offer_to_all(&accept).await;
    }

    /// Opens a stream for one purpose.
    pub async fn open(&self, to: u64, purpose: Purpose) -> Result<PeerStream, CallError> {
        let opened = self.shared.router.open(to, purpose).await;
        opened.map_err(|e| CallError::Unreachable(to, e.to_string()))
    }

    /// Stores a peer's offer: a stream that the peer opened for this member to use.
    pub fn offered(&self, hello: &Hello, stream: PeerStream) {
        self.shared.router.offered(hello.from, hello.start, stream);
    }

    /// Relays a stream to its destination until either end closes.
    pub async fn relay(self, hello: Hello, near: PeerStream) {
        // Dropping the stream is enough to signal the failure to the caller.
        let Ok(far) = self.shared.router.open_relay_leg(hello).await else {
            return;
        };
        let kind = Some(frame::Kind::Hello(hello));
        if near.tx.send(Frame { kind }).await.is_err() {
            return;
        }
        tokio::select! {
            biased;
            () = forward_frames(near.rx, &far.tx) => {}
            () = forward_frames(far.rx, &near.tx) => {}
        }
    }

    /// Sends a request to `to` and waits for the reply. The caller must apply a timeout.
    pub async fn call(
        &self,
        to: u64,
        purpose: Purpose,
        question: call::Question,
    ) -> Result<reply::Answer, CallError> {
        let (reply_tx, reply) = oneshot::channel();
        let caller = self.caller(to, purpose);
        let question = PendingCall { question, reply_tx };
        if caller.send(question).await.is_err() {
            return Err(CallError::Unreachable(to, "stopping".into()));
        }
        reply.await.unwrap_or(Err(CallError::Lost(to)))
    }

    fn caller(&self, to: u64, purpose: Purpose) -> mpsc::Sender<PendingCall> {
        let mut callers = self.shared.callers.lock();
        let caller = callers.entry((to, purpose.into())).or_insert_with(|| {
            let (tx, rx) = mpsc::channel(FRAMES_BUFFERED);
            self.shared
                .runtime
                .spawn(run_calls(self.clone(), to, purpose, rx));
            tx
        });
        caller.clone()
    }
}

async fn forward_frames(mut from: BoxStream<'static, Frame>, to: &mpsc::Sender<Frame>) {
    while let Some(frame) = from.next().await {
        if send_paced(to, frame).await.is_err() {
            return;
        }
    }
}

/// Sends queued requests and routes the replies to their callers, over one stream at a time.
async fn run_calls(
    peers: Peers,
    to: u64,
    purpose: Purpose,
    mut requests: mpsc::Receiver<PendingCall>,
) {
    let mut next_id = 0_u64;
    let link = Link::between(peers.shared.member_id, to);
    // Only heartbeats measure the link: other calls wait for a disk or quorum, and open their streams on demand.
    let is_probe = purpose == Purpose::Heartbeats;
    let mut is_lost = false;
    while let Some(first) = requests.recv().await {
        let mut stream = match peers.open(to, purpose).await {
            Ok(stream) => stream,
            Err(error) => {
                link.failed();
                if is_probe {
                    peers
                        .shared
                        .heartbeat_stats
                        .lock()
                        .entry(to)
                        .or_default()
                        .failed += 1;
                }
                if is_probe && !is_lost {
                    is_lost = true;
                    tracing::warn!(member = format!("{to:x}"), %error, "peer is unreachable");
                }
                // Also fail the requests that queued up during the attempt, instead of redialing for each.
                let detail = error.to_string();
                let _ = first.reply_tx.send(Err(error));
                while let Ok(q) = requests.try_recv() {
                    let error = CallError::Unreachable(to, detail.clone());
                    let _ = q.reply_tx.send(Err(error));
                }
                continue;
            }
        };
        if is_probe {
            link.connected();
            if std::mem::take(&mut is_lost) {
                tracing::info!(member = format!("{to:x}"), "peer is reachable again");
            }
        }
        let mut waiting = BTreeMap::<u64, (ReplySender, Instant)>::new();
        let mut next = Some(first);
        loop {
            // Skip requests whose callers have stopped waiting.
            next = next.filter(|q| !q.reply_tx.is_closed());
            tokio::select! {
                biased;
                frame = stream.rx.next() => match frame {
                    Some(Frame { kind: Some(frame::Kind::Reply(Reply { id, answer })) }) => {
                        let Some((caller, sent_at)) = waiting.remove(&id) else { continue };
                        if is_probe {
                            link.record_round_trip(sent_at);
                            let stats = &mut peers.shared.heartbeat_stats.lock();
                            stats.entry(to).or_default().add(sent_at.elapsed());
                        }
                        let _ = caller.send(match answer {
                            Some(reply::Answer::Refused(refused)) => Err(CallError::Refused(refused)),
                            Some(answer) => Ok(answer),
                            None => Err(CallError::Lost(to)),
                        });
                    }
                    Some(_) => {}
                    None => break,
                },
                permit = stream.tx.reserve(), if next.is_some() => {
                    let Ok(permit) = permit else { break };
                    let Some(PendingCall { question, reply_tx }) = next.take() else { continue };
                    next_id += 1;
                    let call = Call {
                        id: next_id,
                        question: Some(question),
                    };
                    let kind = Some(frame::Kind::Call(call));
                    permit.send(Frame { kind });
                    waiting.insert(next_id, (reply_tx, Instant::now()));
                }
                question = requests.recv(), if next.is_none() => match question {
                    Some(q) => next = Some(q),
                    None => return,
                },
            }
        }
        if let Some(unsent) = next {
            let gone = "the stream closed".to_owned();
            let _ = unsent.reply_tx.send(Err(CallError::Unreachable(to, gone)));
        }
        if is_probe {
            link.disconnected();
        }
        // Dropping `waiting` reports the lost stream to every caller.
    }
}
