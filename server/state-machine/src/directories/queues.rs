//! An index of each job queue's entries: by priority, by tenant and by set.
//!
//! Queue steps read it, so it must depend only on the live keys, whatever the order of their
//! arrival. A queue with only plain jobs has no index.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use baton_recipes_core::job_queue::{Keys, PREFIX, Tags, id};

use super::sets::Sets;
use super::tenants::Tenants;
use crate::memory;
use crate::visits::Counted;

/// The role of an indexed key, with its job's ID where the index needs that.
enum Role<'a> {
    /// A key in `item/`, and its priority.
    Entry(u32, &'a str),
    Claim(u32, &'a str),
    /// A key in `later/`, with its priority, due time and the rest of the key.
    Delayed(u32, u64, &'a str),
    Parked(String),
    Part,
    DeadPart,
    Waiting(String),
    Delivery,
    /// A key in `config/overfilled/`, and the target's name.
    Overfilled(&'a str),
}

/// Returns the queue and the role of an indexed key.
fn parse(key: &[u8]) -> Option<(&[u8], Role<'_>, Tags)> {
    let mut segments = key
        .strip_prefix(PREFIX.as_bytes())?
        .splitn(3, |it| *it == b'/');
    let (queue, dir, tail) = (segments.next()?, segments.next()?, segments.next()?);
    let (tags, text) = (Tags::of(tail), || str::from_utf8(tail).ok());
    let of_segment = |segment: &str| {
        Some(id::from_segment(segment)).filter(|id| id::is_valid(id) && !segment.contains('/'))
    };
    let role = match dir {
        b"item" => Role::Entry(id::priority(text()?)?, text()?),
        b"claim" if tags.tenant != 0 => Role::Claim(id::priority(text()?)?, text()?),
        b"body" if tags.part_of != 0 => Role::Part,
        b"dead" if tags.part_of != 0 => Role::DeadPart,
        b"group" if tags.after != 0 => Role::Waiting(of_segment(text()?.strip_prefix('/')?)?),
        b"config" if tail.starts_with(b"delivery/") => Role::Delivery,
        b"config" => Role::Overfilled(text()?.strip_prefix("overfilled/")?),
        b"later" => {
            let (due, segment) = text()?.split_once('-')?;
            let id = of_segment(segment)?;
            match due {
                "00000000000000" => Role::Parked(id),
                _ => Role::Delayed(id::priority(&id)?, due.parse().ok()?, text()?),
            }
        }
        _ => return None,
    };
    Some((queue, role, tags))
}

/// The index of one queue.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct QueueIndex {
    /// Priority, create revision and ID of the entries in `item/` that have no tenant.
    pub without_tenant: BTreeSet<(u32, i64, Box<str>)>,
    pub tenants: Tenants,
    pub sets: Sets,
    pub parked: BTreeSet<String>,
    /// Number of keys in `config/delivery/`.
    pub delivery_keys: u64,
    /// The names in `config/overfilled/`.
    pub overfilled: BTreeSet<Box<str>>,
    delayed: BTreeSet<(u32, u64, Box<str>)>,
    len: u64,
}

impl QueueIndex {
    /// Whether a job is delayed, not counting parked suspects.
    pub fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    /// Returns the due jobs' keys without their directory, by priority and then by due time.
    pub fn due(&self, now: u64) -> impl Iterator<Item = &str> {
        let from = |priority| self.delayed.range((priority, 0, Box::default())..);
        let firsts = successors(self.delayed.first(), move |it| from(it.0 + 1).next());
        let due = firsts.flat_map(move |first| {
            from(first.0).take_while(move |it| it.0 == first.0 && it.1 <= now)
        });
        due.counted().map(|(.., tail)| &**tail)
    }
}

/// The indexes of all queues.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Queues {
    by_name: BTreeMap<Box<[u8]>, QueueIndex>,
    /// The target and the source of each key in a `config/overfilled/`.
    sources: BTreeSet<(Box<str>, Box<[u8]>)>,
    /// Stands in for a queue without an index.
    empty: QueueIndex,
    key_memory: u64,
}

impl Queues {
    pub fn get(&self, keys: &Keys) -> &QueueIndex {
        self.named(keys.name())
    }

    pub fn named(&self, queue: &str) -> &QueueIndex {
        self.by_name.get(queue.as_bytes()).unwrap_or(&self.empty)
    }

    /// Returns the queues whose follow-ups have overfilled the queue `target`.
    pub fn sources_of<'a>(&'a self, target: &'a str) -> impl Iterator<Item = &'a [u8]> {
        // Most clusters have none, and a step then allocates nothing here.
        let first = (!self.sources.is_empty()).then(|| (target.into(), Box::default()));
        let sources = first
            .into_iter()
            .flat_map(|first| self.sources.range(first..));
        sources
            .take_while(move |it| *it.0 == *target)
            .map(|it| &*it.1)
    }

    pub fn memory(&self) -> u64 {
        self.key_memory + self.by_name.len() as u64 * memory::QUEUE_INDEX
    }

    /// Takes note of the creation or deletion of a key of any kind.
    pub fn update(&mut self, key: &[u8], created: i64, is_live: bool) {
        let Some((name, role, tags)) = parse(key) else {
            return;
        };
        let queue = match self.by_name.get_mut(name) {
            Some(queue) => queue,
            None => self.by_name.entry(name.into()).or_default(),
        };
        match role {
            Role::Entry(priority, id) if tags.tenant == 0 => include(
                &mut queue.without_tenant,
                (priority, created, id.into()),
                is_live,
            ),
            Role::Entry(priority, id) => queue.tenants.update(tags.tenant, priority, id, |job| {
                job.created = is_live.then_some(created)
            }),
            Role::Claim(priority, id) => queue
                .tenants
                .update(tags.tenant, priority, id, |job| job.is_claimed = is_live),
            Role::Delayed(priority, due, tail) => {
                include(&mut queue.delayed, (priority, due, tail.into()), is_live)
            }
            Role::Parked(id) => include(&mut queue.parked, id, is_live),
            Role::Part => queue
                .sets
                .update(tags.part_of, |set| count(&mut set.parts, 1, is_live)),
            Role::DeadPart => queue
                .sets
                .update(tags.part_of, |set| count(&mut set.dead, 1, is_live)),
            Role::Waiting(id) => queue
                .sets
                .update(tags.after, |set| include(&mut set.waiting, id, is_live)),
            Role::Delivery => count(&mut queue.delivery_keys, 1, is_live),
            Role::Overfilled(target) => {
                include(&mut queue.overfilled, target.into(), is_live);
                include(&mut self.sources, (target.into(), name.into()), is_live);
            }
        }
        // A tagged key may be the only one of its tenant or set.
        let entries = if tags == Tags::default() { 1 } else { 2 };
        count(
            &mut self.key_memory,
            entries * memory::of_indexed_job(key),
            is_live,
        );
        count(&mut queue.len, 1, is_live);
        if queue.len == 0 {
            self.by_name.remove(name);
        }
    }
}

fn include<T: Ord>(set: &mut BTreeSet<T>, item: T, is_live: bool) {
    match is_live {
        true => set.insert(item),
        false => set.remove(&item),
    };
}

fn count(total: &mut u64, amount: u64, is_live: bool) {
    *total = if is_live {
        *total + amount
    } else {
        *total - amount
    };
}
