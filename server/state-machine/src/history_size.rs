//! Measures the history: how much of the quota and how much memory a compaction at each revision would free.

use std::ops::AddAssign;

use bytes::Bytes;

use crate::State;
use crate::entry::KeyEntry;
use crate::index::visit;
use crate::key_range::KeyRange;

/// Estimated memory of a deleted key's index entry, without the key itself.
const DELETED_KEY_MEMORY: u64 = 200;
/// Estimated memory of a superseded change.
const CHANGE_MEMORY: u64 = 12;
/// Estimated memory of a live key's list of superseded changes, without the changes.
const CHANGE_LIST_MEMORY: u64 = 128;
/// Number of intervals into which a survey divides its revisions.
const INTERVALS: i64 = 256;

/// The size of some history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistorySize {
    /// Bytes that count against the quota.
    pub bytes: u64,
    /// Estimated bytes of memory in the index.
    pub memory: u64,
}

impl AddAssign for HistorySize {
    fn add_assign(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.memory += other.memory;
    }
}

impl State {
    /// Estimates the memory that the index uses for history, in constant time.
    pub fn history_memory(&self) -> u64 {
        let (deleted, key_bytes) = self.index.deleted_keys();
        let superseded = self.index.size().rows - (self.index.len() + deleted) as u64;
        let lists = self.index.rewritten_keys() as u64 * CHANGE_LIST_MEMORY;
        lists + superseded * CHANGE_MEMORY + deleted as u64 * DELETED_KEY_MEMORY + key_bytes as u64
    }
}

/// A revision to compact at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionPoint {
    /// The revision.
    pub revision: i64,
    /// Storage and memory freed by a compaction at `revision`.
    pub freed: HistorySize,
    /// A lower revision at which a compaction frees too little. The survey cannot tell the revisions in between apart.
    pub previous: i64,
    /// The part of `freed` that a compaction at `previous` would keep.
    pub since_previous: HistorySize,
}

/// An incremental pass over all keys that sums their history by the revision at which a compaction removes it.
#[derive(Debug)]
pub struct HistorySurvey {
    low: i64,
    high: i64,
    /// Number of revisions in an interval.
    width: i64,
    intervals: Vec<HistorySize>,
    /// Storage and memory freed by a compaction at `low`.
    up_to_low: HistorySize,
    total: HistorySize,
    after: Option<Bytes>,
}

impl HistorySurvey {
    /// Starts a survey of compactions above revision `low` and up to `high`.
    pub fn new(low: i64, high: i64) -> Self {
        assert!(low < high, "no revision is above {low} and up to {high}");
        Self {
            low,
            high,
            width: (high - low - 1) / INTERVALS + 1,
            intervals: vec![HistorySize::default(); INTERVALS as usize],
            up_to_low: HistorySize::default(),
            total: HistorySize::default(),
            after: None,
        }
    }

    /// Visits up to `max_keys` more keys (at least one). True once there is nothing left to visit.
    pub fn step(&mut self, state: &State, max_keys: usize) -> bool {
        state.assert_history(0);
        let after = self.after.take();
        let keys = state.index.all_after(&KeyRange::all(), after.as_ref());
        self.after = visit(keys, max_keys, |entry| self.add_key(entry));
        self.after.is_none()
    }

    fn add_key(&mut self, entry: &KeyEntry) {
        let live = entry.live().map(|(change, _)| change);
        let mut changes = entry.changes().map(|(change, _)| change).peekable();
        while let Some(change) = changes.next() {
            let (removed_at, mut memory) = match (changes.peek(), change.is_tombstone()) {
                (None, false) => return,
                (None, true) => (
                    change.main + 1,
                    DELETED_KEY_MEMORY + entry.key().len() as u64,
                ),
                (Some(_), true) => (change.main + 1, CHANGE_MEMORY),
                (Some(next), false) => (next.main.max(change.main + 1), CHANGE_MEMORY),
            };
            if changes.peek().is_some_and(|next| Some(*next) == live) {
                memory += CHANGE_LIST_MEMORY;
            }
            let bytes = u64::from(change.row_bytes);
            let size = HistorySize { bytes, memory };
            self.total += size;
            if removed_at <= self.low {
                self.up_to_low += size;
            } else if removed_at <= self.high {
                self.intervals[((removed_at - self.low - 1) / self.width) as usize] += size;
            }
        }
    }

    /// The size of all history, including the part that a compaction at `high` would keep.
    pub fn total(&self) -> HistorySize {
        self.total
    }

    /// Returns the first point at which a compaction frees at least `needed`, or else `high`.
    pub fn point_for(&self, needed: HistorySize) -> CompactionPoint {
        let mut point = CompactionPoint {
            revision: self.low,
            freed: self.up_to_low,
            previous: self.low,
            since_previous: HistorySize::default(),
        };
        for interval in &self.intervals {
            point.previous = point.revision;
            point.revision = self.high.min(point.revision.saturating_add(self.width));
            point.freed += *interval;
            point.since_previous = *interval;
            let is_enough =
                point.freed.bytes >= needed.bytes && point.freed.memory >= needed.memory;
            if is_enough || point.revision == self.high {
                break;
            }
        }
        point
    }
}
