//! Handles inbound peer streams.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use baton_proto::peer::{
    Call, ChangeMembersRequest, Frame, Hello, JoinRequest, JoinResponse, LeaseRemainingResponse,
    LeaseRenewRequest, LeaseRenewResponse, MembersResponse, ProposeResponse, Purpose,
    ReadIndexResponse, Refused, Reply, SettleResponse, TookPartResponse, call, frame, refused,
    reply,
};
use batond_base::chaos::{Point, reach};
use batond_base::core_thread::pausable;
use batond_base::log_throttle::LogThrottle;
use batond_storage::apply::lessor::Lessor;
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{RwLock, mpsc, oneshot};

use super::lineage;
use crate::core::Core;
use crate::maintenance::corruption_check::{kv_hash, monitor};
use crate::peer::{Accept, Direction, PROTOCOL_VERSIONS, PeerStream, REMOVED, Transfer};
use crate::raft::{self, ChangeMembersError, Proposed, ReadRequester};

/// The refusal for a joining member of another cluster.
pub const TOKEN_MISMATCH: &str = "the peer has a different --initial-cluster-token";

/// The values of `--initial-cluster-token` that tell this cluster from a new one at the same addresses.
#[derive(Clone, Debug, Default)]
pub struct ClusterTokens {
    /// The token that the cluster was created with, if it is known.
    pub bootstrap: Option<String>,
    /// The token in this member's configuration.
    pub configured: String,
}

/// Accepts inbound peer streams for a member.
#[derive(Clone)]
pub struct Acceptor {
    core: Core,
    lessor: Arc<Lessor>,
    tokens: Arc<ClusterTokens>,
    data_dir: Option<Arc<Path>>,
    process_id: u64,
    runtime: Handle,
    /// Runtime for work that would stall the core.
    background: Handle,
    seeds: Arc<AtomicU64>,
    members: Arc<Mutex<BTreeMap<u64, Arc<Member>>>>,
    abstentions: Arc<LogThrottle<()>>,
}

/// One incarnation of a peer.
struct Member {
    id: u64,
    start: u64,
    /// Streams with a lower serial number may no longer propose. Read-locked while a proposal is submitted.
    settled: RwLock<u64>,
}

impl Acceptor {
    /// Must be called within the runtime that is to carry the traffic.
    pub(super) fn new(
        core: Core,
        lessor: Arc<Lessor>,
        tokens: ClusterTokens,
        data_dir: Option<PathBuf>,
        process_id: u64,
        background: Handle,
        seed: u64,
    ) -> Self {
        Self {
            core,
            lessor,
            tokens: Arc::new(tokens),
            data_dir: data_dir.map(Arc::from),
            process_id,
            runtime: Handle::current(),
            background,
            seeds: Arc::new(AtomicU64::new(seed)),
            members: Arc::default(),
            abstentions: Arc::default(),
        }
    }

    /// Converts the acceptor into the network's callback.
    pub fn into_accept(self) -> Accept {
        // A rejected member keeps retrying, so throttle the log.
        let throttle = LogThrottle::default();
        Arc::new(move |hello, stream| {
            let accepted = self.accept(hello, stream);
            match &accepted {
                Ok(()) => {}
                Err(_) if !throttle.should_log(hello.from) => {}
                Err(refusal) if refusal.kind() == REMOVED => tracing::info!(
                    from = format!("{:x}", hello.from),
                    "notified a peer that it was removed from the cluster"
                ),
                Err(refusal) => tracing::warn!(
                    from = format!("{:x}", hello.from),
                    %refusal,
                    "refused a peer stream"
                ),
            }
            accepted
        })
    }

