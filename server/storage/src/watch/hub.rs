//! The watcher registry, which routes each published revision to the watchers whose range it touches.
//!
//! # Why no event is lost, duplicated or reordered
//!
//! 1. The apply loop records revision `r` in the [`Ring`] before publishing it, and publishes in order. Every revision
//!    `<= published` is therefore readable, from the ring or, after eviction, from the state store.
//! 2. Registration and publishing take the same lock. A watcher that registers at `published = p` reads its range from `start` to
//!    `p` by itself and is indexed from then on. A revision `r <= p` is read but never announced; `r > p` is announced but was not
//!    part of that read. No revision is both or neither.
//! 3. An announcement is an interval (first, last) of matching revisions in the stream's [`Mailbox`]; further matches only advance
//!    `last`. Taking and extending the interval are mutually exclusive, so each announced revision is in exactly one taken
//!    interval. Intervals are taken in order, and no revision between two of them matches.
//! 4. A [`Cursor`](super::cursor::Cursor) advances by whole revisions, from the last one it sent to the end of the last interval it
//!    took, and never moves back.
//! 5. A Raft snapshot moves the state from `p` to `q` without publishing the revisions between. [`reset`](WatchHub::reset)
//!    announces `p + 1 ..= q` to all watchers as if every revision matched. The ring no longer has them, so they are read from the
//!    new state; if they are compacted there, the watch is cancelled with that reason. A watcher that starts beyond `q` is not
//!    notified.
//!
//! Progress notifications rest on the same facts. [`take_all`](WatchHub::take_all) returns
//! `published = p` and empties the mailbox under the lock that publishing takes. Once its cursors
//! have caught up, the stream has therefore sent everything up to `p`, and nothing after it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use baton_state_machine::{EventKind, RevisionEvents};
use bytes::Bytes;
use metrics::{Counter, Gauge, counter, gauge};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::ranges::{Ranges, UpperBound};
use super::ring::Ring;

/// The filter that selects a watcher's events.
#[derive(Clone, Debug)]
pub struct WatcherSpec {
    /// The watched key or range.
    pub keys: Watched,
    /// First revision to deliver, or 0 to start after the current revision.
    pub start_revision: i64,
    /// Filters out PUT events.
    pub no_put: bool,
    /// Filters out DELETE events.
    pub no_delete: bool,
}

/// A watched key or key range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    start: Bytes,
    /// `None` if only the key `start` is watched.
    end: Option<UpperBound>,
}

impl Watched {
    /// Parses the range of a watch request. An empty `key` means the smallest key, an empty `range_end` means a single key, and a
    /// `range_end` of one zero byte means all keys from `key` on. Returns `None` if the range is empty.
    pub fn new(key: Bytes, range_end: Bytes) -> Option<Self> {
        let start = if key.is_empty() {
            Bytes::from_static(&[0])
        } else {
            key
        };
        let end = match &range_end[..] {
            [] => None,
            [0] => Some(UpperBound::Open),
            _ if range_end <= start => return None,
            _ => Some(UpperBound::Before(range_end)),
        };
        Some(Self { start, end })
    }

    /// Returns whether `key` is watched.
    pub fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            None => self.start == *key,
            Some(UpperBound::Before(end)) => self.start <= *key && *key < end[..],
            Some(UpperBound::Open) => self.start <= *key,
        }
    }

    /// Returns the range as the `key` and `range_end` of a request.
    pub fn bounds(&self) -> (Bytes, Bytes) {
        let end = match &self.end {
            None => Bytes::new(),
            Some(UpperBound::Before(end)) => end.clone(),
            Some(UpperBound::Open) => Bytes::from_static(&[0]),
        };
        (self.start.clone(), end)
    }
}

impl WatcherSpec {
    /// Returns whether an event matches the watcher's keys and filters, regardless of its revision.
    pub fn wants(&self, kind: EventKind, key: &[u8]) -> bool {
        self.wants_kind(kind) && self.keys.contains(key)
    }

    /// Returns whether events of this kind pass the watcher's filters.
    pub fn wants_kind(&self, kind: EventKind) -> bool {
        match kind {
            EventKind::Put => !self.no_put,
            EventKind::Delete => !self.no_delete,
        }
    }
}

/// An interval of revisions announced to a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// The first matching revision.
    pub first: i64,
    /// The last matching revision. Revisions in between may or may not match.
    pub last: i64,
}

