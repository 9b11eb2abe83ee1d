//! Raft consensus. This is the only module that uses openraft.
//!
//! The rest of the server sees only [`Raft`]. Commands go in as bytes bound to a term, and committed entries come out at the apply
//! loop, which also responds to the proposer.

mod changes;
mod committed;
mod elections;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod log_limit;
mod log_store;
mod membership;
mod network;
mod reads;
mod snapshot;
mod state_machine;
#[cfg(test)]
mod storage_tests;
mod timers;
mod types;

pub use membership::ChangeMembersError;
pub use reads::ReadRequester;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::log;
use baton_proto::peer::{
    AppendRequest, AppendResponse, Call, Frame, Purpose, Reply, SnapshotResult, TransferRequest,
    TransferResponse, call, frame, reply,
};
use batond_base::core_thread::pausable;
use batond_startup::Position;
use batond_storage::apply::apply_loop::ApplyLoop;
use batond_storage::flusher::Flusher;
use batond_storage::wal::{Log, WeakLog};
use batond_storage::{Replacement, StateStore, out_of_space};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftDataMetrics;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest};
use openraft::{Config, Instant, ServerState, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use crate::peer::{CallError, PeerStream, Peers};
use log_store::{LogStore, Stored};
use network::Network;
use snapshot::{Received, Snapshot, SnapshotData};
use state_machine::StateMachine;
use timers::{RESPONSE_TIMEOUTS, Timers, TransferGuard};
use types::{
    EncodedCommand, FnResponder, PeerNode, Term, TypeConfig, VoteRequest, VoteResponse, append,
    append_result_to_proto, log_id, vote, vote_request, vote_response_to_proto, vote_to_proto,
};

/// Delay before a member with a full disk rejects a snapshot. The leader retries at once.
const FULL_DISK_DELAY: Duration = Duration::from_secs(5);

/// Raft timing and log retention settings.
#[derive(Clone, Debug)]
pub struct RaftOptions {
    /// Interval between the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// Approximate time without a heartbeat after which a follower campaigns.
    pub election_timeout: Duration,
    /// Number of entries between snapshots.
    pub snapshot_count: u64,
    /// Number of entries retained before a snapshot, so that slightly lagging members can catch up from the log.
    pub catchup_entries: u64,
    /// Whether more entries are retained while replaying them is cheaper than a snapshot.
    pub retains_by_size: bool,
    /// The storage quota. A small one also makes the log smaller.
    pub quota_bytes: Option<u64>,
    /// This member votes for no log below this position, not even for its own.
    pub floor: Position,
    /// Seed for all randomness.
    pub seed: u64,
}

/// A point-in-time view of the local Raft state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct View {
    /// The current term.
    pub term: u64,
    /// Whether this member is the leader of `term`.
    pub leads: bool,
    /// The leader of `term`, or 0 if unknown.
    pub leader: u64,
    /// Whether this member is a candidate in `term`.
    pub campaigns: bool,
    /// Whether this member is a learner that awaits promotion. An observer is not.
    pub is_learner: bool,
    /// Whether autopilot admitted this member.
    pub is_auto_promoted: bool,
    /// The commit index known to this member.
    pub committed: u64,
    /// Time since a quorum last acknowledged this leader, or `None` on a non-leader.
    pub since_quorum_ack: Option<Duration>,
    /// Whether Raft has stopped on a fatal error.
    pub failed: bool,
}

/// Why a leadership transfer failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TransferFailure {
    /// The target cannot take over. This member remains the leader.
    #[error("{0}")]
    Refused(String),
    /// The target was asked to campaign but did not respond. It may still campaign.
    #[error("{0}")]
    NoResponse(String),
}

/// The current leader, as this member sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The current term.
    pub term: u64,
    /// The leader of `term`, or 0 if it is unknown or has been silent for an election timeout.
    pub leader: u64,
    /// When this leadership state began.
    pub since: tokio::time::Instant,
}

/// The outcome of a proposal on the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proposed {
    /// The entry was committed and applied.
    Applied,
    /// The proposal was never appended to the log.
    Refused,
    /// The entry was truncated from this log. If another leader still commits it, the apply loop sees it.
    Discarded,
}

