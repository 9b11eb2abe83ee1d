//! A watcher's position in the MVCC history, and the reading of its next batch of events.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use baton_proto::mvccpb::KeyValue;
use baton_state_machine::{Archive, EventKind, KeyRange};
use batond_base::chaos::{Point, reach};
use batond_base::state_lock::StateLock;
use batond_base::time_slice::TimeSlice;
use bytes::Bytes;

use super::backlog::{Backlog, Scanned};
use super::history::History;
use super::hub::{Due, Registered, Watcher};
use super::ring::{FindPair, Recorded, encode_event};
use crate::compactor::ReadPins;

/// Maximum number of revisions per read of the ring, and per batch that [`Cursor::read`] returns.
const REVISIONS_MAX: usize = 1000;
/// Default soft limit on a batch's size in bytes. A revision is never split.
pub const BATCH_BYTES: usize = 1 << 20;
/// Polling interval of a watcher that waits for memory.
pub const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Number of previous values read between yields. Each may need a read from a slow disk.
const READ_MAX: usize = 16;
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

/// Other watchers use the memory that a read needs.
struct NoRoom;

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
    /// The result of a history scan, with all matching events from `next` to the given revision.
    backlog: Option<(Backlog, i64)>,
    /// The replay has outgrown a short backlog.
    is_long: bool,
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
            backlog: None,
            is_long: false,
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
    }

    /// Extends the cursor by an interval that the hub announced.
    pub fn announce(&mut self, due: Due) {
        if self.is_caught_up() {
            // Skip ahead: nothing matches between the previous interval and this one.
            self.next = self.next.max(due.first);
            self.is_long = false;
        }
        self.to = self.to.max(due.last);
    }

    /// Reads the next batch of events. The batch's size is bounded, and long reads yield to other tasks.
    pub async fn read(&mut self, watcher: &Watcher, source: Source<'_>) -> Read {
        loop {
            match self.try_read(watcher, source, |_| true).await {
                Some(read) => return read,
                None => tokio::time::sleep(MEMORY_POLL_INTERVAL).await,
            }
        }
    }

    /// Like [`read`](Self::read), but returns `None` if it has to wait for memory. `charge` is
    /// asked for the size of a batch that outgrows its limit within a revision from the state store.
    pub async fn try_read(
        &mut self,
        watcher: &Watcher,
        source: Source<'_>,
        mut charge: impl FnMut(usize) -> bool,
    ) -> Option<Read> {
        while !self.is_caught_up() {
            let ring = source.history.ring();
            let read = if let Some((backlog, to)) = self.backlog.take() {
                self.read_backlog(backlog, to, source, &mut charge).await
            } else if let Some(recorded) = ring.read(self.next, self.to, REVISIONS_MAX) {
                let read = self.read_recorded(watcher, &recorded, source.history);
                read.await.map(Ok)
            } else {
                self.scan(watcher, source).await
            };
            match read {
                Some(read) => return read.ok(),
                None => tokio::task::consume_budget().await,
            }
        }
        Some(Read::CaughtUp)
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

    /// Scans the index for matching events that the ring has evicted, and keeps them as the backlog.
    async fn scan(
        &mut self,
        watcher: &Watcher,
        source: Source<'_>,
    ) -> Option<Result<Read, NoRoom>> {
        reach(Point::WatchScan).await;
        source.state.loaded().require(self.next - 1).await;
        let (ring, backlogs) = (source.history.ring(), &source.history.backlogs);
        let to = (ring.first() - 1).min(self.to).max(self.next);
        let (key, range_end) = watcher.spec().keys.bounds();
        let range = KeyRange::new(key, range_end);
        let (scan, _pin, generation) = {
            let state = source.state.read();
            let compact_revision = state.compact_revision();
            if self.next < compact_revision {
                return Some(Ok(Read::Compacted { compact_revision }));
            }
            let scan = state.begin_history(&range, self.next, to);
            let pin = source.pins.pin(scan.oldest());
            (scan, pin, ring.generation())
        };
        let backlog = match self.is_long {
            true => backlogs.try_long(scan),
            false => Some(backlogs.short(scan)),
        };
        let Some(backlog) = backlog else {
            return Some(Err(NoRoom));
        };
        loop {
            let scanned = backlog.scan(source.state.read(), watcher.spec());
            match scanned.filter(|_| ring.generation() == generation) {
                Some(Scanned::Partly) => {
                    tokio::task::yield_now().await;
                    continue;
                }
                Some(Scanned::Through(to)) => self.backlog = Some((backlog, to)),
                Some(Scanned::TooLong) => self.is_long = true,
                None => {}
            }
            return None;
        }
    }

    /// Reads the values of events found by a scan. It pins no revision, because a client that stops
    /// reading could then hold back compaction. A value that is removed meanwhile tears the view.
    async fn read_backlog(
        &mut self,
        backlog: Backlog,
        to: i64,
        source: Source<'_>,
        mut charge: impl FnMut(usize) -> bool,
    ) -> Option<Result<Read, NoRoom>> {
        let compact_revision = source.state.read().compact_revision();
        let unread = backlog.since(self.next)?;
        // A short replay, such as that of a lock's waiter, does not queue.
        let takes_turns = unread.len() > READ_MAX;
        let is_first_batch = unread.start == 0;
        let mut turn = TimeSlice::default();
        let view = source.history.view();
        let mut batch = Batch::default();
        let mut last = to;
        for index in unread {
            let event = backlog.event(index, is_first_batch)?;
            if event.rev.main < compact_revision {
                return Some(Ok(Read::Compacted { compact_revision }));
            }
            if event.rev.main != batch.last && batch.is_full(self.batch_bytes) {
                last = batch.last;
                break;
            }
            if batch.bytes >= self.batch_bytes && !charge(batch.bytes) {
                return Some(Err(NoRoom));
            }
            if takes_turns && turn.is_over() {
                turn = source.history.replay_turns.next().await;
            }
            let kv = match event.kind {
                EventKind::Put => view.read(event.rev),
                EventKind::Delete => KeyValue {
                    key: event.key,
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
            self.torn += 1;
            return (self.torn > TORN_MAX).then_some(Ok(Read::Lost));
        }
        self.torn = 0;
        self.next = last + 1;
        if last < to {
            // A short backlog has no reservation, so it must not outlast the read.
            self.backlog = self.is_long.then_some((backlog, to));
            self.is_long = true;
        }
        (!batch.events.is_empty()).then_some(Ok(Read::Events(batch)))
    }
}