    /// Begins to serve a stream.
    ///
    /// # Errors
    /// The stream is addressed to another cluster or member, uses an unsupported protocol version, or comes from a removed
    /// member.
    pub fn accept(&self, hello: Hello, stream: PeerStream) -> io::Result<()> {
        // Timestamps must come from this member's clock. In simulation, callers have their own.
        let _context = self.runtime.enter();
        if (hello.cluster_id, hello.from, hello.to) == (0, 0, 0) {
            self.runtime
                .spawn(pausable(self.clone().serve_membership_queries(stream)));
            return Ok(());
        }
        let refused = |why: String| Err(io::Error::other(why));
        let removed = || {
            Err(io::Error::new(
                REMOVED,
                "the member was removed from the cluster",
            ))
        };
        if hello.cluster_id != self.core.identity().cluster_id {
            if self.is_presumed_lost(&hello) {
                return removed();
            }
            return refused(format!(
                "cluster ID mismatch: this member belongs to cluster {:x}, the caller to {:x}. All members must be bootstrapped \
                 with the same --initial-cluster and --initial-cluster-token, or restored from the same snapshot with the same \
                 tool and options. Only one of the two clusters may serve: see docs/recovery.md#two-clusters",
                self.core.identity().cluster_id,
                hello.cluster_id
            ));
        }
        if self.is_unknown_to_single_member(hello.from) {
            let why = format!(
                "member {:x} belongs to this cluster, but the local member list contains only this member: this member has lost \
                 its data and bootstrapped again, or was started from an older copy of its data. Writes to this member since \
                 then are not in the cluster, so it must stop",
                hello.from
            );
            self.core.raft().fail_as_stale(why);
            return refused("this member has lost its data".to_owned());
        }
        // Before the addressee is checked, because all the members that the caller knows may have been replaced.
        if self.core.membership().was_removed(hello.from) {
            return removed();
        }
        let is_passed_on = hello.through == self.core.member_id() && !hello.passed_on;
        if hello.to != self.core.member_id() && !is_passed_on {
            self.stop_if_replaced(hello.to);
            return refused(format!(
                "member ID mismatch: this is member {:x}, the caller expected {:x}",
                self.core.member_id(),
                hello.to
            ));
        }
        let (lowest, highest) = PROTOCOL_VERSIONS;
        if hello.version_max < lowest || hello.version_min > highest {
            return refused(format!(
                "peer protocol mismatch: this member supports versions {lowest} to {highest}, the caller {} to {}",
                hello.version_min, hello.version_max
            ));
        }
        let peers = self.core.peers();
        if is_passed_on {
            self.runtime.spawn(peers.clone().relay(hello, stream));
            return Ok(());
        }
        lineage::check(&self.core, &hello, self.data_dir.as_deref())?;
        let this = self.clone();
        let seed = self.seed();
        match hello.purpose() {
            Purpose::Offer => peers.offered(&hello, stream),
            Purpose::Calls | Purpose::Renewals | Purpose::Heartbeats => {
                let member = self.member(&hello);
                self.runtime.spawn(this.serve_calls(stream, member, hello));
            }
            Purpose::Append => {
                let appends = async move {
                    let (raft, peers) = (this.core.raft(), this.core.peers());
                    let peers = peers.clone();
                    let appends = stream.rx.inspect(move |_| peers.append_received());
                    raft.append_stream(appends, stream.tx).await;
                };
                self.runtime.spawn(raft::seeded(seed, appends));
            }
            Purpose::Snapshot => {
                self.runtime
                    .spawn(raft::seeded(seed, this.snapshot(hello.from, stream)));
            }
        }
        Ok(())
    }

    /// Whether the caller was declared lost when this member was forced in place. Its clients reach
    /// this member too, so it must stop. A forced copy elsewhere is never dialed by its original.
    fn is_presumed_lost(&self, hello: &Hello) -> bool {
        let lineage = self.core.peers().lineage();
        let is_lost = lineage.lock().lost_clusters.contains(&hello.cluster_id);
        is_lost
            && hello.to == self.core.member_id()
            && self.core.membership().was_removed(hello.from)
    }

    /// Whether this is a single-member cluster that has never known `from`. A joining member is always added before it
    /// dials, so this member must have lost its data or been rolled back.
    fn is_unknown_to_single_member(&self, from: u64) -> bool {
        let current = self.core.applied_membership();
        let nodes = current.membership.as_ref().map(|current| &current.nodes);
        nodes.is_some_and(|nodes| {
            nodes.len() == 1
                && nodes.contains_key(&self.core.member_id())
                && !nodes.contains_key(&from)
                && !current.removed.contains(&from)
                // After a crash, the applied state can be older than the entry that added `from`.
                && self.core.raft().is_alone()
        })
    }

    /// Stops this member if it is still waiting to bootstrap, but the running cluster has replaced it with `successor`,
    /// which peers are dialing at this address.
    fn stop_if_replaced(&self, successor: u64) {
        let (raft, peers) = (self.core.raft(), self.core.peers());
        let state = self.core.try_stale_state();
        let waits = state.is_some_and(|state| state.members().is_empty())
            && raft.voters().contains(&self.core.member_id())
            && self.core.identity().autopilot.is_none();
        if waits && !peers.members().borrow().contains_key(&successor) {
            raft.fail(format!(
                "the cluster is already running and expects member {successor:x} at this address, so this member cannot \
                 bootstrap with its original --initial-cluster. Remove its data directory, which has no data yet, and start it \
                 with --initial-cluster-state=existing"
            ));
        }
    }

