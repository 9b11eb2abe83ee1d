//! The leader's sweep that deletes dead and completed jobs once their queue's retention has passed.

use std::time::Duration;

use baton_recipes_core::job_queue::Dir;
use baton_recipes_core::job_queue::manage::Expiry;
use tokio::time::{Instant, sleep};

use super::local::Local;
use super::names::queues;
use crate::coordination::Coordinator;
use crate::coordination::job_queue::queue::{Queue, now};
use crate::core::proposal::INTERNAL_CALLER;
use crate::rpc::error::RpcError;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// The pause after a round is this many times the round's duration, which bounds the cost of checking many queues.
const PAUSE_FACTOR: u32 = 50;

/// Maximum transactions per queue and round, so that one backlog does not hold up the other queues.
const ROUND_TXNS: usize = 16;

/// Runs for as long as this member is the leader.
pub(super) async fn sweep(coordinator: &Coordinator) {
    let mut pause = PAUSE_MIN;
    loop {
        sleep(pause).await;
        let (started, mut has_backlog) = (Instant::now(), false);
        for keys in queues(coordinator.core(), None) {
            tokio::task::consume_budget().await;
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
            false => (started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX),
        };
    }
}

/// Deletes some of a queue's expired jobs, and returns whether more may remain.
async fn expire(coordinator: &Coordinator, queue: &Queue, dir: Dir) -> Result<bool, RpcError> {
    let (core, keys) = (coordinator.core(), &queue.keys);
    if queue.count(coordinator, dir) == 0 {
        return Ok(false);
    }
    let (local, mut expiry) = (Local::internal(coordinator), Expiry::new(keys.clone(), dir));
    for _ in 0..ROUND_TXNS {
        let Some(txn) = expiry.next(&local, now(coordinator)).await? else {
            return Ok(false);
        };
        core.propose(INTERNAL_CALLER, txn).await?;
    }
    Ok(true)
}