/// The pending announcements of a watch stream, shared by all its watchers.
#[derive(Debug, Default)]
pub struct Mailbox {
    /// Sorted by watcher ID.
    due: Mutex<Vec<(u64, Due)>>,
    notify: Notify,
}

impl Mailbox {
    /// Creates an empty mailbox.
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Takes the announcements since the last call, sorted by watcher ID.
    pub fn take(&self) -> Vec<(u64, Due)> {
        let mut taken = Vec::new();
        self.swap(&mut taken);
        taken
    }

    /// Like [`take`](Self::take), but swaps with `taken` to reuse its allocation. `taken` must be empty.
    pub fn swap(&self, taken: &mut Vec<(u64, Due)>) {
        std::mem::swap(&mut *self.due.lock(), taken);
    }

    /// Waits until there may be new announcements since the last call. Cancel safe.
    pub async fn announced(&self) {
        self.notify.notified().await;
    }

    fn announce(&self, watcher: u64, due: Due) {
        let mut all = self.due.lock();
        let was_empty = all.is_empty();
        match all.binary_search_by_key(&watcher, |(watcher, _)| *watcher) {
            Ok(position) => all[position].1.last = due.last,
            Err(position) => all.insert(position, (watcher, due)),
        }
        drop(all);
        if was_empty {
            self.notify.notify_one();
        }
    }
}

/// The index of all watchers of this member.
#[derive(Debug)]
pub struct WatchHub {
    ring: Arc<Ring>,
    /// A copy of `inner.published` that can be read without the lock.
    published: AtomicI64,
    inner: Mutex<Inner>,
    puts: Counter,
    put_bytes: Gauge,
    deletes: Counter,
}

#[derive(Debug)]
struct Inner {
    published: i64,
    registered: u64,
    watchers: BTreeMap<u64, Entry>,
    /// Watchers of one key; each list is sorted.
    keys: BTreeMap<Bytes, Vec<u64>>,
    ranges: Ranges,
    taps: Vec<Weak<super::Tap>>,
}

#[derive(Debug)]
struct Entry {
    spec: WatcherSpec,
    /// Earlier revisions are not announced.
    from: i64,
    mailbox: Arc<Mailbox>,
}

/// A registered watcher. Dropping it unregisters the watcher.
#[derive(Debug)]
pub struct Watcher {
    hub: Arc<WatchHub>,
    id: u64,
    spec: WatcherSpec,
    registered: Registered,
}

/// A watcher's position at registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The current revision, which the watch's creation response reports.
    pub revision: i64,
    /// The first revision to deliver.
    pub from: i64,
    /// The last revision that the watcher must read without an announcement. Less than `from` if there is none.
    pub to: i64,
}

impl WatchHub {
    /// Creates a hub for a state at `revision`.
    pub fn new(ring: Arc<Ring>, revision: i64) -> Arc<Self> {
        Arc::new(Self {
            ring,
            puts: counter!("etcd_mvcc_put_total"),
            put_bytes: gauge!("etcd_debugging_mvcc_total_put_size_in_bytes"),
            deletes: counter!("etcd_mvcc_delete_total"),
            published: AtomicI64::new(revision),
            inner: Mutex::new(Inner {
                published: revision,
                registered: 0,
                watchers: BTreeMap::new(),
                keys: BTreeMap::new(),
                ranges: Ranges::default(),
                taps: Vec::new(),
            }),
        })
    }

    /// Returns the ring of recent events.
    pub fn ring(&self) -> &Arc<Ring> {
        &self.ring
    }

    /// Returns the revision up to which all matching watchers have been notified.
    pub fn published(&self) -> i64 {
        self.published.load(Ordering::Acquire)
    }

    /// Like [`Mailbox::swap`], but also returns the published revision. The announcements are
    /// complete up to that revision, and none is above it.
    pub fn take_all(&self, mailbox: &Mailbox, taken: &mut Vec<(u64, Due)>) -> i64 {
        let inner = self.inner.lock();
        mailbox.swap(taken);
        inner.published
    }

    /// Number of watchers.
    pub fn watchers(&self) -> usize {
        self.inner.lock().watchers.len()
    }