    fn seed(&self) -> u64 {
        self.seeds.fetch_add(1, Ordering::Relaxed)
    }

    fn member(&self, hello: &Hello) -> Arc<Member> {
        let mut members = self.members.lock();
        let known = members.get(&hello.from).filter(|m| m.start == hello.start);
        if let Some(member) = known {
            return Arc::clone(member);
        }
        let member = Arc::new(Member {
            id: hello.from,
            start: hello.start,
            settled: RwLock::new(0),
        });
        members.insert(hello.from, Arc::clone(&member));
        member
    }

    /// Serves the membership queries and join requests of a member that does not know its cluster yet.
    async fn serve_membership_queries(self, mut stream: PeerStream) {
        while let Some(Frame {
            kind: Some(frame::Kind::Call(call)),
        }) = stream.rx.next().await
        {
            let result = match call.question {
                // Read linearizably, because a newly added member looks for itself. Without quorum, fall back to the local
                // membership, which is empty while the cluster is forming.
                Some(call::Question::Members(_)) => {
                    let is_formed = !self.core.stale_state().members().is_empty();
                    let may_be_old = is_formed && {
                        let barrier = self.core.read_barrier();
                        // The caller's own timeout is twice as long.
                        let limit = self.core.peers().net().round_trip_max();
                        let passed = tokio::time::timeout(limit, barrier).await;
                        !matches!(passed, Ok(Ok(_)))
                    };
                    reply::Answer::Members(self.members(may_be_old))
                }
                // A request that outlived its caller could replace a member whose disk has returned meanwhile.
                Some(call::Question::Join(request)) => tokio::select! {
                    biased;
                    _ = stream.rx.next() => return,
                    response = self.join(request) => reply::Answer::Join(response),
                },
                _ => refuse(
                    refused::Reason::Invalid,
                    "only membership queries are allowed on this stream",
                ),
            };
            let reply = Reply {
                id: call.id,
                answer: Some(result),
            };
            let kind = Some(frame::Kind::Reply(reply));
            if stream.tx.send(Frame { kind }).await.is_err() {
                return;
            }
        }
    }

    fn members(&self, may_be_old: bool) -> MembersResponse {
        let lost = self.core.peers().lineage().lock().lost_clusters.clone();
        MembersResponse {
            cluster_id: self.core.identity().cluster_id,
            members: self
                .core
                .stale_state()
                .members()
                .values()
                .cloned()
                .collect(),
            may_be_old,
            bootstrap_token: self.tokens.bootstrap.clone(),
            configured_token: self.tokens.configured.clone(),
            migration: None,
            last_log: Some(self.core.raft().last_entry()),
            lost_clusters: Vec::from_iter(lost),
            epoch: self.core.epoch(),
        }
    }

    async fn join(&self, request: JoinRequest) -> JoinResponse {
        let mut response = JoinResponse {
            responder_id: self.core.member_id(),
            process: self.process_id,
            ..JoinResponse::default()
        };
        if request.token != self.tokens.configured {
            response.refusal = TOKEN_MISMATCH.to_owned();
            return response;
        }
        lineage::record_rival(&self.core, &request);
        if let Some(joiner) = &request.member {
            match self.core.admit(joiner).await {
                Ok(id) => response.member_id = id.unwrap_or(0),
                Err(refusal) => response.refusal = refusal,
            }
        }
        response.cluster = Some(self.members(response.member_id == 0));
        response
    }

    async fn serve_calls(self, mut stream: PeerStream, member: Arc<Member>, hello: Hello) {
        while let Some(frame) = stream.rx.next().await {
            let Some(frame::Kind::Call(call)) = frame.kind else {
                return;
            };
            let this = self.clone();
            let tx = stream.tx.clone();
            let member = Arc::clone(&member);
            let seed = self.seed();
            // One task per call, because a vote waits for the disk and a proposal for quorum.
            self.runtime.spawn(raft::seeded(
                seed,
                this.handle_call(call, tx, member, hello.serial, hello.cluster_has_served),
            ));
        }
    }

