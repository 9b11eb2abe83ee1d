//! Attributes leases and pushes to replicas without parsing any protocol.
//!
//! A lease belongs to the first replica whose traffic contains its ID. Other replicas can learn the ID only later, from a key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use baton_recipes_core::wait_queue::keys::LeaseHex;
use memchr::memmem::{self, Finder};

use crate::history::Nanos;

/// Number of reads that are kept. A lease that is missed among them appears again with its next renewal.
const CHUNKS_MAX: usize = 1024;

/// The start of a single, bulk or batched push over HTTP.
const HTTP_PUSH: &[u8] = b"POST /v1/queue/push";
/// The start of `/baton.v1.Baton/PushJob` in HPACK's Huffman code. The Rust client sends the path
/// with every call, whereas other gRPC libraries may send it once per connection.
const GRPC_PUSH: &[u8] = b"\x62\x31\xa4\xf5\x2f\xdc\x2b\xdd\x1a\x4f\x53\x1a\xed\x44\xf9\x4f";

/// Whether some traffic includes the start of a push.
pub fn has_push(bytes: &[u8]) -> bool {
    bytes.starts_with(HTTP_PUSH) || memmem::find(bytes, GRPC_PUSH).is_some()
}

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
    /// The replicas that have pushed since the observer last emptied this set.
    pub producers: BTreeSet<u8>,
}

impl Traffic {
    pub fn record(&mut self, source: Source, bytes: &[u8]) {
        if self.chunks.len() == CHUNKS_MAX {
            self.chunks.pop_front();
        }
        self.chunks.push_back((source, bytes.to_vec()));
        self.total += 1;
        self.connected.insert(source.replica);
        if has_push(bytes) {
            self.producers.insert(source.replica);
        }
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
