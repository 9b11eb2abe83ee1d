//! A watcher's position in the MVCC history, and the reading of its next batch of events.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use baton_proto::mvccpb::KeyValue;
use baton_state_machine::{Archive, EventKind, HistoryScan, KeyRange, PastEvent};
use batond_base::chaos::{Point, reach};
use batond_base::state_lock::StateLock;
use batond_base::time_slice::TimeSlice;
use bytes::Bytes;

use super::history::History;
use super::hub::{Due, Registered, Watcher};
use super::ring::{FindPair, Recorded, encode_event};
use crate::compactor::{Pin, ReadPins};

/// Maximum number of revisions per read of the ring, and per batch that [`Cursor::read`] returns.
const REVISIONS_MAX: usize = 1000;
/// Default soft limit on a batch's size in bytes. A revision is never split.
pub const BATCH_BYTES: usize = 1 << 20;
/// Maximum number of revisions that one scan covers, at about 80 bytes per event. Large, because every scan visits all keys.
const SCAN_REVISIONS: i64 = 1_000_000;
/// Number of previous values read between yields. Each may need a read from a slow disk.
const READ_MAX: usize = 16;
/// Number of keys visited per acquisition of the state's lock.
const SCAN_KEYS: usize = 512;
/// Maximum number of retries when a snapshot or a compaction removes values during a read.
const TORN_MAX: u32 = 5;

/// The data sources that a cursor reads from.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The state, whose index locates revisions that the ring has evicted.
    pub state: &'a StateLock,
    /// The ring, and values that are not in memory.
    pub history: &'a History,
    /// Keeps compaction from removing the revisions being read.
    pub pins: &'a Arc<ReadPins>,
}

/// The result of [`Cursor::read`].
#[derive(Debug)]
pub enum Read {
    /// Events to send.
    Events(Batch),
    /// No more events match up to the last announced revision.
    CaughtUp,
    /// The next revision was compacted, which ends the watch.
    Compacted {
        /// The lowest revision that can still be watched from.
        compact_revision: i64,
    },
    /// Old values are missing although they were not compacted: the state store is inconsistent with the index.
    Lost,
}

/// The encoded events of one or more whole revisions.
#[derive(Debug, Default)]
pub struct Batch {
    /// Each element is an encoded `events` field of a `WatchResponse`.
    pub events: Vec<Bytes>,
    /// Total size of `events` in bytes.
    pub bytes: usize,
    /// Revision of the last event.
    pub last: i64,
    revisions: usize,
}

impl Batch {
    fn push(&mut self, revision: i64, wire: Bytes) {
        if self.last != revision {
            self.revisions += 1;
        }
        self.last = revision;
        self.bytes += wire.len();
        self.events.push(wire);
    }

    /// Returns whether the batch has no room for another revision.
    fn is_full(&self, bytes_max: usize) -> bool {
        self.bytes >= bytes_max || self.revisions >= REVISIONS_MAX
    }
}

/// A watcher's read position. Revisions before `next` were sent or do not match, and `next..=to` remains to be read. The hub
/// announces any matches after `to`.
#[derive(Debug)]
pub struct Cursor {
    with_prev: bool,
    /// The compact revision when the watcher registered. Events up to it omit `prev_kv` even if the ring still has the value, so
    /// that all members respond alike.
    compacted_before: i64,
    next: i64,
    to: i64,
    /// The unsent results of a history scan: all matching events from `next` to `backlog_to`.
    backlog: VecDeque<PastEvent>,
    backlog_to: i64,
    torn: u32,
    batch_bytes: usize,
}

impl Cursor {
    /// Creates the cursor for a newly registered watcher.
    ///
    /// `compact_revision` is the store's compact revision at registration.
    pub fn new(watcher: &Watcher, with_prev: bool, compact_revision: i64) -> Self {
        let Registered { from, to, .. } = watcher.registered();
        Self {
            with_prev,
            compacted_before: compact_revision,
            next: from,
            to,
            backlog: VecDeque::new(),
            backlog_to: 0,
            torn: 0,
            batch_bytes: BATCH_BYTES,
        }
    }

    /// Returns whether all announced revisions have been read.
    pub fn is_caught_up(&self) -> bool {
        self.next > self.to
    }

    /// Returns the next revision to read. All matching events before it have been read.
    pub fn next(&self) -> i64 {
        self.next
    }

    /// Sets the soft limit on the size of the following batches.
    pub fn limit_batches(&mut self, bytes: usize) {
        self.batch_bytes = bytes;
    }

    /// Takes back the last batch. `next` is the [position](Self::next) before that was read.
    pub fn rewind(&mut self, next: i64) {
        self.next = next;
        self.backlog = VecDeque::new();
    }

    /// Extends the cursor by an interval that the hub announced.
    pub fn announce(&mut self, due: Due) {
        if self.is_caught_up() {
            // Skip ahead: nothing matches between the previous interval and this one.
            self.next = self.next.max(due.first);
        }
        self.to = self.to.max(due.last);
    }

