//! The leader's sweep that makes jobs available without a claim, by proposing empty steps.

use std::time::Duration;

use batond_replication::core::proposal::INTERNAL_CALLER;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::names::queues;
use crate::Coordinator;
use crate::job_queue::Queue;
use crate::job_queue::queue::{now, read_state};
use crate::job_queue::step::rules;

/// Time after a due time in which an idle worker's claim saves the leader's step.
const GRACE: Duration = Duration::from_millis(50);
/// Pause if no job is known to become due sooner.
const PAUSE: Duration = Duration::from_millis(500);
/// Minimum pause for each queue, which bounds the cost of checking many queues.
const PAUSE_PER_QUEUE: Duration = Duration::from_micros(100);
/// Maximum number of queues whose steps are in flight together.
const CONCURRENT_STEPS: usize = 4;
/// Maximum steps per queue and round, so that one backlog does not hold up the other queues.
const ROUND_STEPS: usize = 16;

/// Runs for as long as this member is the leader.
pub(super) async fn sweep(coordinator: &Coordinator) {
    let mut pause = PAUSE;
    loop {
        sleep(pause).await;
        let (mut checked, mut found, mut next) = (0, Vec::new(), u64::MAX);
        for keys in queues(coordinator.core(), None) {
            tokio::task::consume_budget().await;
            checked += 1;
            let queue = Queue { keys };
            match queue.next_upkeep(coordinator) {
                0 => found.push(queue),
                time => next = next.min(time),
            }
        }
        for queues in found.chunks(CONCURRENT_STEPS) {
            let times = join_all(queues.iter().map(|it| it.keep_up(coordinator))).await;
            next = times.into_iter().fold(next, u64::min);
        }
        let wait = Duration::from_millis(next.saturating_sub(now(coordinator)));
        pause = (wait + GRACE).min(PAUSE).max(PAUSE_PER_QUEUE * checked);
    }
}

impl Queue {
    /// Returns the Unix time in milliseconds at which an empty step has work, or 0 if it has now.
    fn next_upkeep(&self, coordinator: &Coordinator) -> u64 {
        let (rules, now) = (rules(coordinator), now(coordinator));
        let time = read_state(coordinator, |state, values| {
            state.next_queue_upkeep(&self.keys, rules, now, values)
        });
        time.ok().flatten().unwrap_or(u64::MAX)
    }

    /// Commits empty steps, and returns the [next time](Self::next_upkeep) for one.
    async fn keep_up(&self, coordinator: &Coordinator) -> u64 {
        let core = coordinator.core();
        for _ in 0..ROUND_STEPS {
            let (step, started) = (self.empty_step(coordinator), Instant::now());
            if let Err(error) = core.propose(INTERNAL_CALLER, step).await {
                tracing::debug!(queue = self.keys.name(), %error, "cannot promote jobs; retrying");
                return u64::MAX;
            }
            match self.next_upkeep(coordinator) {
                0 => {
                    core.maintenance()
                        .yield_to_sessions(started.elapsed())
                        .await
                }
                time => return time,
            }
        }
        0
    }
}