/// Handle to the local Raft node.
#[derive(Clone)]
pub(crate) struct Raft {
    inner: openraft::Raft<TypeConfig, StateMachine>,
    member_id: u64,
    heartbeat_interval: Duration,
    timers: Arc<Timers>,
    floor: Position,
    seed: u64,
    apply_loop: Arc<ApplyLoop>,
    log: WeakLog,
    stored: Stored,
    changes: changes::Changes,
    /// See [`log_limit`].
    span_ends: watch::Receiver<u64>,
    span_bytes_min: u64,
    purges: watch::Sender<u64>,
    retention: Option<log_limit::Retention>,
    fatal: Arc<dyn Fn(String) + Send + Sync>,
    on_stale: Arc<dyn Fn(String) + Send + Sync>,
}

fn config(options: &RaftOptions) -> io::Result<Config> {
    let millis = |d: Duration| u64::try_from(d.as_millis()).unwrap_or(u64::MAX);
    let heartbeat = millis(options.heartbeat_interval);
    let response_timeout = millis(options.election_timeout) * u64::from(RESPONSE_TIMEOUTS);
    Config {
        cluster_name: "baton".into(),
        // `Timers` schedules heartbeats and elections, so these settings only bound the responses to heartbeats and votes.
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: response_timeout,
        election_timeout_min: 2 * response_timeout,
        election_timeout_max: 2 * response_timeout + 1,
        // Skip the heartbeat to a member that has just acknowledged entries.
        heartbeat_min_interval: Some(heartbeat / 2),
        max_payload_entries: 1024,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(options.snapshot_count.max(1)),
        max_in_snapshot_log_to_keep: match options.retains_by_size {
            true => log_limit::CATCHUP_ENTRIES_MAX,
            false => options.catchup_entries,
        },
        purge_batch_size: (options.snapshot_count / 10).clamp(1, 4096),
        // Each commit takes a slot until it is applied, and Raft stops while the channel is full. Slots are allocated on demand.
        state_machine_channel_size: Some(1 << 24),
        // Unsafe shortcuts.
        enable_leader_restore: Some(false),
        allow_log_reversion: None,
        ..Config::default()
    }
    .validate()
    .map_err(|e| io::Error::new(io::ErrorKind::InvalidInput, e))
}

/// An `async fn` is compiled in the crate that awaits it. The box keeps openraft in this one.
fn start_openraft(
    member_id: u64,
    config: Arc<Config>,
    network: Network,
    log_store: LogStore,
    state_machine: StateMachine,
) -> BoxFuture<'static, io::Result<openraft::Raft<TypeConfig, StateMachine>>> {
    let started = openraft::Raft::new(member_id, config, network, log_store, state_machine);
    started.map_err(io::Error::other).boxed()
}

impl Raft {
    /// Starts Raft on `log` and feeds committed entries to `apply_loop`. Calls `fatal` with the reason if the member must stop,
    /// or `on_stale` if it must also never vote again.
    ///
    /// # Errors
    /// The log and the applied state are inconsistent.
    pub async fn start(
        member_id: u64,
        options: RaftOptions,
        log: Log,
        apply_loop: Arc<ApplyLoop>,
        peers: Peers,
        fatal: Arc<dyn Fn(String) + Send + Sync>,
        on_stale: Arc<dyn Fn(String) + Send + Sync>,
    ) -> io::Result<Self> {
        let config = Arc::new(config(&options)?);
        // The log is purged up to the snapshot, so the store must be durable. A killed process may have left it unsynced.
        apply_loop.store.sync()?;
        let mut log_store = LogStore::new(log.clone());
        let stored = log_store.stored.clone();
        stored.advance(apply_loop.applied.borrow().map(log_id));
        let heartbeat_interval = options.heartbeat_interval;
        let timers = Arc::new(Timers::new(heartbeat_interval, options.election_timeout));
        let sending = Arc::default();
        let (spans, span_ends) = log_limit::Spans::new(options.quota_bytes);
        let span_bytes_min = spans.bytes_min;
        let (purges, purge_index) = watch::channel(0);
        let (snapshots, taken) = watch::channel(log_limit::Taken::default());
        let retention = options.retains_by_size.then_some(log_limit::Retention {
            entries_min: options.catchup_entries,
            taken,
        });
        let state_machine = StateMachine {
            snapshots,
            log: log_store.clone(),
            apply_loop: Arc::clone(&apply_loop),
            sending: Arc::clone(&sending),
            postponed_since: None,
            spans,
            fatal: Arc::clone(&fatal),
        };
        let network = Network {
            member_id,
            peers,
            lag_growth_max: 10 * options.snapshot_count,
            sending,
            purge_index,
            log: log.downgrade(),
            timers: Arc::clone(&timers),
        };
        let seed = options.seed;
        // openraft would apply the committed entries before it starts. It learns the commit index
        // from the leader's next append, or from `restore_commit_index` before a snapshot.
        if !apply_loop.state.loaded().has(0) {
            log_store.hide_committed();
        }
        let start = start_openraft(member_id, config, network, log_store, state_machine);
        let inner = seeded(seed, start).await?;
        Ok(Self {
            changes: changes::follow(inner.server_metrics()),
            inner,
            member_id,
            heartbeat_interval,
            timers,
            floor: options.floor,
            seed,
            apply_loop,
            log: log.downgrade(),
            stored,
            span_ends,
            span_bytes_min,
            purges,
            retention,
            fatal,
            on_stale,
        })
    }

