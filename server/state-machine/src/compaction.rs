//! Incremental removal of compacted revisions from the index.

use bytes::Bytes;

use crate::{RowChange, State, rows};

/// The progress of a pass over all keys. Start a new pass after every compaction and after a restart.
#[derive(Clone, Debug, Default)]
pub struct CompactCursor {
    /// The key to resume at, inclusive: the previous step may have removed only some of its changes.
    pub(crate) from: Option<Bytes>,
    pub(crate) done: bool,
}

impl CompactCursor {
    /// Creates a cursor at the first key.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether all keys were visited.
    pub fn is_done(&self) -> bool {
        self.done
    }
}

impl State {
    /// Removes the next changes that are visible neither at or above the compact revision nor at or above `floor`. `floor`
    /// is the lowest revision that a running scan reads, or `i64::MAX` if there is none. Stops after about `max` changes
    /// (at least one) or as much work, even in the middle of a key's history. Returns the rows to delete. Each step's rows
    /// must be deleted atomically and in step order, or a deleted key could reappear.
    pub fn compact_step(
        &mut self,
        cursor: &mut CompactCursor,
        max: usize,
        floor: i64,
    ) -> Vec<RowChange> {
        if cursor.done {
            return Vec::new();
        }
        self.assert_history(0);
        let revision = self.compact_revision.min(floor);
        let (removed, next) = self
            .index
            .compact(revision, cursor.from.as_ref(), max.max(1));
        debug_assert!(
            removed.iter().all(|change| change.main <= revision),
            "a compaction at revision {revision} must keep all later changes"
        );
        cursor.done = next.is_none();
        cursor.from = next;
        let rows = removed
            .iter()
            .map(|change| rows::removed_rev(change.rev(), change.is_tombstone()));
        rows.collect()
    }
}

/// Returns a row key that sorts after all rows below `revision` and before the rows of `revision`.
pub fn rows_before(revision: i64) -> Bytes {
    Bytes::copy_from_slice(&revision.to_be_bytes())
}
