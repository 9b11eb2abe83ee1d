//! An index of the keys that cannot be derived from a job's ID: `later/<due>-<id>` and `group/<group>/<id>`.
//!
//! Queue steps read it, so a lookup must depend only on the live keys, and must not change for any input.

use std::collections::BTreeSet;
use std::ops::Bound;

use baton_recipes_core::job_queue::{Dir, Keys, PREFIX};
use bytes::Bytes;

use crate::memory;

/// The parts of an indexed key, in order.
#[derive(Clone, Copy)]
struct Parts<'a> {
    /// `<queue>/later/` or `<queue>/group/`.
    directory: &'a [u8],
    /// `<due>-` or `<group>/`.
    place: &'a [u8],
    /// The job's ID, as one segment.
    id: &'a [u8],
}

impl<'a> Parts<'a> {
    fn of(key: &'a [u8]) -> Option<Self> {
        let key = key.strip_prefix(PREFIX.as_bytes())?;
        let (queue, rest) = split_after(key, b'/')?;
        let (dir, rest) = split_after(rest, b'/')?;
        let (place, id) = match dir {
            b"later/" => split_after(rest, b'-')?,
            b"group/" => split_after(rest, b'/')?,
            _ => return None,
        };
        let directory = &key[..queue.len() + dir.len()];
        (!id.contains(&b'/')).then_some(Self {
            directory,
            place,
            id,
        })
    }

    fn key(self) -> Bytes {
        [PREFIX.as_bytes(), self.directory, self.place, self.id]
            .concat()
            .into()
    }

    /// Returns the key's entry in the index, which sorts by ID.
    fn entry(self) -> Box<[u8]> {
        [self.directory, self.id, b"/", self.place].concat().into()
    }
}

fn split_after(bytes: &[u8], separator: u8) -> Option<(&[u8], &[u8])> {
    let at = bytes.iter().position(|byte| *byte == separator)?;
    Some(bytes.split_at(at + 1))
}

/// The live keys of all delayed and grouped jobs.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct JobIndex {
    entries: BTreeSet<Box<[u8]>>,
    memory: u64,
}

impl JobIndex {
    pub fn memory(&self) -> u64 {
        self.memory
    }

    /// Takes note of a newly created key of any kind.
    pub fn add(&mut self, key: &[u8]) {
        if Parts::of(key).is_some_and(|parts| self.entries.insert(parts.entry())) {
            self.memory += memory::of_indexed_job(key);
        }
    }

    pub fn remove(&mut self, key: &[u8]) {
        if Parts::of(key).is_some_and(|parts| self.entries.remove(&parts.entry())) {
            self.memory -= memory::of_indexed_job(key);
        }
    }

    /// Returns a job's keys in `dir`, in key order.
    pub fn keys(&self, keys: &Keys, dir: Dir, id: &str) -> Vec<Bytes> {
        let pattern = match dir {
            Dir::Later => keys.later(0, id),
            Dir::Group => keys.member("", id),
            _ => unreachable!("{dir:?} is not indexed"),
        };
        let Some(parts) = Parts::of(&pattern) else {
            return Vec::new();
        };
        let start = Parts {
            place: b"",
            ..parts
        }
        .entry();
        let from = (Bound::Included(&*start), Bound::Unbounded);
        let entries = self.entries.range::<[u8], _>(from);
        let places = entries.map_while(|entry| entry.strip_prefix(&*start));
        places.map(|place| Parts { place, ..parts }.key()).collect()
    }
}
