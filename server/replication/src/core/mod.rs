//! [`Core`], the handle through which the layers above reach the replicated state. Raft, the state
//! store and the flusher are not part of its interface.
//!
//! | Task | Entry points | Code |
//! | --- | --- | --- |
//! | Propose | [`Core::admit_op`], [`Core::propose`] | `overload/write.rs`, `propose.rs` |
//! | Read | [`Core::read_barrier`], [`Core::stale_state`] | `read.rs`, `overload/read.rs`, [`scan`] |
//! | Renew leases | [`Core::leases`] | `leases.rs` |
//! | Follow or change the members | [`Core::membership`] | `members.rs`, `leadership.rs` |
//! | Monitor | [`Core::health`] | `health/` |
//! | Back up, compact and defragment | [`Core::maintenance`] | `maintenance.rs` |

pub mod admission;
mod autopilot;
mod health;
mod leadership;
mod leases;
mod maintenance;
mod members;
pub mod overload;
pub mod proposal;
mod propose;
mod propose_batch;
mod propose_error;
mod quota;
mod read;
mod read_index;
mod recovery_wait;
mod reserve;
pub mod scan;
mod status;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use baton_proto::log;
use batond_base::auth::Auth;
use batond_base::config::{Autopilot, MemberRules};
use batond_base::incarnation::Incarnation;
use batond_base::state_lock::StateLock;
use batond_base::telemetry::metrics::RequestTimes;
use batond_storage::StateStore;
use batond_storage::apply::apply_loop::ApplyLoop;
use batond_storage::apply::delete_notify::DeleteNotifier;
use batond_storage::apply::lessor::LeaseView;
use batond_storage::apply::pending_proposals::PendingProposals;
use batond_storage::compaction_hashes::CompactionHashes;
use batond_storage::compactor::{ReadPins, Removal};
use batond_storage::flusher::{BACKLOG_BYTES_MAX, Flusher};
use batond_storage::state_digest::StateDigests;
use batond_storage::state_hash::StateHashes;
use batond_storage::volumes::Volumes;
use batond_storage::watch::{History, WatchHub};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::core::read_index::{ReadRounds, Rounds};
use crate::peer::Peers;
use crate::raft::Raft;

pub use crate::core::read_index::ReadError;
pub use crate::raft::Leadership;
pub use batond_storage::apply::pending_proposals::Committed;
pub use health::Health;
pub use leadership::TransferError;
pub use leases::{ForwardError, Leases};
pub use maintenance::Maintenance;
pub use members::{MembersError, Membership};
pub use propose_error::ProposeError;
pub use read::{DetachedBarrier, ReadBarrier, StateGuard};
pub use status::RaftStatus;

/// Fixed properties of this member.
#[derive(Clone, Debug)]
pub struct Identity {
    /// ID of this member.
    pub member_id: u64,
    /// ID of the cluster between members, which derives from the bootstrap flags.
    pub cluster_id: u64,
    /// Maximum duration of a request.
    pub request_timeout: Duration,
    /// Time without a heartbeat from the leader after which an election starts.
    pub election_timeout: Duration,
    /// Maximum size of an encoded command.
    pub request_bytes_max: usize,
    /// `--quota-backend-bytes`, or `None` for no limit. [`Core::quota_bytes`] may be lower.
    pub quota_flag_bytes: Option<u64>,
    /// The volumes that hold this member's data.
    pub volumes: Volumes,
    /// The checks that this member runs before a membership change.
    pub member_rules: MemberRules,
    /// Set with `--autopilot`.
    pub autopilot: Option<Autopilot>,
    /// Priority of this member for leadership, which autopilot acts on.
    pub leader_priority: u32,
}

