//! The in-memory MVCC index: every key with its uncompacted changes.
//!
//! A key has generations: a put starts one, a delete ends it with a tombstone, and the next put starts another at version 1. All
//! generations share one list, oldest first:
//!
//! ```text
//! put@2 put@5 del@7 put@9      versions 1 2 - 1, created 2 2 - 9
//! read at 6 -> put@5           the newest change at or below the revision
//! read at 8 -> nothing         a tombstone
//! compact 6 -> put@5 del@7 put@9
//! compact 7 -> del@7 put@9     a watch from 7 still has to see the delete
//! compact 8 -> put@9
//! ```
//!
//! The newest value stays in memory if the [cache](crate::values) has room. Older changes keep only the metadata needed to find,
//! filter and sort them.
//!
//! Deleted keys are stored separately until compaction removes them. A drained job queue has many, and reads at the current revision
//! would otherwise have to skip them all.

use std::iter;
use std::ops::Bound;

use baton_proto::etcdserverpb::PutRequest;
use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;

use crate::changes::Change;
use crate::directories::{Directories, Listing};
use crate::entry::{KeyEntry, Visible, with_value};
use crate::key_range::KeyRange;
use crate::predecessors::Predecessors;
use crate::sorted::{Slot, Sorted};
use crate::values::Values;
use crate::{Archive, Event, EventKind, Previous, Rev, RowChange, cost, memory, rows};

fn row_bytes(row: &RowChange) -> u32 {
    let len = row.key.len() + row.value.as_ref().map_or(0, Bytes::len);
    u32::try_from(len).unwrap_or(u32::MAX)
}

/// The result of changing one key.
pub(crate) struct Written {
    pub row: RowChange,
    pub event: Event,
    /// The same revision had changed the key before.
    pub repeated: bool,
}

/// Keys in order.
pub(crate) type Keys = Sorted<KeyEntry>;

/// All keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Index {
    live: Keys,
    /// Estimated memory of the keys in `live`, without their history.
    key_memory: u64,
    /// Number of keys in `live` that have superseded changes.
    rewritten: usize,
    /// Deleted keys whose tombstone or older changes are still readable.
    deleted: Keys,
    /// Total length of the keys in `deleted`.
    deleted_key_bytes: usize,
    /// Live keys by directory and create revision.
    directories: Directories,
    predecessors: Predecessors,
    size: Size,
    values: Values,
}

/// Total size of the rows of all changes, including those that compaction has yet to remove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Number of rows.
    pub rows: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
}

impl Size {
    pub(crate) fn add(&mut self, change: &Change) {
        self.rows += 1;
        self.bytes += u64::from(change.row_bytes);
    }
}

/// Merges two sorted sequences that have no key in common.
pub(crate) fn merged<T>(
    one: impl Iterator<Item = T>,
    other: impl Iterator<Item = T>,
    is_before: impl Fn(&T, &T) -> bool,
) -> impl Iterator<Item = T> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    iter::from_fn(move || match (one.peek(), other.peek()) {
        (Some(first), Some(second)) if is_before(second, first) => other.next(),
        (None, _) => other.next(),
        (Some(_), _) => one.next(),
    })
}

fn find<'a>(keys: &'a Keys, key: &[u8]) -> Option<&'a KeyEntry> {
    keys.search(key).ok().map(|place| keys.get(place))
}

fn remove(keys: &mut Keys, key: &[u8]) -> Option<KeyEntry> {
    let place = keys.search(key).ok()?;
    Some(keys.remove(place))
}

fn insert(keys: &mut Keys, entry: KeyEntry) {
    match keys.search(entry.key()) {
        Ok(place) => *keys.get_mut(place) = entry,
        Err(place) => keys.insert(place, entry),
    }
}

/// Checks that a put follows the key's history. Otherwise a fencing token could repeat.
fn debug_assert_newer(rev: Rev, entry: &KeyEntry) {
    debug_assert!(
        entry.newest().rev() < rev,
        "a key's revisions must increase: {rev:?} follows {:?}",
        entry.newest().rev()
    );
}

/// Returns the slot of the first key that satisfies a lower bound.
fn start(keys: &Keys, bound: Bound<&[u8]>) -> Slot {
    match bound {
        Bound::Unbounded => Slot::START,
        Bound::Included(key) => keys.search(key).unwrap_or_else(|place| place),
        Bound::Excluded(key) => keys.search(key).map_or_else(|place| place, Slot::after),
    }
}