    /// Runs the timers and bounds the size of the log, until Raft shuts down.
    pub async fn run(self, peers: Peers) {
        let limit_log = async {
            self.apply_loop.state.loaded().until_keys().await;
            let state_bytes = pausable(async { self.apply_loop.state.read().size_bytes() }).await;
            // openraft's first snapshot includes the entries that it replayed at the start. They
            // must be durable in the state store before the log is purged up to that snapshot.
            let applied = *self.apply_loop.applied.borrow();
            if self.apply_loop.flusher.snapshot().await.is_err() {
                return;
            }
            self.stored.advance(applied.map(log_id));
            let span = log_limit::span_bytes(self.span_bytes_min, state_bytes);
            let ends = self.span_ends.clone();
            tokio::select! {
                biased;
                () = log_limit::run(&self.inner, ends, &self.purges, &self.log, span) => {}
                () = log_limit::retain(&self.inner, &self.log, self.retention.clone()) => {}
            }
        };
        tokio::select! {
            biased;
            () = self.clone().run_timers(peers) => {}
            () = limit_log => {}
        }
    }

    /// Reports a fatal error, which stops this member.
    pub fn fail(&self, why: String) {
        (self.fatal)(why);
    }

    /// Reports that this member has lost entries or votes, which stops it and bars its ID.
    pub fn fail_as_stale(&self, finding: String) {
        (self.on_stale)(finding);
    }

    /// Returns the seed for all randomness.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Bootstraps a new cluster with `members`. Every initial member may call this, because they all write the same entry.
    ///
    /// # Errors
    /// Raft has shut down.
    pub async fn initialize(&self, members: BTreeMap<u64, Vec<String>>) -> io::Result<()> {
        let nodes: BTreeMap<u64, PeerNode> = members
            .into_iter()
            .map(|(id, peer_urls)| {
                (
                    id,
                    PeerNode {
                        peer_urls,
                        ..PeerNode::default()
                    },
                )
            })
            .collect();
        if self
            .inner
            .is_initialized()
            .await
            .map_err(io::Error::other)?
        {
            return Ok(());
        }
        match seeded(self.seed ^ 1, self.inner.initialize(nodes)).await {
            Ok(()) => Ok(()),
            // Another member was first, and its entry has already arrived.
            Err(openraft::errors::RaftError::APIError(
                openraft::errors::InitializeError::NotAllowed(_),
            )) => Ok(()),
            Err(e) => Err(io::Error::other(e)),
        }
    }

    /// Appends a command if this member is the leader of `term`, and calls `done` once with the outcome.
    ///
    /// # Errors
    /// Raft has shut down. The command was not appended.
    pub async fn propose(
        &self,
        command: Bytes,
        term: u64,
        done: impl FnOnce(Proposed) + Send + 'static,
    ) -> io::Result<()> {
        use openraft::errors::ClientWriteError;
        if self.timers.refuses_proposals() {
            done(Proposed::Refused);
            return Ok(());
        }
        let complete = Box::new(|result: types::ClientWriteResult| {
            done(match result {
                Ok(_) => Proposed::Applied,
                Err(ClientWriteError::ForwardToLeader(_)) => Proposed::Refused,
                Err(_) => Proposed::Discarded,
            });
        });
        let responder = FnResponder {
            complete,
            committed: None,
        };
        self.write(command, term, responder).await
    }

