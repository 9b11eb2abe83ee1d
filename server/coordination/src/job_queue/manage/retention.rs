//! The leader's sweep that deletes dead and completed jobs once their queue's retention has passed.

use std::time::Duration;

use baton_recipes_core::job_queue::Dir;
use baton_recipes_core::job_queue::manage::Expiry;
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_state_machine::cost;
use batond_replication::core::proposal::INTERNAL_CALLER;
use prost::Message;
use tokio::time::sleep;

use super::local::Local;
use super::names::queues;
use crate::Coordinator;
use crate::job_queue::queue::{Queue, now};
use crate::rpc::error::RpcError;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The pause after a round grows by this much for each queue, which bounds the cost of checking many queues.
const PAUSE_PER_QUEUE: Duration = Duration::from_millis(1);
/// Maximum number of jobs in one transaction. The index finds no more of the oldest keys without a scan.
const BATCH_JOBS_MAX: usize = 4096;

/// Maximum transactions per queue and round, so that one backlog does not hold up the other queues.
const ROUND_TXNS: usize = 16;

/// Runs for as long as this member is the leader.
pub(super) async fn sweep(coordinator: &Coordinator) {
    let mut pause = PAUSE_MIN;
    loop {
        sleep(pause).await;
        let (mut checked, mut has_backlog) = (0, false);
        for keys in queues(coordinator.core(), None) {
            tokio::task::consume_budget().await;
            checked += 1;
            let queue = Queue { keys };
            for dir in Expiry::DIRS {
                match expire(coordinator, &queue, dir).await {
                    Ok(has_more) => has_backlog |= has_more,
                    Err(error) => {
                        let (queue, error) = (queue.keys.name(), error.wire().1);
                        tracing::debug!(queue, error, "cannot delete expired jobs; retrying");
                    }
                }
            }
        }
        pause = match has_backlog {
            true => Duration::ZERO,
            false => (PAUSE_PER_QUEUE * checked).clamp(PAUSE_MIN, PAUSE_MAX),
        };
    }
}

/// Deletes some of a queue's expired jobs, and returns whether more may remain.
async fn expire(coordinator: &Coordinator, queue: &Queue, dir: Dir) -> Result<bool, RpcError> {
    let (core, keys) = (coordinator.core(), &queue.keys);
    let count = queue.count(coordinator, dir) as u64;
    let spared = match dir {
        Dir::Dead if count > 0 => core.stale_state().dead_parts_of_pending_sets(keys),
        _ => 0,
    };
    if count <= spared {
        return Ok(false);
    }
    let local = Local::internal(coordinator);
    let mut expiry = Expiry::new(keys.clone(), dir, batch_len(coordinator));
    for _ in 0..ROUND_TXNS {
        let Some(mut txn) = expiry.next(&local, now(coordinator)).await? else {
            return Ok(false);
        };
        // The operations repeat the queue's name and the jobs' deduplication keys.
        while txn.success.len() > 1 && txn.encoded_len() > core.identity().request_bytes_max / 2 {
            txn.success.truncate(txn.success.len() / 2);
        }
        core.propose(INTERNAL_CALLER, txn).await?;
    }
    Ok(true)
}

/// Returns the number of jobs to delete with one commit: more than all members can finish with one, so that the sweep cannot fall
/// behind the workers.
fn batch_len(coordinator: &Coordinator) -> usize {
    let core = coordinator.core();
    let admitted = core.health().load().window * core.membership().voters().len() as u64;
    // Finishing a job writes at least twice as many rows as deleting its record.
    let jobs = (admitted / (2 * cost::ROW)) as usize;
    jobs.clamp(4 * BATCH_MAX, BATCH_JOBS_MAX)
}