/// The components of a running member, shared by all clones of its [`Core`].
struct Shared {
    /// The IDs and limits of this member.
    identity: Identity,
    /// The applied state. See [`StateGuard`] for the locking rules.
    state: Arc<StateLock>,
    /// The applied leases, users and roles, which stay readable while the state is locked.
    lease_view: Arc<LeaseView>,
    /// The reader for every key-value pair that has not been compacted.
    history: Arc<History>,
    /// The index of this member's watchers.
    hub: Arc<WatchHub>,
    /// Wakes local waiters when a key is deleted.
    wakes: Arc<DeleteNotifier>,
    /// This member's proposals that are waiting for their outcome.
    waiters: Arc<PendingProposals>,
    /// The state hashes of the most recent entries.
    hashes: Arc<StateHashes>,
    /// Computes the state digests that members compare, in the background.
    digests: Arc<StateDigests>,
    /// This member's local authentication state.
    auth: Arc<Auth>,
    /// The revisions that in-flight reads protect from compaction.
    pins: Arc<ReadPins>,
    /// The pass that is removing compacted revisions, if any.
    removal: Arc<Removal>,
    /// Whether this member has diverged from its peers.
    differs: watch::Receiver<bool>,
    /// The handle on this member's Raft node.
    raft: Raft,
    /// The other members, and the streams to them.
    peers: Peers,
    /// Queues work on the flusher, the only writer of the state store.
    flusher: Flusher,
    /// Held during [`Maintenance::reclaim`].
    rewriting: Arc<tokio::sync::Mutex<()>>,
    /// The state store, which can lag behind the applied state.
    store: Arc<dyn StateStore>,
    /// The current leader, as this member sees it.
    leadership: watch::Receiver<Leadership>,
    /// The ID of the last applied Raft log entry, if any.
    applied: watch::Receiver<Option<log::LogId>>,
    /// The membership as of the last applied entry. It is updated under the state's lock.
    membership: Arc<Mutex<log::StoredMembership>>,
    /// The highest commit index seen so far.
    committed: AtomicU64,
    /// Set when this member raises the `NOSPACE` alarm because of its quota.
    has_raised_nospace: AtomicBool,
    /// The effective storage quota.
    quota: quota::Quota,
    /// See [`Membership::announce_stop`].
    is_stop_requested: AtomicBool,
    /// See [`Core::is_leaving`].
    is_leaving: AtomicBool,
    /// Requests ReadIndex rounds for linearizable reads.
    rounds: ReadRounds,
    /// Set when the server begins to stop.
    stopping: watch::Sender<bool>,
    /// Set once this member has seen a leader and published its attributes.
    ready: watch::Sender<bool>,
    /// The revision below which history may be physically removed.
    compacted: watch::Receiver<i64>,
    /// The hashes from before the last compactions.
    compaction_hashes: Arc<CompactionHashes>,
    /// Request latency histograms by kind.
    request_times: RequestTimes,
    /// The pools that bound the work in flight.
    overload: overload::Overload,
    /// The health state that decides whether this member is in service.
    health: health::HealthState,
    /// Set before this member serves clients.
    incarnation: OnceLock<Incarnation>,
}

/// The handle on the cluster that all services share. Cloning is cheap.
#[derive(Clone)]
pub struct Core {
    shared: Arc<Shared>,
}

impl Core {
    /// Creates the handle. Also returns the sender for leadership changes and the future that serves read barriers.
    pub(crate) fn new(
        identity: Identity,
        auth: Arc<Auth>,
        apply_loop: &ApplyLoop,
        raft: Raft,
        peers: Peers,
        (compacted, compaction_hashes): (watch::Receiver<i64>, Arc<CompactionHashes>),
    ) -> (
        Self,
        watch::Sender<Leadership>,
        impl Future<Output = ()> + use<>,
    ) {
        let (leadership_sender, leadership) = watch::channel(Leadership {
            term: 0,
            leader: 0,
            since: Instant::now(),
        });
        let applied = apply_loop.applied.subscribe();
        let (rounds, run_rounds) = ReadRounds::new(Rounds {
            member_id: identity.member_id,
            raft: raft.clone(),
            peers: peers.clone(),
            leadership: leadership.clone(),
            applied: applied.clone(),
            response_timeout: 2 * identity.election_timeout,
        });
        let shared = Shared {
            overload: overload::Overload::new(identity.request_timeout),
            quota: quota::Quota::new(&identity),
            identity,
            // What the apply loop writes, the services read.
            state: apply_loop.state.clone(),
            lease_view: apply_loop.lease_view.clone(),
            history: apply_loop.history.clone(),
            hub: apply_loop.hub.clone(),
            wakes: apply_loop.wakes.clone(),
            waiters: apply_loop.waiters.clone(),
            hashes: apply_loop.hashes.clone(),
            auth,
            pins: Arc::default(),
            removal: apply_loop.removal.clone(),
            digests: apply_loop.digests.clone(),
            differs: apply_loop.diverged.subscribe(),
            flusher: apply_loop.flusher.clone(),
            rewriting: Arc::default(),
            applied,
            membership: apply_loop.membership.clone(),
            raft,
            peers,
            store: apply_loop.store.clone(),
            leadership,
            committed: AtomicU64::new(0),
            rounds,
            stopping: watch::Sender::new(false),
            ready: watch::Sender::new(false),
            compacted,
            compaction_hashes,
            request_times: RequestTimes::default(),
            has_raised_nospace: false.into(),
            is_stop_requested: false.into(),
            is_leaving: false.into(),
            health: Default::default(),
            incarnation: Default::default(),
        };
        let shared = Arc::new(shared);
        (Self { shared }, leadership_sender, run_rounds)
    }

