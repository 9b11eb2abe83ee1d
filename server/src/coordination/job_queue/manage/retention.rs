//! The leader's sweep that deletes dead and completed jobs once their queue's retention has passed.

use std::time::Duration;

use baton_recipes_core::job_queue::manage::Expiry;
use baton_recipes_core::job_queue::{Dir, Keys};
use tokio::time::{Instant, sleep};

use super::local::Local;
use super::names::{is_empty, queues};
use crate::coordination::Coordinator;
use crate::coordination::job_queue::queue::now;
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
            for dir in Expiry::DIRS {
                match expire(coordinator, &keys, dir).await {
                    Ok(has_more) => has_backlog |= has_more,
                    Err(error) => {
                        let (queue, error) = (keys.name(), error.wire().1);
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
async fn expire(coordinator: &Coordinator, keys: &Keys, dir: Dir) -> Result<bool, RpcError> {
    let core = coordinator.core();
    if is_empty(core, keys, dir) {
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
