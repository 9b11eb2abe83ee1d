//! Bulk-loads the MVCC index from the state store.
//!
//! Sorting a million keys once takes a fraction of the time of inserting them one by one.

#[allow(
    clippy::disallowed_types,
    reason = "nobody goes through it in its order"
)]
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
const FETCHED: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct IndexBuilder {
    /// Ordered by each key's oldest change.
    entries: Vec<KeyEntry>,
    /// Positions in `entries`, filled lazily because a new key needs no lookup.
    places: Places,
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
    pub fn take_in(&mut self, change: &Change, key: &[u8], value: &[u8]) {
        self.size.add(change);
        self.has_deleted |= change.is_tombstone();
        let value = self.values.take_in(value);
        let is_new = change.version == 1 && !self.has_deleted;
        if !is_new && let Some(place) = self.place(key) {
            let before = self.entries[place].push(change, value);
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
    fn place(&mut self, key: &[u8]) -> Option<usize> {
        for place in self.places.len()..self.entries.len() {
            let mut hash = hash(self.entries[place].key());
            // Resolve hash collisions by linear probing.
            while self.places.contains_key(&hash) {
                hash = hash.wrapping_add(1);
            }
            self.places.insert(hash, place);
        }
        let mut hash = hash(key);
        while let Some(place) = self.places.get(&hash) {
            if self.entries[*place].key() == key {
                return Some(*place);
            }
            hash = hash.wrapping_add(1);
        }
        None
    }

    /// Returns the index, and the keys that are attached to leases.
    pub fn finish(self) -> (Index, Vec<(i64, Bytes)>) {
        drop(self.places);
        let (mut live, mut deleted) = (Vec::new(), Vec::new());
        let mut directories = Listing::default();
        let mut attached = Vec::new();
        // Cache misses dominate, so read each key only once and prefetch in batches.
        for (place, entry) in self.entries.iter().enumerate() {
            if place % FETCHED == 0 {
                let next = self.entries[place..].iter().take(FETCHED);
                std::hint::black_box(next.map(KeyEntry::first_byte).max());
            }
            let (key, newest) = (entry.key(), entry.newest());
            let lead = (lead(&key[self.shared..]), place);
            if newest.is_tombstone() {
                deleted.push(lead);
                continue;
            }
            live.push(lead);
            directories.add(key, newest.create_revision);
            if newest.lease != 0 {
                attached.push((newest.lease, Bytes::copy_from_slice(key)));
            }
        }
        for places in [&mut live, &mut deleted] {
            // A stable sort is fast when the keys arrived mostly in order.
            places.sort_by(|(lead, place), (other_lead, other)| {
                let key = |place: usize| self.entries[place].key();
                lead.cmp(other_lead)
                    .then_with(|| key(*place).cmp(key(*other)))
            });
        }
        let mut entries: Vec<_> = self.entries.into_iter().map(Some).collect();
        let mut sorted = |places: Vec<(u128, usize)>| {
            let places = places.into_iter().map(|(_, place)| place);
            Sorted::of(places.filter_map(|place| entries[place].take()))
        };
        let (live, deleted) = (sorted(live), sorted(deleted));
        let index = Index::new(live, deleted, directories.sorted(), self.size, self.values);
        (index, attached)
    }
}

/// Entry positions by key hash. Storing the keys would double the memory use.
#[allow(
    clippy::disallowed_types,
    reason = "nobody goes through it in its order"
)]
type Places = HashMap<u64, usize, BuildHasherDefault<IdentityHasher>>;

/// A pass-through hasher for values that are already hashes.
#[derive(Debug, Default)]
struct IdentityHasher(u64);

impl Hasher for IdentityHasher {
    fn write(&mut self, _: &[u8]) {
        unreachable!("only numbers are hashed")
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
fn lead(rest: &[u8]) -> u128 {
    let mut lead = [0; 16];
    let len = rest.len().min(lead.len());
    lead[..len].copy_from_slice(&rest[..len]);
    u128::from_be_bytes(lead)
}
