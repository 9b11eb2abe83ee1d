//! A secondary index of live keys by directory and create revision.
//!
//! A key's directory is its prefix up to and including the last `/`; keys without one are not indexed. Every waiter of a lock or an
//! election has a key in the directory of that name, and looks up the oldest key there or its own predecessor. This index serves
//! both lookups without scanning and sorting the range.
//!
//! The range of a prefix that ends in `/` covers whole directories: `[a/b/, a/b0)` is `a/b/` and its subdirectories. A lookup
//! visits each of them. Numbered waiters can have a subdirectory each, so the readers of a lock, its numbered writers, and the queue
//! of a semaphore are each indexed as one *flat* directory that includes its subdirectories.

mod follow_ups;
mod holds;
mod jobs;
mod queues;
mod sets;
mod sums;
mod tenants;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Bound;

use baton_recipes_core::name::{READERS, WRITERS};
use baton_recipes_core::wait_queue::keys::SEMAPHORES;
use baton_recipes_core::wait_queue::semaphore;
use baton_recipes_core::{RESERVED, run_once};
use smallvec::SmallVec;

pub(crate) use self::follow_ups::FollowUps;
pub(crate) use self::holds::{Hold, Holds};
use self::jobs::JobIndex;
pub(crate) use self::queues::QueueIndex;
use self::queues::Queues;
use self::sums::Sums;
pub(crate) use self::tenants::Tenants;
use crate::key_range::KeyRange;
use crate::memory;
use crate::sorted::{Item, Slot, Sorted};
use crate::visits::Counted;

/// A directory entry: the big-endian create revision, then the key without its directory. There can be millions, so typical
/// names are stored inline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Created(SmallVec<u8, 24>);

const REVISION: usize = size_of::<i64>();

impl Created {
    fn new(revision: i64, name: &[u8]) -> Self {
        let mut key = SmallVec::with_capacity(REVISION + name.len());
        key.extend_from_slice_copy(&revision.to_be_bytes());
        key.extend_from_slice_copy(name);
        Self(key)
    }

    fn revision(&self) -> i64 {
        let revision = self.0.first_chunk();
        i64::from_be_bytes(*revision.expect("an entry starts with its revision"))
    }

    fn name(&self) -> &[u8] {
        &self.0[REVISION..]
    }

    /// Returns the memory that the entry takes outside its slot in the directory `path`.
    fn heap_memory(&self, path: &[u8]) -> u64 {
        let name = match self.0.spilled() {
            true => memory::allocated(self.0.len()),
            false => 0,
        };
        name + u64::from(extra_permits(path, self.name()) != 0) * memory::WEIGHTED_KEY
    }
}

impl Item for Created {
    const IS_INDIRECT: bool = false;

    fn key(&self) -> &[u8] {
        &self.0
    }
}

#[derive(Clone, Debug)]
struct Directory {
    /// Never empty.
    keys: Sorted<Created>,
    /// The last revision that deleted a key that all of `keys` waited for, here or in the [`counterparts`]. Used only for
    /// diagnostics, and 0 after a restart.
    advanced_at: i64,
    /// The [`extra_permits`] of `keys`, by create revision.
    extra_permits: Sums,
}

/// Returns how many permits a key of a semaphore's queue takes beyond one, or 0 for any other key.
fn extra_permits(path: &[u8], name: &[u8]) -> i64 {
    match path.starts_with(SEMAPHORES.as_bytes()) {
        // The queue is a flat directory, so the name includes the permits.
        true => i64::from(semaphore::permits_of(name)) - 1,
        false => 0,
    }
}

impl PartialEq for Directory {
    fn eq(&self, other: &Self) -> bool {
        self.keys == other.keys
    }
}

impl Directory {
    fn of(path: &[u8], sorted: impl Iterator<Item = Created>) -> Self {
        let mut sums = Sums::default();
        let counted =
            sorted.inspect(|key| sums.add(key.revision(), extra_permits(path, key.name())));
        Self {
            keys: Sorted::of(counted),
            advanced_at: 0,
            extra_permits: sums,
        }
    }

