//! A secondary index of live keys by directory and create revision.
//!
//! A key's directory is its prefix up to and including the last `/`; keys without one are not indexed. Every waiter of a lock or an
//! election has a key in the directory of that name, and looks up the oldest key there or its own predecessor. This index serves
//! both lookups without scanning and sorting the range.
//!
//! The range of a prefix that ends in `/` covers whole directories: `[a/b/, a/b0)` is `a/b/` and its subdirectories.

use std::collections::BTreeMap;

use smallvec::SmallVec;

use crate::key_range::KeyRange;
use crate::sorted::{Item, Sorted};

/// Ranges that span more directories than this are scanned instead.
const DIRECTORIES_MAX: usize = 64;

/// A directory entry: the big-endian create revision, then the key without its directory. There can be millions, so typical
/// names are stored inline.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Created(SmallVec<[u8; 24]>);

const REVISION: usize = size_of::<i64>();

impl Created {
    fn new(revision: i64, name: &[u8]) -> Self {
        let mut key = SmallVec::with_capacity(REVISION + name.len());
        key.extend_from_slice(&revision.to_be_bytes());
        key.extend_from_slice(name);
        Self(key)
    }

    fn revision(&self) -> &[u8] {
        &self.0[..REVISION]
    }

    fn name(&self) -> &[u8] {
        &self.0[REVISION..]
    }
}

impl Item for Created {
    const IS_INDIRECT: bool = false;

    fn key(&self) -> &[u8] {
        &self.0
    }
}

type Directory = Sorted<Created>;

/// All directories that have live keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Directories(BTreeMap<Box<[u8]>, Directory>);

/// Splits a key into directory and name. Returns `None` if it has no `/`.
fn split(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let slash = key.iter().rposition(|byte| *byte == b'/')?;
    Some(key.split_at(slash + 1))
}

/// Live keys in any order.
#[derive(Debug, Default)]
pub(crate) struct Listing(BTreeMap<Box<[u8]>, Vec<Created>>);

impl Listing {
    pub fn add(&mut self, key: &[u8], revision: i64) {
        let Some((directory, name)) = split(key) else {
            return;
        };
        let created = Created::new(revision, name);
        match self.0.get_mut(directory) {
            Some(keys) => keys.push(created),
            None => drop(self.0.insert(directory.into(), vec![created])),
        }
    }

    pub fn sorted(self) -> Directories {
        let sorted = self.0.into_iter().map(|(directory, mut keys)| {
            keys.sort_unstable();
            (directory, Sorted::of(keys.into_iter()))
        });
        Directories(sorted.collect())
    }
}

impl Directories {
    /// Adds a newly created key.
    pub fn add(&mut self, key: &[u8], revision: i64) {
        let Some((directory, name)) = split(key) else {
            return;
        };
        let created = Created::new(revision, name);
        match self.0.get_mut(directory) {
            Some(keys) => {
                if let Err(place) = keys.search(created.key()) {
                    keys.insert(place, created);
                }
            }
            None => {
                let one = Directory::of(std::iter::once(created));
                self.0.insert(directory.into(), one);
            }
        }
    }

    /// Removes a key that was created at `revision`.
    pub fn remove(&mut self, key: &[u8], revision: i64) {
        let Some((directory, name)) = split(key) else {
            return;
        };
        let Some(keys) = self.0.get_mut(directory) else {
            return;
        };
        if let Ok(place) = keys.search(Created::new(revision, name).key()) {
            keys.remove(place);
        }
        if keys.is_empty() {
            self.0.remove(directory);
        }
    }

    /// Returns the keys in `range`, ordered by directory and then by create revision.
    pub fn keys(&self, range: &KeyRange) -> impl Iterator<Item = Vec<u8>> {
        let within = self.0.range::<[u8], _>(range.bounds());
        within.flat_map(|(directory, keys)| keys.iter().map(|key| whole(directory, key)))
    }

    /// Returns the directories that make up `range`, or `None` if it covers a partial directory or too many.
    pub fn covering(&self, range: &KeyRange) -> Option<Covering<'_>> {
        if !range.is_directory() {
            return None;
        }
        let within = self.0.range::<[u8], _>(range.bounds());
        let within = within.map(|(directory, keys)| (&directory[..], keys));
        let within: Vec<_> = within.take(DIRECTORIES_MAX + 1).collect();
        (within.len() <= DIRECTORIES_MAX).then_some(Covering { within })
    }
}

fn whole(directory: &[u8], key: &Created) -> Vec<u8> {
    [directory, key.name()].concat()
}

/// A combined view of several directories.
#[derive(Debug)]
pub(crate) struct Covering<'a> {
    within: Vec<(&'a [u8], &'a Directory)>,
}

impl<'a> Covering<'a> {
    /// Number of non-empty directories.
    pub fn directories(&self) -> usize {
        self.within.len()
    }

    /// Number of live keys.
    pub fn len(&self) -> usize {
        self.within.iter().map(|(_, keys)| keys.len()).sum()
    }

    /// Returns the oldest `most` keys of each directory with a create revision in `min..=max`, unordered.
    pub fn first_created(&self, min: i64, max: i64, most: usize) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        for (directory, keys) in self.created(min, max) {
            found.extend(keys.take(most).map(|key| whole(directory, key)));
        }
        found
    }

    /// Returns the newest `most` keys of each directory with a create revision in `min..=max`, plus ties, unordered.
    pub fn last_created(&self, min: i64, max: i64, most: usize) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        for (directory, keys) in self.created(min, max) {
            let mut last = None;
            for (taken, key) in keys.rev().enumerate() {
                if taken >= most && last != Some(key.revision()) {
                    break;
                }
                last = Some(key.revision());
                found.push(whole(directory, key));
            }
        }
        found
    }

    /// Counts the keys created before `revision`, in linear time.
    pub fn created_before(&self, revision: i64) -> usize {
        let created = self.created(i64::MIN, revision - 1);
        created.map(|(_, keys)| keys.count()).sum()
    }

    fn created(
        &self,
        min: i64,
        max: i64,
    ) -> impl Iterator<
        Item = (
            &'a [u8],
            impl DoubleEndedIterator<Item = &'a Created> + use<'a>,
        ),
    > {
        // The bare revision sorts before every entry with that revision.
        let start = |keys: &Directory, revision: i64| {
            let revision = revision.max(0).to_be_bytes();
            keys.search(&revision).unwrap_or_else(|place| place)
        };
        self.within.iter().map(move |(directory, keys)| {
            let end = match max.checked_add(1) {
                Some(end) => start(keys, end),
                None => keys.end(),
            };
            (*directory, keys.between(start(keys, min), end))
        })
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
    use rand::{Rng, SeedableRng};

    use super::*;
    use crate::archive::NoArchive;
    use crate::range_scan::RangeScan;
    use crate::{State, txn};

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
            let directory = ["a/", "a/b/", "a/b/c/", "b/", ""]
                .choose(rng)
                .expect("directories");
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
        let (key, end) = [("a/", "a0"), ("a/b/", "a/b0"), ("b/", "b0"), ("c/", "c0")]
            .choose(rng)
            .expect("directories");
        (
            Bytes::from_static(key.as_bytes()),
            Bytes::from_static(end.as_bytes()),
        )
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
