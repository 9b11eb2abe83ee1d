//! openraft's network layer: sends Raft RPCs as frames on peer streams.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::{self, Frame, Purpose, call, frame, reply};
use batond_base::memory;
use batond_storage::wal::WeakLog;
use futures_util::{FutureExt, Stream, StreamExt};
use metrics::counter;
use openraft::RPCTypes;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    RaftNetworkFactory,
};
use openraft::raft::{
    AppendError, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
};
use parking_lot::Mutex;
use tokio::sync::{RwLock, watch};
use tokio::time::Instant;

use super::snapshot::{self, SnapshotData};
use super::timers::Timers;
use super::types::{
    AppendRequest, AppendResult, LogId, PeerNode, TypeConfig, Vote, VoteRequest, VoteResponse,
    append_result, append_to_proto, vote, vote_request_to_proto, vote_response,
};
use crate::peer::{CallError, Direction, PeerStream, Peers, Transfer};

type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotData>;

/// Returns the maximum number of unacknowledged append messages per stream. Each may hold a megabyte.
fn appends_in_flight_max() -> usize {
    memory::scaled(64) as usize
}

/// Timeout for a member's next append acknowledgement. In-flight entries cannot be purged from the log, so the leader must not
/// wait forever for a hung disk. Slow disks and links stay below this limit.
const APPEND_TIMEOUT: Duration = Duration::from_secs(30);

/// Delay before replication retries an unreachable member.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Creates one [`Connection`] per member and purpose.
pub struct Network {
    pub member_id: u64,
    pub peers: Peers,
    /// Number of entries by which a member may fall further behind during replication. Beyond that, the log is purged regardless
    /// and the member gets a snapshot.
    pub lag_growth_max: u64,
    /// Read-locked while a snapshot is being sent to a member.
    pub sending: Arc<RwLock<()>>,
    /// Index up to which the [size limit](super::log_limit) purges the log.
    pub purge_index: watch::Receiver<u64>,
    pub log: WeakLog,
    pub timers: Arc<Timers>,
}

impl Network {
    fn connect(&self, target: u64, node: &PeerNode, appends: Appends) -> Connection {
        self.peers.set_urls(target, node.peer_urls.clone());
        let mut purge_index = self.purge_index.clone();
        purge_index.mark_unchanged();
        Connection {
            member_id: self.member_id,
            target,
            is_observer: node.is_observer,
            timers: Arc::clone(&self.timers),
            peers: self.peers.clone(),
            sending: self.sending.clone(),
            purge_index,
            log: self.log.clone(),
            appends,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, node: &PeerNode) -> Connection {
        let appends = Appends::Streamed {
            stream: Mutex::new(None),
            in_flight: 0,
            lag_growth_max: self.lag_growth_max,
            acknowledged: None,
            leaves_out: false,
        };
        self.connect(target, node, appends)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &PeerNode) -> Connection {
        self.connect(target, node, Appends::Unary)
    }
}

/// The transport for append messages.
enum Appends {
    /// Replication: one stream, reused across sessions as long as no response is outstanding.
    Streamed {
        /// Never locked. The mutex exists only because openraft requires `Sync` connections, and a stream is not `Sync`.
        stream: Mutex<Option<PeerStream>>,
        in_flight: usize,
        /// See [`Network::lag_growth_max`].
        lag_growth_max: u64,
        /// The last entry that the member acknowledged.
        acknowledged: Option<LogId>,
        /// See [`Session::leaves_out`].
        leaves_out: bool,
    },
    /// Heartbeats: unary calls, which never queue behind entries.
    Unary,
}

/// openraft's client for one member.
pub struct Connection {
    member_id: u64,
    target: u64,
    is_observer: bool,
    timers: Arc<Timers>,
    peers: Peers,
    sending: Arc<RwLock<()>>,
    purge_index: watch::Receiver<u64>,
    log: WeakLog,
    appends: Appends,
}

fn unreachable(error: impl ToString) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

fn broken(error: impl ToString) -> RPCError<TypeConfig> {
    RPCError::Network(NetworkError::from_string(error))
}

fn rpc_error(error: CallError) -> RPCError<TypeConfig> {
    match error {
        CallError::Unreachable(..) => unreachable(error),
        CallError::Lost(_) | CallError::Refused(_) => broken(error),
    }
}

fn unexpected() -> RPCError<TypeConfig> {
    broken("the peer sent an unexpected response type")
}

impl Connection {
    async fn call_peer(
        &self,
        question: call::Question,
        option: &RPCOption,
        action: RPCTypes,
    ) -> Result<reply::Answer, RPCError<TypeConfig>> {
        let call = self.peers.call(self.target, Purpose::Heartbeats, question);
        match tokio::time::timeout(option.hard_ttl(), call).await {
            Ok(reply) => reply.map_err(rpc_error),
            Err(_) => Err(RPCError::Timeout(Timeout {
                action,
                id: self.member_id,
                target: self.target,
                timeout: option.hard_ttl(),
            })),
        }
    }

