//! The age of a queue's oldest available job.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::job_queue::{Dir, Keys, id};
use baton_recipes_core::txn::{self, response::pairs};

use crate::base::clock::millis;
use crate::coordination::Coordinator;
use crate::coordination::job_queue::queue::now;
use crate::core::scan;
use crate::rpc::error::RpcError;

/// Returns how many milliseconds the oldest available job has waited, given the number of `claimed` jobs. A delayed job that is due
/// counts too, because only a worker makes it available.
pub(super) async fn oldest_available(
    coordinator: &Coordinator,
    keys: &Keys,
    claimed: u64,
) -> Result<Option<u64>, RpcError> {
    // A claimed job keeps its entry.
    let limit = usize::try_from(claimed).map_or(0, |claimed| claimed + 1);
    let ranges = [
        keys.oldest(Dir::Job, "", limit),
        keys.oldest(Dir::Item, "", limit),
        keys.first(Dir::Later, 1),
    ];
    let read = |range| {
        txn::range(RangeRequest {
            keys_only: true,
            ..range
        })
    };
    let request = txn::when(Vec::new(), ranges.map(read).to_vec());
    let (found, _) = scan::internal_txn(coordinator.core(), &request).await?;
    let (state, now) = (coordinator.core().state().read(), now(coordinator));
    let age = |dir: Dir, entry: &KeyValue| {
        let id = keys.id(dir, &entry.key)?;
        if state.create_revision(&keys.key(Dir::Claim, id)).is_some() {
            return None;
        }
        // A job that was delayed, blocked or retried has been available only since its entry moved.
        let pushed_at = state.create_revision(&keys.key(Dir::Body, id));
        let has_moved = dir == Dir::Item && pushed_at != Some(entry.create_revision);
        Some(match id::enqueued_ms(id).filter(|_| !has_moved) {
            Some(enqueued) => now.saturating_sub(enqueued),
            None => millis(coordinator.wait_queues.since(entry.create_revision)),
        })
    };
    let oldest = |at, dir| pairs(&found, at).iter().find_map(|entry| age(dir, entry));
    let delayed = pairs(&found, 2).first();
    let overdue = delayed.and_then(|it| now.checked_sub(keys.parse_later(&it.key)?.0));
    Ok(oldest(0, Dir::Job).max(oldest(1, Dir::Item)).max(overdue))
}
