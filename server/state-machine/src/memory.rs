//! Estimates the memory of live keys and leases. [`history_size`](crate::history_size) estimates that of the history.
//!
//! The constants include the unused capacity of blocks and B-tree nodes. Long v3 values belong to the value cache, which has its
//! own limit.

use crate::State;

/// Memory of a key besides its bytes: its slots in the index and in its directory, its revisions, and a short value.
const KEY: u64 = 176;
/// Memory of a directory besides its path.
const DIRECTORY: u64 = 288;
/// Memory of a lease, including the first node of its set of keys.
const LEASE: u64 = 512;
/// Memory of a key's entry in its lease, besides the copy of the key.
const ATTACHMENT: u64 = 64;
/// Memory of a key's entry in the index of jobs, besides the copy of the key.
const INDEXED_JOB: u64 = 32;
/// Memory of the buckets that sum the permits of a semaphore's key, unless it takes exactly one.
pub(crate) const WEIGHTED_KEY: u64 = 64;
/// Memory of the index of a queue, including the first nodes of its collections.
pub(crate) const QUEUE_INDEX: u64 = 1024;
/// Memory of a v2 node besides its row.
const V2_NODE: u64 = 384;

/// Returns the memory for `bytes` on the heap. The allocator rounds sizes up by as much as a quarter.
pub(crate) fn allocated(bytes: usize) -> u64 {
    (bytes + bytes / 4) as u64
}

/// Returns the memory of a live key in the index.
pub(crate) fn of_key(key: &[u8]) -> u64 {
    KEY + allocated(key.len())
}

/// Returns the memory of a directory without its keys.
pub(crate) fn of_directory(path: &[u8]) -> u64 {
    DIRECTORY + allocated(path.len())
}

/// Returns the additional memory of a key that is attached to a lease.
pub(crate) fn of_attachment(key: &[u8]) -> u64 {
    ATTACHMENT + allocated(key.len())
}

/// Returns the additional memory of a key that is indexed by its job's ID.
pub(crate) fn of_indexed_job(key: &[u8]) -> u64 {
    INDEXED_JOB + allocated(key.len())
}

impl State {
    /// Estimates the memory that no compaction can free, in constant time.
    pub fn live_memory(&self) -> u64 {
        let leases = self.leases.len() as u64 * LEASE + self.leases.key_memory();
        let v2 = self.v2.node_count() as u64 * V2_NODE + allocated(self.v2.bytes() as usize);
        self.index.live_memory() + leases + v2
    }
}
