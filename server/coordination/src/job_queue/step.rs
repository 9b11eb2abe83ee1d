//! Proposing a queue step: the Raft log entry that pushes or finishes jobs, and then claims jobs.

use baton_proto::log::queue_finish::Action;
use baton_proto::log::{Caller, QueueFinish, QueueStep};
use baton_recipes_core::job_queue::step::{RULES_LEVEL, stored_bytes};
use baton_recipes_core::priority::Priority;
use baton_state_machine::QueueStepOutcome;
use batond_base::core_thread;
use batond_replication::core::admission::pair_cost;
use batond_replication::core::proposal::INTERNAL_CALLER;
use prost::Message;

use super::queue::{Queue, now, random, read_state};
use crate::Coordinator;
use crate::common::dedup::with_note;
use crate::rpc::error::RpcError;

/// Maximum number of jobs and results in one step, which keeps applying it short.
const ITEMS_MAX: usize = 10_000;
/// Maximum of a step's items times the length of the queue's name, which each item repeats in its keys.
const NAME_BYTES_MAX: usize = 4 << 20;
/// Upper bound on the size of a log entry without its queue name, caller and items.
const ENTRY_OVERHEAD_BYTES: usize = 96;
/// Upper bound on the size of an item's tag and length.
const ITEM_OVERHEAD_BYTES: usize = 5;
/// Time limit of a claim whose acknowledgement was refused by a full queue. It covers a failover.
const BLOCKED_MS: u64 = 20_000;

/// The room that is left in a step.
#[derive(Clone, Copy)]
pub(super) struct Room {
    items: usize,
    bytes: usize,
}

impl Room {
    /// Reserves room for `message`, which counts as this many items. Returns false if it does not fit.
    pub(super) fn take(&mut self, message: &impl Message, items: usize) -> bool {
        let bytes = message.encoded_len() + ITEM_OVERHEAD_BYTES;
        let fits = items <= self.items && bytes <= self.bytes;
        if fits {
            self.items -= items;
            self.bytes -= bytes;
        }
        fits
    }
}

impl Queue {
    /// Returns a step without any part.
    pub(crate) fn empty_step(&self, coordinator: &Coordinator) -> QueueStep {
        QueueStep {
            queue: self.keys.name().to_owned(),
            now: now(coordinator),
            seed: random(coordinator),
            has_job_options: true,
            rules: RULES_LEVEL,
            ..QueueStep::default()
        }
    }

    /// Returns the room in an empty step of `caller`.
    pub(super) fn room(&self, coordinator: &Coordinator, caller: &Caller) -> Room {
        let used = ENTRY_OVERHEAD_BYTES + self.keys.name().len() + caller.encoded_len();
        let bytes_max = coordinator.core().identity().request_bytes_max;
        Room {
            items: (NAME_BYTES_MAX / self.keys.name().len()).clamp(1, ITEMS_MAX),
            bytes: bytes_max.saturating_sub(used),
        }
    }

    /// Commits a step. If `caller` has a request ID, the step's result is remembered with `note`.
    pub(crate) async fn step(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        step: QueueStep,
        note: &impl Message,
    ) -> Result<QueueStepOutcome, RpcError> {
        let (priority, cost) = (Priority::of_step(&step), stored_bytes(&step, pair_cost(0)));
        let caller = with_note(caller, note);
        let producers = step.finish.iter().filter(|it| !it.follow_ups.is_empty());
        let producers: Vec<_> = producers
            .map(|it| (it.id.clone(), it.fencing_token))
            .collect();
        let committed = coordinator.rpc.write_planned(&caller, step, priority, cost);
        let outcome = match committed.await {
            Err(error @ RpcError::FollowUpQueueFull(_)) => {
                Box::pin(self.extend_blocked(coordinator, producers)).await;
                return Err(error);
            }
            committed => committed?.response,
        };
        let bytes: usize = outcome.jobs.iter().map(Message::encoded_len).sum();
        if bytes as u64 > core_thread::BRIEF_BYTES {
            core_thread::leave().await;
        }
        Ok(outcome)
    }

    /// Extends the time limits of claims whose follow-ups wait for room, as their handlers have
    /// succeeded. After an error, the worker's next retry tries again.
    async fn extend_blocked(&self, coordinator: &Coordinator, claims: Vec<(String, i64)>) {
        let mut step = self.empty_step(coordinator);
        for (id, fencing_token) in claims {
            let run = read_state(coordinator, |state, values| {
                state.job_run(&self.keys, &id, fencing_token, values)
            });
            let deadline = run.ok().flatten().and_then(|run| run.deadline);
            if deadline.is_some_and(|it| it < step.now + BLOCKED_MS / 2) {
                step.finish.push(QueueFinish {
                    id,
                    fencing_token,
                    action: Action::Extend.into(),
                    retry_ms: Some(BLOCKED_MS),
                    ..QueueFinish::default()
                });
            }
        }
        if !step.finish.is_empty() {
            let _ = coordinator.core().propose(INTERNAL_CALLER, step).await;
        }
    }
}