    async fn heartbeat(
        &self,
        request: AppendRequest,
        option: &RPCOption,
    ) -> Result<AppendResult, RPCError<TypeConfig>> {
        // A heartbeat would keep the observer's clients from failing over, and its response cannot restore quorum.
        if self.is_observer && self.timers.has_lost_quorum() {
            return Err(unreachable("this leader has lost quorum"));
        }
        let question = call::Question::Append(append_to_proto(request));
        let reply = self
            .call_peer(question, option, RPCTypes::AppendEntries)
            .await;
        if reply.is_err() {
            counter!("etcd_server_heartbeat_send_failures_total").increment(1);
        }
        match reply? {
            reply::Answer::Append(response) => append_result(response).ok_or_else(unexpected),
            _ => Err(unexpected()),
        }
    }
}

/// One session of pipelined appends. Requests are sent as they arrive, and responses are yielded in order.
struct Session<'s, S> {
    stream: &'s mut Option<PeerStream>,
    in_flight: &'s mut usize,
    acknowledged: &'s mut Option<LogId>,
    /// Whether the member can omit the response to a request that only updates the commit index.
    leaves_out: &'s mut bool,
    input: Option<S>,
    /// Whether the member has acknowledged new entries in this session.
    made_progress: bool,
    /// When the wait for the next response began, if one is outstanding.
    awaited_since: Instant,
    lag_growth_max: u64,
    /// The last commit index sent to the member.
    committed: Option<u64>,
    /// Number of committed entries that the member lacked at its first acknowledgement.
    initial_lag: Option<u64>,
}

