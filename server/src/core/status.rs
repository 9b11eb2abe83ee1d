//! This member's Raft status, applied position and disk usage.

use std::io;
use std::sync::atomic::Ordering;

use super::Core;
use crate::raft::View;

/// Where this member stands in its cluster.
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
    /// This member has no vote.
    pub is_learner: bool,
}

impl Core {
    /// Where this member stands. Nothing in it goes back while the process runs, and the leader is that of the term.
    pub fn raft_status(&self) -> RaftStatus {
        let leadership = *self.shared.leadership.borrow();
        let applied = self.applied_index();
        let view = self.shared.raft.view();
        RaftStatus {
            term: view.term,
            // Where consensus has gone on to another term meanwhile, the leader of the one before is none.
            leader: match leadership.term == view.term {
                true => leadership.leader,
                false => view.leader,
            },
            committed: self.committed_index(view.committed.max(applied)),
            applied,
            is_learner: view.is_learner,
        }
    }

    /// The highest index ever known to be committed, at least `known`. Consensus goes back in what it says of it: a new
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

    /// Returns once the entry `index` is applied here.
    pub async fn until_applied(&self, index: u64) {
        let mut applied = self.shared.applied.clone();
        let is_there = applied.wait_for(|last| last.map_or(0, |id| id.index) >= index);
        if is_there.await.is_err() {
            std::future::pending().await
        }
    }

    /// Returns once this member has the revision.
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

    /// The term that this member is in, 0 if consensus has stopped.
    pub async fn term(&self) -> u64 {
        self.shared.raft.term().await.unwrap_or(0)
    }

    /// What consensus knows of itself now.
    pub fn view(&self) -> View {
        self.shared.raft.view()
    }

    /// Bytes the applied state occupies on disk.
    pub fn disk_bytes(&self) -> u64 {
        self.shared.store.disk_bytes()
    }

    /// Bytes of disk that the applied state may still grow by.
    ///
    /// # Errors
    /// What the system says.
    pub fn free_disk_bytes(&self) -> io::Result<u64> {
        self.shared.store.free_disk_bytes()
    }
}
