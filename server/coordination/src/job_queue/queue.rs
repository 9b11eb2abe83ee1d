//! The handle of a job queue: name validation, authorization and lookups in the member's state.

use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use baton_recipes_core::job_queue::{Dir, Keys, Policy};
use baton_state_machine::{Access, ApplyError, KeyRange, State};
use batond_storage::watch::HistoryView;

use crate::Coordinator;
use crate::rpc::error::RpcError;

/// A job queue with a valid name.
#[derive(Clone, Debug)]
pub struct Queue {
    pub(super) keys: Keys,
}

impl Queue {
    /// Validates the name and returns a handle. The queue need not exist.
    pub fn new(name: String) -> Result<Self, RpcError> {
        let keys = Keys::new(&name)
            .map_err(|error| RpcError::invalid_segment("queue name", &name, error))?;
        Ok(Self { keys })
    }

    /// Name of the wait queue of idle workers.
    pub(crate) fn line(&self) -> String {
        self.keys.line()
    }

    /// Rejects a caller without write permission, before unchecked reads of the state could reveal the queue's contents.
    pub(super) fn authorize(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<(), RpcError> {
        let state = coordinator.core().stale_state();
        Ok(state.may_write(Some(caller), &self.line().into())?)
    }

    /// Rejects a caller that may not claim jobs. A handoff and a resumed claim reveal a job without any other check.
    pub(crate) fn authorize_worker(
        &self,
        coordinator: &Coordinator,
        caller: &Caller,
    ) -> Result<(), RpcError> {
        Ok(self.may_work(&coordinator.core().stale_state(), caller)?)
    }

    pub(crate) fn may_work(&self, state: &State, caller: &Caller) -> Result<(), ApplyError> {
        let permissions = state.auth().permissions_of(Some(caller))?;
        let queue = self.all_keys();
        permissions.check(Access::Read, &queue)?;
        permissions.check(Access::Write, &queue)
    }

    /// Returns the range of all the queue's keys.
    pub(super) fn all_keys(&self) -> KeyRange {
        KeyRange::directory(self.keys.root().trim_end_matches('/').as_bytes())
    }

    /// Counts the keys of a directory, in this member's state.
    pub(super) fn count(&self, coordinator: &Coordinator, dir: Dir) -> usize {
        let state = coordinator.core().stale_state();
        state.count_keys(&KeyRange::in_queue(&self.keys, dir))
    }

    /// Returns the keys of all claims.
    pub(crate) fn claims(&self) -> KeyRange {
        KeyRange::in_queue(&self.keys, Dir::Claim)
    }

    /// Whether the job that the key `claim` is for is still in the queue, in any state.
    pub(crate) fn has_job_of(&self, coordinator: &Coordinator, claim: &[u8]) -> bool {
        let state = coordinator.core().stale_state();
        let exists = |dir, id| state.create_revision(&self.keys.key(dir, id)).is_some();
        let id = self.keys.id(Dir::Claim, claim);
        id.is_some_and(|id| exists(Dir::Job, id) || exists(Dir::Body, id))
    }

    /// Returns the stored policy, from this member's state.
    pub(crate) fn policy(&self, coordinator: &Coordinator) -> Result<Policy, RpcError> {
        read_state(coordinator, |state, values| {
            state.queue_policy(&self.keys, values)
        })
    }

    /// Returns how many jobs could be claimed now, up to `limit`, from this member's state.
    pub(crate) fn claimable(
        &self,
        coordinator: &Coordinator,
        limit: usize,
    ) -> Result<usize, RpcError> {
        let outlook = read_state(coordinator, |state, values| {
            state.queue_outlook(&self.keys, now(coordinator), limit, values)
        })?;
        Ok(outlook.available.min(outlook.slots))
    }

    /// Returns the number of waiting workers, from this member's state.
    pub(crate) fn waiting(&self, coordinator: &Coordinator) -> usize {
        self.count(coordinator, Dir::Line)
    }
}

/// Returns the policy for a worker's response, if there is one. Unlimited attempts stay a large
/// number, because workers of 0.1.5 replace a 0 with their default.
pub(super) fn policy_for_worker(policy: Policy) -> Option<pb::QueuePolicy> {
    (policy != Policy::default()).then(|| pb::QueuePolicy {
        attempts: policy.attempts,
        ..policy.into()
    })
}

/// Reads keys and a few values under the state's lock, without a read barrier or authorization.
pub(super) fn read_state<T>(
    coordinator: &Coordinator,
    read: impl FnOnce(&State, &HistoryView<'_>) -> T,
) -> Result<T, RpcError> {
    let core = coordinator.core();
    let values = core.history().view();
    let found = read(&core.stale_state(), &values);
    match values.torn() {
        true => Err(RpcError::HistoryLost),
        false => Ok(found),
    }
}

/// Returns the cluster time, as Unix time in milliseconds.
pub(super) fn now(coordinator: &Coordinator) -> u64 {
    coordinator.core().clock().now_ms()
}

pub(super) fn random(coordinator: &Coordinator) -> u64 {
    coordinator.rpc.lease_ids.draw().unsigned_abs()
}
