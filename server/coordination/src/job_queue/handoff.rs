//! Handing pushed jobs to waiting workers in the step that pushes them.
//!
//! A push names only workers whose call is open on this member, so no job goes to a worker whose member has failed.

use baton_proto::log::{Caller, QueueStep, QueueStepResult};
use prost::Message;
use tonic::Code;

use super::claim::Claimed;
use super::detached::Detached;
use super::idle::{Handoff, Offer};
use super::queue::Queue;
use crate::Coordinator;
use crate::rpc::error::RpcError;

/// Maximum number of workers that one push serves. Others claim for themselves.
const OFFERS_MAX: usize = 64;

/// Awaits the jobs of a handoff, of which there may be none.
pub(crate) async fn receive(handoff: Handoff) -> Result<Claimed, RpcError> {
    handoff.await.unwrap_or_else(|_| Ok(Claimed::default()))
}

impl Queue {
    /// Commits a [step](Self::step) that pushes, together with claims for idle workers.
    pub(crate) async fn step_with_handoff(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
        mut step: QueueStep,
        note: impl Message + 'static,
    ) -> Result<QueueStepResult, RpcError> {
        let offers = self.offer(coordinator, caller, &step);
        if offers.is_empty() {
            return Ok(self.step(coordinator, caller, step, &note).await?.result);
        }
        step.claims = offers.iter().map(|offer| offer.claim.clone()).collect();
        let (queue, coordinator, caller) = (self.clone(), coordinator.clone(), caller.clone());
        // The workers need the outcome even if the producer cancels.
        Detached::new(async move {
            let outcome = queue.step(&coordinator, &caller, step, &note).await;
            let outcome = match outcome {
                Ok(outcome) => outcome,
                Err(error) => {
                    // The workers may have claims now, and must not carry on as if they had none.
                    if error.wire().0 == Code::Unavailable {
                        for offer in offers {
                            let _ = offer.outcome.send(Err(error.clone()));
                        }
                    }
                    return Err(error);
                }
            };
            let mut jobs = outcome.jobs.into_iter();
            let mut offers = offers.into_iter();
            for delivery in &outcome.result.deliveries {
                let jobs = jobs.by_ref().take(delivery.ids.len()).collect();
                let claimed = Claimed {
                    jobs: queue.adopt(&coordinator, jobs),
                    policy: outcome.policy,
                    ..Claimed::default()
                };
                // If the worker has gone, dropping the jobs returns them.
                if let Some(offer) = offers.find(|offer| offer.claim.waiter == delivery.waiter) {
                    let _ = offer.outcome.send(Ok(claimed));
                }
            }
            Ok(outcome.result)
        })
        .await
    }

    /// Reserves as many idle workers as the step's jobs can keep busy.
    fn offer(&self, coordinator: &Coordinator, caller: &Caller, step: &QueueStep) -> Vec<Offer> {
        let mut jobs = step.push.iter().filter(|job| job.due <= step.now).count();
        let mut room = self.room(coordinator, caller);
        if !room.take(step, 0) {
            return Vec::new();
        }
        let mut offers = 0;
        coordinator
            .job_queues
            .idle
            .offer(self.keys.name(), |claim| {
                let is_wanted = jobs > 0 && offers < OFFERS_MAX && room.take(claim, 1);
                jobs = jobs.saturating_sub(claim.most as usize);
                offers += 1;
                is_wanted
            })
    }
}