/// Returns the slots that delimit the part of `range` above `after`.
fn slots(keys: &Keys, range: &KeyRange, after: Option<&Bytes>) -> (Slot, Slot) {
    let (low, high) = range.bounds_after(after);
    let end = match high {
        Bound::Unbounded => keys.end(),
        Bound::Included(key) => start(keys, Bound::Excluded(key)),
        Bound::Excluded(key) => start(keys, Bound::Included(key)),
    };
    (start(keys, low), end)
}

/// The keys of the part of `range` above `after`.
fn entries<'a>(
    keys: &'a Keys,
    range: &KeyRange,
    after: Option<&Bytes>,
) -> impl Iterator<Item = &'a KeyEntry> + use<'a> {
    let (from, to) = slots(keys, range, after);
    keys.between(from, to)
}

/// Visits up to `max` keys (at least one). Returns the last of them if there are more.
pub(crate) fn visit<'a>(
    keys: impl Iterator<Item = &'a KeyEntry>,
    max: usize,
    mut visit: impl FnMut(&'a KeyEntry),
) -> Option<Bytes> {
    let mut last: Option<&KeyEntry> = None;
    for (visited, entry) in keys.enumerate() {
        if visited >= max.max(1) {
            return last.map(|last| Bytes::copy_from_slice(last.key()));
        }
        last = Some(entry);
        visit(entry);
    }
    None
}

fn predecessors(live: &Keys) -> Predecessors {
    let mut predecessors = Predecessors::default();
    for entry in live.iter() {
        predecessors.update(entry.key(), true, |key| find(live, key).is_some());
    }
    predecessors
}

impl Index {
    /// An index of `live` and `deleted` keys.
    pub fn new(
        live: Keys,
        deleted: Keys,
        directories: Directories,
        size: Size,
        values: Values,
    ) -> Self {
        Self {
            key_memory: live.iter().map(|entry| memory::of_key(entry.key())).sum(),
            rewritten: live.iter().filter(|entry| entry.is_rewritten()).count(),
            deleted_key_bytes: deleted.iter().map(|entry| entry.key().len()).sum(),
            predecessors: predecessors(&live),
            live,
            deleted,
            directories,
            size,
            values,
        }
    }

    /// Evicts values if the cache is over its limit.
    pub fn forget_values(&mut self) {
        let visits = self.values.visits();
        if visits == 0 {
            return;
        }
        let from = start(&self.live, Bound::Included(&self.values.hand));
        let mut entries = self.live.iter_mut_from(from);
        for entry in entries.by_ref().take(visits) {
            // Most entries have nothing to evict. Checking the size first avoids a cache miss for each.
            if entry.newest_bytes() <= self.values.short() {
                continue;
            }
            if let Some((_, Some(value))) = entry.live()
                && self.values.evict(value)
            {
                entry.forget_value();
                if self.values.excess() == 0 {
                    break;
                }
            }
        }
        let next = entries.next();
        self.values.hand = next.map_or(Bytes::new(), |next| Bytes::copy_from_slice(next.key()));
    }

    /// Whether no value has been evicted so far.
    pub fn has_all_values(&self) -> bool {
        self.values.is_complete()
    }

    /// Number of live keys.
    pub fn len(&self) -> usize {
        self.live.len()
    }

    /// Returns the number of live keys in `range`, without visiting them.
    pub fn count(&self, range: &KeyRange) -> usize {
        let (from, to) = slots(&self.live, range, None);
        self.live.count_between(from, to)
    }

    /// Number and total length of the deleted keys that compaction has yet to remove.
    pub fn deleted_keys(&self) -> (usize, usize) {
        (self.deleted.len(), self.deleted_key_bytes)
    }

    /// Number of live keys that have superseded changes.
    pub fn rewritten_keys(&self) -> usize {
        self.rewritten
    }

    /// Estimated memory of the live keys and their directories.
    pub fn live_memory(&self) -> u64 {
        self.key_memory + self.directories.memory()
    }

    pub fn size(&self) -> Size {
        self.size
    }

    /// A key, unless it is deleted.
    pub fn find(&self, key: &[u8]) -> Option<&KeyEntry> {
        find(&self.live, key)
    }

