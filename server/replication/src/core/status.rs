//! This member's Raft status.

use std::sync::atomic::Ordering;

use super::Membership;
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

impl Membership<'_> {
    /// Returns this member's status. The term and indexes never decrease while the process runs, and the leader belongs to the
    /// reported term.
    pub fn raft_status(self) -> RaftStatus {
        let leadership = *self.core.shared.leadership.borrow();
        let applied = self.core.applied_index();
        let view = self.core.shared.raft.view();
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
            is_learner: view.is_learner && !(view.is_auto_promoted && self.core.is_ready()),
        }
    }

    /// Returns the term of [`raft_status`](Self::raft_status), without the cost of its other fields.
    pub fn reported_term(self) -> u64 {
        self.core.shared.raft.reported_term()
    }

    /// Returns the highest commit index seen so far, at least `known`. The index that Raft reports can decrease, because a new
    /// leader tells its followers only what was committed in its own term.
    fn committed_index(self, known: u64) -> u64 {
        let highest = &self.core.shared.committed;
        let before = highest.load(Ordering::Acquire);
        if before >= known {
            return before;
        }
        highest.fetch_max(known, Ordering::AcqRel).max(known)
    }

    /// Returns the current term, or 0 if Raft has shut down.
    pub async fn term(self) -> u64 {
        self.core.shared.raft.term().await.unwrap_or(0)
    }

    /// Returns Raft's current view of its own state.
    pub fn raft_view(self) -> View {
        self.core.shared.raft.view()
    }
}
