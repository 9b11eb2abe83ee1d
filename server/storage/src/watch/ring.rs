//! An in-memory ring buffer of recent revisions, for watchers and for reads of recently overwritten values.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use baton_proto::mvccpb;
use baton_state_machine::{Event, EventKind, Previous, Rev, RevisionEvents};
use bytes::{Bytes, BytesMut};
use parking_lot::RwLock;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

/// Field number of `WatchResponse.events`.
const EVENTS_FIELD: u32 = 11;

/// Capacity limits of a [`Ring`].
#[derive(Clone, Copy, Debug)]
pub struct RingLimits {
    /// Bytes of keys and values, previous values included.
    pub bytes: usize,
    /// Number of revisions.
    pub revisions: usize,
}

impl Default for RingLimits {
    fn default() -> Self {
        Self {
            bytes: 4 << 20,
            revisions: 100_000,
        }
    }
}

/// Looks up the key-value pair written at a revision. Returns `None` if compaction removed it.
pub type FindPair<'a> = &'a (dyn Fn(Rev) -> Option<mvccpb::KeyValue> + Sync);

/// One revision's events, with their lazily cached wire encoding.
#[derive(Debug)]
pub struct Recorded {
    events: Arc<RevisionEvents>,
    /// One slot per event, allocated lazily because most revisions are never watched.
    wire: OnceLock<Box<[Wire]>>,
    bytes: usize,
}

#[derive(Debug, Default)]
struct Wire {
    plain: OnceLock<Bytes>,
    with_prev: OnceLock<Bytes>,
}

impl Recorded {
    fn new(events: Arc<RevisionEvents>) -> Self {
        let bytes = events.events.iter().map(event_bytes).sum();
        Self {
            events,
            wire: OnceLock::new(),
            bytes,
        }
    }

    /// Returns the revision number.
    pub fn revision(&self) -> i64 {
        self.events.revision
    }

    /// Returns the events in operation order. An event's index is its sub-revision.
    pub fn events(&self) -> &[Event] {
        &self.events.events
    }

    /// Returns the event at `index`, encoded as an `events` field of a `WatchResponse`: field key, length and `mvccpb.Event`. The
    /// encoding is cached on first use and shared by all watchers.
    ///
    /// Pass `previous` to include `prev_kv`. It looks up previous values that are not in memory.
    pub fn wire(&self, index: usize, previous: Option<FindPair<'_>>) -> Bytes {
        let events = &self.events.events;
        let wire = || events.iter().map(|_| Wire::default()).collect();
        let (event, wire) = (&events[index], &self.wire.get_or_init(wire)[index]);
        // An event without a previous value has the same encoding either way.
        match (previous, &event.previous) {
            (Some(find), Some(previous)) => wire
                .with_prev
                .get_or_init(|| encode_event(event.kind, &event.kv, previous.pair(find).as_ref()))
                .clone(),
            _ => wire
                .plain
                .get_or_init(|| encode_event(event.kind, &event.kv, None))
                .clone(),
        }
    }
}

fn event_bytes(event: &Event) -> usize {
    /// Per-event overhead of counters, pointers and the slots for cached encodings.
    const OVERHEAD: usize = 256;
    let pair = |kv: &mvccpb::KeyValue| kv.key.len() + kv.value.len();
    OVERHEAD + pair(&event.kv) + event.previous.as_ref().map_or(0, Previous::bytes)
}

/// Encodes one `events` field of a `WatchResponse`.
pub fn encode_event(
    kind: EventKind,
    kv: &mvccpb::KeyValue,
    prev_kv: Option<&mvccpb::KeyValue>,
) -> Bytes {
    let message = mvccpb::Event {
        r#type: match kind {
            EventKind::Put => mvccpb::event::EventType::Put,
            EventKind::Delete => mvccpb::event::EventType::Delete,
        }
        .into(),
        kv: Some(kv.clone()),
        prev_kv: prev_kv.cloned(),
    };
    let len = message.encoded_len();
    let mut wire =
        BytesMut::with_capacity(key_len(EVENTS_FIELD) + encoded_len_varint(len as u64) + len);
    encode_key(EVENTS_FIELD, WireType::LengthDelimited, &mut wire);
    encode_varint(len as u64, &mut wire);
    message.encode_raw(&mut wire);
    wire.freeze()
}

