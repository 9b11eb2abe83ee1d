//! Emulation of a queue step while a member of the cluster cannot apply steps.
//!
//! This member runs the state machine's planner on its own state, and proposes each plan as a guarded transaction. Such claims
//! can conflict, and a step is atomic only if it has a single part.

use baton_proto::log::{Caller, QueueStep, QueueStepResult};
use baton_recipes_core::job_queue::step::{Planner, stored_bytes};
use baton_recipes_core::priority::Priority;
use baton_state_machine::QueueStepOutcome;
use prost::Message;

use super::queue::{Queue, random, read_state};
use crate::coordination::Coordinator;
use crate::coordination::common::dedup::{with_note, without_id};
use crate::core::admission::pair_cost;
use crate::rpc::error::RpcError;

impl Queue {
    /// See [`step`](Self::step). The request ID covers only the step's first part.
    pub(super) async fn emulate<N: Message>(
        &self,
        coordinator: &Coordinator,
        identified: &Caller,
        step: QueueStep,
        note: impl Fn(Option<&QueueStepResult>) -> N,
    ) -> Result<QueueStepOutcome, RpcError> {
        let (priority, cost) = (Priority::of_step(&step), stored_bytes(&step, pair_cost(0)));
        let mut planner = Planner::guarded(&step).map_err(|_| RpcError::MalformedEntry)?;
        let spread = &coordinator.job_queues.spread;
        let limit = step.claims.first().map_or(0, |claim| claim.most as usize);
        let (mut caller, later) = (identified, without_id(identified));
        // The planner concludes from this member's state that a claim is lost or the queue is empty.
        coordinator.core().read_barrier().await?;
        loop {
            let skipped = random(coordinator) % spread.get() as u64;
            planner.skip(limit * usize::try_from(skipped).unwrap_or_default());
            let plan = read_state(coordinator, |state, values| {
                state.plan_queue_step(&planner, values)
            })?;
            let Some(plan) = plan else { break };
            if plan.txn.success.is_empty() && caller.call.is_none() {
                planner.advance(plan, 0);
                continue;
            }
            let noted = with_note(caller, &note(Some(&planner.preview(&plan))));
            let committed = coordinator
                .rpc
                .write_planned(&noted, plan.txn.clone(), priority, cost)
                .await?;
            if limit > 0 {
                spread.record(usize::from(committed.response.succeeded));
            }
            if committed.response.succeeded {
                planner.advance(plan, committed.revision);
                caller = &later;
            }
        }
        let result = planner.into_result();
        read_state(coordinator, |state, values| {
            let deliveries = result.deliveries.iter();
            let jobs = deliveries.flat_map(|it| state.delivered_jobs(&self.keys, it, values));
            QueueStepOutcome {
                jobs: jobs.collect(),
                policy: state.queue_policy(&self.keys, values),
                result,
            }
        })
    }
}
