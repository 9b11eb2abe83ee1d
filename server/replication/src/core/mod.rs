//! [`Core`], the handle through which services propose, read and query the cluster. Each group of operations has its own file.

pub mod admission;
mod autopilot;
mod defrag;
mod health;
mod leadership;
mod members;
pub mod overload;
pub mod proposal;
mod propose;
mod propose_batch;
mod propose_error;
mod read_barrier;
pub mod read_index;
mod reserve;
pub mod scan;
mod status;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use baton_proto::log::{self, Caller};
use baton_state_machine::{ApplyError, RowChange, Size};
use batond_base::auth::Auth;
use batond_base::config::{Autopilot, MemberRules};
use batond_base::incarnation::Incarnation;
use batond_base::state_lock::StateLock;
use batond_base::telemetry::metrics::RequestTimes;
use batond_storage::apply::apply_loop::state_view;
use batond_storage::apply::delete_notify::DeleteNotifier;
use batond_storage::apply::lessor::LeaseView;
use batond_storage::apply::pending_proposals::PendingProposals;
use batond_storage::compaction_hashes::CompactionHashes;
use batond_storage::compactor::{ReadPins, Removal};
use batond_storage::flusher::{BACKLOG_BYTES_MAX, Flusher};
use batond_storage::state_digest::StateDigests;
use batond_storage::state_hash::StateHashes;
use batond_storage::watch::{History, WatchHub};
use batond_storage::{Snapshot, StateStore};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::core::read_index::ReadRounds;
use crate::peer::Peers;
use crate::raft::Raft;

pub use crate::core::read_index::ReadError;
pub use crate::raft::Leadership;
pub use batond_storage::apply::pending_proposals::Committed;
pub use leadership::{ForwardError, TransferError};
pub use members::MembersError;
pub use propose_error::ProposeError;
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
    /// Storage quota, or `None` for no limit.
    pub quota_bytes: Option<u64>,
    /// The checks that this member runs before a membership change.
    pub member_rules: MemberRules,
    /// Set with `--autopilot`.
    pub autopilot: Option<Autopilot>,
    /// Priority of this member for leadership, which autopilot acts on.
    pub leader_priority: u32,
}

/// The components of a running member, shared by all clones of its [`Core`].
pub struct Shared {
    /// The IDs and limits of this member.
    pub identity: Identity,
    /// The applied state. See [`Core::state`] for the locking rules.
    pub state: Arc<StateLock>,
    /// The applied leases, users and roles, which stay readable while the state is locked.
    pub lease_view: Arc<LeaseView>,
    /// The reader for every key-value pair that has not been compacted.
    pub history: Arc<History>,
    /// The index of this member's watchers.
    pub hub: Arc<WatchHub>,
    /// Wakes local waiters when a key is deleted.
    pub wakes: Arc<DeleteNotifier>,
    /// This member's proposals that are waiting for their outcome.
    pub waiters: Arc<PendingProposals>,
    /// The state hashes of the most recent entries.
    pub hashes: Arc<StateHashes>,
    /// Computes the state digests that members compare, in the background.
    pub digests: Arc<StateDigests>,
    /// This member's local authentication state.
    pub auth: Arc<Auth>,
    /// The revisions that in-flight reads protect from compaction.
    pub pins: Arc<ReadPins>,
    /// The pass that is removing compacted revisions, if any.
    pub removal: Arc<Removal>,
    /// Whether this member has diverged from its peers.
    pub differs: watch::Receiver<bool>,
    /// The handle on this member's Raft node.
    pub raft: Raft,
    /// The other members, and the streams to them.
    pub peers: Peers,
    /// Queues work on the flusher, the only writer of the state store.
    pub flusher: Flusher,
    /// Held during [`Core::reclaim`].
    pub rewriting: Arc<tokio::sync::Mutex<()>>,
    /// The state store, which can lag behind the applied state.
    pub store: Arc<dyn StateStore>,
    /// The current leader, as this member sees it.
    pub leadership: watch::Receiver<Leadership>,
    /// The ID of the last applied Raft log entry, if any.
    pub applied: watch::Receiver<Option<log::LogId>>,
    /// The membership as of the last applied entry. It is updated under the state's lock.
    pub membership: Arc<Mutex<log::StoredMembership>>,
    /// The highest commit index seen so far.
    pub committed: AtomicU64,
    /// Set when this member raises the `NOSPACE` alarm because of its quota.
    pub has_raised_nospace: AtomicBool,
    /// See [`Core::announce_stop`].
    pub is_stop_requested: AtomicBool,
    /// See [`Core::is_leaving`].
    pub is_leaving: AtomicBool,
    /// Requests ReadIndex rounds for linearizable reads.
    pub rounds: ReadRounds,
    /// Set when the server begins to stop.
    pub stopping: watch::Sender<bool>,
    /// Set once this member has seen a leader and published its attributes.
    pub ready: watch::Sender<bool>,
    /// The revision below which history may be physically removed.
    pub compacted: watch::Receiver<i64>,
    /// The hashes from before the last compactions.
    pub compaction_hashes: Arc<CompactionHashes>,
    /// Request latency histograms by kind.
    pub request_times: RequestTimes,
    /// The pools that bound the work in flight.
    pub overload: overload::Overload,
    /// The health state that decides whether this member is in service.
    pub health: health::Health,
    /// Set before this member serves clients.
    pub incarnation: OnceLock<Incarnation>,
}