    /// Returns the lease operations.
    pub fn leases(&self) -> Leases<'_> {
        Leases { core: self }
    }

    /// Returns the operations on the members and their leader.
    pub fn membership(&self) -> Membership<'_> {
        Membership { core: self }
    }

    /// Returns the health of this member and its peers.
    pub fn health(&self) -> Health<'_> {
        Health { core: self }
    }

    /// Returns the operations on the state store.
    pub fn maintenance(&self) -> Maintenance<'_> {
        Maintenance { core: self }
    }

    /// Returns this member's local authentication state.
    pub fn auth(&self) -> &Auth {
        &self.shared.auth
    }

    /// Returns the IDs and limits of this member.
    pub fn identity(&self) -> &Identity {
        &self.shared.identity
    }

    /// Returns the ID of this member.
    pub fn member_id(&self) -> u64 {
        self.shared.identity.member_id
    }

    /// Returns the ID of the cluster that clients see.
    pub fn cluster_id(&self) -> u64 {
        self.incarnation().cluster_id
    }

    /// Returns the cluster's incarnation, or an unmarked one until it is known.
    pub fn incarnation(&self) -> Incarnation {
        let known = self.shared.incarnation.get().copied();
        known.unwrap_or(Incarnation::unmarked(self.identity().cluster_id))
    }

    /// Returns the incarnation that sessions see. Unlike the published one, on which members of
    /// all releases must agree, it also changes with `--force-new-cluster`, which can lose the end
    /// of a hold: the members of a forced cluster share a new cluster ID between peers.
    pub fn session_incarnation(&self) -> u64 {
        let peer_cluster_id = self.identity().cluster_id;
        self.incarnation().id.wrapping_add(peer_cluster_id)
    }

    /// Returns the request latency metrics.
    pub fn request_times(&self) -> &RequestTimes {
        &self.shared.request_times
    }

    /// Returns a number that is unique on this member, and across the cluster with high probability.
    pub fn unique_id(&self) -> u64 {
        self.shared.waiters.next_id()
    }

    /// Stops this member with a fatal error.
    pub fn fail(&self, why: String) {
        self.shared.raft.fail(why);
    }

    /// Becomes true when the server begins to stop.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.shared.stopping.subscribe()
    }

    /// Whether this member has seen a leader and published its attributes.
    pub fn is_ready(&self) -> bool {
        *self.shared.ready.borrow()
    }

    /// Becomes true when [`is_ready`](Self::is_ready) does.
    pub fn ready(&self) -> watch::Receiver<bool> {
        self.shared.ready.subscribe()
    }

    /// Returns the random seed of this run of the member.
    pub fn seed(&self) -> u64 {
        self.shared.raft.seed()
    }

    /// Waits while the flusher's backlog is large enough to stall the apply loop.
    pub(crate) async fn apply_backpressure(&self) {
        self.shared.flusher.room(BACKLOG_BYTES_MAX).await;
    }
}

/// The components, for the rest of this crate.
impl Core {
    pub(crate) fn raft(&self) -> &Raft {
        &self.shared.raft
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.shared.peers
    }

    pub(crate) fn flusher(&self) -> &Flusher {
        &self.shared.flusher
    }

    pub(crate) fn store(&self) -> &dyn StateStore {
        &*self.shared.store
    }

    pub(crate) fn digests(&self) -> &StateDigests {
        &self.shared.digests
    }

    /// Watches the ID of the last applied entry.
    pub(crate) fn applied(&self) -> watch::Receiver<Option<log::LogId>> {
        self.shared.applied.clone()
    }

    /// Locks the membership as of the last applied entry.
    pub(crate) fn applied_membership(&self) -> MutexGuard<'_, log::StoredMembership> {
        self.shared.membership.lock()
    }

    pub(crate) fn is_defragmenting(&self) -> bool {
        self.shared.rewriting.try_lock().is_err()
    }

    /// Whether this member has raised `NOSPACE` because of its quota since the last call.
    pub(crate) fn take_raised_nospace(&self) -> bool {
        let has_raised = &self.shared.has_raised_nospace;
        has_raised.swap(false, Ordering::Relaxed)
    }

    /// Records the cluster's incarnation, unless it is known already.
    pub(crate) fn set_incarnation(&self, incarnation: Incarnation) {
        self.shared.incarnation.get_or_init(|| incarnation);
    }

    pub(crate) fn set_ready(&self) {
        self.shared.ready.send_replace(true);
    }
}
