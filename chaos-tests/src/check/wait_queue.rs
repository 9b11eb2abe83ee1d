//! Reconstructs the wait queues of locks and elections from the event log.
//!
//! The head of a queue is the live key with the lowest create revision. A key therefore stays the head until it is deleted, and
//! fencing tokens, which are create revisions, increase from holder to holder.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::event_log::EventLog;
use crate::model::FIRST_REVISION;

/// A key in a wait queue, from its creation to its deletion.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiter {
    /// The key.
    pub key: Bytes,
    /// The create revision, which is the fencing token.
    pub token: i64,
    /// The attached lease.
    pub lease: i64,
    /// The revision at which it reached the head of the queue.
    pub first: Option<i64>,
    /// The revision of its deletion.
    pub end: Option<i64>,
}

impl Waiter {
    /// Returns whether the key existed at `revision`.
    pub fn stood_at(&self, revision: i64) -> bool {
        self.token <= revision && self.end.is_none_or(|end| revision < end)
    }

    /// Returns whether the key was at the head at `revision`.
    pub fn led_at(&self, revision: i64) -> bool {
        self.first.is_some_and(|first| first <= revision) && self.stood_at(revision)
    }
}

/// A wait queue: all keys with one prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WaitQueue {
    /// The waiters, ordered by fencing token.
    pub places: Vec<Waiter>,
}

impl WaitQueue {
    /// Returns the waiter with `key` and `token`.
    pub fn place(&self, key: &[u8], token: i64) -> Option<&Waiter> {
        let from = self.places.partition_point(|place| place.token < token);
        let same = self.places[from..].iter();
        same.take_while(|place| place.token == token)
            .find(|place| place.key == key)
    }

    /// Returns the waiter that had `key` at `revision`.
    pub fn place_at(&self, key: &[u8], revision: i64) -> Option<&Waiter> {
        let to = self.places.partition_point(|place| place.token <= revision);
        let before = self.places[..to].iter().rev();
        before
            .filter(|place| place.key == key)
            .find(|place| place.stood_at(revision))
    }

    /// Returns the head of the queue at `revision`.
    pub fn first_at(&self, revision: i64) -> Option<&Waiter> {
        let to = self.places.partition_point(|place| place.token <= revision);
        self.places[..to]
            .iter()
            .find(|place| place.stood_at(revision))
    }

    /// Returns the successive heads of the queue.
    pub fn holders(&self) -> impl Iterator<Item = &Waiter> {
        self.places.iter().filter(|place| place.first.is_some())
    }
}

/// Returns the wait queues under `prefix` by name. The key `<prefix><name>/<rest>` belongs to the queue `name`.
pub fn lines(witness: &EventLog, prefix: &str) -> BTreeMap<String, WaitQueue> {
    let mut lines: BTreeMap<String, WaitQueue> = BTreeMap::new();
    for (revision, seen) in (FIRST_REVISION + 1..).zip(&witness.revisions) {
        let mut touched = Vec::new();
        for event in &seen.events {
            let Some(kv) = &event.kv else { continue };
            let Some(name) = line_of(&kv.key, prefix) else {
                continue;
            };
            let line = lines.entry(name.clone()).or_default();
            if event.r#type != 0 {
                let open = line.places.iter_mut().rev();
                for place in open.filter(|place| place.key == kv.key) {
                    if place.end.is_some() {
                        break;
                    }
                    place.end = Some(revision);
                }
            } else if kv.create_revision == kv.mod_revision {
                line.places.push(Waiter {
                    key: kv.key.clone(),
                    token: revision,
                    lease: kv.lease,
                    first: None,
                    end: None,
                });
            }
            touched.push(name);
        }
        for name in touched {
            let places = lines.get_mut(&name).map(|line| &mut line.places);
            let first = places.and_then(|places| places.iter_mut().find(|p| p.end.is_none()));
            if let Some(first) = first {
                first.first.get_or_insert(revision);
            }
        }
    }
    lines
}

fn line_of(key: &[u8], prefix: &str) -> Option<String> {
    let key = std::str::from_utf8(key).ok()?;
    let (name, _) = key.strip_prefix(prefix)?.rsplit_once('/')?;
    Some(name.to_owned())
}