    async fn write(
        &self,
        command: Bytes,
        term: u64,
        responder: FnResponder<types::ClientWriteResult>,
    ) -> io::Result<()> {
        self.inner
            .write(EncodedCommand(command))
            .with_leader(types::LogId::new_term_index(Term(term), 0).leader_id)
            .responder(responder)
            .await
            .map_err(io::Error::other)
    }

    /// Returns the index of the last log entry, including all proposals made before the call. Returns `None` if this member is
    /// not the leader of `term`.
    pub async fn last_proposed(&self, term: u64) -> Option<u64> {
        let last = self.inner.with_raft_state(move |state| {
            let vote = state.vote_ref();
            let leads = state.server_state == ServerState::Leader && vote.leader_id.term.0 == term;
            state.log_ids.last().filter(|_| leads).map(|id| id.index)
        });
        last.await.ok()?
    }

    /// Waits until the log of `to` is known to match this leader's up to `index`.
    async fn matched(&self, to: u64, index: Option<u64>) {
        let mut data = self.inner.data_metrics();
        let is_matched = |data: &RaftDataMetrics<TypeConfig>| {
            let matched = data.replication.as_ref().and_then(|r| *r.get(&to)?);
            matched.map(|id| id.index) >= index
        };
        while !is_matched(&data.borrow_watched()) {
            if data.changed().await.is_err() {
                return;
            }
        }
    }

    /// Whether this member leads, and the voter `id` has not responded in this term.
    fn awaits_first_response(&self, id: u64) -> bool {
        let metrics = self.inner.metrics();
        let m = metrics.borrow_watched();
        let response = m.heartbeat.as_ref().and_then(|heard| heard.get(&id));
        matches!(response, Some(None)) && m.membership_config.voter_ids().any(|voter| voter == id)
    }

