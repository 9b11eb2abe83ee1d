//! The replicated lease table and the keys attached to each lease. Deadlines are kept by the leader's lessor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use crate::{RowChange, memory, rows};

/// A lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Time to live in seconds, as granted.
    pub ttl: i64,
    /// The TTL in milliseconds if whole seconds cannot express it, otherwise 0.
    ttl_ms: u32,
    /// The attached keys. They are sorted, so that all members delete them in the same order.
    pub keys: BTreeSet<Bytes>,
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
        self.leases.range(id..).map(|(id, lease)| (*id, lease))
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
                keys: BTreeSet::new(),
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
                if lease.keys.insert(key) {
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
            && lease.keys.remove(key)
        {
            self.key_memory -= memory::of_attachment(key);
        }
    }
}