    async fn handle_call(
        self,
        call: Call,
        tx: mpsc::Sender<Frame>,
        member: Arc<Member>,
        serial: u64,
        cluster_has_served: bool,
    ) {
        let id = call.id;
        let requester = |term| ReadRequester {
            id: member.id,
            term,
        };
        let response = match &call.question {
            // Most calls are proposals, so larger futures are boxed.
            Some(call::Question::Propose(_)) => self.propose(call, &member, serial).await,
            Some(call::Question::ReadIndex(read)) => {
                Box::pin(self.read_index(requester(read.term))).await
            }
            Some(call::Question::Settle(settle)) => {
                let mut settled = member.settled.write().await;
                *settled = serial.max(*settled);
                drop(settled);
                match Box::pin(self.core.raft().last_proposed(settle.term)).await {
                    Some(index) => reply::Answer::Settle(SettleResponse { index }),
                    None => not_leader(),
                }
            }
            Some(call::Question::LeaseRenew(renew)) => {
                Box::pin(self.renew(renew, requester(renew.term))).await
            }
            Some(call::Question::LeaseRemaining(remaining)) => {
                let id = remaining.id;
                self.remaining(id).await
            }
            Some(call::Question::DataHash(query)) => self.data_hash(query.revision).await,
            Some(call::Question::RunningHash(query)) => {
                Box::pin(self.state_hash(monitor::Kind::Running, query.index)).await
            }
            Some(call::Question::StateDigest(query)) => {
                Box::pin(self.state_hash(monitor::Kind::Digest, query.index)).await
            }
            Some(call::Question::TookPart(query)) => {
                pausable(async { self.took_part(query.member_id) }).await
            }
            Some(call::Question::ChangeMembers(request)) => {
                match Box::pin(pausable(self.change_members(request))).await {
                    Some(response) => response,
                    // Leadership has changed, from which the caller infers that the outcome is unknown.
                    None => return,
                }
            }
            Some(call::Question::Transfer(_))
                if *self.core.stopping().borrow() || self.core.is_leaving() =>
            {
                refuse(refused::Reason::Unavailable, "this member is stopping")
            }
            Some(call::Question::Transfer(_)) if self.core.health().is_out_of_service() => refuse(
                refused::Reason::Unavailable,
                "this member is out of service",
            ),
            Some(call::Question::Transfer(_)) if !self.core.loaded().has_keys() => refuse(
                refused::Reason::Unavailable,
                "this member is still loading its keys",
            ),
            Some(call::Question::Health(query)) if query.detailed => {
                reply::Answer::Health(Box::pin(self.core.detailed_health_report()).await)
            }
            Some(call::Question::Health(query)) => {
                self.core.record_peer_load(member.id, query.load);
                reply::Answer::Health(self.core.health().report())
            }
            Some(call::Question::Vote(_) | call::Question::PreVote(_))
                if cluster_has_served && lineage::may_have_lost_data(&self.core) =>
            {
                self.abstain(member.id)
            }
            _ => Box::pin(self.consensus(&call)).await,
        };
        let reply = Reply {
            id,
            answer: Some(response),
        };
        let kind = Some(frame::Kind::Reply(reply));
        let _ = tx.send(Frame { kind }).await;
    }

    fn abstain(&self, candidate: u64) -> reply::Answer {
        if self.abstentions.should_log(()) {
            tracing::warn!(
                candidate = format!("{candidate:x}"),
                "not voting: this member started without data in a cluster that is already running, so it may have lost \
                 acknowledged writes. Start the other members, which can elect a leader without this one. If they are \
                 permanently lost, see docs/recovery.md#when-quorum-is-lost"
            );
        }
        refuse(refused::Reason::Unavailable, "this member has no data yet")
    }

    async fn consensus(&self, call: &Call) -> reply::Answer {
        let reply = self.core.raft().handle_rpc(call).await;
        reply.and_then(|reply| reply.answer).unwrap_or_else(|| {
            refuse(
                refused::Reason::Invalid,
                "this member cannot serve the peer request",
            )
        })
    }

    async fn read_index(&self, requester: ReadRequester) -> reply::Answer {
        let (raft, peers) = (self.core.raft(), self.core.peers());
        let index = raft.read_index(peers, Some(requester)).await;
        reach(Point::ReadIndexAnswer).await;
        match index {
            Some(id) => reply::Answer::ReadIndex(ReadIndexResponse {
                index: id.index,
                term: id.term,
            }),
            None => not_leader(),
        }
    }