impl<S: Stream<Item = AppendRequest> + Send + Unpin> Session<'_, S> {
    async fn next(&mut self) -> Option<Result<AppendResult, RPCError<TypeConfig>>> {
        loop {
            let stream = self.stream.as_mut()?;
            let may_send = self.input.is_some() && *self.in_flight < appends_in_flight_max();
            if *self.in_flight == 0 && !may_send {
                return None;
            }
            let overdue = tokio::time::sleep_until(self.awaited_since + APPEND_TIMEOUT);
            let outcome = tokio::select! {
                biased;
                frame = stream.rx.next(), if *self.in_flight > 0 => frame,
                request = next_of(&mut self.input), if may_send => {
                    let Some(request) = request else {
                        self.input = None;
                        continue;
                    };
                    self.committed = request.leader_commit.map(|id| id.index);
                    let is_idle = *self.in_flight == 0;
                    let is_commit_only = request.entries.is_empty()
                        && (!is_idle || request.prev_log_id <= *self.acknowledged);
                    let unanswered = *self.leaves_out && is_commit_only;
                    if !unanswered {
                        *self.in_flight += 1;
                        if is_idle {
                            self.awaited_since = Instant::now();
                        }
                    }
                    let request = peer::AppendRequest {
                        unanswered,
                        ..append_to_proto(request)
                    };
                    let kind = Some(frame::Kind::Append(request));
                    match self.stream.as_ref()?.tx.send(Frame { kind }).await {
                        // openraft treats a session without any response as failed, and a real
                        // one would cost a message per commit. Repeating the member's last
                        // acknowledgement commits nothing. openraft counts it as contact, but only
                        // timers use that, never a read or a vote. It cannot keep a silent member
                        // alive: the next entry needs a real response.
                        Ok(()) if unanswered && is_idle && !self.made_progress => {
                            return Some(Ok(Ok(*self.acknowledged)));
                        }
                        Ok(()) => continue,
                        Err(_) => None,
                    }
                }
                () = overdue, if *self.in_flight > 0 => {
                    return Some(Err(broken("timed out waiting for the peer to acknowledge entries")));
                }
            };
            self.awaited_since = Instant::now();
            let result = match outcome {
                Some(Frame {
                    kind: Some(frame::Kind::Appended(response)),
                }) => {
                    *self.leaves_out = response.leaves_out;
                    append_result(response)
                }
                _ => None,
            };
            // Already 0 if sending a request that expects no response failed.
            *self.in_flight = self.in_flight.saturating_sub(1);
            if let Some(Ok(Some(last))) = &result {
                let lag = self.committed.map(|id| id.saturating_sub(last.index));
                self.initial_lag = self.initial_lag.or(lag);
                if lag
                    > self
                        .initial_lag
                        .map(|initial_lag| initial_lag + self.lag_growth_max)
                {
                    return Some(Err(broken("the peer is falling behind the Raft log")));
                }
            }
            // The member closes the stream after any response other than an acknowledgement.
            match result {
                Some(Ok(last)) => {
                    self.made_progress |= last > *self.acknowledged;
                    *self.acknowledged = last.max(*self.acknowledged);
                }
                _ => *self.stream = None,
            }
            // openraft assumes that a log never reverts. The member stops itself on the next heartbeat.
            if let Some(Err(AppendError::Conflict { log_id: at, .. })) = result
                && Some(at) <= *self.acknowledged
            {
                return Some(Err(broken(
                    "the peer has lost entries that it had acknowledged",
                )));
            }
            return Some(result.ok_or_else(|| broken("the append stream broke")));
        }
    }
}

/// Resolves at the next purge that includes an entry after `index`.
async fn purged_beyond(purges: &mut watch::Receiver<u64>, index: u64) {
    while purges.changed().await.is_ok() {
        if *purges.borrow() > index {
            return;
        }
    }
    std::future::pending().await
}

async fn next_of<S: Stream + Unpin>(input: &mut Option<S>) -> Option<S::Item> {
    match input {
        Some(input) => input.next().await,
        None => None,
    }
}

impl NetStreamAppend<TypeConfig> for Connection {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult, RPCError<TypeConfig>>>, RPCError<TypeConfig>>,
    >
    where
        S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
    {
        async move {
            if matches!(self.appends, Appends::Unary) {
                let this = &*self;
                let responses = input.then(move |request| {
                    let option = option.clone();
                    async move { this.heartbeat(request, &option).await }
                });
                return Ok(responses.boxed());
            }
            let Appends::Streamed {
                stream,
                in_flight,
                lag_growth_max,
                acknowledged,
                leaves_out,
            } = &mut self.appends
            else {
                return Err(unexpected());
            };
            let stream = stream.get_mut();
            // An interrupted session leaves stale responses on the stream.
            if *in_flight > 0 {
                *stream = None;
                *in_flight = 0;
            }
            if stream.is_none() {
                // openraft backs off at once only from an unreachable member.
                let opened = self.peers.open(self.target, Purpose::Append).await;
                *stream = Some(opened.map_err(unreachable)?);
                *leaves_out = false;
            }
            let peers = self.peers.clone();
            let input = input.inspect(move |_| peers.append_sent());
            let session = Session {
                stream,
                in_flight,
                acknowledged,
                leaves_out,
                input: Some(input),
                made_progress: false,
                awaited_since: Instant::now(),
                lag_growth_max: *lag_growth_max,
                committed: None,
                initial_lag: None,
            };
            // Boxed, because it moves with every request.
            let session = Box::new(session);
            let state = Some((session, &mut self.purge_index));
            let responses = futures_util::stream::unfold(state, |state| async {
                let (mut session, purges) = state?;
                let acknowledged = session.acknowledged.map_or(0, |id| id.index);
                let item = tokio::select! {
                    biased;
                    () = purged_beyond(purges, acknowledged) => Err(broken("the peer lags by more than the Raft log retains")),
                    item = session.next() => item?,
                };
                // openraft reads a closed session to its end, so an error must not repeat.
                let state = item.is_ok().then_some((session, purges));
                Some((item, state))
            });
            Ok(responses.boxed())
        }
        .boxed()
    }
}