    /// The newest change of a key, unless it is deleted.
    pub fn get(&self, key: &[u8]) -> Option<Visible<'_>> {
        self.find(key)?.live()
    }

    /// The live keys of `range`.
    pub fn live<'a>(&'a self, range: &KeyRange) -> impl Iterator<Item = &'a KeyEntry> + use<'a> {
        self.live_after(range, None)
    }

    /// The live keys from `key` on.
    pub fn live_from<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a KeyEntry> + use<'a> {
        self.live
            .between(start(&self.live, Bound::Included(key)), self.live.end())
    }

    /// The live keys of the part of `range` above `after`.
    pub fn live_after<'a>(
        &'a self,
        range: &KeyRange,
        after: Option<&Bytes>,
    ) -> impl Iterator<Item = &'a KeyEntry> + use<'a> {
        entries(&self.live, range, after)
    }

    /// All keys of the part of `range` above `after`, deleted ones as well.
    pub fn all_after<'a>(
        &'a self,
        range: &KeyRange,
        after: Option<&Bytes>,
    ) -> impl Iterator<Item = &'a KeyEntry> + use<'a> {
        merged(
            self.live_after(range, after),
            entries(&self.deleted, range, after),
            |one, other| one.key() < other.key(),
        )
    }

    /// Returns the index of the live keys by directory.
    pub fn directories(&self) -> &Directories {
        &self.directories
    }

    pub fn predecessors(&self) -> &Predecessors {
        &self.predecessors
    }

    /// Returns the live keys in `range`, ordered by directory and then by create revision.
    pub fn by_directory(&self, range: &KeyRange) -> impl DoubleEndedIterator<Item = &KeyEntry> {
        let keys = self.directories.keys(range);
        keys.filter_map(|key| self.find(&key))
    }

    /// Checks that the keys are sorted and in the right set, and that the directory index matches a rebuilt one.
    pub fn check(&self) -> bool {
        let is_in_order = |keys: &Keys| keys.iter().is_sorted_by(|a, b| a.key() < b.key());
        is_in_order(&self.live)
            && is_in_order(&self.deleted)
            && self.live.iter().all(|entry| entry.live().is_some())
            && self.deleted.iter().all(|entry| entry.live().is_none())
            && self.listed() == self.directories
            && predecessors(&self.live) == self.predecessors
    }

    fn listed(&self) -> Directories {
        let mut listing = Listing::default();
        for entry in self.live.iter() {
            listing.add(entry.key(), entry.newest().create_revision);
        }
        listing.sorted()
    }

    /// Whether every live key lies in `range`.
    pub fn is_within(&self, range: &KeyRange) -> bool {
        let ends = [self.live.first(), self.live.last()];
        let mut ends = ends.into_iter().flatten();
        ends.all(|entry| range.contains(entry.key()))
    }

    /// Writes a pair. `ignore_value` and `ignore_lease` keep the live key's value and lease. A missing key is treated as
    /// empty; the caller must reject that case.
    pub fn put(&mut self, rev: Rev, request: &PutRequest, archive: &dyn Archive) -> Written {
        let place = self.live.search(&request.key);
        let live = place.ok().and_then(|place| self.live.get(place).live());
        let value = match live {
            Some(visible) if request.ignore_value => {
                with_value(visible, archive, Bytes::copy_from_slice)
            }
            _ => request.value.clone(),
        };
        let before = live.map(|(change, _)| change);
        let kv = KeyValue {
            key: request.key.clone(),
            create_revision: before.map_or(rev.main, |before| before.create_revision),
            mod_revision: rev.main,
            version: before.map_or(1, |before| before.version + 1),
            value,
            lease: match before {
                Some(before) if request.ignore_lease => before.lease,
                _ => request.lease,
            },
        };
        let (row, kv) = rows::put(rev, kv);
        let change = Change {
            main: rev.main,
            sub: rev.sub as u32,
            row_bytes: row_bytes(&row),
            create_revision: kv.create_revision,
            version: kv.version,
            lease: kv.lease,
        };
        let mut previous = None;
        let mut repeated = false;
        let value = Some(&kv.value[..]);
        self.values.add(&kv.value);
        match place {
            Ok(place) => {
                let entry = self.live.get_mut(place);
                self.rewritten += usize::from(entry.older().is_empty());
                debug_assert_newer(rev, entry);
                let value = entry.push(&change, value);
                self.values.remove(value.as_deref());
                if let Some(before) = before {
                    repeated = before.main == rev.main;
                    previous = Some(Previous::new(&before, kv.key.clone(), value));
                }
            }
            Err(place) => {
                let entry = match remove(&mut self.deleted, &kv.key) {
                    Some(mut entry) => {
                        self.deleted_key_bytes -= kv.key.len();
                        self.rewritten += 1;
                        repeated = entry.newest().main == rev.main;
                        debug_assert_newer(rev, &entry);
                        entry.push(&change, value);
                        entry
                    }
                    None => KeyEntry::new(&kv.key, &change, value),
                };
                self.live.insert(place, entry);
                self.key_memory += memory::of_key(&kv.key);
                self.directories.add(&kv.key, change.create_revision);
                self.predecessors
                    .update(&kv.key, true, |key| find(&self.live, key).is_some());
            }
        }
        self.size.add(&change);
        Written {
            row,
            event: Event {
                kind: EventKind::Put,
                kv,
                previous,
            },
            repeated,
        }
    }

    /// Deletes every live key of `range` in key order, with consecutive sub-revisions starting at `first`.
    pub fn delete(&mut self, first: Rev, range: &KeyRange, mut deleted: impl FnMut(Written)) {
        let mut rev = first;
        if range.is_single() {
            if let Some(entry) = remove(&mut self.live, range.start()) {
                deleted(self.delete_one(rev, entry));
            }
            return;
        }
        let found = self.live(range);
        let found: Vec<Bytes> = found
            .map(|entry| Bytes::copy_from_slice(entry.key()))
            .collect();
        for key in found {
            if let Some(entry) = remove(&mut self.live, &key) {
                deleted(self.delete_one(rev, entry));
                rev.sub += 1;
            }
        }
    }

    /// Adds the tombstone to an entry that was already removed from the live set.
    fn delete_one(&mut self, rev: Rev, mut entry: KeyEntry) -> Written {
        let before = entry.newest();
        let (row, key) = rows::tombstone(rev, entry.key());
        let tombstone = Change {
            main: rev.main,
            sub: rev.sub as u32,
            row_bytes: row_bytes(&row),
            create_revision: 0,
            version: 0,
            lease: 0,
        };
        self.key_memory -= memory::of_key(&key);
        self.rewritten -= usize::from(entry.is_rewritten());
        let value = entry.push(&tombstone, Some(&[]));
        self.values.remove(value.as_deref());
        self.deleted_key_bytes += key.len();
        insert(&mut self.deleted, entry);
        self.directories
            .remove(&key, before.create_revision, rev.main);
        self.predecessors
            .update(&key, false, |key| find(&self.live, key).is_some());
        self.size.add(&tombstone);
        let kv = KeyValue {
            key: key.clone(),
            mod_revision: rev.main,
            ..Default::default()
        };
        Written {
            row,
            event: Event {
                kind: EventKind::Delete,
                kv,
                previous: Some(Previous::new(&before, key, value)),
            },
            repeated: before.main == rev.main,
        }
    }

    /// Adds changes of a key that were not loaded. Fails with the key if they end with a put, but the key is unknown.
    pub fn prepend(&mut self, earlier: KeyEntry) -> Result<(), Bytes> {
        for keys in [&mut self.live, &mut self.deleted] {
            if let Ok(place) = keys.search(earlier.key()) {
                let entry = keys.get_mut(place);
                let was_rewritten = entry.is_rewritten();
                entry.prepend(&earlier, |change| self.size.add(change));
                self.rewritten += usize::from(!was_rewritten && entry.is_rewritten());
                return Ok(());
            }
        }
        if earlier.live().is_some() {
            return Err(Bytes::copy_from_slice(earlier.key()));
        }
        earlier
            .changes()
            .for_each(|(change, _)| self.size.add(&change));
        self.deleted_key_bytes += earlier.key().len();
        insert(&mut self.deleted, earlier);
        Ok(())
    }

    /// Compacts keys starting at `from`, until `max` changes are removed or visiting keys has [cost](cost) as much. Returns the
    /// removed changes and the key to resume at, or `None` at the end.
    pub fn compact(
        &mut self,
        revision: i64,
        from: Option<&Bytes>,
        max: usize,
    ) -> (Vec<Change>, Option<Bytes>) {
        let from = from.map_or(Bound::Unbounded, |key| Bound::Included(&key[..]));
        let (live, deleted) = (start(&self.live, from), start(&self.deleted, from));
        let mut removed = Vec::new();
        let mut emptied = Vec::new();
        let mut next = None;
        let keys = merged(
            self.live.iter_mut_from(live),
            self.deleted.iter_mut_from(deleted),
            |one, other| one.key() < other.key(),
        );
        for (visited, entry) in keys.enumerate() {
            if visited == max.saturating_mul(cost::ROW as usize) {
                next = Some(Bytes::copy_from_slice(entry.key()));
                break;
            }
            let was_rewritten = entry.is_rewritten();
            if entry.compact(revision, max - removed.len(), &mut removed) {
                emptied.push(Bytes::copy_from_slice(entry.key()));
            }
            self.rewritten -= usize::from(was_rewritten && entry.older().is_empty());
            // This key may have more changes to remove.
            if removed.len() >= max {
                next = Some(Bytes::copy_from_slice(entry.key()));
                break;
            }
        }
        for key in emptied {
            self.deleted_key_bytes -= key.len();
            remove(&mut self.deleted, &key);
        }
        for change in &removed {
            self.size.rows -= 1;
            self.size.bytes -= u64::from(change.row_bytes);
        }
        (removed, next)
    }
}
