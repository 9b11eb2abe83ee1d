//! The leader's sweeps that delete the keys that no longer affect any result: rate limiters that
//! have refilled, and markers whose hold has ended.
//!
//! An obsolete key stays obsolete until it is written again. Each deletion is conditional on the
//! key's mod revision, so the leader's state may be outdated.

use std::time::Duration;

use baton_proto::etcdserverpb::{RangeRequest, TxnRequest};
use baton_proto::mvccpb::KeyValue;
use baton_recipes_core::rate_limiter;
use baton_recipes_core::txn::{self, delete, if_modified, nested, response, when};
use baton_recipes_core::wait_queue::keys::{RELEASE_REQUESTS, TAKEN_OVER, waiter_directory};
use batond_base::background::join_loops;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{Core, scan};
use bytes::Bytes;
use tokio::time::{Instant, sleep};

use super::Coordinator;
use super::common::leader_task::while_leader;
use super::locks::wait_queue::keys_under;
use crate::rpc::error::RpcError;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The pause after a round is this many times the duration of its reads, which bounds the cost of
/// checking many keys that are in use.
const PAUSE_FACTOR: u32 = 20;

/// Maximum number of keys in one read, and so in one transaction.
const PAGE_KEYS: i64 = 1024;
/// Maximum size of a transaction with several deletions.
const BATCH_BYTES_MAX: usize = 128 << 10;
/// Encoded size of a deletion without its key, which it contains twice.
const DELETION_OVERHEAD_BYTES: usize = 32;

/// A deletion takes room until it is compacted, a few seconds later. A sweep therefore writes at
/// most the size of the quota in this time, so that it leaves the storage reserve to the locks.
const QUOTA_TIME: Duration = Duration::from_secs(16);

type IsObsolete = fn(&Coordinator, &KeyValue) -> bool;

/// Runs the sweeps whenever this member is the leader.
pub(super) async fn run(coordinator: Coordinator) {
    let sweeps = || async {
        join_loops!(
            sweep(&coordinator, rate_limiter::PREFIX, is_idle_limiter),
            sweep(&coordinator, TAKEN_OVER, is_obsolete_takeover),
            sweep(&coordinator, RELEASE_REQUESTS, is_obsolete_request)
        );
    };
    while_leader(coordinator.core(), sweeps).await;
}

fn is_idle_limiter(coordinator: &Coordinator, limiter: &KeyValue) -> bool {
    let unchanged_for = coordinator.wait_queues.since(limiter.mod_revision);
    let now = coordinator.core().clock().now();
    rate_limiter::is_idle(&limiter.value, now, unchanged_for)
}

/// A marker says nothing about a key that was created after it. The marker of a call has no key,
/// and superseded attempts find it in the history.
fn is_obsolete_takeover(coordinator: &Coordinator, marker: &KeyValue) -> bool {
    let key = &marker.key[TAKEN_OVER.len()..];
    let created = coordinator.core().stale_state().create_revision(key);
    created.is_none_or(|created| created > marker.mod_revision)
}

/// A release request reaches only the holds that its session had when the request was written.
fn is_obsolete_request(coordinator: &Coordinator, request: &KeyValue) -> bool {
    let Some(name) = waiter_directory(&request.key[RELEASE_REQUESTS.len()..], request.lease) else {
        return false;
    };
    let state = coordinator.core().stale_state();
    let mut own = keys_under(&state, request.lease, [name, b"/"].concat().into());
    own.all(|key| state.create_revision(key) > Some(request.mod_revision))
}

async fn sweep(coordinator: &Coordinator, prefix: &'static str, is_obsolete: IsObsolete) {
    let mut pause = PAUSE_MIN;
    loop {
        sleep(pause).await;
        match round(coordinator, prefix, is_obsolete).await {
            Ok(reading) => pause = (reading * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX),
            Err(error) => {
                let error = error.wire().1;
                tracing::debug!(prefix, error, "cannot delete idle keys; retrying");
            }
        }
    }
}

/// Deletes the obsolete keys under `prefix`, and returns the time that it took to find them.
async fn round(
    coordinator: &Coordinator,
    prefix: &'static str,
    is_obsolete: IsObsolete,
) -> Result<Duration, RpcError> {
    let (core, mut reading) = (coordinator.core(), Duration::ZERO);
    let mut page = RangeRequest {
        limit: PAGE_KEYS,
        ..txn::prefix(&prefix.into())
    };
    loop {
        let started = Instant::now();
        let read = when(Vec::new(), vec![txn::range(page.clone())]);
        let (found, _) = scan::internal_txn(core, &read).await?;
        let pairs = response::pairs(&found, 0);
        let Some(last) = pairs.last() else {
            return Ok(reading);
        };
        page.key = Bytes::from([&last.key[..], b"\0"].concat());
        let obsolete = pairs.iter().filter(|pair| is_obsolete(coordinator, pair));
        let obsolete: Vec<_> = obsolete.collect();
        let worked = started.elapsed();
        reading += worked;
        delete_all(core, &obsolete).await?;
        core.maintenance().yield_to_sessions(worked).await;
        tokio::task::yield_now().await;
    }
}

async fn delete_all(core: &Core, pairs: &[&KeyValue]) -> Result<(), RpcError> {
    let Some(longest) = pairs.iter().map(|pair| pair.key.len()).max() else {
        return Ok(());
    };
    let bytes_max = BATCH_BYTES_MAX.min(core.identity().request_bytes_max / 2);
    let batch_len = bytes_max / (2 * longest + DELETION_OVERHEAD_BYTES);
    for batch in pairs.chunks(batch_len.max(1)) {
        core.propose(INTERNAL_CALLER, delete_each(batch)).await?;
        if let Some(quota) = core.quota_bytes() {
            let written: usize = batch.iter().map(|pair| pair.key.len()).sum();
            sleep(QUOTA_TIME.mul_f64(written as f64 / quota.max(1) as f64)).await;
        }
    }
    Ok(())
}

fn delete_each(batch: &[&KeyValue]) -> TxnRequest {
    let ops = batch.iter().map(|pair| {
        let is_unchanged = if_modified(&pair.key, pair.mod_revision);
        nested(when(vec![is_unchanged], vec![delete(&pair.key)]))
    });
    when(Vec::new(), ops.collect())
}
