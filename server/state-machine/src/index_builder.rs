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

/// As many as a processor fetches at a time, and some more.
const FETCHED: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct IndexBuilder {
    /// In the order in which their oldest changes were made.
    entries: Vec<KeyEntry>,
    /// Of as many of them as were needed: a key that is new needs no search.
    places: Places,
    has_deleted: bool,
    size: Size,
    values: Values,
    /// How many bytes all keys begin with.
    shared: usize,
}

impl IndexBuilder {
    pub fn keeping(values: ValueCacheLimits) -> Self {
        Self {
            values: Values::new(values),
            ..Self::default()
        }
    }

    /// Takes a row in. Rows come in the order they were written.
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

    /// Where a key is that has an earlier row.
    fn place(&mut self, key: &[u8]) -> Option<usize> {
        for place in self.places.len()..self.entries.len() {
            let mut hash = hash(self.entries[place].key());
            // Whatever has the hash of another key is at the next one that is free.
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

    /// All keys, and those that are attached to leases.
    pub fn finish(self) -> (Index, Vec<(i64, Bytes)>) {
        drop(self.places);
        let (mut live, mut deleted) = (Vec::new(), Vec::new());
        let mut directories = Listing::default();
        let mut attached = Vec::new();
        // Most of the time goes to fetching keys from memory, so each is looked at once, and some are fetched side by side.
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
            // Where keys came in their order, there is little left to do for a stable sort.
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

/// Where in the entries a key is, by its hash: keys would take twice the memory.
#[allow(
    clippy::disallowed_types,
    reason = "nobody goes through it in its order"
)]
type Places = HashMap<u64, usize, BuildHasherDefault<IdentityHasher>>;

/// Hashes what is a hash already.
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

/// What distinguishes most keys: the bytes behind what all begin with.
fn lead(rest: &[u8]) -> u128 {
    let mut lead = [0; 16];
    let len = rest.len().min(lead.len());
    lead[..len].copy_from_slice(&rest[..len]);
    u128::from_be_bytes(lead)
}