    async fn propose(&self, call: Call, member: &Member, serial: u64) -> reply::Answer {
        let Some(call::Question::Propose(request)) = call.question else {
            return not_leader();
        };
        let (tx, rx) = oneshot::channel();
        let done = move |proposed| {
            let _ = tx.send(proposed);
        };
        reach(Point::ForwardReceive).await;
        // The proposer only waited for its own store's backpressure. Wait for this member's too, or forwarded proposals
        // would starve the leader's own, including lease expiries.
        self.core.forward_backpressure(request.command.len()).await;
        let raft = self.core.raft();
        let settled = member.settled.read().await;
        if serial < *settled {
            return not_leader();
        }
        if raft
            .propose(request.command, request.term, done)
            .await
            .is_err()
        {
            return not_leader();
        }
        drop(settled);
        match rx.await {
            Ok(Proposed::Refused) => not_leader(),
            // The proposer sees the outcome in its own log.
            Ok(Proposed::Applied | Proposed::Discarded) | Err(_) => {
                reply::Answer::Propose(ProposeResponse {})
            }
        }
    }

    /// Returns `None` if the outcome is unknown.
    async fn change_members(&self, request: &ChangeMembersRequest) -> Option<reply::Answer> {
        let change = request.change.as_ref().and_then(|c| c.kind.as_ref());
        let Some(change) = change else {
            let unknown = "this release does not support the membership change";
            return Some(refuse(refused::Reason::Invalid, unknown));
        };
        match self.core.change_members_local(request.term, change).await {
            Ok(reply) => Some(reply::Answer::ChangeMembers(reply)),
            Err(ChangeMembersError::Unknown) => None,
            Err(ChangeMembersError::NotLeader | ChangeMembersError::Overtaken) => {
                Some(not_leader())
            }
        }
    }

    /// A member publishes itself before it serves its first client.
    fn took_part(&self, member_id: u64) -> reply::Answer {
        let state = self.core.stale_state();
        let member = state.members().get(&member_id);
        reply::Answer::TookPart(TookPartResponse {
            took_part: member.is_some_and(|member| !member.name.is_empty()),
        })
    }

    async fn data_hash(&self, revision: i64) -> reply::Answer {
        let core = self.core.clone();
        let hashed =
            self.background.spawn(pausable(
                async move { kv_hash::hash(&core, revision).await },
            ));
        match hashed.await {
            Ok(Ok(hash)) => reply::Answer::DataHash(hash),
            Ok(Err(error)) => refuse(refused::Reason::Unavailable, &error.to_string()),
            Err(_) => refuse(refused::Reason::Unavailable, "this member is stopping"),
        }
    }

    async fn state_hash(&self, kind: monitor::Kind, index: u64) -> reply::Answer {
        match monitor::respond(&self.core, kind, index).await {
            Some(response) => reply::Answer::StateHash(response),
            None => refuse(refused::Reason::Unavailable, "no hash for this entry"),
        }
    }

    async fn renew(&self, request: &LeaseRenewRequest, requester: ReadRequester) -> reply::Answer {
        let ids = [&[request.id][..], &request.more_ids[..]].concat();
        match self
            .core
            .leases()
            .renew_local(&self.lessor, &ids, Some(requester))
            .await
        {
            Some(mut ttls) => reply::Answer::LeaseRenew(LeaseRenewResponse {
                ttl: ttls.remove(0),
                more_ttls: ttls,
                is_congested: self.lessor.congestion().is_present(),
            }),
            None => not_leader(),
        }
    }

    async fn remaining(&self, id: i64) -> reply::Answer {
        match self.core.leases().remaining_local(&self.lessor, id).await {
            Some(remaining) => reply::Answer::LeaseRemaining(LeaseRemainingResponse {
                found: remaining.is_some(),
                remaining: remaining.map_or(0, |left| left.as_secs().cast_signed()),
            }),
            None => not_leader(),
        }
    }

    async fn snapshot(self, from: u64, mut stream: PeerStream) {
        let Some(first) = stream.rx.next().await else {
            return;
        };
        let core = &self.core;
        if let Some(frame::Kind::FetchSnapshot(_)) = first.kind {
            if *core.health().divergence().borrow() {
                return;
            }
            if let Err(error) = raft::send_state(core.flusher(), &stream.tx).await {
                tracing::warn!(%error, "cannot send the snapshot that a peer requested");
            }
            return;
        }
        let rx = futures_util::stream::once(std::future::ready(first)).chain(stream.rx);
        let transfer = Transfer::begin(Direction::Receive, from);
        if core.raft().receive_snapshot(rx.boxed(), stream.tx).await {
            transfer.end();
        }
    }
}

fn refuse(reason: refused::Reason, detail: &str) -> reply::Answer {
    reply::Answer::Refused(Refused {
        reason: reason.into(),
        leader: 0,
        detail: detail.to_owned(),
    })
}

fn not_leader() -> reply::Answer {
    refuse(refused::Reason::NotLeader, "this member is not the leader")
}