    /// Asks `to` to campaign once it has caught up with this leader's log. This leader rejects proposals until the guard is
    /// dropped. [`view`](Self::view) shows whether another member took over; if none did, this member remains the leader.
    ///
    /// # Errors
    /// `to` does not catch up within an election timeout, does not respond, or refuses.
    pub async fn transfer_leadership(
        &self,
        peers: &Peers,
        to: u64,
    ) -> Result<TransferGuard<'_>, TransferFailure> {
        let refused = |why: &str| TransferFailure::Refused(why.to_owned());
        let timeout = self.timers.election_timeout();
        // A new leader has not heard from its followers yet. The wait for the target's log shows whether the target is alive.
        if !self.awaits_first_response(to) && !self.voters_matched(timeout).contains_key(&to) {
            return Err(refused("the target is not responding"));
        }
        let behind = |_| refused("the target's log is behind and did not catch up in time");
        let term = self.view().term;
        // Keep accepting proposals until the target has nearly caught up.
        let last = self.last_proposed(term).await;
        let nearly = tokio::time::timeout(timeout, self.matched(to, last));
        nearly.await.map_err(behind)?;
        let guard = self.timers.begin_transfer();
        let caught_up = async {
            let mut last = None;
            loop {
                // Proposals that were admitted before the guard may still reach the log.
                let before = std::mem::replace(&mut last, self.last_proposed(term).await);
                if last == before || last.is_none() {
                    return;
                }
                self.matched(to, last).await;
            }
        };
        let caught_up = tokio::time::timeout(timeout, caught_up);
        caught_up.await.map_err(behind)?;
        let vote = self.inner.metrics().borrow_watched().vote;
        let question = call::Question::Transfer(TransferRequest {
            from_leader: Some(vote_to_proto(&vote)),
            to,
            last_log_id: self.last_log_id().map(types::log_id_to_proto),
        });
        let pending = peers.call(to, Purpose::Heartbeats, question);
        match tokio::time::timeout(timeout, pending).await {
            Ok(Ok(reply::Answer::Transfer(response))) if response.refused.is_empty() => Ok(guard),
            Ok(Ok(reply::Answer::Transfer(response))) => {
                Err(TransferFailure::Refused(response.refused))
            }
            Ok(Ok(_)) => Err(refused("the target sent an unexpected response type")),
            Ok(Err(lost @ CallError::Lost(_))) => {
                Err(TransferFailure::NoResponse(lost.to_string()))
            }
            Ok(Err(error)) => Err(refused(&error.to_string())),
            Err(_) => Err(TransferFailure::NoResponse(
                "the target is not responding".to_owned(),
            )),
        }
    }

    /// Returns the term of [`view`](Self::view), without the cost of its other fields.
    pub fn reported_term(&self) -> u64 {
        let metrics = self.inner.metrics();
        metrics.borrow_watched().current_term.0
    }

    /// Returns the current Raft state.
    pub fn view(&self) -> View {
        let metrics = self.inner.metrics();
        let m = metrics.borrow_watched();
        let leads = m.state == ServerState::Leader;
        let leader = m.current_leader.unwrap_or(0);
        let voters = m.membership_config.membership().get_joint_config();
        let alone = matches!(&voters[..], [all] if all.len() == 1);
        let node = m.membership_config.membership().get_node(&m.id);
        View {
            term: m.current_term.0,
            leads,
            leader,
            campaigns: m.state == ServerState::Candidate,
            is_learner: m.state == ServerState::Learner && node.is_some_and(|it| !it.is_observer),
            is_auto_promoted: node.is_some_and(|it| it.is_auto_promoted),
            committed: m
                .cluster_committed
                .or(m.local_committed)
                .map_or(0, |id| id.index),
            since_quorum_ack: match &m.last_quorum_acked {
                _ if alone => Some(Duration::ZERO),
                Some(at) if leads => Some(at.elapsed()),
                _ => None,
            },
            failed: m.running_state.is_err(),
        }
    }

    /// Returns the match index of each other voter that responded within `recently`, and the time since. Empty on a non-leader.
    pub fn voters_matched(&self, recently: Duration) -> BTreeMap<u64, (u64, Duration)> {
        let metrics = self.inner.metrics();
        let m = metrics.borrow_watched();
        let (Some(replication), Some(heard)) = (&m.replication, &m.heartbeat) else {
            return BTreeMap::new();
        };
        m.membership_config
            .voter_ids()
            .filter(|id| *id != m.id)
            .filter_map(|id| {
                let silence = heard.get(&id)?.as_ref()?.elapsed();
                let matched = replication.get(&id)?.as_ref().map_or(0, |id| id.index);
                (silence < recently).then_some((id, (matched, silence)))
            })
            .collect()
    }

    /// Returns the IDs of the voting members.
    pub fn voters(&self) -> Vec<u64> {
        let metrics = self.inner.metrics();
        let m = metrics.borrow_watched();
        m.membership_config.voter_ids().collect()
    }

    /// Calls `changed` whenever the leader, the term or the membership may have changed, until Raft shuts down.
    pub async fn on_change(&self, mut changed: impl FnMut()) {
        let mut changes = self.changes.clone();
        while changes.changed().await.is_ok() {
            changed();
        }
    }

    /// Waits until everything this member had applied before it stopped is known to be committed.
    pub async fn recovered(&self) {
        let _ = self.inner.wait_for_recovery(None).await;
    }

    /// Shuts Raft down after in-flight appends have finished.
    pub async fn shutdown(&self) {
        let _ = self.inner.shutdown().await;
    }

    /// Returns the time since the last message from a leader.
    pub fn silence(&self) -> Duration {
        self.timers.silence()
    }

    /// Returns the latest term whose leader was heard from, and the time of its last message.
    pub fn leader_contact(&self) -> (u64, tokio::time::Instant) {
        self.timers.leader_contact()
    }

    /// On the leader, returns when a quorum last acknowledged it.
    pub fn quorum_acked_at(&self, view: &View) -> tokio::time::Instant {
        self.timers.quorum_acked_at(view)
    }

    /// Whether this member does not lead, and a leader's heartbeats are overdue.
    fn is_leader_silent(&self) -> bool {
        self.timers.is_heartbeat_overdue() && !self.view().leads
    }

    /// Handles a peer's Raft RPC. Returns `None` for any other call.
    pub async fn handle_rpc(&self, call: &Call) -> Option<Reply> {
        let reply = match call.question.as_ref()? {
            call::Question::Vote(request) => {
                let response = self.vote(vote_request(request)?, request.leadership_transfer);
                let response = seeded(self.seed ^ call.id, response);
                reply::Answer::Vote(vote_response_to_proto(&response.await?))
            }
            call::Question::PreVote(request) => {
                let response = self.handle_pre_vote(&vote_request(request)?);
                let mut response = vote_response_to_proto(&response);
                response.is_leader_silent = self.is_leader_silent();
                reply::Answer::Vote(response)
            }
            call::Question::Append(request) => {
                reply::Answer::Append(self.handle_heartbeat(request.clone()).await?)
            }
            call::Question::Transfer(request) => {
                reply::Answer::Transfer(self.handle_transfer(request).await)
            }
            _ => return None,
        };
        Some(Reply {
            id: call.id,
            answer: Some(reply),
        })
    }

    /// Handles a vote request. Rejects it while a leader is alive, unless that leader initiated the election as a transfer.
    async fn vote(&self, request: VoteRequest, is_transfer: bool) -> Option<VoteResponse> {
        let has_leader = !is_transfer && self.timers.has_leader(&self.view());
        if has_leader || self.is_below_floor(request.last_log_id) {
            return Some(self.vote_reply(false));
        }
        if !self.wins_tie(&request) {
            self.timers.record_rival(request.vote.leader_id.term.0);
        }
        let started = tokio::time::Instant::now();
        let response = self.vote_despite_lease(request).await?;
        if response.vote_granted {
            self.timers.record_vote(started.elapsed());
        }
        Some(response)
    }

    /// Passes a vote request to openraft, whose leader lease must not overrule [`Timers`]. openraft
    /// ignores the lease for a transfer from the leader that this member follows.
    async fn vote_despite_lease(&self, mut request: VoteRequest) -> Option<VoteResponse> {
        let followed = self.inner.with_raft_state(|state| *state.vote_ref());
        request.leadership_transfer_from = Some(followed.await.ok()?);
        self.inner.vote(request).await.ok()
    }

    /// Handles a pre-vote request.
    fn handle_pre_vote(&self, request: &VoteRequest) -> VoteResponse {
        let (from, term) = (
            request.vote.leader_id.voted_for,
            request.vote.leader_id.term.0,
        );
        let is_up_to_date = request.last_log_id >= self.last_log_id();
        let wins_tie = self.wins_tie(request);
        let timers = &self.timers;
        if !is_up_to_date {
            timers.record_outdated_candidate(term);
        }
        let is_eligible = is_up_to_date && !self.is_below_floor(request.last_log_id);
        self.vote_reply(is_eligible && timers.grants_pre_vote(&self.view(), from, term, wins_tie))
    }

    /// Whether a log that ends with `last` may lack entries that this member has acknowledged.
    fn is_below_floor(&self, last: Option<types::LogId>) -> bool {
        let last = last.map(types::log_id_to_proto).unwrap_or_default();
        Position::from(last) < self.floor
    }

    /// Returns the ID of the last log entry, which may not be durable yet. An empty log has 0.
    pub fn last_entry(&self) -> log::LogId {
        self.last_log_id()
            .map(types::log_id_to_proto)
            .unwrap_or_default()
    }

    /// Whether the candidate of `request` takes precedence over this member, if both campaign at once.
    fn wins_tie(&self, request: &VoteRequest) -> bool {
        (request.last_log_id, request.vote.leader_id.voted_for)
            > (self.last_log_id(), self.member_id)
    }

    fn vote_reply(&self, granted: bool) -> VoteResponse {
        let vote = self.inner.metrics().borrow_watched().vote;
        VoteResponse::new(vote, self.last_log_id(), granted)
    }

    /// Handles a heartbeat. Its `prev_log_id` is the last entry that this member acknowledged to the leader.
    /// The response therefore does not wait for later entries to become durable.
    async fn handle_heartbeat(&self, request: AppendRequest) -> Option<AppendResponse> {
        let request = append(request)?;
        self.timers
            .record_leader_contact(request.vote.leader_id.term.0);
        let result = self.inner.append_entries(request).await.ok()?;
        if let Err(AppendError::Conflict { log_id, .. }) = result {
            let index = log_id.index;
            self.fail_as_stale(format!(
                "the Raft log has lost entry {index}, which this member had acknowledged: the disk lost fsynced data, or \
                 the data directory was replaced with an older copy. This member must not rejoin under its current ID"
            ));
            return None;
        }
        Some(append_result_to_proto(&result))
    }

    async fn handle_transfer(&self, request: &TransferRequest) -> TransferResponse {
        let refused = |why: &str| TransferResponse {
            refused: why.to_owned(),
        };
        let Some(from) = &request.from_leader else {
            return refused("the transfer request does not name the current leader");
        };
        let request =
            TransferLeaderRequest::new(vote(from), request.to, request.last_log_id.map(log_id));
        // The leader waits no longer than an election timeout.
        let taken = self.inner.handle_transfer_leader(request);
        match tokio::time::timeout(self.timers.election_timeout(), taken).await {
            Ok(Ok(Ok(()))) => TransferResponse::default(),
            Ok(Ok(Err(e))) => refused(&format!("{e:?}")),
            Ok(Err(e)) => refused(&e.to_string()),
            Err(_) => {
                refused("the target timed out handling the transfer; its disk may be too slow")
            }
        }
    }

    /// Serves a leader's append stream until it ends or a request is rejected.
    pub async fn append_stream(
        &self,
        rx: impl Stream<Item = Frame> + Send + 'static,
        tx: mpsc::Sender<Frame>,
    ) {
        let timers = Arc::clone(&self.timers);
        // The `skipped_replies` flags of the pending requests. openraft responds in request order.
        let skipped_replies = Arc::new(Mutex::new(VecDeque::new()));
        let pending = Arc::clone(&skipped_replies);
        let requests = tokio_stream::StreamExt::map_while(rx, move |frame| match frame.kind {
            Some(frame::Kind::Append(request)) => {
                let skips_reply = request.unanswered;
                let request = append(request)?;
                pending.lock().push_back(skips_reply);
                timers.record_leader_contact(request.vote.leader_id.term.0);
                Some(request)
            }
            _ => None,
        });
        let results = self.inner.stream_append(requests);
        let mut results = std::pin::pin!(results);
        while let Some(Ok(result)) = results.next().await {
            let accepted = result.is_ok();
            let skips_reply = skipped_replies.lock().pop_front();
            if accepted && skips_reply == Some(true) {
                continue;
            }
            let mut response = append_result_to_proto(&result);
            response.leaves_out = true;
            let kind = Some(frame::Kind::Appended(response));
            if tx.send(Frame { kind }).await.is_err() || !accepted {
                return;
            }
        }
    }

    /// Receives a snapshot from the leader, installs it and reports the result to the leader. Returns whether it was installed.
    pub async fn receive_snapshot(
        &self,
        rx: BoxStream<'static, Frame>,
        tx: mpsc::Sender<Frame>,
    ) -> bool {
        let store = Arc::clone(&self.apply_loop.store);
        let result = match snapshot::receive(rx, store).await {
            Ok(received) => self.install(received).await,
            Err(error) if out_of_space(&error) => {
                tracing::error!(
                    %error,
                    "cannot store the leader's snapshot, so this member cannot catch up: free up disk space. Its current \
                     state is intact, and the leader will retry"
                );
                tokio::time::sleep(FULL_DISK_DELAY).await;
                Err(error)
            }
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                tracing::warn!(%error, "cannot receive the leader's snapshot; it will retry");
                Err(error)
            }
            Err(e) => Err(e),
        };
        let installed = result.is_ok();
        let result = match result {
            Ok(response) => SnapshotResult {
                vote: Some(vote_to_proto(&response.vote)),
                error: String::new(),
            },
            Err(e) => SnapshotResult {
                vote: None,
                error: e.to_string(),
            },
        };
        let kind = Some(frame::Kind::SnapshotResult(result));
        let _ = tx.send(Frame { kind }).await;
        installed
    }

    /// Installs a snapshot and waits until everything that it covers is durable here.
    async fn install(
        &self,
        received: Received,
    ) -> io::Result<openraft::raft::SnapshotResponse<TypeConfig>> {
        let log = self.log.upgrade();
        let log = log.ok_or_else(|| io::Error::other("the log was closed"))?;
        let Received {
            leader,
            meta,
            staged,
        } = received;
        self.restore_commit_index(leader, &log).await?;
        let snapshot = self.prepare(meta, staged).await?;
        let installed = self.inner.install_full_snapshot(leader, snapshot).await;
        installed.map_err(io::Error::other)
    }

    /// Tells openraft the commit index in the WAL, which [`start`](Self::start) may have hidden.
    ///
    /// Before it installs a snapshot that conflicts with the log, openraft truncates the log to the
    /// commit index that it knows. Every later leader has the committed entry, so `leader` could
    /// have sent this request itself. A stale leader's request is rejected, like its snapshot.
    async fn restore_commit_index(&self, leader: types::Vote, log: &Log) -> io::Result<()> {
        let committed = log.state().committed.map(types::log_id_from_wal);
        if committed.is_some_and(|id| has_entry(log, &id)) {
            let appended = self.inner.append_entries(AppendEntriesRequest {
                vote: leader,
                prev_log_id: committed,
                entries: Vec::new(),
                leader_commit: committed,
            });
            let _ = appended.await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    async fn prepare(
        &self,
        meta: types::SnapshotMeta,
        staged: Replacement,
    ) -> io::Result<Snapshot> {
        let last = meta.last_log_id.map(types::log_id_to_proto);
        let installing = metrics::gauge!("etcd_server_snapshot_apply_in_progress_total");
        installing.set(1.0);
        let last = last.unwrap_or_default();
        let prepared = self.apply_loop.prepare(last, staged).await;
        installing.set(0.0);
        let snapshot = SnapshotData::Prepared(Arc::new(Mutex::new(Some(prepared?))));
        Ok(Snapshot { meta, snapshot })
    }
}

fn has_entry(log: &Log, id: &types::LogId) -> bool {
    let entries = log.entries(id.index, id.index + 1, 0);
    entries.is_ok_and(|found| found.first().map(|entry| entry.id) == Some(types::log_id_to_wal(id)))
}

/// Sends this member's applied state to a peer that lost its own. Takes a fresh snapshot, because Raft's last one may predate the
/// start of the peer's log.
///
/// # Errors
/// The state store fails, or the stream breaks.
pub(crate) async fn send_state(flusher: &Flusher, tx: &mpsc::Sender<Frame>) -> io::Result<()> {
    let now = state_machine::snapshot_of(flusher.snapshot().await?)?;
    snapshot::send(tx, vote(&log::Vote::default()), &now).await
}

/// A snapshot fetched from another member.
pub(crate) struct FetchedSnapshot {
    /// ID of the last entry that the snapshot includes.
    pub last: log::LogId,
    /// The rows, staged in the state store.
    pub staged: Replacement,
}

/// Receives the snapshot from [`send_state`], before Raft starts on this member.
///
/// # Errors
/// The stream breaks, the disk is full, or the snapshot is corrupt or empty.
pub(crate) async fn fetch_snapshot(
    stream: PeerStream,
    store: Arc<dyn StateStore>,
) -> io::Result<FetchedSnapshot> {
    // Dropping the sender would end the stream.
    let PeerStream { tx: _open, rx } = stream;
    let received = snapshot::receive(rx, store).await?;
    let last = received
        .meta
        .last_log_id
        .map(types::log_id_to_proto)
        .ok_or_else(|| io::Error::other("the snapshot is empty"))?;
    Ok(FetchedSnapshot {
        last,
        staged: received.staged,
    })
}

/// Runs `future` with openraft's random number generator seeded from `seed`. A separate task that calls into openraft must run
/// inside this scope.
pub fn seeded<F: Future>(seed: u64, future: F) -> impl Future<Output = F::Output> {
    type Rng = openraft_rt::deterministic_rng::DeterministicRng<openraft_rt_tokio::TokioRuntime>;
    Rng::scope(seed, future)
}
