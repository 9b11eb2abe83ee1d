//! Scans the past events of a key range, for watches that start at an old revision.

use bytes::Bytes;

use crate::index::visit;
use crate::key_range::KeyRange;
use crate::{EventKind, Rev, State};

/// A change in the past. Its pair is to be read from the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastEvent {
    /// Position of the change, at which a PUT's pair can be read.
    pub rev: Rev,
    /// PUT or DELETE.
    pub kind: EventKind,
    /// The key.
    pub key: Bytes,
    /// Position of the previous pair. `None` if there was none or it is below the compact revision.
    pub prev: Option<Rev>,
}

impl PastEvent {
    /// Returns the memory that the event uses.
    pub fn memory(&self) -> usize {
        size_of::<Self>() + self.key.len()
    }
}

/// An incremental scan for the changes to a key range between two revisions.
#[derive(Debug)]
pub struct HistoryScan {
    range: KeyRange,
    from: i64,
    to: i64,
    compact_revision: i64,
    after: Option<Bytes>,
    found: Vec<PastEvent>,
    /// Memory of `found`.
    bytes: usize,
    bytes_max: usize,
    has_overflowed: bool,
}

impl State {
    /// Starts a scan for the changes to a range in revisions `from..=to`. Changes below the compact revision may be missing;
    /// the caller must reject such requests.
    pub fn begin_history(&self, range: &KeyRange, from: i64, to: i64) -> HistoryScan {
        self.assert_history(from - 1);
        HistoryScan::new(range.clone(), from, to, self.compact_revision)
    }
}

impl HistoryScan {
    pub(crate) fn new(range: KeyRange, from: i64, to: i64, compact_revision: i64) -> Self {
        HistoryScan {
            range,
            from,
            to,
            compact_revision,
            after: None,
            found: Vec::new(),
            bytes: 0,
            bytes_max: usize::MAX,
            has_overflowed: false,
        }
    }

    /// Makes the scan [end](Self::last_revision) early if its events exceed `bytes_max`. The first
    /// revision is kept whatever its size.
    #[must_use]
    pub fn limited_to(self, bytes_max: usize) -> Self {
        Self { bytes_max, ..self }
    }

    /// Whether the events have exceeded the limit.
    pub fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    /// Returns the last revision that the scan covers.
    pub fn last_revision(&self) -> i64 {
        self.to
    }

    /// Returns the lowest revision that the scan reads. Compaction must preserve it until the events and their previous
    /// pairs have been read.
    pub fn oldest(&self) -> i64 {
        self.from - 1
    }

    /// Visits up to `max_keys` more keys (at least one). True once there is nothing left to visit.
    pub fn step(&mut self, state: &State, max_keys: usize) -> bool {
        let after = self.after.take();
        let keys = state.index.all_after(&self.range, after.as_ref());
        self.after = visit(keys, max_keys, |entry| {
            if entry.newest().main < self.from {
                return;
            }
            let earlier = entry.older().split(|change| change.main < self.from);
            // `visible` is the newest change of an earlier revision; `before` is the preceding change of any revision.
            let mut visible = earlier.before;
            let mut before = visible;
            for (change, _) in entry.changes_from(earlier.at) {
                if change.main > self.to {
                    break;
                }
                if before.is_some_and(|before| before.main < change.main) {
                    visible = before;
                }
                // This includes a key that the same revision deleted first.
                let is_creation =
                    !change.is_tombstone() && before.is_none_or(|before| before.is_tombstone());
                before = Some(change);
                let prev = visible.filter(|prev| {
                    !is_creation && !prev.is_tombstone() && change.main > self.compact_revision
                });
                self.push(PastEvent {
                    rev: change.rev(),
                    kind: if change.is_tombstone() {
                        EventKind::Delete
                    } else {
                        EventKind::Put
                    },
                    key: Bytes::copy_from_slice(entry.key()),
                    prev: prev.map(|prev| prev.rev()),
                });
            }
        });
        self.after.is_none()
    }

    /// Adds an event, and drops the later half of the events if they exceed the limit.
    fn push(&mut self, event: PastEvent) {
        self.bytes += event.memory();
        self.found.push(event);
        self.has_overflowed |= self.bytes > self.bytes_max;
        while self.bytes > self.bytes_max && self.to > self.from {
            let middle = self.found.len() / 2;
            let (_, median, _) = self.found.select_nth_unstable_by_key(middle, |it| it.rev);
            self.to = self.from.max(median.rev.main - 1);
            self.found.retain(|event| event.rev.main <= self.to);
            self.bytes = self.found.iter().map(PastEvent::memory).sum();
        }
    }

    /// The events in the order they happened.
    pub fn finish(mut self) -> Vec<PastEvent> {
        self.found.sort_unstable_by_key(|event| event.rev);
        self.found
    }
}