    fn oldest(&self) -> Option<i64> {
        self.keys.first().map(Created::revision)
    }

    /// Returns the slot of the first key created at or after `revision`.
    fn start(&self, revision: i64) -> Slot {
        // The bare revision sorts before every entry with that revision.
        let found = self.keys.search(&revision.max(0).to_be_bytes());
        found.unwrap_or_else(|slot| slot)
    }

    /// Returns the keys whose names have `prefix`, with a create revision in `min..=max`, oldest first.
    fn created<'a>(
        &'a self,
        path: &'a [u8],
        prefix: &'a [u8],
        min: i64,
        max: i64,
    ) -> impl DoubleEndedIterator<Item = Listed<'a>> + use<'a> {
        let end = match max.checked_add(1) {
            Some(end) => self.start(end),
            None => self.keys.end(),
        };
        let keys = self.keys.between(self.start(min), end);
        keys.filter(move |key| prefix.is_empty() || key.name().starts_with(prefix))
            .map(move |key| Listed {
                directory: path,
                name: key.name(),
                create_revision: key.revision(),
            })
    }

    fn note_deletion(&mut self, created: i64, deleted: i64) {
        if self.oldest().is_some_and(|oldest| created < oldest) {
            self.advanced_at = deleted;
        }
    }
}

/// All directories that have live keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Directories {
    by_path: BTreeMap<Box<[u8]>, Directory>,
    /// Estimated memory of the directories, their sums, and the names that are not inline.
    memory: u64,
    pub jobs: JobIndex,
    pub queues: Queues,
}

/// Adds `item` to an index, or removes it.
fn include<T: Ord>(set: &mut BTreeSet<T>, item: T, is_member: bool) {
    match is_member {
        true => set.insert(item),
        false => set.remove(&item),
    };
}

/// Splits a key into directory and name. Returns `None` if it has no `/`.
fn split(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    let directory = &key[..=slash];
    Some(key.split_at(flat_len(directory).unwrap_or(directory.len())))
}

/// Returns the length of the flat directory that contains `directory`, if there is one.
fn flat_len(directory: &[u8]) -> Option<usize> {
    if directory.starts_with(RESERVED.as_bytes())
        && !directory.starts_with(run_once::PREFIX.as_bytes())
    {
        return semaphore::queue_prefix(directory).map(<[u8]>::len);
    }
    // The search for one byte is much faster, and rules out nearly all keys.
    if !directory.contains(&b'+') {
        return None;
    }
    (1..=directory.len()).find(|len| strip_numbered(&directory[..*len]).is_some())
}

/// Returns `<name>/` if `directory` is `<name>/+readers/` or `<name>/+writers/`.
fn strip_numbered(directory: &[u8]) -> Option<&[u8]> {
    let directory = directory.strip_suffix(b"/")?;
    let strip = |segment: &str| directory.strip_suffix(segment.as_bytes());
    let lock = strip(READERS).or_else(|| strip(WRITERS))?;
    lock.ends_with(b"/").then_some(lock)
}

/// Returns the other directories of the lock that `directory` belongs to.
fn counterparts(directory: &[u8]) -> impl Iterator<Item = SmallVec<u8, 128>> {
    let lock = strip_numbered(directory).unwrap_or(directory);
    let all = [None, Some(READERS), Some(WRITERS)].into_iter();
    let all = all.map(move |segment| {
        let mut path = SmallVec::from(lock);
        if let Some(segment) = segment {
            path.extend_from_slice_copy(segment.as_bytes());
            path.push(b'/');
        }
        path
    });
    all.filter(move |path| path[..] != *directory)
}

/// Live keys in any order.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    by_path: BTreeMap<Box<[u8]>, Vec<Created>>,
    jobs: JobIndex,
    queues: Queues,
}

