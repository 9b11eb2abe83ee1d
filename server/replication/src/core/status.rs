//! This member's Raft status, applied position and disk usage.

use std::io;
use std::sync::atomic::Ordering;

use super::Core;
use crate::raft::View;

/// This member's Raft status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// The current term.
    pub term: u64,
    /// The leader as far as this member knows, 0 if none.
    pub leader: u64,
    /// Index of the last entry known to be committed.
    pub committed: u64,
    /// Index of the last applied entry.
    pub applied: u64,
    /// Whether this member is a learner that awaits promotion. An observer is not.
    pub is_learner: bool,
}

impl Core {
    /// Returns this member's status. The term and indexes never decrease while the process runs, and the leader belongs to the
    /// reported term.
    pub fn raft_status(&self) -> RaftStatus {
        let leadership = *self.shared.leadership.borrow();
        let applied = self.applied_index();
        let view = self.shared.raft.view();
        RaftStatus {
            term: view.term,
            // If Raft has moved to another term in the meantime, do not report the previous term's leader.
            leader: match leadership.term == view.term {
                true => leadership.leader,
                false => view.leader,
            },
            committed: self.committed_index(view.committed.max(applied)),
            applied,
            // A standby serves clients like an observer.
            is_learner: view.is_learner && !(view.is_auto_promoted && self.is_ready()),
        }
    }

    /// Returns the highest commit index seen so far, at least `known`. The index that Raft reports can decrease, because a new
    /// leader tells its followers only what was committed in its own term.
    fn committed_index(&self, known: u64) -> u64 {
        let highest = &self.shared.committed;
        let before = highest.load(Ordering::Acquire);
        if before >= known {
            return before;
        }
        highest.fetch_max(known, Ordering::AcqRel).max(known)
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
    pub async fn until_revision(&self, revision: i64) {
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

    /// Returns the current term, or 0 if Raft has shut down.
    pub async fn term(&self) -> u64 {
        self.shared.raft.term().await.unwrap_or(0)
    }

    /// Returns Raft's current view of its own state.
    pub fn view(&self) -> View {
        self.shared.raft.view()
    }

    /// Returns the size of the state store on disk.
    pub fn disk_bytes(&self) -> u64 {
        self.shared.store.disk_bytes()
    }

    /// Returns the free disk space available to the state store.
    ///
    /// # Errors
    /// The file system query failed.
    pub fn free_disk_bytes(&self) -> io::Result<u64> {
        self.shared.store.free_disk_bytes()
    }
}
