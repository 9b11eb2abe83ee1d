//! Removes the keys of those who went away, many at a time, until it is certain that they are gone.

use std::collections::VecDeque;
use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::etcdserverpb::request_op::Request;
use baton_state_machine::reserved::taken_over;
use metrics::counter;
use tokio::sync::mpsc;

use super::election::withdraw;
use super::key_refs::Removal;
use super::requests::{delete, if_created, if_modified, if_modified_by, op};
use crate::core::proposal::ITSELF;
use crate::core::{Core, ProposeError};

/// Keys removed by one entry: applying it must stay short.
const BATCH_KEYS_MAX: usize = 128;
/// Bytes of removals after which a batch takes no further one.
const BATCH_BYTES_MAX: usize = 128 << 10;
/// What a removal takes beside its key, which is in it three times at most.
const REMOVAL_OVERHEAD_BYTES: usize = 128;
/// The first pause after a failure, and the longest.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(2));

/// Removes what comes from `removals`, for as long as it is polled or until the member stops. A key that
/// cannot be removed is tried again for as long as it is there: its lease ends it at the latest.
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
        match core.propose(ITSELF, delete_each(&batch)).await {
            Ok(_) => pause = RETRY.0,
            Err(ProposeError::Stopped) => return,
            Err(error) => {
                counter!("baton_lock_cleanup_failures_total").increment(1);
                tracing::warn!(
                    %error,
                    keys = batch.len(),
                    "cannot remove the keys of waiters that went away; trying again"
                );
                pending.extend(batch);
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(RETRY.1);
            }
        }
    }
}

/// The next keys that are still there. This member has applied what made them, so one that is not there
/// is gone for good.
fn take_batch(core: &Core, pending: &mut VecDeque<Removal>) -> Vec<Removal> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    // A removal alone is never too large to propose: it has a key less often than what made it.
    let bytes_max = BATCH_BYTES_MAX.min(core.identity().request_bytes_max / 2);
    let state = core.state().read();
    while batch.len() < BATCH_KEYS_MAX
        && let Some(removal) = pending.front()
    {
        let size = 3 * removal.key.len() + REMOVAL_OVERHEAD_BYTES;
        if !batch.is_empty() && bytes + size > bytes_max {
            break;
        }
        let is_there = match removal.is_own {
            true => state.create_revision(&removal.key) == Some(removal.create_revision),
            false => state.mod_revision(&removal.key) == Some(removal.mod_revision),
        };
        let removal = pending.pop_front();
        if is_there {
            bytes += size;
            batch.extend(removal);
        }
    }
    batch
}

/// A transaction for each, in one: none depends on another.
fn delete_each(batch: &[Removal]) -> TxnRequest {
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
        if removal.is_own {
            success.splice(..0, withdraw(key));
        }
        op(Request::RequestTxn(TxnRequest {
            compare,
            success,
            failure: Vec::new(),
        }))
    });
    TxnRequest {
        success: ops.collect(),
        ..TxnRequest::default()
    }
}
