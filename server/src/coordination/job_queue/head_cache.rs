//! The first free jobs of a queue, kept in mind: whoever takes one needn't look past all those that workers have.
//!
//! What is kept follows the changes of the queue. It is a hint: a job is taken only if the state says that it is free.

use std::collections::BTreeSet;

use baton_state_machine::{Event, EventKind, State};
use bytes::Bytes;

use super::Queue;
use super::available::Found;
use crate::core::Core;
use crate::watch::Ring;

/// To read more changes than this would take longer than to look at the queue anew.
const CHANGES_MAX: usize = 1000;
/// Jobs that are kept in mind. A queue may have millions.
const KEPT_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Front {
    free: BTreeSet<Found>,
    /// The jobs behind this one aren't kept. `None` if all are.
    last: Option<Found>,
    /// What changed up to this revision is known.
    seen: i64,
    /// The keys of jobs that were given out and are not back.
    out: BTreeSet<Bytes>,
}

impl Front {
    /// Whether jobs were given out that are not back.
    pub(super) fn is_in_use(&self) -> bool {
        !self.out.is_empty()
    }

    /// Gives out the first free jobs, at most so many. They have to be [put back](Self::put_back), taken or not.
    pub(super) fn take(&mut self, queue: &Queue, core: &Core, most: usize) -> Vec<Found> {
        let state = core.state().read();
        if !self.follow(queue, &state, core.history().ring()) {
            (self.free, self.last) = queue.free(&state, &self.out, most);
        }
        self.seen = state.revision();
        let mut found = Vec::new();
        loop {
            while found.len() < most
                && let Some(kept) = self.free.pop_first()
            {
                let now = queue.found_by_id(&state, &kept.id);
                match now.filter(|now| now.claimed_at == 0) {
                    Some(now) if now == kept => found.push(now),
                    // It was tried meanwhile, and has a new place.
                    Some(now) => self.keep(now),
                    None => {}
                }
            }
            if found.len() == most || self.last.is_none() {
                break;
            }
            found.clear();
            (self.free, self.last) = queue.free(&state, &self.out, most);
        }
        self.out.extend(found.iter().map(|found| found.key.clone()));
        found
    }

    pub(super) fn put_back(&mut self, found: Vec<Found>) {
        for found in found {
            self.out.remove(&found.key);
            self.keep(found);
        }
    }

    fn keep(&mut self, found: Found) {
        if self.last.as_ref().is_none_or(|last| found <= *last) {
            self.free.insert(found);
        }
        if self.free.len() > KEPT_MAX {
            self.free.pop_last();
            self.last = self.free.last().cloned();
        }
    }

    /// Learns which jobs have become free. Whether all changes could be read.
    fn follow(&mut self, queue: &Queue, state: &State, ring: &Ring) -> bool {
        let changed = state.revision() - self.seen;
        if changed == 0 {
            return true;
        }
        let changes = ring.read(self.seen + 1, state.revision(), CHANGES_MAX);
        let Some(changes) = changes.filter(|changes| changes.len() as i64 == changed) else {
            return false;
        };
        let all = queue.directory("");
        let events = changes.iter().flat_map(|changes| changes.events());
        for event in events.filter(|event| event.kv.key.starts_with(all.as_bytes())) {
            let found = freed(queue, state, event);
            if let Some(found) = found.filter(|found| !self.out.contains(&found.key)) {
                self.keep(found);
            }
        }
        true
    }
}

/// The job that this made free: it is new, or a worker has it no more.
fn freed(queue: &Queue, state: &State, event: &Event) -> Option<Found> {
    let key = &event.kv.key;
    let id = match event.kind {
        EventKind::Put if event.kv.version > 1 => None,
        EventKind::Put => queue.id("job", key).or_else(|| queue.id("item", key)),
        EventKind::Delete => queue.id("claim", key),
    };
    queue.found_by_id(state, id?)
}
