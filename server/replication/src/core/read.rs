//! Reads of the applied state, and the read barrier that makes them linearizable.

use std::sync::Arc;

use baton_proto::log::Caller;
use baton_state_machine::ApplyError;
use batond_base::state_lock::StateLock;
use batond_storage::apply::delete_notify::DeleteNotifier;
use batond_storage::apply::lessor::LeaseView;
use batond_storage::compactor::ReadPins;
use batond_storage::watch::{History, WatchHub};
use metrics::counter;

use super::{Core, ReadError};

impl Core {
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
            if self.state().read().revision() >= revision {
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
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        if self.is_sole_member() {
            return Ok(());
        }
        let round = self.shared.rounds.applied();
        let result = match tokio::time::timeout(self.shared.identity.request_timeout, round).await {
            Ok(result) => result,
            Err(_) => Err(ReadError::Timeout),
        };
        if result.is_err() {
            counter!("etcd_server_read_indexes_failed_total").increment(1);
        }
        result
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