    /// Announces revisions to the matching watchers. The revisions must already be in the ring and visible in the state.
    ///
    /// # Panics
    /// If a revision does not follow the last published one.
    pub fn publish(&self, revisions: &[Arc<RevisionEvents>]) {
        let mut puts = 0;
        let mut put_bytes = 0;
        let mut deletes = 0;
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        for revision in revisions {
            for event in &revision.events {
                match event.kind {
                    EventKind::Put => {
                        puts += 1;
                        put_bytes += event.kv.key.len() + event.kv.value.len();
                    }
                    EventKind::Delete => deletes += 1,
                }
            }
            assert!(
                revision.follows(inner.published),
                "revisions must be published consecutively"
            );
            if !inner.watchers.is_empty() {
                inner.announce(revision);
            }
            inner.published = revision.revision;
            self.published.store(revision.revision, Ordering::Release);
        }
        inner.taps.retain(|tap| {
            let Some(tap) = tap.upgrade() else {
                return false;
            };
            revisions.iter().for_each(|revision| tap.record(revision));
            true
        });
        self.puts.increment(puts);
        self.put_bytes.increment(put_bytes as f64);
        self.deletes.increment(deletes);
    }

    /// Collects the changed keys that `filter` selects, until the tap is dropped. The apply loop calls `filter` for every event.
    pub fn tap(&self, filter: fn(&[u8]) -> bool) -> Arc<super::Tap> {
        let tap = Arc::new(super::Tap::new(filter));
        self.inner.lock().taps.push(Arc::downgrade(&tap));
        tap
    }

    /// Announces the revisions that a snapshot at `revision` skipped. Call it once the new state is readable and the ring is
    /// reset.
    pub fn reset(&self, revision: i64) {
        let mut inner = self.inner.lock();
        let missed = inner.published + 1;
        if revision < missed {
            return;
        }
        for (id, entry) in &inner.watchers {
            let first = entry.from.max(missed);
            if first <= revision {
                let last = revision;
                entry.mailbox.announce(*id, Due { first, last });
            }
        }
        inner.published = revision;
        self.published.store(revision, Ordering::Release);
    }

    /// Registers a watcher. `seen` is a revision that the client may already have read on this member. A watcher without a start
    /// revision starts after `seen`, even if that is not published yet.
    pub fn register(
        self: &Arc<Self>,
        spec: WatcherSpec,
        seen: i64,
        mailbox: &Arc<Mailbox>,
    ) -> Watcher {
        let mut inner = self.inner.lock();
        let revision = inner.published.max(seen);
        let from = match spec.start_revision {
            0 => revision + 1,
            start => start,
        };
        let registered = Registered {
            revision,
            from,
            to: inner.published.max(from - 1),
        };
        inner.registered += 1;
        let id = inner.registered;
        inner.insert(
            id,
            Entry {
                spec: spec.clone(),
                from,
                mailbox: Arc::clone(mailbox),
            },
        );
        drop(inner);
        Watcher {
            hub: Arc::clone(self),
            id,
            spec,
            registered,
        }
    }
}

impl Inner {
    fn announce(&self, revision: &RevisionEvents) {
        for event in &revision.events {
            let key = &event.kv.key[..];
            let notify = |id: u64| {
                let entry = &self.watchers[&id];
                if revision.revision >= entry.from && entry.spec.wants_kind(event.kind) {
                    let (first, last) = (revision.revision, revision.revision);
                    entry.mailbox.announce(id, Due { first, last });
                }
            };
            if let Some(ids) = self.keys.get(key) {
                ids.iter().copied().for_each(notify);
            }
            self.ranges.containing(key, notify);
        }
    }

    fn insert(&mut self, id: u64, entry: Entry) {
        let Watched { start, end } = &entry.spec.keys;
        match end {
            // Ids only grow, so the list stays sorted.
            None => self.keys.entry(start.clone()).or_default().push(id),
            Some(end) => self.ranges.insert(start, end, id),
        }
        self.watchers.insert(id, entry);
    }

    fn remove(&mut self, id: u64) {
        let Some(entry) = self.watchers.remove(&id) else {
            return;
        };
        let Watched { start, end } = &entry.spec.keys;
        match end {
            None => {
                if let Some(ids) = self.keys.get_mut(start) {
                    if let Ok(position) = ids.binary_search(&id) {
                        ids.remove(position);
                    }
                    if ids.is_empty() {
                        self.keys.remove(start);
                    }
                }
            }
            Some(end) => self.ranges.remove(start, end, id),
        }
    }
}

impl Watcher {
    /// Returns the watcher's ID in the [`Mailbox`]. It is unique within this process.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the watcher's filter.
    pub fn spec(&self) -> &WatcherSpec {
        &self.spec
    }

    /// Returns the watcher's position at registration.
    pub fn registered(&self) -> Registered {
        self.registered
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.hub.inner.lock().remove(self.id);
    }
}
