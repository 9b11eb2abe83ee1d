//! The replicated lease table and the keys attached to each lease. Deadlines are kept by the leader's lessor.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::ops::{Deref, RangeBounds};
use std::time::Duration;

use bytes::Bytes;

use crate::visits::{Counted, Counting};
use crate::{RowChange, memory, rows};

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Time to live in seconds, as granted.
    pub ttl: i64,
    /// The TTL in milliseconds if whole seconds cannot express it, otherwise 0.
    ttl_ms: u32,
    /// The attached keys. They are sorted, so that all members delete them in the same order.
    pub keys: LeaseKeys,
}

/// A set of keys whose iterators are [`Counted`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseKeys(pub(crate) BTreeSet<Bytes>);

impl LeaseKeys {
    /// Iterates over all keys.
    pub fn iter(&self) -> Counting<btree_set::Iter<'_, Bytes>> {
        self.0.iter().counted()
    }

    /// Iterates over the keys within `bounds`.
    pub fn range<K, R>(&self, bounds: R) -> Counting<btree_set::Range<'_, Bytes>>
    where
        K: Ord + ?Sized,
        R: RangeBounds<K>,
        Bytes: Borrow<K>,
    {
        self.0.range(bounds).counted()
    }
}

impl<'a> IntoIterator for &'a LeaseKeys {
    type Item = &'a Bytes;
    type IntoIter = Counting<btree_set::Iter<'a, Bytes>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Deref for LeaseKeys {
    type Target = BTreeSet<Bytes>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Lease {
    /// Returns the granted TTL.
    pub fn time_to_live(&self) -> Duration {
        match self.ttl_ms {
            0 => Duration::from_secs(self.ttl.max(0).cast_unsigned()),
            ms => Duration::from_millis(ms.into()),
        }
    }
}

/// A user, a revision of users and roles, and whether the rules for recipe keys apply: all that a permission check depends on.
type Writer = (String, u64, bool);

/// All leases by id.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaseTable {
    leases: BTreeMap<i64, Lease>,
    /// Bytes of their rows.
    bytes: u64,
    /// Estimated memory of their copies of the attached keys.
    key_memory: u64,
    /// The caller of the entry being applied, if its permissions are restricted.
    pub writer: Option<Writer>,
    /// Caches, per lease, a caller that may write all of its keys. Otherwise every put would recheck all the lease's keys.
    known: BTreeMap<i64, Writer>,
}

impl PartialEq for LeaseTable {
    fn eq(&self, other: &Self) -> bool {
        self.leases == other.leases && self.bytes == other.bytes
    }
}

impl LeaseTable {
    pub fn get(&self, id: i64) -> Option<&Lease> {
        self.leases.get(&id)
    }

    pub fn contains(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    pub fn from(&self, id: i64) -> impl Iterator<Item = (i64, &Lease)> {
        let leases = self.leases.range(id..).counted();
        leases.map(|(id, lease)| (*id, lease))
    }

    pub fn len(&self) -> usize {
        self.leases.len()
    }

    pub fn key_memory(&self) -> u64 {
        self.key_memory
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds a lease that is stored as `row`. Returns false if the ID is in use.
    pub fn grant(&mut self, id: i64, ttl: i64, ttl_ms: u32, row: &RowChange) -> bool {
        if self.contains(id) {
            return false;
        }
        self.leases.insert(
            id,
            Lease {
                ttl,
                ttl_ms,
                keys: LeaseKeys::default(),
            },
        );
        self.bytes += row.bytes();
        true
    }

    pub fn revoke(&mut self, id: i64) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        self.known.remove(&id);
        self.bytes -= rows::lease(id, lease.ttl, lease.ttl_ms).bytes();
        for key in &lease.keys {
            self.key_memory -= memory::of_attachment(key);
        }
        Some(lease)
    }

    /// Whether the current writer is cached as permitted to write all keys of the lease.
    pub fn is_writer_cached(&self, id: i64) -> bool {
        self.writer.is_some() && self.known.get(&id) == self.writer.as_ref()
    }

    /// Caches that the current writer may write all keys of the lease.
    pub fn cache_writer(&mut self, id: i64) {
        if let Some(writer) = self.writer.clone().filter(|_| self.contains(id)) {
            self.known.insert(id, writer);
        }
    }

    /// Attaches a key. False if there is no such lease.
    pub fn attach(&mut self, id: i64, key: Bytes) -> bool {
        if !self.known.is_empty() && !self.is_writer_cached(id) {
            self.known.remove(&id);
        }
        match self.leases.get_mut(&id) {
            Some(lease) => {
                let memory = memory::of_attachment(&key);
                if lease.keys.0.insert(key) {
                    self.key_memory += memory;
                }
                true
            }
            None => false,
        }
    }

    /// Detaches a key, where the lease still exists.
    pub fn detach(&mut self, id: i64, key: &[u8]) {
        if let Some(lease) = self.leases.get_mut(&id)
            && lease.keys.0.remove(key)
        {
            self.key_memory -= memory::of_attachment(key);
        }
    }
}
