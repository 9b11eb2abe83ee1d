//! Revokes the leases of finished `Hold` calls.
//!
//! Another call may share the lease, or its client may be about to join it. A lease is therefore revoked only after it has been
//! without keys for [`IDLE`], by a log entry that has no effect if the lease has gained keys since.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::log::{EndLeases, EndedLease};
use baton_recipes_core::wait_queue::keys::is_marker;
use batond_replication::core::proposal::INTERNAL_CALLER;
use batond_replication::core::{Core, ProposeError};
use tokio::sync::mpsc;

/// Minimum time that a lease must be without keys.
const IDLE: Duration = Duration::from_secs(1);
/// Maximum number of leases per log entry, which keeps applying it short.
const BATCH_MAX: usize = 500;

/// Revokes the leases from `finished` until the member stops.
pub async fn run(core: Core, mut finished: mpsc::UnboundedReceiver<i64>) {
    // Maps each lease to whether it was idle at the last check.
    let mut leases = BTreeMap::new();
    loop {
        if leases.is_empty() {
            let Some(lease) = finished.recv().await else {
                return;
            };
            leases.insert(lease, false);
        }
        tokio::time::sleep(IDLE).await;
        while let Ok(lease) = finished.try_recv() {
            leases.insert(lease, false);
        }
        let ended = collect_idle(&core, &mut leases);
        if ended.is_empty() {
            continue;
        }
        // Leases that survive are retried in the next round.
        match core
            .propose(INTERNAL_CALLER, EndLeases { leases: ended })
            .await
        {
            Ok(_) => {}
            Err(ProposeError::Stopped) => return,
            Err(error) => {
                tracing::debug!(%error, "cannot revoke the leases of finished calls; retrying")
            }
        }
    }
}

/// Returns the leases that were idle at this check and the previous one, and forgets leases that no longer exist.
fn collect_idle(core: &Core, leases: &mut BTreeMap<i64, bool>) -> Vec<EndedLease> {
    let mut ended = Vec::new();
    let state = core.stale_state();
    leases.retain(|id, was_idle| {
        let Some(lease) = state.lease(*id) else {
            return false;
        };
        let is_idle = lease.keys.iter().all(|key| is_marker(key));
        if is_idle && *was_idle && ended.len() < BATCH_MAX {
            ended.push(EndedLease {
                id: *id,
                keys: lease.keys.iter().cloned().collect(),
            });
        }
        *was_idle = is_idle;
        true
    });
    ended
}
