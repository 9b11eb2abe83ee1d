//! A poll's position in the wait queue of idle workers: entering, parking and resuming it.

use std::time::Duration;

use batond_replication::core::admission::pair_cost;

use super::state::Poll;
use crate::job_queue::detached::Detached;
use crate::locks::wait_queue::{Position, Waiter};
use crate::rpc::error::RpcError;

impl Poll<'_> {
    pub(super) fn position(&self) -> Position {
        Position::exclusive(self.queue.line().as_bytes(), self.visibility.lease)
    }

    pub(super) async fn enter(&self) -> Result<Waiter, RpcError> {
        let (position, lease) = (self.position(), self.visibility.lease);
        let value = Some(self.claim.label.clone());
        let wait_queues = self.coordinator.wait_queues.clone();
        let caller = &self.visibility.caller;
        let cost = pair_cost(position.key.len() + self.claim.label.len());
        let ticket = self.coordinator.rpc.admit_acquisition(caller, cost).await?;
        let proposer = ticket.by(caller).detach();
        // The lease may still have a key from a call whose member stopped. This call takes the key over, and removes it even if
        // the call is cancelled.
        Detached::new(async move {
            wait_queues
                .take_over([position.key.clone()].into_iter(), lease)
                .await?;
            Ok(wait_queues
                .enter_for_call(proposer.get(), vec![position], lease, value)
                .await?)
        })
        .await
    }

    /// Whether the session's next call is likely to wait with the same lease.
    pub(super) fn may_park(&self) -> Result<bool, RpcError> {
        if self.visibility.lease != self.session {
            return Ok(false);
        }
        if self.visibility.client_renews || self.visibility.time_limit_ms != 0 {
            return Ok(true);
        }
        // A parked key would keep the next call from replacing a lease whose TTL is no longer that of the policy.
        let ttl = self.visibility.session.as_ref().map(|it| it.ttl);
        let stored = self.queue.policy(self.coordinator)?.time_limit_ms;
        Ok(stored.is_none_or(|millis| ttl == Some(Duration::from_millis(millis.into()))))
    }

    /// Takes over the position that the session's previous call has parked. Returns false if there is none.
    pub(super) async fn resume_position(&mut self) -> Result<bool, RpcError> {
        let (core, parked) = (self.coordinator.core(), &self.coordinator.job_queues.parked);
        let Some(waiter) = parked.take(&self.position().key, &self.claim.label) else {
            return Ok(false);
        };
        // The call commits nothing, so only this brings the member up to date.
        let barrier = core.read_barrier().await?;
        let created = barrier.state().create_revision(waiter.key());
        self.resumed = (created == Some(waiter.create_revision)).then_some(waiter);
        Ok(self.resumed.is_some())
    }
}
