//! The events that a watch can deliver, each with its key's previous value.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::event::EventType;
use baton_proto::mvccpb::{Event, KeyValue};
use bytes::Bytes;
use pb::watch_create_request::FilterType;

use crate::check::event_log::EventLog;
use crate::history::Nanos;
use crate::model::{FIRST_REVISION, covers};

/// The event log, indexed by revision.
#[derive(Debug)]
pub struct Log {
    entries: Vec<Entry>,
    /// Offsets of the first events of revisions 2, 3 and so on.
    starts: Vec<usize>,
}

/// An event in the log.
#[derive(Debug)]
pub struct Entry {
    /// The event's revision.
    pub revision: i64,
    /// When a witness first saw it.
    pub at: Nanos,
    /// The event.
    pub event: Event,
    /// The previous key-value pair.
    pub before: Option<KeyValue>,
}

impl Log {
    /// Indexes the witnesses' event log.
    pub fn of(witness: EventLog) -> Self {
        let mut keys: BTreeMap<Bytes, KeyValue> = BTreeMap::new();
        let mut log = Self {
            entries: Vec::new(),
            starts: Vec::new(),
        };
        for (revision, seen) in (FIRST_REVISION + 1..).zip(witness.revisions) {
            log.starts.push(log.entries.len());
            for event in seen.events {
                let kv = event.kv.clone().unwrap_or_default();
                let before = if event.r#type == EventType::Put as i32 {
                    keys.insert(kv.key.clone(), kv)
                } else {
                    keys.remove(&kv.key)
                };
                log.entries.push(Entry {
                    revision,
                    at: seen.at,
                    event,
                    before,
                });
            }
        }
        log
    }

    /// Returns the last revision.
    pub fn end(&self) -> i64 {
        FIRST_REVISION + i64::try_from(self.starts.len()).unwrap_or(i64::MAX - FIRST_REVISION)
    }

    /// Returns the events in the inclusive range of revisions.
    pub fn between(&self, from: i64, to: i64) -> &[Entry] {
        let start = |revision: i64| {
            let at = usize::try_from(revision - FIRST_REVISION - 1).unwrap_or(0);
            self.starts.get(at).copied().unwrap_or(self.entries.len())
        };
        if to < from {
            return &[];
        }
        &self.entries[start(from)..start(to.saturating_add(1))]
    }
}

/// Returns whether a watch's filters accept this type of event.
pub fn lets_pass(request: &pb::WatchCreateRequest, event: &Event) -> bool {
    let filter = if event.r#type == EventType::Put as i32 {
        FilterType::Noput
    } else {
        FilterType::Nodelete
    };
    !request.filters.contains(&(filter as i32))
}

/// Returns whether a watch's range contains the event's key.
pub fn concerns(request: &pb::WatchCreateRequest, event: &Event) -> bool {
    let key = event.kv.as_ref().map_or(&[][..], |kv| &kv.key);
    covers(&request.key, &request.range_end, key)
}