impl Listing {
    pub fn add(&mut self, key: &[u8], revision: i64) {
        let Some((directory, name)) = split(key) else {
            return;
        };
        self.jobs.add(key);
        self.queues.update(key, revision, true);
        let created = Created::new(revision, name);
        match self.by_path.get_mut(directory) {
            Some(keys) => keys.push(created),
            None => drop(self.by_path.insert(directory.into(), vec![created])),
        }
    }

    pub fn sorted(self) -> Directories {
        let mut memory = 0;
        let sorted = self.by_path.into_iter().map(|(directory, mut keys)| {
            memory += memory::of_directory(&directory);
            let heap = keys.iter().map(|key| key.heap_memory(&directory));
            memory += heap.sum::<u64>();
            keys.sort_unstable();
            let listed = Directory::of(&directory, keys.into_iter());
            (directory, listed)
        });
        let by_path = sorted.collect();
        Directories {
            by_path,
            memory,
            jobs: self.jobs,
            queues: self.queues,
        }
    }
}

impl Directories {
    pub fn memory(&self) -> u64 {
        self.memory + self.jobs.memory() + self.queues.memory()
    }

    /// Adds a newly created key.
    pub fn add(&mut self, key: &[u8], revision: i64) {
        let Some((directory, name)) = split(key) else {
            return;
        };
        self.jobs.add(key);
        self.queues.update(key, revision, true);
        let created = Created::new(revision, name);
        match self.by_path.get_mut(directory) {
            Some(listed) => {
                if let Err(place) = listed.keys.search(created.key()) {
                    self.memory += created.heap_memory(directory);
                    listed.keys.insert(place, created);
                    let extra = extra_permits(directory, name);
                    listed.extra_permits.add(revision, extra);
                }
            }
            None => {
                self.memory += memory::of_directory(directory) + created.heap_memory(directory);
                let one = Directory::of(directory, std::iter::once(created));
                self.by_path.insert(directory.into(), one);
            }
        }
    }

    /// Removes a key, given the revisions that created and deleted it.
    pub fn remove(&mut self, key: &[u8], created: i64, deleted: i64) {
        let Some((path, name)) = split(key) else {
            return;
        };
        let Some(directory) = self.by_path.get_mut(path) else {
            return;
        };
        let Ok(slot) = directory.keys.search(Created::new(created, name).key()) else {
            return;
        };
        self.jobs.remove(key);
        self.queues.update(key, created, false);
        self.memory -= directory.keys.remove(slot).heap_memory(path);
        let extra = extra_permits(path, name);
        directory.extra_permits.add(created, -extra);
        if slot != Slot::START {
            return;
        }
        // Readers do not wait for each other.
        if strip_numbered(path).is_none() || !path[..path.len() - 1].ends_with(READERS.as_bytes()) {
            directory.note_deletion(created, deleted);
        }
        if directory.keys.is_empty() {
            self.by_path.remove(path);
            self.memory -= memory::of_directory(path);
        }
        for other in counterparts(path) {
            if let Some(other) = self.by_path.get_mut(&other[..]) {
                other.note_deletion(created, deleted);
            }
        }
    }

    /// Returns the keys of the directories in `range`, ordered by directory and then by create revision.
    pub fn keys(&self, range: &KeyRange) -> impl DoubleEndedIterator<Item = Vec<u8>> {
        let within = self.by_path.range::<[u8], _>(range.bounds());
        within.flat_map(|(path, directory)| {
            let keys = directory.keys.iter();
            keys.map(|key| [&path[..], key.name()].concat())
        })
    }

