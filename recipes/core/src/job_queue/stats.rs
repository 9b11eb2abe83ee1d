//! Job counts, derived from the number of keys in each directory.

use baton_proto::etcdserverpb::{RangeRequest, TxnRequest, TxnResponse};
use baton_proto::v1 as pb;

use super::keys::{Dir, Keys};
use crate::txn::response::count;
use crate::txn::{range, when};

const COUNTED: [Dir; 8] = [
    Dir::Job,
    Dir::Body,
    Dir::Dead,
    Dir::Item,
    Dir::Later,
    Dir::Claim,
    Dir::Done,
    Dir::Line,
];

/// Number of operations in a [`len_request`]. Callers may append their own.
pub const LEN_OPS: usize = 3;

/// Reads the queue's length.
pub fn len_request(keys: &Keys) -> TxnRequest {
    count_keys(keys, &COUNTED[..LEN_OPS])
}

/// Returns the number of jobs that are not dead, from the response to [`len_request`] or [`request`].
pub fn len(response: &TxnResponse) -> u64 {
    let [plain, bodies, dead] = std::array::from_fn(|index| count(response, index));
    plain + bodies.saturating_sub(dead)
}

/// Reads the number of jobs in each state and, optionally, of idle workers.
pub fn request(keys: &Keys, count_workers: bool) -> TxnRequest {
    count_keys(
        keys,
        &COUNTED[..COUNTED.len() - usize::from(!count_workers)],
    )
}

/// Parses the response to [`request`].
pub fn parse(response: &TxnResponse) -> pb::QueueStatsResponse {
    let [
        plain,
        bodies,
        dead,
        items,
        delayed,
        claimed,
        completed,
        waiting,
    ] = std::array::from_fn(|index| count(response, index));
    pb::QueueStatsResponse {
        free: (plain + items).saturating_sub(claimed),
        taken: claimed,
        delayed,
        behind: bodies.saturating_sub(dead + items + delayed),
        dead,
        waiting,
        completed,
    }
}

/// Whether `more` jobs fit into a queue of `len` jobs. The check is not atomic with the push, so concurrent pushes can exceed
/// the capacity.
pub fn has_room(len: u64, more: usize, capacity: u64) -> bool {
    len.saturating_add(more as u64) <= capacity
}

fn count_keys(keys: &Keys, dirs: &[Dir]) -> TxnRequest {
    let counts = dirs.iter().map(|dir| {
        range(RangeRequest {
            count_only: true,
            ..keys.all(*dir)
        })
    });
    when(Vec::new(), counts.collect())
}
