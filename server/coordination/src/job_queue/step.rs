//! Proposing a queue step: the Raft log entry that pushes or finishes jobs, and then claims jobs.

use baton_proto::log::{Caller, QueueStep};
use baton_recipes_core::job_queue::step::{
    CLAIM_BYTES_MAX, PREVIOUS_RULES_LEVEL, RULES_LEVEL, stored_bytes,
};
use baton_recipes_core::priority::Priority;
use baton_state_machine::QueueStepOutcome;
use batond_base::core_thread::{self, BRIEF_BYTES};
use batond_base::payload::ResponseCharge;
use batond_replication::core::admission::{NoSpace, pair_cost};
use prost::Message;

use super::queue::{Queue, now, random};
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

/// Returns the newest rules of the planner that every member knows.
pub(super) fn rules(coordinator: &Coordinator) -> u32 {
    match coordinator.core().feature_level() {
        RULES_LEVEL.. => RULES_LEVEL,
        _ => PREVIOUS_RULES_LEVEL,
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
            rules: rules(coordinator),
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
        mut step: QueueStep,
        note: &impl Message,
    ) -> Result<QueueStepOutcome, RpcError> {
        let is_deferred = !step.claims.is_empty() && must_defer_claims(coordinator, &step);
        if is_deferred {
            step.claims.clear();
        }
        let (priority, cost) = (Priority::of_step(&step), stored_bytes(&step, pair_cost(0)));
        let caller = with_note(caller, note);
        if let Err(NoSpace) = coordinator.rpc.admission.space_for(cost, priority).await {
            Box::pin(space_for_acks(coordinator, &step, cost)).await?;
        }
        let committed = coordinator.rpc.write_planned(&caller, step, priority, 0);
        let mut outcome = committed.await?.response;
        outcome.result.is_incomplete |= is_deferred;
        let bytes: usize = outcome.jobs.iter().map(Message::encoded_len).sum();
        if bytes as u64 > BRIEF_BYTES {
            core_thread::leave().await;
        }
        Ok(outcome)
    }
}

/// Whether `step` must finish or push its jobs without claiming any, for lack of memory for the
/// responses. The workers then claim in steps of their own, which can be refused.
fn must_defer_claims(coordinator: &Coordinator, step: &QueueStep) -> bool {
    // The size of the jobs is worth an estimate only when memory is short.
    let has_room = ResponseCharge::has_room_for(CLAIM_BYTES_MAX);
    if has_room || (step.finish.is_empty() && step.push.is_empty()) {
        return false;
    }
    let state = coordinator.core().stale_state();
    let pushed: usize = step.push.iter().map(Message::encoded_len).sum();
    state.claimed_bytes(step, BRIEF_BYTES + 1) + pushed as u64 > BRIEF_BYTES
}

/// Admits a refused step after all, if its acknowledgements free more than they add.
async fn space_for_acks(
    coordinator: &Coordinator,
    step: &QueueStep,
    cost: u64,
) -> Result<(), NoSpace> {
    if step.finish.is_empty() {
        return Err(NoSpace);
    }
    let priority = coordinator.core().storage_priority(step);
    // Fewer bytes can still be more keys, so a limit on memory must apply.
    let priority = priority.max(Priority::Acquire);
    coordinator.rpc.admission.space_for(cost, priority).await
}