/// The handle on the cluster that all services share. Cloning is cheap.
#[derive(Clone)]
pub struct Core {
    /// The components that all clones of this handle share.
    pub shared: Arc<Shared>,
}

impl Core {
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

    /// Returns the applied state. Hold its lock briefly, because it blocks the apply loop, and only in a
    /// [pausable](batond_base::core_thread::pausable) future.
    pub fn state(&self) -> &StateLock {
        &self.shared.state
    }

    /// Returns the applied leases, users and roles, which stay readable while the state is locked.
    pub fn lease_view(&self) -> &LeaseView {
        &self.shared.lease_view
    }

    /// Checks that the caller's authentication is still valid in this member's current state.
    ///
    /// # Errors
    /// The caller's password may have changed.
    pub fn recheck_credentials(&self, caller: &Caller) -> Result<(), ApplyError> {
        match self.shared.auth.has_valid_credentials(caller) {
            true => Ok(()),
            false => Err(ApplyError::AuthRevisionOld),
        }
    }

    /// Returns the pins with which running reads protect their revisions from compaction.
    pub fn pins(&self) -> &Arc<ReadPins> {
        &self.shared.pins
    }

    /// Returns the state hashes of the most recent entries.
    pub fn state_hashes(&self) -> &StateHashes {
        &self.shared.hashes
    }

    /// Returns the reader for values that are not in memory.
    pub fn history(&self) -> &Arc<History> {
        &self.shared.history
    }

    /// Returns the registry of watches.
    pub fn hub(&self) -> &Arc<WatchHub> {
        &self.shared.hub
    }

    /// Returns the notifier that wakes waiters when a key is deleted.
    pub fn delete_notifier(&self) -> &Arc<DeleteNotifier> {
        &self.shared.wakes
    }

    /// Becomes true when the server begins to stop.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.shared.stopping.subscribe()
    }

    /// Watches the revision below which history may be physically removed.
    pub fn compacted(&self) -> watch::Receiver<i64> {
        self.shared.compacted.clone()
    }

    /// Returns the hashes from before the last compactions.
    pub fn compaction_hashes(&self) -> &CompactionHashes {
        &self.shared.compaction_hashes
    }

    /// Watches the peer URLs of all members.
    pub fn peer_urls(&self) -> watch::Receiver<BTreeMap<u64, Vec<String>>> {
        self.shared.peers.members()
    }

    /// Becomes true once this member is known to have been removed from the cluster.
    pub fn removed(&self) -> watch::Receiver<bool> {
        self.shared.peers.removed()
    }

    /// Becomes true once this member is found to have diverged from a majority of the members.
    pub fn divergence(&self) -> watch::Receiver<bool> {
        self.shared.differs.clone()
    }

    /// Whether this member has seen a leader and published its attributes.
    pub fn is_ready(&self) -> bool {
        *self.shared.ready.borrow()
    }

    /// Becomes true when [`is_ready`](Self::is_ready) does.
    pub fn ready(&self) -> watch::Receiver<bool> {
        self.shared.ready.subscribe()
    }

    /// Returns a consistent snapshot of the applied state, and the size of the key history in it.
    ///
    /// # Errors
    /// If the state store fails.
    pub async fn state_view(&self) -> std::io::Result<(Arc<dyn Snapshot>, Size)> {
        state_view(self.state(), self.history(), &self.shared.flusher).await
    }

    /// Returns the random seed of this run of the member.
    pub fn seed(&self) -> u64 {
        self.shared.raft.seed()
    }

    /// Waits while the flusher's backlog is large enough to stall the apply loop.
    pub async fn apply_backpressure(&self) {
        self.shared.flusher.room(BACKLOG_BYTES_MAX).await;
    }

    /// Queues the removal of rows that compaction made unreachable. Call it under the state's write lock.
    pub fn remove_rows(&self, rows: Vec<RowChange>) {
        let generation = self.shared.history.ring().generation();
        self.shared.flusher.write(rows, None, generation);
    }
}
