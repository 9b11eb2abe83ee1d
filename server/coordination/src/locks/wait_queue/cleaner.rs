//! Deletes the keys of departed waiters in batches, and retries until they are gone.

use std::collections::VecDeque;
use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_recipes_core::txn::{delete, if_created, if_modified, if_modified_by, nested, when};
use baton_recipes_core::wait_queue::election::{leader_key_of, withdraw};
use baton_recipes_core::wait_queue::keys::taken_over;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{Core, ProposeError};
use metrics::counter;
use tokio::sync::mpsc;

use super::key_refs::Removal;

/// Maximum number of keys per log entry, which keeps applying it short.
const BATCH_KEYS_MAX: usize = 128;
/// Maximum size of a batch.
const BATCH_BYTES_MAX: usize = 128 << 10;
/// Encoded size of a removal without its key, which it contains up to three times.
const REMOVAL_OVERHEAD_BYTES: usize = 128;
/// Initial and maximum backoff.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// Processes `removals` until the member stops. A failed removal is retried for as long as the key exists, at most until its
/// lease ends.
pub async fn run(core: Core, mut removals: mpsc::UnboundedReceiver<Removal>) {
    let mut pending = VecDeque::new();
    let mut pause = RETRY.0;
    loop {
        if pending.is_empty() {
            let Some(removal) = removals.recv().await else {
                return;
            };
            pending.push_back(removal);
        }
        while let Ok(removal) = removals.try_recv() {
            pending.push_back(removal);
        }
        let batch = take_batch(&core, &mut pending);
        if batch.is_empty() {
            continue;
        }
        match core.propose(INTERNAL_CALLER, delete_each(&batch)).await {
            Ok(_) => pause = RETRY.0,
            Err(ProposeError::Stopped) => return,
            Err(error) => {
                counter!("baton_lock_cleanup_failures_total").increment(1);
                tracing::warn!(
                    %error,
                    keys = batch.len(),
                    "cannot remove the keys of canceled waiters; retrying"
                );
                pending.extend(batch);
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(RETRY.1);
            }
        }
    }
}

/// Takes the next removals whose keys still exist. This member has applied their creation, so a missing key is gone for good.
fn take_batch(core: &Core, pending: &mut VecDeque<Removal>) -> Vec<Removal> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    // A single removal always fits in a proposal: the transaction that created the key had more copies of it.
    let bytes_max = BATCH_BYTES_MAX.min(core.identity().request_bytes_max / 2);
    let state = core.stale_state();
    while batch.len() < BATCH_KEYS_MAX
        && let Some(removal) = pending.front()
    {
        let size = 3 * removal.key.len() + REMOVAL_OVERHEAD_BYTES;
        if !batch.is_empty() && bytes + size > bytes_max {
            break;
        }
        let exists = match removal.is_own {
            true => state.create_revision(&removal.key) == Some(removal.create_revision),
            false => state.mod_revision(&removal.key) == Some(removal.mod_revision),
        };
        let removal = pending.pop_front();
        if exists {
            bytes += size;
            batch.extend(removal);
        }
    }
    batch
}

/// Nests one independent transaction per removal.
pub fn delete_each(batch: &[Removal]) -> TxnRequest {
    let ops = batch.iter().map(|removal| {
        let key = &removal.key;
        let compare = match removal.is_own {
            true => vec![
                if_created(key, removal.create_revision),
                if_modified_by(&taken_over(key), removal.mod_revision),
            ],
            false => vec![if_modified(key, removal.mod_revision)],
        };
        let mut success = vec![delete(key)];
        success.extend(removal.companion.as_ref().map(|companion| {
            let is_own = if_created(companion, removal.create_revision);
            nested(when(vec![is_own], vec![delete(companion)]))
        }));
        if removal.is_own
            && let Some((_, leader_key)) = leader_key_of(key)
        {
            success.insert(0, withdraw(key, &leader_key));
        }
        nested(when(compare, success))
    });
    when(Vec::new(), ops.collect())
}
