//! Acknowledgements for which the store has no room. Their handlers have succeeded, so the server
//! postpones their jobs before a worker's report of the refusal can use up an attempt.

use baton_proto::log::queue_finish::Action;
use baton_proto::log::{Caller, QueueFinish, QueueStep};
use baton_recipes_core::priority::Priority;

use super::queue::Queue;
use crate::Coordinator;
use crate::common::dedup::without_id;
use crate::rpc::error::RpcError;

/// Delay of a postponed job. Each run until there is room repeats the job's work.
const DELAY_MS: u64 = 30_000;

impl Queue {
    /// Postpones the jobs that are to blame for the refusal of a step with `acks`. The others stay
    /// claimed, because they can commit without them, or without the step's claim.
    pub(super) async fn postpone_refused(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        acks: &[QueueFinish],
        has_claim: bool,
    ) {
        let core = coordinator.core();
        let step = |finish| QueueStep {
            finish,
            ..self.empty_step(coordinator)
        };
        let adds_data = |ack: &&QueueFinish| {
            let alone = step(vec![(*ack).clone()]);
            core.storage_priority(&alone) == Priority::Bulk
        };
        let mut refused: Vec<_> = acks.iter().filter(adds_data).collect();
        if refused.is_empty() && !has_claim {
            refused.extend(acks);
        }
        if refused.is_empty() {
            return;
        }
        // The refusal may have preceded the step's permission check, so this step needs its own.
        let caller = without_id(caller);
        // A delay needs room in the reserve. Without any, no worker can claim the job either.
        for retry_ms in [Some(DELAY_MS), None] {
            let returns = refused.iter().map(|ack| QueueFinish {
                id: ack.id.clone(),
                fencing_token: ack.fencing_token,
                action: Action::Return.into(),
                retry_ms,
                ..QueueFinish::default()
            });
            let returned = coordinator
                .rpc
                .write_at_once(&caller, step(returns.collect()));
            if !matches!(returned.await, Err(RpcError::NoSpace)) {
                return;
            }
        }
    }
}