impl NetVote<TypeConfig> for Connection {
    async fn vote(
        &mut self,
        rpc: VoteRequest,
        option: RPCOption,
    ) -> Result<VoteResponse, RPCError<TypeConfig>> {
        let question = call::Question::Vote(vote_request_to_proto(&rpc));
        match self.call_peer(question, &option, RPCTypes::Vote).await? {
            reply::Answer::Vote(response) => vote_response(&response).ok_or_else(unexpected),
            _ => Err(unexpected()),
        }
    }
}

impl NetTransferLeader<TypeConfig> for Connection {
    /// Unused: [`Raft::transfer_leadership`](super::Raft::transfer_leadership) contacts the target directly.
    async fn transfer_leader(
        &mut self,
        _req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        Err(unreachable(
            "leadership transfer through openraft is not supported",
        ))
    }
}

/// Returns the next frame after a snapshot. There is no timeout: the installation grows with the
/// state, the leader holds no view meanwhile, and a retry would only repeat the work.
async fn await_installation(stream: &mut PeerStream, member: &str) -> Option<Frame> {
    loop {
        match tokio::time::timeout(snapshot::STALL_TIMEOUT, stream.rx.next()).await {
            Ok(frame) => return frame,
            Err(_) => tracing::warn!(
                member,
                "the peer has not installed the database snapshot yet; check its disk"
            ),
        }
    }
}

impl NetSnapshot<TypeConfig> for Connection {
    type SnapshotData = SnapshotData;

    /// Enforces [`snapshot::STALL_TIMEOUT`] in place of the option's `soft_ttl`: any limit on the
    /// whole call would keep some large state from ever arriving.
    async fn full_snapshot(
        &mut self,
        leader: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let member = format!("{:x}", self.target);
        let send = async {
            let mut stream = self
                .peers
                .open(self.target, Purpose::Snapshot)
                .await
                .map_err(|e| io::Error::new(io::ErrorKind::NotConnected, e.to_string()))?;
            let _sending = self.sending.read().await;
            let purged = self.log.upgrade().and_then(|log| log.state().purged);
            if purged.map(|id| id.index) > snapshot.meta.last_log_id.map(|id| id.index) {
                let late = "the snapshot is stale: the log entries after it were purged while the peer was unreachable";
                return Err(io::Error::new(io::ErrorKind::NotConnected, late));
            }
            let transfer = Transfer::begin(Direction::Send, self.target);
            match snapshot::send(&stream.tx, leader, &snapshot).await {
                // A member that stops reading reports why.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
                Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                    tracing::warn!(member, %error, "cannot send database snapshot; retrying");
                    return Err(error);
                }
                sent => sent?,
            }
            // Release the view before waiting for the member: the store cannot reclaim space while a view is open.
            drop(snapshot);
            while let Some(frame) = await_installation(&mut stream, &member).await {
                if let Some(frame::Kind::SnapshotResult(result)) = frame.kind {
                    if let Some(v) = result.vote {
                        transfer.end();
                        tracing::info!(member, "sent database snapshot");
                        return Ok(SnapshotResponse::new(vote(&v)));
                    }
                    return Err(io::Error::other(result.error));
                }
            }
            Err(io::Error::other(
                "the snapshot stream closed before the peer sent a result",
            ))
        };
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => sent.map_err(|e: io::Error| match e.kind() {
                io::ErrorKind::NotConnected => StreamingError::Unreachable(Unreachable::from_string(e)),
                _ => StreamingError::Network(NetworkError::from_string(e)),
            }),
        }
    }
}

impl NetBackoff<TypeConfig> for Connection {
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(RETRY_INTERVAL)))
    }
}
