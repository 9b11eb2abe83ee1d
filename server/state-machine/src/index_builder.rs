//! Bulk-loads the MVCC index from the state store.
//!
//! Sorting a million keys once takes a fraction of the time of inserting them one by one.

#[allow(clippy::disallowed_types, reason = "it is never iterated")]
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, DefaultHasher, Hasher};

use bytes::Bytes;

use crate::changes::Change;
use crate::directories::Listing;
use crate::entry::KeyEntry;
use crate::index::{Index, Size};
use crate::sorted::Sorted;
use crate::values::{ValueCacheLimits, Values};

/// Number of entries to prefetch: slightly more than a CPU loads concurrently.
const PREFETCH: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct IndexBuilder {
    /// Ordered by each key's oldest change.
    entries: Vec<KeyEntry>,
    /// Positions in `entries`, filled lazily because a new key needs no lookup.
    positions: Positions,
    has_deleted: bool,
    size: Size,
    values: Values,
    /// Length of the prefix that all keys share.
    shared: usize,
}

impl IndexBuilder {
    pub fn keeping(values: ValueCacheLimits) -> Self {
        Self {
            values: Values::new(values),
            ..Self::default()
        }
    }

    /// Adds a row. Rows must arrive in revision order.
    pub fn add(&mut self, change: &Change, key: &[u8], value: &[u8]) {
        self.size.add(change);
        self.has_deleted |= change.is_tombstone();
        let value = self.values.admit(value);
        let is_new = change.version == 1 && !self.has_deleted;
        if !is_new && let Some(position) = self.position(key) {
            let before = self.entries[position].push(change, value);
            self.values.remove(before.as_deref());
            return;
        }
        self.shared = match self.entries.first() {
            Some(first) => {
                let alike = first.key()[..self.shared].iter().zip(key);
                alike.take_while(|(a, b)| a == b).count()
            }
            None => key.len(),
        };
        self.entries.push(KeyEntry::new(key, change, value));
    }

    /// Returns the position of a key that has an earlier row.
    fn position(&mut self, key: &[u8]) -> Option<usize> {
        for position in self.positions.len()..self.entries.len() {
            let mut hash = hash(self.entries[position].key());
            // Resolve hash collisions by linear probing.
            while self.positions.contains_key(&hash) {
                hash = hash.wrapping_add(1);
            }
            self.positions.insert(hash, position);
        }
        let mut hash = hash(key);
        while let Some(position) = self.positions.get(&hash) {
            if self.entries[*position].key() == key {
                return Some(*position);
            }
            hash = hash.wrapping_add(1);
        }
        None
    }

    /// Returns the entries, ordered by their oldest changes.
    pub fn into_entries(self) -> Vec<KeyEntry> {
        self.entries
    }

    /// Returns the index, and the keys that are attached to leases.
    pub fn finish(self) -> (Index, Vec<(i64, Bytes)>) {
        drop(self.positions);
        let (mut live, mut deleted) = (Vec::new(), Vec::new());
        let mut directories = Listing::default();
        let mut attached = Vec::new();
        // Cache misses dominate, so read each key only once and prefetch in batches.
        for (position, entry) in self.entries.iter().enumerate() {
            if position % PREFETCH == 0 {
                let next = self.entries[position..].iter().take(PREFETCH);
                std::hint::black_box(next.map(KeyEntry::first_byte).max());
            }
            let (key, newest) = (entry.key(), entry.newest());
            let sort_key = (sort_key(&key[self.shared..]), position);
            if newest.is_tombstone() {
                deleted.push(sort_key);
                continue;
            }
            live.push(sort_key);
            directories.add(key, newest.create_revision);
            if newest.lease != 0 {
                attached.push((newest.lease, Bytes::copy_from_slice(key)));
            }
        }
        for positions in [&mut live, &mut deleted] {
            // A stable sort is fast when the keys arrived mostly in order.
            positions.sort_by(|(sort_key, position), (other_sort_key, other)| {
                let key = |position: usize| self.entries[position].key();
                sort_key
                    .cmp(other_sort_key)
                    .then_with(|| key(*position).cmp(key(*other)))
            });
        }
        let mut entries: Vec<_> = self.entries.into_iter().map(Some).collect();
        let mut sorted = |positions: Vec<(u128, usize)>| {
            let positions = positions.into_iter().map(|(_, position)| position);
            Sorted::of(positions.filter_map(|position| entries[position].take()))
        };
        let (live, deleted) = (sorted(live), sorted(deleted));
        let index = Index::new(live, deleted, directories.sorted(), self.size, self.values);
        (index, attached)
    }
}

/// Entry positions by key hash. Storing the keys would double the memory use.
#[allow(clippy::disallowed_types, reason = "it is never iterated")]
type Positions = HashMap<u64, usize, BuildHasherDefault<IdentityHasher>>;

/// A pass-through hasher for values that are already hashes.
#[derive(Debug, Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("only integers are hashed")
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

fn hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

/// Returns the first 16 bytes after the shared prefix, which suffice to order most keys.
fn sort_key(rest: &[u8]) -> u128 {
    let mut sort_key = [0; 16];
    let len = rest.len().min(sort_key.len());
    sort_key[..len].copy_from_slice(&rest[..len]);
    u128::from_be_bytes(sort_key)
}