/// All recent revisions, in order. Their numbers are consecutive except at a revision bump. Written by the apply loop.
///
/// ```text
/// first ............ flushed ............ last
///   |  may be evicted   |  must be kept    |
/// ```
///
/// Revisions that are not in the state store yet are kept regardless of the limits, so every value is readable from the ring or
/// the store.
#[derive(Debug)]
pub struct Ring {
    limits: RingLimits,
    inner: RwLock<Inner>,
}

#[derive(Debug)]
struct Inner {
    revisions: VecDeque<Arc<Recorded>>,
    /// Every revision from here on is in `revisions`, unless a bump skipped it.
    first: i64,
    /// Every revision up to here can be read from the state store.
    flushed: i64,
    bytes: usize,
    generation: u64,
}

impl Inner {
    fn last(&self) -> i64 {
        let newest = self.revisions.back();
        newest.map_or(self.first - 1, |newest| newest.revision())
    }

    /// Position of the oldest revision that is not below `revision`. `None` if that may have been evicted.
    fn position(&self, revision: i64) -> Option<usize> {
        let offset = usize::try_from(revision.checked_sub(self.first)?).ok()?;
        Some(match self.revisions.get(offset) {
            Some(found) if found.revision() == revision => offset,
            _ => self.revisions.partition_point(|r| r.revision() < revision),
        })
    }

    fn get(&self, revision: i64) -> Option<&Arc<Recorded>> {
        let found = self.revisions.get(self.position(revision)?)?;
        (found.revision() == revision).then_some(found)
    }

    fn evict(&mut self, limits: RingLimits) {
        while self.bytes > limits.bytes || self.revisions.len() > limits.revisions {
            let flushed = self.flushed;
            let Some(oldest) = self.revisions.pop_front_if(|r| r.revision() <= flushed) else {
                return;
            };
            self.bytes -= oldest.bytes;
            self.first = oldest.revision() + 1;
        }
    }
}

impl Ring {
    /// Creates an empty ring whose next revision is `revision + 1`. Everything up to `revision` must be in the state store.
    pub fn new(revision: i64, limits: RingLimits) -> Self {
        Self {
            limits,
            inner: RwLock::new(Inner {
                revisions: VecDeque::new(),
                first: revision + 1,
                flushed: revision,
                bytes: 0,
                generation: 0,
            }),
        }
    }

    /// Records the next revision.
    ///
    /// # Panics
    /// If the revision does not follow the last one. A gap here would be a gap in every watch.
    pub fn push(&self, events: Arc<RevisionEvents>) {
        let recorded = Arc::new(Recorded::new(events));
        let mut inner = self.inner.write();
        assert!(
            recorded.events.follows(inner.last()),
            "revisions must be recorded consecutively"
        );
        inner.bytes += recorded.bytes;
        inner.revisions.push_back(recorded);
        inner.evict(self.limits);
    }

    /// Records that all revisions up to `revision` are in the state store, which allows evicting them.
    pub fn flushed_to(&self, revision: i64) {
        let mut inner = self.inner.write();
        inner.flushed = inner.flushed.max(revision);
        inner.evict(self.limits);
    }

    /// Empties the ring because a snapshot at `revision` replaces the state. Call it under the lock that replaces the state, and
    /// drop the returned revisions outside that lock, because dropping them is slow.
    pub fn reset(&self, revision: i64) -> VecDeque<Arc<Recorded>> {
        let mut inner = self.inner.write();
        inner.bytes = 0;
        inner.first = revision + 1;
        inner.flushed = revision;
        inner.generation += 1;
        std::mem::take(&mut inner.revisions)
    }

