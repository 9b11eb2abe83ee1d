//! An index of each job queue's entries: by priority, by tenant and by set.
//!
//! Queue steps read it, so it must depend only on the live keys, whatever the order of their
//! arrival. A queue with only plain, directly pushed jobs has no index.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use baton_recipes_core::job_queue::{Keys, PREFIX, Tags, id};

use super::follow_ups::FollowUps;
use super::holds::{Hold, Holds, parse_tag};
use super::include;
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
    /// A key of a follow-up that has no other role.
    Counted,
    Part,
    DeadPart,
    Waiting(String),
    OpenSet(u64),
    SetTotal(u64),
    BrokenSet(u64),
    /// A key in `done/` whose job had a deduplication key.
    Completed(&'a str),
    Delivery,
    /// A key in `config/held/`, and the target's name.
    Held(&'a str, Hold),
    /// A key in `config/overfilled/`, and the target's name.
    Overfilled(&'a str),
}

/// Returns the queue, the directory and the rest of a key.
fn split(key: &[u8]) -> Option<[&[u8]; 3]> {
    let mut segments = key
        .strip_prefix(PREFIX.as_bytes())?
        .splitn(3, |it| *it == b'/');
    Some([segments.next()?, segments.next()?, segments.next()?])
}

/// Returns the role of an indexed key.
fn parse<'a>(dir: &[u8], tail: &'a [u8], tags: Tags) -> Option<Role<'a>> {
    let text = || str::from_utf8(tail).ok();
    let of_segment = |segment: &str| {
        Some(id::from_segment(segment)).filter(|id| id::is_valid(id) && !segment.contains('/'))
    };
    Some(match dir {
        b"item" => Role::Entry(id::priority(text()?)?, text()?),
        b"claim" if tags.tenant != 0 => Role::Claim(id::priority(text()?)?, text()?),
        b"body" if tags.part_of != 0 => Role::Part,
        b"dead" if tags.part_of != 0 => Role::DeadPart,
        b"group" if tags.after != 0 => Role::Waiting(of_segment(text()?.strip_prefix('/')?)?),
        b"config" if tail.starts_with(b"delivery/") => Role::Delivery,
        b"config" => match text()?.split_once('/')? {
            ("set", tag) => Role::OpenSet(parse_tag(tag)?),
            ("total", tag) => Role::SetTotal(parse_tag(tag)?),
            ("broken", tag) => Role::BrokenSet(parse_tag(tag)?),
            ("held", rest) => Hold::parse(rest).map(|(target, hold)| Role::Held(target, hold))?,
            ("overfilled", target) => Role::Overfilled(target),
            _ => return None,
        },
        b"done" if tags.key != 0 => Role::Completed(text()?),
        b"later" => {
            let (due, segment) = text()?.split_once('-')?;
            let id = of_segment(segment)?;
            match due {
                "00000000000000" => Role::Parked(id),
                _ => Role::Delayed(id::priority(&id)?, due.parse().ok()?, text()?),
            }
        }
        _ => return None,
    })
}

/// The index of one queue.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct QueueIndex {
    /// Priority, create revision and ID of the entries in `item/` that have no tenant.
    pub without_tenant: BTreeSet<(u32, i64, Box<str>)>,
    pub tenants: Tenants,
    pub sets: Sets,
    pub follow_ups: FollowUps,
    pub parked: BTreeSet<String>,
    /// Number of keys in `config/delivery/`.
    pub delivery_keys: u64,
    /// The names in `config/overfilled/`.
    pub overfilled: BTreeSet<Box<str>>,
    delayed: BTreeSet<(u32, u64, Box<str>)>,
    /// Key tag, create revision and ID of the records in `done/` that have such a tag.
    completed: BTreeSet<(u64, i64, Box<str>)>,
    len: u64,
}

impl QueueIndex {
    /// Whether a job is delayed, not counting parked suspects.
    pub fn has_delayed(&self) -> bool {
        !self.delayed.is_empty()
    }

    /// Returns the ID of the newest record with this key tag.
    pub fn last_completed(&self, key: u64) -> Option<&str> {
        let bound = |revision| (key, revision, Box::default());
        let mut records = self.completed.range(bound(0)..bound(i64::MAX));
        records.next_back().map(|(.., id)| &**id)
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
    pub holds: Holds,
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
        let Some([name, dir, tail]) = split(key) else {
            return;
        };
        let tags = Tags::of(tail);
        let role = parse(dir, tail, tags);
        if role.is_none() && !tags.is_follow_up {
            return;
        }
        let queue = match self.by_name.get_mut(name) {
            Some(queue) => queue,
            None => self.by_name.entry(name.into()).or_default(),
        };
        if tags.is_follow_up {
            queue.follow_ups.update(dir, tail, tags.tenant, is_live);
        }
        // A key with a tenant or a set may be the only one of that tenant or set.
        let entries = match (&role, tags.tenant | tags.part_of | tags.after) {
            (None, _) => 0,
            (_, 0) => 1,
            _ => 2,
        };
        match role.unwrap_or(Role::Counted) {
            Role::Counted => {}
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
                .update(tags.part_of, |set| set.note_death(created, is_live)),
            Role::Waiting(id) => queue.sets.update(tags.after, |set| {
                if tags.allows_dead_parts {
                    include(&mut set.tolerant, id.clone(), is_live);
                }
                include(&mut set.waiting, id, is_live);
            }),
            Role::OpenSet(tag) => queue.sets.update(tag, |set| set.is_open = is_live),
            Role::SetTotal(tag) => queue
                .sets
                .update(tag, |set| set.note_total(created, is_live)),
            Role::BrokenSet(tag) => queue.sets.update(tag, |set| set.is_broken = is_live),
            Role::Completed(id) => include(
                &mut queue.completed,
                (tags.key, created, id.into()),
                is_live,
            ),
            Role::Held(target, hold) => {
                if let Ok(source) = str::from_utf8(name) {
                    self.holds.update(source, target, hold, is_live);
                }
            }
            Role::Delivery => count(&mut queue.delivery_keys, 1, is_live),
            Role::Overfilled(target) => {
                include(&mut queue.overfilled, target.into(), is_live);
                include(&mut self.sources, (target.into(), name.into()), is_live);
            }
        }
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

pub(super) fn count(total: &mut u64, amount: u64, is_live: bool) {
    *total = if is_live {
        *total + amount
    } else {
        *total - amount
    };
}
