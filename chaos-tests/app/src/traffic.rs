//! Attributes leases to replicas without parsing any protocol.
//!
//! A lease belongs to the first replica whose traffic contains its ID. Other replicas can learn the ID only later, from a key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use baton_recipes_core::wait_queue::keys::LeaseHex;
use memchr::memmem::Finder;

use crate::history::Nanos;

/// Number of reads that are kept. A lease that is missed among them appears again with its next renewal.
const CHUNKS_MAX: usize = 1024;

/// The origin of some traffic.
#[derive(Clone, Copy)]
pub struct Source {
    pub replica: u8,
    pub at: Nanos,
}

/// The recent traffic of all replicas, in both directions.
#[derive(Default)]
pub struct Traffic {
    chunks: VecDeque<(Source, Vec<u8>)>,
    /// Number of reads so far.
    pub total: usize,
    owners: BTreeMap<i64, Source>,
    /// The value of `total` at the last unsuccessful search for each lease.
    searched: BTreeMap<i64, usize>,
    /// The replicas that have had any traffic.
    pub connected: BTreeSet<u8>,
}

impl Traffic {
    pub fn record(&mut self, source: Source, bytes: &[u8]) {
        if self.chunks.len() == CHUNKS_MAX {
            self.chunks.pop_front();
        }
        self.chunks.push_back((source, bytes.to_vec()));
        self.total += 1;
        self.connected.insert(source.replica);
    }

    /// Returns the first appearance of a lease. Call it as soon as the lease has a key.
    pub fn owner(&mut self, lease: i64) -> Option<Source> {
        if let Some(owner) = self.owners.get(&lease) {
            return Some(*owner);
        }
        let unsearched = self.total - self.searched.insert(lease, self.total).unwrap_or(0);
        let mut varint = Vec::new();
        prost::encoding::encode_varint(lease.cast_unsigned(), &mut varint);
        let spellings = [
            varint,
            lease.to_string().into(),
            LeaseHex(lease).to_string().into(),
        ];
        let finders = spellings.each_ref().map(Finder::new);
        let mut chunks = self
            .chunks
            .range(self.chunks.len().saturating_sub(unsearched)..);
        let (owner, _) =
            chunks.find(|(_, bytes)| finders.iter().any(|it| it.find(bytes).is_some()))?;
        self.searched.remove(&lease);
        self.owners.insert(lease, *owner);
        Some(*owner)
    }
}
