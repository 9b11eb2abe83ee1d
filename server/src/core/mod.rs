//! [`Core`], the handle through which services propose, read and query the cluster. Each group of operations has its own file.

pub(crate) mod admission;
mod leadership;
mod members;
pub mod proposal;
mod propose;
mod read_barrier;
pub(crate) mod read_index;
pub(crate) mod scan;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use baton_proto::log::{self, Caller};
use baton_state_machine::{ApplyError, RowChange, Size, State};
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use crate::apply::apply_loop::state_view;
use crate::apply::delete_notify::DeleteNotifier;
use crate::apply::lessor::LeaseView;
use crate::apply::pending_proposals::PendingProposals;
use crate::auth::Auth;
use crate::config::MemberRules;
use crate::core::read_index::ReadRounds;
use crate::peer::Peers;
use crate::raft::Raft;
use crate::storage::compactor::ReadPins;
use crate::storage::flusher::{BACKLOG_BYTES_MAX, Flusher};
use crate::storage::state_digest::StateDigests;
use crate::storage::state_hash::StateHashes;
use crate::storage::{LiveRows, Snapshot, StateStore};
use crate::telemetry::metrics::RequestTimes;
use crate::watch::{History, WatchHub};

pub use crate::apply::pending_proposals::Committed;
pub use crate::core::read_index::ReadError;
pub use crate::raft::Leadership;
pub use leadership::{AskError, TransferError};
pub use members::MembersError;
pub use propose::ProposeError;
pub use status::RaftStatus;

/// Fixed properties of this member.
#[derive(Clone, Debug)]
pub struct Identity {
    /// This member.
    pub member_id: u64,
    /// Its cluster.
    pub cluster_id: u64,
    /// Time a request may take.
    pub request_timeout: Duration,
    /// Time without a leader's sign of life after which one is elected.
    pub election_timeout: Duration,
    /// Largest encoded command in bytes.
    pub request_bytes_max: usize,
    /// What this member looks at before it changes the members.
    pub member_rules: MemberRules,
}

pub(crate) struct Shared {
    pub identity: Identity,
    pub state: Arc<RwLock<State>>,
    pub lease_view: Arc<LeaseView>,
    pub history: Arc<History>,
    pub hub: Arc<WatchHub>,
    pub wakes: Arc<DeleteNotifier>,
    pub waiters: Arc<PendingProposals>,
    pub hashes: Arc<StateHashes>,
    pub digests: Arc<StateDigests>,
    pub auth: Arc<Auth>,
    pub pins: Arc<ReadPins>,
    /// The data of this member differ from those of the others.
    pub differs: watch::Receiver<bool>,
    pub raft: Raft,
    pub peers: Peers,
    pub flusher: Flusher,
    /// See [`Core::rewriting`].
    pub rewriting: Arc<tokio::sync::Mutex<()>>,
    pub store: Arc<dyn StateStore>,
    pub leadership: watch::Receiver<Leadership>,
    pub applied: watch::Receiver<Option<log::LogId>>,
    /// As of the last applied entry. It changes while the state is locked.
    pub membership: Arc<Mutex<log::StoredMembership>>,
    /// The highest index that was known to be committed.
    pub committed: AtomicU64,
    pub rounds: ReadRounds,
    pub stopping: watch::Sender<bool>,
    pub ready: watch::Sender<bool>,
    pub compacted: watch::Receiver<i64>,
    pub request_times: RequestTimes,
}

/// Shared by every service. Cheap to clone.
#[derive(Clone)]
pub struct Core {
    pub(crate) shared: Arc<Shared>,
}

impl Core {
    /// Ids and limits of this member.
    pub fn identity(&self) -> &Identity {
        &self.shared.identity
    }

    /// This member.
    pub fn member_id(&self) -> u64 {
        self.shared.identity.member_id
    }

    /// Its cluster.
    pub fn cluster_id(&self) -> u64 {
        self.shared.identity.cluster_id
    }

    /// How long requests take.
    pub fn request_times(&self) -> &RequestTimes {
        &self.shared.request_times
    }

    /// A number that this member gives out once, and others hardly ever.
    pub fn unique_number(&self) -> u64 {
        self.shared.waiters.next_id()
    }

    /// The replicated state as applied so far. Hold the guard briefly: applying waits for it. Lock it only in a
    /// [pausable](crate::base::core_thread::pausable) future.
    pub fn state(&self) -> &RwLock<State> {
        &self.shared.state
    }

    /// The leases, users and roles as applied so far, readable while the state is locked.
    pub fn lease_view(&self) -> &LeaseView {
        &self.shared.lease_view
    }

