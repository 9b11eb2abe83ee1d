//! The leader's sweep that fails the attempts whose time limit has passed.

use std::time::Duration;

use baton_proto::log::queue_finish::Action;
use baton_proto::log::{QueueFinish, QueueStep};
use baton_recipes_core::job_queue::Dir;
use baton_recipes_core::job_queue::manage::{self, Overdue};
use baton_recipes_core::job_queue::policy::BATCH_MAX;
use baton_recipes_core::txn::when;
use batond_replication::core::proposal::INTERNAL_CALLER;
use tokio::time::{Instant, sleep};

use super::local::Local;
use super::names::queues;
use crate::Coordinator;
use crate::job_queue::Queue;
use crate::job_queue::queue::now;
use crate::rpc::error::RpcError;

/// Time after its deadline in which a worker can fail the job itself, with a stack trace.
const GRACE_MS: u64 = 1500;

/// Time after an election in which workers can deliver the outcomes that they could not deliver without a leader.
const ELECTION_GRACE: Duration = Duration::from_secs(5);

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The pause after a round is this many times the duration of its reads, which bounds the cost of checking many claims.
const PAUSE_FACTOR: u32 = 20;

/// Runs for as long as this member is the leader.
pub(super) async fn sweep(coordinator: &Coordinator) {
    let (core, local) = (coordinator.core(), Local::internal(coordinator));
    let mut pause = ELECTION_GRACE;
    loop {
        sleep(pause).await;
        let (started, mut found) = (Instant::now(), Vec::new());
        let cutoff = now(coordinator).saturating_sub(GRACE_MS);
        for keys in queues(core, None) {
            tokio::task::consume_budget().await;
            let queue = Queue { keys };
            if queue.count(coordinator, Dir::Run) > 0
                && let Ok(overdue) = manage::overdue(&local, &queue.keys, cutoff).await
            {
                found.push((queue, overdue));
            }
        }
        pause = (started.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        for (queue, overdue) in found {
            let has_more = overdue.claims.len() + overdue.cleanup.len() == BATCH_MAX;
            match expire(coordinator, &queue, overdue).await {
                Ok(has_changed) if has_more && has_changed => pause = Duration::ZERO,
                Ok(_) => {}
                Err(error) => {
                    let (queue, error) = (queue.keys.name(), error.wire().1);
                    tracing::debug!(queue, error, "cannot fail overdue jobs; retrying");
                }
            }
        }
    }
}

/// Returns whether anything has changed. The state machine checks each deadline again, because it may have been extended.
async fn expire(
    coordinator: &Coordinator,
    queue: &Queue,
    overdue: Overdue,
) -> Result<bool, RpcError> {
    let (core, mut has_changed) = (coordinator.core(), !overdue.cleanup.is_empty());
    if has_changed {
        core.propose(INTERNAL_CALLER, when(Vec::new(), overdue.cleanup))
            .await?;
    }
    if overdue.claims.is_empty() {
        return Ok(has_changed);
    }
    let finish = overdue.claims.iter().map(|(id, token)| QueueFinish {
        id: id.clone(),
        fencing_token: *token,
        action: Action::Expire.into(),
        ..QueueFinish::default()
    });
    let step = QueueStep {
        finish: finish.collect(),
        ..queue.empty_step(coordinator)
    };
    let finished = core
        .propose(INTERNAL_CALLER, step)
        .await?
        .response
        .result
        .finished;
    for ((job, _), _) in overdue
        .claims
        .iter()
        .zip(finished)
        .filter(|(_, it)| !it.is_lost)
    {
        tracing::info!(
            queue = queue.keys.name(),
            job,
            "ended a claim that exceeded its time limit or start timeout"
        );
        has_changed = true;
    }
    Ok(has_changed)
}
