//! Reads of the applied state, and the read barrier that makes them linearizable.

use std::sync::Arc;

use baton_proto::log::Caller;
use baton_state_machine::{ApplyError, State};
use batond_base::core_thread;
use batond_base::load_progress::LoadProgress;
use batond_base::state_lock::StateLock;
use batond_storage::apply::delete_notify::DeleteNotifier;
use batond_storage::apply::lessor::LeaseView;
use batond_storage::compactor::ReadPins;
use batond_storage::watch::{History, Source, WatchHub};
use metrics::counter;
use parking_lot::RwLockReadGuard;

use super::{Core, ReadError};

/// A read lock on the applied state. Hold it briefly, because it blocks the apply loop, and only
/// in a [pausable](core_thread::pausable) future.
pub type StateGuard<'a> = RwLockReadGuard<'a, State>;

/// Proof that a [read barrier](Core::read_barrier) has passed. It holds no lock, so it can be kept
/// across an await. A function that is correct only after a barrier takes it as an argument.
#[derive(Clone, Copy)]
pub struct ReadBarrier<'a>(&'a Core);

impl<'a> ReadBarrier<'a> {
    /// Locks the state, which has every write that was committed before the barrier began.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn state(self) -> StateGuard<'a> {
        self.0.shared.state.read()
    }

    /// Returns the member that has passed the barrier.
    pub fn core(self) -> &'a Core {
        self.0
    }

    /// Returns the proof without its borrow.
    pub fn detach(self) -> DetachedBarrier {
        DetachedBarrier(())
    }
}

/// A [`ReadBarrier`] of size zero, for long-lived calls and for types that own their [`Core`].
#[derive(Clone, Copy, Debug)]
pub struct DetachedBarrier(());

impl DetachedBarrier {
    /// See [`ReadBarrier::state`].
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn state(self, core: &Core) -> StateGuard<'_> {
        ReadBarrier(core).state()
    }
}

impl Core {
    /// Locks the state without a [read barrier](Self::read_barrier), so it may lack acknowledged
    /// writes. That is right for:
    ///
    /// - a serializable read, and a helper that such reads share with linearizable ones;
    /// - a plan or a permission that a transaction or the state machine validates;
    /// - a read of what this member has applied: after its own commit, or after a watch event;
    /// - monitoring and maintenance, and sizing a request for admission.
    #[cfg_attr(debug_assertions, track_caller)]
    pub fn stale_state(&self) -> StateGuard<'_> {
        self.shared.state.read()
    }

    /// Like [`stale_state`](Self::stale_state), but returns `None` instead of waiting.
    pub fn try_stale_state(&self) -> Option<StateGuard<'_>> {
        self.shared.state.try_read()
    }

    pub(crate) fn state_lock(&self) -> &StateLock {
        &self.shared.state
    }

    /// Returns how much of the state is loaded.
    pub fn loaded(&self) -> &LoadProgress {
        self.shared.state.loaded()
    }

    /// Returns the data that a watch cursor reads from.
    pub fn watch_source(&self) -> Source<'_> {
        Source {
            state: &self.shared.state,
            history: &self.shared.history,
            pins: &self.shared.pins,
        }
    }

    /// Leaves the core thread if a lease has many keys. Use it before visiting each of them.
    pub fn leave_if_many_keys(&self, lease: i64) -> impl Future<Output = ()> {
        core_thread::leave_if_many_keys(&self.shared.state, lease)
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

    /// Index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.shared.applied.borrow().map_or(0, |id| id.index)
    }

    /// Waits until this member has applied the entry at `index`.
    pub async fn until_applied(&self, index: u64) {
        let mut applied = self.shared.applied.clone();
        let is_there = applied.wait_for(|last| last.map_or(0, |id| id.index) >= index);
        if is_there.await.is_err() {
            std::future::pending().await
        }
    }

    /// Waits until this member's state has reached `revision`.
    pub(crate) async fn until_revision(&self, revision: i64) {
        let mut applied = self.shared.applied.clone();
        loop {
            applied.mark_unchanged();
            if self.stale_state().revision() >= revision {
                return;
            }
            if applied.changed().await.is_err() {
                std::future::pending().await
            }
        }
    }

    /// Waits until this member has applied everything that was committed before the call (ReadIndex, section 6.4 of the Raft
    /// dissertation). Concurrent calls share one round trip to the leader.
    ///
    /// # Errors
    /// No quorum confirmed a leader within the request timeout, or the server is stopping.
    pub async fn read_barrier(&self) -> Result<ReadBarrier<'_>, ReadError> {
        if self.is_sole_member() {
            return Ok(ReadBarrier(self));
        }
        let round = self.shared.rounds.applied();
        let result = match tokio::time::timeout(self.shared.identity.request_timeout, round).await {
            Ok(result) => result,
            Err(_) => Err(ReadError::Timeout),
        };
        if result.is_err() {
            counter!("etcd_server_read_indexes_failed_total").increment(1);
        }
        result.map(|()| ReadBarrier(self))
    }

    /// Waits until a quorum has confirmed, after the call began, that this member is the leader.
    ///
    /// # Errors
    /// No quorum confirmed it within two election timeouts. The second one allows a round in flight to finish first.
    pub(crate) async fn confirm_leader(&self) -> Result<(), ReadError> {
        if self.is_sole_member() {
            return Ok(());
        }
        let round = self.shared.rounds.confirmed();
        match tokio::time::timeout(2 * self.shared.identity.election_timeout, round).await {
            Ok(result) => result,
            Err(_) => Err(ReadError::Timeout),
        }
    }

    /// Whether this member is the leader and the only member. If so, it has applied every acknowledged write: writes through
    /// former members precede their removal in the log, and a new member receives no entries before this member knows of it.
    fn is_sole_member(&self) -> bool {
        let Some(applied) = *self.shared.applied.borrow() else {
            return false;
        };
        let members = self.shared.membership.lock().log_id;
        self.shared.raft.is_sole_leader(applied.term, members)
    }
}