    /// Whether a caller is still who it was found to be, by what this member knows by now.
    ///
    /// # Errors
    /// Its password may be another by now.
    pub fn is_still(&self, caller: &Caller) -> Result<(), ApplyError> {
        match self.shared.auth.is_still(caller) {
            true => Ok(()),
            false => Err(ApplyError::AuthRevisionOld),
        }
    }

    /// Where reads under way say which revision they need.
    pub fn pins(&self) -> &Arc<ReadPins> {
        &self.shared.pins
    }

    /// What the state hashed to after the last entries.
    pub fn state_hashes(&self) -> &StateHashes {
        &self.shared.hashes
    }

    /// Values that are not in memory.
    pub fn history(&self) -> &Arc<History> {
        &self.shared.history
    }

    /// Where watches are registered.
    pub fn hub(&self) -> &Arc<WatchHub> {
        &self.shared.hub
    }

    /// Where waiters of a line wait.
    pub fn wakes(&self) -> &Arc<DeleteNotifier> {
        &self.shared.wakes
    }

    /// Becomes true when the server begins to stop.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.shared.stopping.subscribe()
    }

    /// The revision below which history may be removed physically, and every rise of it.
    pub fn compacted(&self) -> watch::Receiver<i64> {
        self.shared.compacted.clone()
    }

    /// Where the members are reached by each other, and every change of it.
    pub fn peer_urls(&self) -> watch::Receiver<BTreeMap<u64, Vec<String>>> {
        self.shared.peers.members()
    }

    /// Becomes true once this member is known to have been removed from the cluster.
    pub fn removed(&self) -> watch::Receiver<bool> {
        self.shared.peers.removed()
    }

    /// Becomes true once the data of this member are found to differ from those that a majority holds.
    pub fn differs(&self) -> watch::Receiver<bool> {
        self.shared.differs.clone()
    }

    /// A leader was known and this member has published itself.
    pub fn is_ready(&self) -> bool {
        *self.shared.ready.borrow()
    }

    /// Becomes true when [`is_ready`](Self::is_ready) does.
    pub fn ready(&self) -> watch::Receiver<bool> {
        self.shared.ready.subscribe()
    }

    /// Keeps others from writing the whole state store anew. `None` if somebody does so now.
    pub fn rewriting(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        self.shared.rewriting.try_lock().ok()
    }

    /// Gives space that removed rows occupy back to the file system.
    ///
    /// # Errors
    /// If the state store fails.
    pub async fn reclaim(&self) -> std::io::Result<()> {
        let one = Arc::clone(&self.shared.rewriting).lock_owned().await;
        // Rows are removed behind the answers.
        drop(self.shared.flusher.snapshot().await?);
        let reclaimed = Arc::clone(&self.shared.store).reclaim();
        // It goes on if its caller gives up.
        let reclaimed = tokio::spawn(async move {
            let result = reclaimed.await;
            drop(one);
            result
        });
        reclaimed.await?
    }

    /// The state as applied so far, which later writes do not change, and what the changes of keys take in it.
    ///
    /// # Errors
    /// If the state store fails.
    pub async fn state_view(&self) -> std::io::Result<(Arc<dyn Snapshot>, Size)> {
        state_view(self.state(), self.history(), &self.shared.flusher).await
    }

    /// Where chance of this start of the member comes from.
    pub fn seed(&self) -> u64 {
        self.shared.raft.seed()
    }

    /// Waits while there are so many that nothing is applied.
    pub async fn room_to_apply(&self) {
        self.shared.flusher.room(BACKLOG_BYTES_MAX).await;
    }

    /// Leaves only those rows in the state store that are `needed`, unless the state was replaced since `generation`. Call it while
    /// nobody else is [`rewriting`](Self::rewriting) it.
    ///
    /// # Errors
    /// If they cannot be written anew. All rows are there then.
    pub async fn keep_rows(&self, needed: LiveRows, generation: u64) -> std::io::Result<()> {
        let flusher = &self.shared.flusher;
        let Some(view) = flusher.begin_copy(generation).await? else {
            return Ok(());
        };
        let copy = Arc::clone(&self.shared.store).copy(view, needed).await;
        flusher.end_copy(copy).await
    }

    /// Queues the removal of rows that compaction made unreachable. Call it under the state's write lock.
    pub fn remove_rows(&self, rows: Vec<RowChange>) {
        let generation = self.shared.history.ring().generation();
        self.shared.flusher.write(rows, None, generation);
    }
}
