//! The claims that a queue's status reports as overdue or isolated.

use std::collections::BTreeMap;
use std::time::Duration;

use baton_proto::mvccpb::KeyValue;
use baton_proto::v1::QueueInfo;
use baton_recipes_core::job_queue::{Dir, Keys, Run};
use baton_recipes_core::txn::{self, response::pairs};
use batond_base::clock::millis;
use batond_replication::core::scan;

use crate::Coordinator;
use crate::job_queue::queue::now;
use crate::rpc::error::RpcError;

/// How long a claim may outlast its time limit. This covers the server's own enforcement, even across a failover.
const GRACE: Duration = Duration::from_secs(15);

/// Sets `info.overdue`, the claims that have outlasted their time limit, and `info.isolated`, the suspects that wait to start or are
/// the only job of their session in this queue.
pub(super) async fn count(
    coordinator: &Coordinator,
    keys: &Keys,
    info: &mut QueueInfo,
) -> Result<(), RpcError> {
    let time_limit_ms = info.policy.and_then(|policy| policy.time_limit_ms);
    let reads = [Dir::Claim, Dir::Run].map(|dir| txn::range(keys.all(dir)));
    let request = txn::when(Vec::new(), reads.to_vec());
    let (found, _) = scan::internal_txn(coordinator.core(), &request).await?;
    let runs = pairs(&found, 1).iter();
    let runs: BTreeMap<_, _> = runs.map(|it| (keys.id(Dir::Run, &it.key), it)).collect();
    let now = now(coordinator);
    let run_of = |claim: &KeyValue| {
        let pair = runs.get(&keys.id(Dir::Claim, &claim.key))?;
        Run::of_claim(pair, claim.create_revision)
    };
    let is_overdue = |claim: &&KeyValue| match run_of(claim) {
        Some(run) => is_past(run.deadline, now),
        None => {
            let held = coordinator.wait_queues.since(claim.mod_revision);
            // An SDK renews its session even if a handler hangs. Every other worker ends its claims at the limit or extends them on
            // purpose, and an extension leaves no trace in the store.
            let core = coordinator.core();
            exceeds(held, time_limit_ms) && core.stale_state().is_sdk_session(claim.lease)
        }
    };
    let (claims, mut per_lease) = (pairs(&found, 0), BTreeMap::new());
    for claim in claims {
        *per_lease.entry(claim.lease).or_insert(0) += 1;
    }
    let is_isolated = |claim: &&KeyValue| {
        let is_alone = per_lease[&claim.lease] == 1;
        run_of(claim).is_some_and(|run| run.is_isolated && (run.is_pending || is_alone))
    };
    info.overdue = claims.iter().filter(is_overdue).count() as u64;
    info.isolated = claims.iter().filter(is_isolated).count() as u64;
    Ok(())
}

/// Whether an enforced deadline has clearly passed. Both times are Unix milliseconds.
pub fn is_past(deadline: Option<u64>, now: u64) -> bool {
    deadline.is_some_and(|deadline| now.saturating_sub(deadline) >= millis(GRACE))
}

/// Whether a claim has clearly outlasted a limit that the server does not enforce. The margin is wide, because the worker may have a
/// longer limit of its own, which the server does not know.
pub fn exceeds(held: Duration, time_limit_ms: Option<u32>) -> bool {
    time_limit_ms.is_some_and(|limit| held >= Duration::from_millis(limit.into()) * 2 + GRACE)
}