    /// Makes a ring that has recorded nothing yet continue after `revision`, once the keys are loaded.
    pub fn begin_after(&self, revision: i64) {
        let mut inner = self.inner.write();
        assert!(
            inner.revisions.is_empty(),
            "entries were applied before the keys were loaded"
        );
        inner.first = revision + 1;
        inner.flushed = revision;
    }

    /// Returns the number of resets. An incremental scan of the state must restart if this changes between two steps, because
    /// they read different states.
    pub fn generation(&self) -> u64 {
        self.inner.read().generation
    }

    /// Returns a revision, if it is still in the ring.
    pub fn get(&self, revision: i64) -> Option<Arc<Recorded>> {
        self.inner.read().get(revision).cloned()
    }

    /// Returns the oldest revision in the ring, or the next one to be pushed if the ring is empty.
    pub fn first(&self) -> i64 {
        self.inner.read().first
    }

    /// Returns up to `limit` revisions in `from..=to`, or `None` if `from` was evicted or has not been pushed yet.
    pub fn read(&self, from: i64, to: i64, limit: usize) -> Option<Vec<Arc<Recorded>>> {
        let inner = self.inner.read();
        let position = inner.position(from).filter(|_| from <= inner.last())?;
        let wanted = inner.revisions.range(position..).take(limit);
        let wanted = wanted.take_while(|recorded| recorded.revision() <= to);
        Some(wanted.cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(revision: i64, key: &str, value: &str) -> Arc<RevisionEvents> {
        Arc::new(RevisionEvents {
            revision,
            events: vec![Event {
                kind: EventKind::Put,
                kv: mvccpb::KeyValue {
                    key: Bytes::copy_from_slice(key.as_bytes()),
                    value: Bytes::copy_from_slice(value.as_bytes()),
                    create_revision: revision,
                    mod_revision: revision,
                    version: 1,
                    lease: 0,
                },
                previous: None,
            }],
        })
    }

    fn small() -> Ring {
        Ring::new(
            1,
            RingLimits {
                bytes: usize::MAX,
                revisions: 3,
            },
        )
    }

    #[test]
    fn an_unflushed_revision_is_never_evicted() {
        let ring = small();
        for revision in 2..=10 {
            ring.push(put(revision, "k", "v"));
        }
        assert_eq!(ring.first(), 2);
        ring.flushed_to(4);
        assert_eq!(ring.first(), 5);
        ring.flushed_to(10);
        assert_eq!(ring.first(), 8, "the limit leaves three");
    }

    #[test]
    fn reading_an_evicted_revision_returns_none() {
        let ring = small();
        for revision in 2..=10 {
            ring.push(put(revision, "k", "v"));
            ring.flushed_to(revision);
        }
        assert!(ring.read(7, 10, 100).is_none());
        let revisions: Vec<i64> = ring
            .read(8, 9, 100)
            .unwrap()
            .iter()
            .map(|r| r.revision())
            .collect();
        assert_eq!(revisions, [8, 9]);
    }

    #[test]
    fn a_reset_ring_resumes_after_the_snapshots_revision() {
        let ring = small();
        ring.push(put(2, "k", "v"));
        ring.reset(40);
        assert!(ring.get(2).is_none());
        ring.push(put(41, "k", "v"));
        assert_eq!(ring.get(41).unwrap().revision(), 41);
    }

    #[test]
    #[should_panic(expected = "consecutively")]
    fn a_revision_gap_panics() {
        small().push(put(3, "k", "v"));
    }

    #[test]
    fn a_cached_event_decodes_as_the_events_field_of_a_watch_response() {
        let ring = small();
        ring.push(put(2, "key", "value"));
        let recorded = ring.get(2).unwrap();
        let first = recorded.wire(0, None);
        let response = baton_proto::etcdserverpb::WatchResponse::decode(first.clone()).unwrap();
        assert_eq!(response.events.len(), 1);
        assert_eq!(response.events[0].kv, Some(recorded.events()[0].kv.clone()));
        assert_eq!(
            first.as_ptr(),
            recorded.wire(0, Some(&|_| None)).as_ptr(),
            "without a previous value both forms are the same bytes"
        );
    }
}
