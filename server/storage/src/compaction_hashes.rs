//! The `HashKV` results at the revisions of the last compactions, as they were before each compaction.
//!
//! etcd computes these hashes while it compacts, keeps them in memory, and answers `HashKV` from them. Tools use that to check that
//! a compaction, and the defragmentation after it, lost nothing.

use std::collections::VecDeque;

use baton_state_machine::{Effect, HashKv};
use parking_lot::Mutex;

/// Number of compactions whose hashes are kept, as in etcd.
const KEPT: usize = 10;

/// A compaction that was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// The compact revision before it.
    pub previous: i64,
    /// The compact revision after it.
    pub revision: i64,
}

/// The hashes of the last compactions, and the compactions that are still to be hashed.
#[derive(Debug)]
pub struct CompactionHashes(Mutex<Inner>);

#[derive(Debug)]
struct Inner {
    compact_revision: i64,
    /// History below this revision may have been removed.
    removed_below: i64,
    pending: VecDeque<Compaction>,
    hashes: VecDeque<HashKv>,
}

impl CompactionHashes {
    /// Creates an empty set for a state that is compacted at `compact_revision`.
    pub fn new(compact_revision: i64) -> Self {
        Self(Mutex::new(Inner {
            compact_revision,
            removed_below: compact_revision,
            pending: VecDeque::new(),
            hashes: VecDeque::new(),
        }))
    }

    /// Records that the compact revision has changed. `effects` are all effects of the same batch of entries or snapshot.
    pub fn compacted(&self, revision: i64, effects: &[Effect]) {
        let mut inner = self.0.lock();
        let previous = std::mem::replace(&mut inner.compact_revision, revision);
        if effects
            .iter()
            .any(|it| matches!(it, Effect::LeasesReplaced))
        {
            // A snapshot from the leader need not contain the compacted history.
            inner.pending.clear();
            inner.hashes.clear();
        } else {
            push(&mut inner.pending, Compaction { previous, revision });
        }
    }

    /// Returns the next compaction to hash before the history below `revision` is removed. After `None`, the removal may start.
    pub fn next_before_removal(&self, revision: i64) -> Option<Compaction> {
        let mut inner = self.0.lock();
        let removed_below = inner.removed_below;
        inner.pending.retain(|it| it.previous >= removed_below);
        let next = inner.pending.front().filter(|it| it.revision <= revision);
        let next = next.copied();
        if next.is_none() {
            inner.removed_below = removed_below.max(revision);
        }
        next
    }

    /// Stores the hash of a compaction, or skips the compaction if there is none.
    pub fn finish(&self, compaction: Compaction, hash: Option<HashKv>) {
        let mut inner = self.0.lock();
        if inner.pending.front() == Some(&compaction) {
            inner.pending.pop_front();
            if let Some(hash) = hash {
                push(&mut inner.hashes, hash);
            }
        }
    }

    /// Whether a compaction at `revision` is still to be hashed.
    pub fn is_pending(&self, revision: i64) -> bool {
        let inner = self.0.lock();
        inner.pending.iter().any(|it| it.revision == revision)
    }

    /// Returns the hash from before the compaction at `revision`.
    pub fn get(&self, revision: i64) -> Option<HashKv> {
        let inner = self.0.lock();
        let found = inner.hashes.iter().find(|it| it.hash_revision == revision);
        found.copied()
    }
}

fn push<T>(last: &mut VecDeque<T>, item: T) {
    if last.len() == KEPT {
        last.pop_front();
    }
    last.push_back(item);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compaction_whose_history_may_be_gone_is_not_hashed() {
        let hashes = CompactionHashes::new(-1);
        assert_eq!(hashes.next_before_removal(5), None);
        hashes.compacted(5, &[]);
        assert_eq!(hashes.next_before_removal(5), None);

        hashes.compacted(7, &[]);
        hashes.compacted(9, &[Effect::LeasesReplaced]);
        assert_eq!(hashes.next_before_removal(9), None);

        hashes.compacted(12, &[]);
        let (previous, revision) = (9, 12);
        let next = hashes.next_before_removal(12);
        assert_eq!(next, Some(Compaction { previous, revision }));
    }
}