    /// Returns the keys under `prefix`, which ends in `/`, ordered by directory and then by create revision. `start` is a key
    /// under `prefix` and a create revision. It need not exist, and everything before it is skipped.
    pub fn starting_at<'a>(
        &'a self,
        prefix: Vec<u8>,
        start: Option<(&[u8], i64)>,
    ) -> impl Iterator<Item = Listed<'a>> + use<'a> {
        let start = start.and_then(|(key, revision)| Some((split(key)?, revision)));
        let first = start.map_or(&prefix[..], |((path, _), _)| path);
        let directories = self
            .by_path
            .range::<[u8], _>((Bound::Included(first), Bound::Unbounded));
        let mut slot = match (start, directories.clone().next()) {
            (Some(((path, name), revision)), Some((found, directory))) if **found == *path => {
                let found = directory.keys.search(Created::new(revision, name).key());
                found.unwrap_or_else(|slot| slot)
            }
            _ => Slot::START,
        };
        let within = directories.take_while(move |(path, _)| path.starts_with(&prefix));
        within.flat_map(move |(path, Directory { keys, .. })| {
            let from = std::mem::replace(&mut slot, Slot::START);
            keys.between(from, keys.end()).map(|key| Listed {
                directory: path,
                name: key.name(),
                create_revision: key.revision(),
            })
        })
    }

    /// Returns the directories that make up `range`, or `None` if it covers a partial directory.
    pub fn covering<'a>(&'a self, range: &'a KeyRange) -> Option<Covering<'a>> {
        let covering = range.is_directory().then(|| self.under(range));
        covering.filter(|covering| covering.prefix.is_empty())
    }

    /// Returns the keys of a [`KeyRange::directory`]. Lookups take linear time if it lies inside a flat directory.
    pub fn under<'a>(&'a self, range: &'a KeyRange) -> Covering<'a> {
        let (path, prefix) = split(range.start()).unwrap_or_default();
        let bounds = match prefix {
            [] => range.bounds(),
            _ => (Bound::Included(path), Bound::Included(path)),
        };
        let within = self.by_path.range::<[u8], _>(bounds);
        Covering { within, prefix }
    }
}

/// A live key in the index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Listed<'a> {
    pub directory: &'a [u8],
    /// The rest of the key.
    pub name: &'a [u8],
    pub create_revision: i64,
}

impl Listed<'_> {
    pub fn key(self) -> Vec<u8> {
        [self.directory, self.name].concat()
    }

    /// Orders by create revision, and then by key.
    pub fn compare(&self, other: &Self) -> Ordering {
        let bytes = |key: &Self| key.directory.iter().chain(key.name);
        let by_creation = self.create_revision.cmp(&other.create_revision);
        by_creation.then_with(|| bytes(self).cmp(bytes(other)))
    }
}

/// A combined view of several directories.
#[derive(Debug)]
pub(crate) struct Covering<'a> {
    within: btree_map::Range<'a, Box<[u8]>, Directory>,
    /// Only names with this prefix are in the view. Empty unless the view is a part of a flat directory.
    prefix: &'a [u8],
}

