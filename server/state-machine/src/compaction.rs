//! Incremental removal of compacted revisions from the index.

use bytes::Bytes;

use crate::index::visit;
use crate::key_range::KeyRange;
use crate::{RowChange, State, rows};

/// How far a pass over all keys has come. Begin a new one after every compaction, and after a restart.
#[derive(Clone, Debug, Default)]
pub struct CompactCursor {
    /// The key to go on from: the last removal may have left some of it.
    from: Option<Bytes>,
    done: bool,
}

impl CompactCursor {
    /// At the first key.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether all keys were visited.
    pub fn is_done(&self) -> bool {
        self.done
    }
}

impl State {
    /// Visits more keys and forgets the changes that cannot be read at the compact revision or above,
    /// nor at `floor` or above: the lowest revision a scan under way still reads at, `i64::MAX` if
    /// there is none. Ends after `max` keys or about as many changes (at least one), wherever that is:
    /// a key may have any number of them. Returns the rows to remove; they have to go in the order of
    /// the steps, those of one step at once, or a deleted key could come back.
    pub fn compact_step(
        &mut self,
        cursor: &mut CompactCursor,
        max: usize,
        floor: i64,
    ) -> Vec<RowChange> {
        if cursor.done {
            return Vec::new();
        }
        let revision = self.compact_revision.min(floor);
        let (removed, next) = self
            .index
            .compact(revision, cursor.from.as_ref(), max.max(1));
        cursor.done = next.is_none();
        cursor.from = next;
        let rows = removed
            .iter()
            .map(|change| rows::removed_rev(change.rev(), change.is_tombstone()));
        rows.collect()
    }

    /// Visits up to `max` more keys (at least one), and adds to `left` the keys of the rows below `revision` that remain after a
    /// compaction there, in no order. Returns how many bytes these rows have.
    pub fn left_step(
        &self,
        cursor: &mut CompactCursor,
        max: usize,
        revision: i64,
        left: &mut Vec<Bytes>,
    ) -> u64 {
        let mut bytes = 0;
        let keys = self.index.all_after(&KeyRange::all(), cursor.from.as_ref());
        cursor.from = visit(keys, max, |entry| {
            if let Some(change) = entry.left_below(revision) {
                bytes += u64::from(change.row_bytes);
                left.push(rows::rev_key(change.rev(), false));
            }
        });
        cursor.done = cursor.from.is_none();
        bytes
    }
}

/// Stands before the rows of `revision` and behind those below it.
pub fn rows_before(revision: i64) -> Bytes {
    Bytes::copy_from_slice(&revision.to_be_bytes())
}