    /// Reads the next batch of events. The batch's size is bounded, and long reads yield to other tasks.
    pub async fn read(&mut self, watcher: &Watcher, source: Source<'_>) -> Read {
        while !self.is_caught_up() {
            let ring = source.history.ring();
            let read = if !self.backlog.is_empty() {
                self.read_backlog(source).await
            } else if let Some(recorded) = ring.read(self.next, self.to, REVISIONS_MAX) {
                self.read_recorded(watcher, &recorded, source.history).await
            } else {
                self.scan(watcher, source).await
            };
            match read {
                Some(read) => return read,
                None => tokio::task::consume_budget().await,
            }
        }
        Read::CaughtUp
    }

    async fn read_recorded(
        &mut self,
        watcher: &Watcher,
        recorded: &[Arc<Recorded>],
        history: &History,
    ) -> Option<Read> {
        let mut batch = Batch::default();
        let read = AtomicUsize::new(0);
        let find: FindPair<'_> = &|rev| {
            read.fetch_add(1, Ordering::Relaxed);
            history.find(rev)
        };
        for recorded in recorded {
            if batch.is_full(self.batch_bytes) {
                break;
            }
            let with_prev = self.with_prev && recorded.revision() > self.compacted_before;
            for (index, event) in recorded.events().iter().enumerate() {
                if watcher.spec().wants(event.kind, &event.kv.key) {
                    let previous = with_prev.then_some(find);
                    batch.push(recorded.revision(), recorded.wire(index, previous));
                    if read.load(Ordering::Relaxed) >= READ_MAX {
                        read.store(0, Ordering::Relaxed);
                        tokio::task::yield_now().await;
                    }
                }
            }
            self.next = recorded.revision() + 1;
        }
        (!batch.events.is_empty()).then_some(Read::Events(batch))
    }

    /// Scans the index for matching events that the ring has evicted, and queues them in the backlog.
    async fn scan(&mut self, watcher: &Watcher, source: Source<'_>) -> Option<Read> {
        reach(Point::WatchScan).await;
        source.state.loaded().require(self.next - 1).await;
        let ring = source.history.ring();
        let to = (ring.first() - 1)
            .min(self.to)
            .min(self.next.saturating_add(SCAN_REVISIONS))
            .max(self.next);
        let (key, range_end) = watcher.spec().keys.bounds();
        let range = KeyRange::new(key, range_end);
        let begun = {
            let state = source.state.read();
            let compact_revision = state.compact_revision();
            if self.next < compact_revision {
                return Some(Read::Compacted { compact_revision });
            }
            let scan = state.begin_history(&range, self.next, to);
            let pin = source.pins.pin(scan.oldest());
            (scan, pin, ring.generation())
        };
        let (mut scan, _pin, generation): (HistoryScan, Pin, u64) = begun;
        while !scan.step(&source.state.read(), SCAN_KEYS) {
            tokio::task::yield_now().await;
        }
        if ring.generation() != generation {
            return None;
        }
        self.backlog = scan.finish().into();
        self.backlog
            .retain(|event| watcher.spec().wants_kind(event.kind));
        self.backlog_to = to;
        if self.backlog.is_empty() {
            self.next = to + 1;
        }
        None
    }

    /// Reads the values of events found by a scan. It pins no revision, because a client that stops
    /// reading could then hold back compaction. A value that is removed meanwhile tears the view.
    async fn read_backlog(&mut self, source: Source<'_>) -> Option<Read> {
        let compact_revision = source.state.read().compact_revision();
        if self.backlog.front()?.rev.main < compact_revision {
            return Some(Read::Compacted { compact_revision });
        }
        // A short replay, such as that of a lock's waiter, does not queue.
        let takes_turns = self.backlog.len() > READ_MAX;
        let mut turn = TimeSlice::default();
        let view = source.history.view();
        let mut batch = Batch::default();
        let mut read = 0;
        for event in &self.backlog {
            if event.rev.main != batch.last && batch.is_full(self.batch_bytes) {
                break;
            }
            if takes_turns && turn.is_over() {
                turn = source.history.replay_turns.next().await;
            }
            read += 1;
            let kv = match event.kind {
                EventKind::Put => view.read(event.rev),
                EventKind::Delete => KeyValue {
                    key: event.key.clone(),
                    mod_revision: event.rev.main,
                    ..KeyValue::default()
                },
            };
            // A compaction since the scan may have removed the previous value.
            let prev = event
                .prev
                .filter(|_| self.with_prev && event.rev.main > compact_revision)
                .map(|prev| view.read(prev));
            batch.push(event.rev.main, encode_event(event.kind, &kv, prev.as_ref()));
        }
        if view.torn() {
            self.backlog.clear();
            self.torn += 1;
            return (self.torn > TORN_MAX).then_some(Read::Lost);
        }
        self.torn = 0;
        self.backlog.drain(..read);
        self.next = match self.backlog.front() {
            Some(_) => batch.last + 1,
            None => self.backlog_to + 1,
        };
        Some(Read::Events(batch))
    }
}