impl<'a> Covering<'a> {
    fn each(&self) -> impl Iterator<Item = (&'a [u8], &'a Directory)> + use<'a> {
        let within = self.within.clone().counted();
        within.map(|(path, directory)| (&**path, directory))
    }

    /// Number of non-empty directories, capped at `limit`.
    pub fn directories(&self, limit: usize) -> usize {
        self.each().take(limit).count()
    }

    /// Returns the oldest `limit` keys of each directory with a create revision in `min..=max`, unordered.
    pub fn first_created(&self, min: i64, max: i64, limit: usize) -> Vec<Vec<u8>> {
        let first = self.created(min, max).flat_map(|keys| keys.take(limit));
        first.map(Listed::key).collect()
    }

    /// Returns the newest `limit` keys of each directory with a create revision in `min..=max`, and perhaps as many more, unordered.
    /// Of keys with the same revision, the lowest count as the newest.
    pub fn last_created(&self, min: i64, max: i64, limit: usize) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        for (path, directory) in self.each() {
            let created = |min, max| directory.created(path, self.prefix, min, max);
            let newest = created(min, max).rev().take(limit);
            let Some(cut) = newest.map(|it| it.create_revision).min() else {
                continue;
            };
            // One push can create thousands of keys at that revision.
            let keys = created(cut, cut).take(limit).chain(created(cut + 1, max));
            found.extend(keys.map(Listed::key));
        }
        found
    }

    /// Sums the permits of the keys created before `revision`. Outside a semaphore's queue, a key
    /// counts as one.
    pub fn permits_before(&self, revision: i64) -> u64 {
        let extra: i64 = if self.prefix.is_empty() {
            let directories = self.each().map(|(_, directory)| directory);
            directories
                .map(|it| it.extra_permits.before(revision))
                .sum()
        } else {
            let keys = self.created(0, revision - 1).flatten();
            keys.map(|it| extra_permits(it.directory, it.name)).sum()
        };
        (self.created_before(revision) as u64).saturating_add_signed(extra)
    }

    /// Counts the keys created before `revision`.
    pub fn created_before(&self, revision: i64) -> usize {
        if !self.prefix.is_empty() {
            return self.created(0, revision - 1).flatten().count();
        }
        let directories = self.each();
        let ranks =
            directories.map(|(_, it)| it.keys.count_between(Slot::START, it.start(revision)));
        ranks.sum()
    }

    /// Returns the last revision known to have deleted a key older than the oldest key, which was created at `oldest`.
    pub fn advanced_at(&self, oldest: i64) -> Option<i64> {
        let directories = self.each().map(|(_, directory)| directory);
        let first = directories.filter(|directory| directory.oldest() == Some(oldest));
        first.map(|directory| directory.advanced_at).max()
    }

    /// Returns, for each directory, the keys with a create revision in `min..=max`, oldest first.
    pub fn created(
        &self,
        min: i64,
        max: i64,
    ) -> impl Iterator<Item = impl DoubleEndedIterator<Item = Listed<'a>> + use<'a>> + use<'a> {
        let prefix = self.prefix;
        self.each()
            .map(move |(path, directory)| directory.created(path, prefix, min, max))
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::compare::TargetUnion;
    use baton_proto::etcdserverpb::request_op::Request;
    use baton_proto::etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest,
    };
    use baton_proto::log::Command;
    use baton_proto::log::command::Op;
    use bytes::Bytes;
    use rand::rngs::StdRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::archive::NoArchive;
    use crate::range_scan::RangeScan;
    use crate::{State, txn};

    const DIRECTORIES: [&str; 13] = [
        "a/",
        "a/b/",
        "a/b/c/",
        "a/+readers/",
        "a/+readers/1/",
        "a/+readers/1/+readers/2/",
        "a/+writers/1/",
        "a/+writers/2/",
        "a/+writers/1/+readers/2/",
        "baton.recipes/semaphore/s/line/1/2/",
        "baton.recipes/semaphore/s/line/3/1/",
        "b/",
        "",
    ];

    fn put(key: String) -> RequestOp {
        RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                key: key.into(),
                ..PutRequest::default()
            })),
        }
    }

    /// Many keys in a few directories, several created in one revision, some deleted or created again.
    fn populated(rng: &mut StdRng) -> State {
        let mut state = State::new();
        for _ in 0..rng.random_range(1..60) {
            let first = rng.random_range(0..30);
            let directory = DIRECTORIES.choose(rng).expect("directories");
            let op = if rng.random_bool(0.7) {
                let keys = first..first + rng.random_range(1..4);
                Op::Txn(TxnRequest {
                    success: keys.map(|n| put(format!("{directory}{n:02}"))).collect(),
                    ..TxnRequest::default()
                })
            } else {
                Op::DeleteRange(DeleteRangeRequest {
                    key: format!("{directory}{first:02}").into(),
                    range_end: format!("{directory}{:02}", first + 3).into(),
                    prev_kv: false,
                })
            };
            let command = Command {
                op: Some(op),
                ..Command::default()
            };
            state.apply(1, &command, None).outcome.expect("it is valid");
        }
        state
    }

    fn directory(rng: &mut StdRng) -> (Bytes, Bytes) {
        let names = [
            "a",
            "a/b",
            "a/+readers",
            "a/+readers/1",
            "a/+writers",
            "a/+writers/1",
            "baton.recipes/semaphore/s",
            "baton.recipes/semaphore/s/line",
            "baton.recipes/semaphore/s/line/1",
            "b",
            "c",
        ];
        let name = names.choose(rng).expect("directories");
        KeyRange::directory(name.as_bytes()).bounds_on_wire()
    }

    fn read(state: &State, request: &RangeRequest, by_creation: bool) -> RangeResponse {
        let mut scan = RangeScan::new(state, request, state.revision(), by_creation);
        while !scan.step(state, 7) {}
        scan.finish(&NoArchive)
    }

    #[test]
    fn index_lookups_match_a_scan() {
        for seed in 0..2000 {
            let mut rng = StdRng::seed_from_u64(seed);
            let state = populated(&mut rng);
            let revision_or_none = |rng: &mut StdRng| {
                if rng.random_bool(0.5) {
                    rng.random_range(-1..=state.revision() + 1)
                } else {
                    0
                }
            };
            for _ in 0..10 {
                let (key, range_end) = directory(&mut rng);
                let request = RangeRequest {
                    key,
                    range_end,
                    limit: rng.random_range(-1..6),
                    sort_order: rng.random_range(0..3),
                    sort_target: rng.random_range(0..5),
                    min_create_revision: revision_or_none(&mut rng),
                    max_create_revision: revision_or_none(&mut rng),
                    max_mod_revision: if rng.random_bool(0.1) {
                        state.revision() / 2
                    } else {
                        0
                    },
                    count_only: rng.random_bool(0.1),
                    ..RangeRequest::default()
                };
                assert_eq!(
                    read(&state, &request, true),
                    read(&state, &request, false),
                    "seed {seed}: {request:?}"
                );
            }
        }
    }

    #[test]
    fn a_condition_decided_by_the_oldest_and_newest_keys_matches_a_scan() {
        for seed in 0..2000 {
            let mut rng = StdRng::seed_from_u64(seed);
            let state = populated(&mut rng);
            for _ in 0..10 {
                let (key, range_end) = directory(&mut rng);
                let number = rng.random_range(0..=state.revision());
                let compare = Compare {
                    result: rng.random_range(0..5),
                    target: rng.random_range(0..6),
                    target_union: Some(match rng.random_range(0..3) {
                        0 => TargetUnion::CreateRevision(number),
                        1 => TargetUnion::ModRevision(number),
                        _ => TargetUnion::Version(number),
                    }),
                    key: key.clone(),
                    range_end: range_end.clone(),
                };
                let range = KeyRange::new(key, range_end);
                if let Some(settled) = txn::settled_by_creation(&state, &compare, &range) {
                    let each = txn::holds_for_each(&state, &compare, &range, &NoArchive);
                    assert_eq!(settled, each, "seed {seed}: {compare:?}");
                }
            }
        }
    }

    #[test]
    fn wait_queue_lookups_match_a_scan() {
        for seed in 0..200 {
            let mut rng = StdRng::seed_from_u64(seed);
            let state = populated(&mut rng);
            for _ in 0..10 {
                let (start, end) = directory(&mut rng);
                let readers = KeyRange::directory(&[&start[..], READERS.as_bytes()].concat());
                let queue = KeyRange::new(start, end);
                let at = rng.random_range(0..=state.revision() + 1);
                let live = state.index.live(&queue);
                let mut all: Vec<_> = live
                    .map(|it| (it.newest().create_revision, it.key()))
                    .collect();
                all.sort_unstable();
                let keys = |is_wanted: fn(&i64, &i64) -> bool| {
                    let wanted = all.iter().filter(|it| is_wanted(&it.0, &at));
                    wanted.map(|it| it.1).collect::<Vec<_>>()
                };
                let (older, younger) = (keys(i64::lt), keys(i64::gt));
                let writer = older.iter().rfind(|key| !readers.contains(key));
                assert_eq!(state.ahead(&queue, at), older.len());
                let permits = older.iter().filter_map(|key| split(key));
                let permits = permits.map(|(path, name)| 1 + extra_permits(path, name));
                let permits = u64::try_from(permits.sum::<i64>()).expect("a count");
                assert_eq!(state.permits_ahead(&queue, at, 9), permits.min(10));
                assert_eq!(state.predecessor(&queue, at), older.last().copied());
                assert_eq!(state.predecessor_but(&queue, &readers, at), writer.copied());
                assert_eq!(state.successor(&queue, at), younger.first().copied());
                assert_eq!(state.first_created(&queue), all.first().map(|it| it.1));
            }
        }
    }

    #[test]
    fn a_wait_queue_has_few_directories_however_many_numbers_its_keys_have() {
        let mut directories = Directories::default();
        for n in 1..100 {
            for lock in ["l", "baton.recipes/once/t/line"] {
                directories.add(format!("{lock}/+readers/{n}/1f").as_bytes(), n);
                directories.add(format!("{lock}/+writers/{n}/1f").as_bytes(), n);
            }
            let permit = format!("baton.recipes/semaphore/s/line/s{n}/{n}/1f");
            directories.add(permit.as_bytes(), n);
        }
        assert_eq!(directories.by_path.len(), 5);
    }

    #[test]
    fn the_sum_of_permits_follows_the_keys_whether_they_are_added_or_loaded() {
        let line = "baton.recipes/semaphore/s/line";
        let queue = KeyRange::directory(line.as_bytes());
        let keys = [1, 3, 0, 5].map(|permits| format!("{line}/0/{permits}/1f"));
        let (mut directories, mut listing) = (Directories::default(), Listing::default());
        for (created, key) in (1..).zip(&keys) {
            directories.add(key.as_bytes(), created);
            listing.add(key.as_bytes(), created);
        }
        let sums = |it: &Directories| [2, 3, 4, 5].map(|at| it.under(&queue).permits_before(at));
        for mut directories in [directories, listing.sorted()] {
            assert_eq!(sums(&directories), [1, 4, 4, 9]);
            directories.remove(keys[1].as_bytes(), 2, 5);
            assert_eq!(sums(&directories), [1, 1, 1, 6]);
        }
    }

    #[test]
    fn a_queue_remembers_when_its_oldest_key_became_first() {
        let keys = [
            "l/+readers/7/1",
            "l/2",
            "l/+writers/9/3",
            "l/+readers/8/4",
            "l/5",
        ];
        let queue = KeyRange::directory(b"l");
        let mut directories = Directories::default();
        for (created, key) in (1..).zip(keys) {
            directories.add(key.as_bytes(), created);
        }
        for (created, key) in (1..4).zip(keys) {
            directories.remove(key.as_bytes(), created, 10 + created);
            let advanced_at = directories.under(&queue).advanced_at(created + 1);
            assert_eq!(advanced_at, Some(10 + created));
        }
        // A younger waiter gives up.
        directories.remove(b"l/5", 5, 20);
        assert_eq!(directories.under(&queue).advanced_at(4), Some(13));
    }

    #[test]
    fn only_a_prefix_that_ends_in_a_slash_covers_directories() {
        let directories = Directories::default();
        for (key, end, covers) in [
            ("a/", "a0", true),
            ("/", "0", true),
            ("a/b/", "a/b0", true),
            ("a/", "b0", false),
            ("a/", "a1", false),
            ("a", "b", false),
            ("a/", "", false),
            ("a/", "\0", false),
            ("a//", "a0", false),
            ("", "\0", false),
        ] {
            let range = KeyRange::new(key.into(), end.into());
            assert_eq!(
                directories.covering(&range).is_some(),
                covers,
                "{key:?} {end:?}"
            );
        }
    }
}
