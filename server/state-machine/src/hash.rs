//! etcd's `HashKV`: a hash of the MVCC store for comparing members.

use baton_proto::mvccpb::KeyValue;
use bytes::Bytes;
use prost::Message;

use crate::arena::Arena;
use crate::changes::Change;
use crate::index::visit;
use crate::key_range::KeyRange;
use crate::{ApplyError, Archive, State, rows};

/// A hash of everything readable between two revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HashKv {
    /// CRC-32C over the name of etcd's bucket, then key and value of each row, in revision order.
    pub hash: u32,
    /// The lower bound: the compact revision when the hash was begun.
    pub compact_revision: i64,
    /// The upper bound.
    pub hash_revision: i64,
}

/// An incremental hash computation. The result equals etcd's `HashKV` for the same history.
#[derive(Debug)]
pub struct HashScan {
    revision: i64,
    compact_revision: i64,
    after: Option<Bytes>,
    found: Vec<Hashed>,
    copies: Arena,
    /// Number of changes hashed so far, in revision order.
    hashed: usize,
    hash: u32,
}

#[derive(Debug)]
struct Hashed {
    key: Bytes,
    change: Change,
    /// `None` if the value is not cached.
    value: Option<Bytes>,
}

impl State {
    /// Starts hashing the readable history up to `revision` (0 for the newest).
    ///
    /// # Errors
    /// The revision was compacted or is not reached yet.
    pub fn begin_hash(&self, revision: i64) -> Result<HashScan, ApplyError> {
        if revision > 0 && revision < self.compact_revision {
            return Err(ApplyError::Compacted);
        }
        if revision > self.revision {
            return Err(ApplyError::FutureRevision);
        }
        let revision = if revision == 0 {
            self.revision
        } else {
            revision
        };
        Ok(HashScan::new(revision, self.compact_revision))
    }
}

impl HashScan {
    /// Starts the hash up to `revision` that a store compacted at `compact_revision` has. The caller must ensure that no history
    /// after `compact_revision` has been removed yet.
    pub fn new(revision: i64, compact_revision: i64) -> Self {
        HashScan {
            revision,
            compact_revision,
            after: None,
            found: Vec::new(),
            copies: Arena::default(),
            hashed: 0,
            hash: crc32c::crc32c(b"key"),
        }
    }

    /// Returns the lowest revision that the scan reads. Compaction must preserve it until the scan finishes.
    pub fn oldest(&self) -> i64 {
        self.compact_revision
    }

    /// Visits up to `max_keys` more keys (at least one). True once there is nothing left to visit.
    pub fn step(&mut self, state: &State, max_keys: usize) -> bool {
        state.assert_history(0);
        let after = self.after.take();
        let keys = state.index.all_after(&KeyRange::all(), after.as_ref());
        self.after = visit(keys, max_keys, |entry| {
            let visible = entry.at(self.revision).map(|(change, _)| change.rev());
            for (change, value) in entry.changes() {
                if change.main > self.revision {
                    break;
                }
                // Below the compact revision, hash only the changes that are still visible, so that the result does not
                // depend on the progress of compaction.
                if change.main > self.compact_revision || visible == Some(change.rev()) {
                    self.found.push(Hashed {
                        key: self.copies.of(entry.key()),
                        change,
                        value: value.map(|value| self.copies.of(value)),
                    });
                }
            }
        });
        self.after.is_none()
    }

    /// Hashes up to `max` more changes, once all keys are visited, and fetches the values that were not in memory. True once
    /// there is nothing left to hash.
    pub fn fetch(&mut self, archive: &dyn Archive, max: usize) -> bool {
        if self.hashed == 0 && max > 0 {
            self.found.sort_unstable_by_key(|found| found.change.rev());
        }
        let mut hash = self.hash;
        let mut pair = Vec::new();
        for Hashed { key, change, value } in self.found.iter_mut().skip(self.hashed).take(max) {
            self.hashed += 1;
            let key = std::mem::take(key);
            let kv = if change.is_tombstone() {
                KeyValue {
                    key,
                    ..Default::default()
                }
            } else {
                let value = value.take();
                change.pair(
                    key,
                    value.unwrap_or_else(|| archive.read(change.rev()).value),
                )
            };
            pair.clear();
            kv.encode_raw(&mut pair);
            hash = crc32c::crc32c_append(hash, &change.rev().row_key());
            if change.is_tombstone() {
                hash = crc32c::crc32c_append(hash, &[rows::TOMBSTONE_MARK]);
            }
            hash = crc32c::crc32c_append(hash, &pair);
        }
        self.hash = hash;
        self.hashed == self.found.len()
    }

    /// [Hashes](Self::fetch) the remaining changes and returns the result.
    pub fn finish(mut self, archive: &dyn Archive) -> HashKv {
        self.fetch(archive, usize::MAX);
        HashKv {
            hash: self.hash,
            compact_revision: self.compact_revision,
            hash_revision: self.revision,
        }
    }
}
