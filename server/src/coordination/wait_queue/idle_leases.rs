//! Ends the leases of calls whose hold is over.
//!
//! Another call may hold by the same lease, or be about to: its client has only just heard of it. So a lease ends once it has been
//! without keys for a while, and by an entry that leaves it alone if it has some by then.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::log::{EndLeases, EndedLease};
use baton_state_machine::reserved::is_marker;
use tokio::sync::mpsc;

use crate::core::proposal::ITSELF;
use crate::core::{Core, ProposeError};

/// How long a lease has no keys at least.
const IDLE: Duration = Duration::from_secs(1);
/// Leases ended by one entry: applying it must stay short.
const BATCH_MAX: usize = 500;

/// Ends the leases that come from `over`, for as long as it is polled or until the member stops.
pub async fn run(core: Core, mut over: mpsc::UnboundedReceiver<i64>) {
    // With whether they had no keys when they were last looked at.
    let mut leases = BTreeMap::new();
    loop {
        if leases.is_empty() {
            let Some(lease) = over.recv().await else {
                return;
            };
            leases.insert(lease, false);
        }
        tokio::time::sleep(IDLE).await;
        while let Ok(lease) = over.try_recv() {
            leases.insert(lease, false);
        }
        let ended = look(&core, &mut leases);
        if ended.is_empty() {
            continue;
        }
        // Those that are still there are tried again.
        match core.propose(ITSELF, EndLeases { leases: ended }).await {
            Ok(_) => {}
            Err(ProposeError::Stopped) => return,
            // They expire.
            Err(ProposeError::MembersTooOld) => leases.clear(),
            Err(error) => tracing::debug!(%error, "cannot end the leases of calls yet"),
        }
    }
}

/// Those that have had no keys since the last look. Forgets those that are gone.
fn look(core: &Core, leases: &mut BTreeMap<i64, bool>) -> Vec<EndedLease> {
    let mut ended = Vec::new();
    let state = core.state().read();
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
