//! Resumes a position in a wait queue. A call that resumes never creates a key, so it cannot acquire under a new token.

use baton_proto::etcdserverpb::RangeRequest;
use baton_recipes_core::wait_queue::semaphore::limit_key;
use batond_replication::core::overload::Proposer;
use batond_replication::core::scan;
use bytes::Bytes;

use super::Hold;
use crate::locks::wait_queue::{Claim, Position, WaitError, Waiter};
use crate::rpc::error::RpcError;

impl Hold {
    /// Takes over the keys of the resumed hold or wait. Fails with [`RpcError::MutexExpired`] if they are gone.
    pub(super) async fn resume_waiter(&self, proposer: Proposer<'_>) -> Result<Waiter, RpcError> {
        let (wait_queues, lease) = (&self.coordinator.wait_queues, self.session.lease);
        let value = (!self.value.is_empty()).then(|| self.value.clone());
        // Repeats at most once, if a candidate becomes the leader in the meantime.
        while let Some((positions, token)) = self.resumed_positions().await? {
            let keys = positions.iter().map(|position| position.key.clone());
            let mut keys: Vec<_> = keys.chain(self.target.leader_key(lease)).collect();
            keys.dedup();
            wait_queues.take_over(keys.into_iter(), lease).await?;
            let resumed =
                wait_queues.resume_for_call(proposer, positions, lease, value.clone(), token);
            match resumed.await {
                Ok(waiter) => {
                    self.remove_candidacy_of(&waiter);
                    return Ok(waiter);
                }
                Err(WaitError::Expired) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(RpcError::MutexExpired)
    }

    /// Returns the positions that the resumed hold or wait has now, and their create revision.
    async fn resumed_positions(&self) -> Result<Option<(Vec<Position>, i64)>, RpcError> {
        let (candidacy, leader, elected_at) = {
            let state = self.state();
            let created = |position: &Position| state.create_revision(&position.key);
            let positions = self.positions(&state);
            if positions.iter().all(|it| created(it) == Some(self.resumed)) {
                return Ok(Some((positions, self.resumed)));
            }
            // A candidate with a priority leads with another key, which has its own token.
            let leader = positions[0].leader();
            let Some((elected_at, leader)) = leader.and_then(|it| Some((created(&it)?, it))) else {
                return Ok(None);
            };
            (positions[0].key.clone(), leader, elected_at)
        };
        // The client may have missed the response that announced its election. Without the history, that cannot be told from a
        // later campaign of the same session.
        let candidacy = RangeRequest {
            key: candidacy,
            ..RangeRequest::default()
        };
        let is_same = elected_at == self.resumed
            || match self.resumed_key_at(candidacy, elected_at - 1).await {
                Err(RpcError::Compacted) => false,
                found => found?.is_some(),
            };
        Ok(is_same.then(|| (vec![leader], elected_at)))
    }

    /// Whether a blocked waiter may be a holder from before its semaphore's limit was lowered.
    pub(super) fn may_hold_permits(&self, waiter: &Waiter) -> bool {
        self.target.semaphore().is_some_and(|semaphore| {
            self.state().mod_revision(&limit_key(semaphore)) > Some(waiter.create_revision)
        })
    }

    /// Returns the key in `range` that had the resumed session and fencing token at `revision`.
    pub(super) async fn resumed_key_at(
        &self,
        range: RangeRequest,
        revision: i64,
    ) -> Result<Option<Bytes>, RpcError> {
        let request = RangeRequest {
            revision,
            min_create_revision: self.resumed,
            max_create_revision: self.resumed,
            ..range
        };
        let (found, _) = scan::range(self.coordinator.core(), &self.caller, &request).await?;
        let mut pairs = found.kvs.into_iter();
        let own =
            pairs.find(|it| (it.lease, it.create_revision) == (self.session.lease, self.resumed));
        Ok(own.map(|pair| pair.key))
    }

    /// Deletes the candidacy that a handover to `leader` left behind, in case the member that served it has failed.
    fn remove_candidacy_of(&self, leader: &Waiter) {
        let lease = self.session.lease;
        if self.target.leader_key(lease).as_ref() != Some(leader.key()) {
            return;
        }
        for Position { key, .. } in self.target.positions(lease, 0) {
            let state = self.state();
            if let Some(create_revision) = state.create_revision(&key)
                && let Some(mod_revision) = state.mod_revision(&key)
                && create_revision < leader.create_revision
            {
                let claim = Claim {
                    create_revision,
                    mod_revision,
                    held_before: false,
                };
                drop(self.coordinator.wait_queues.own(&key, claim));
            }
        }
    }
}
