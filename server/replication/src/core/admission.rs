//! Admission control: rejects writes before they are proposed if they would exceed the storage
//! quota or the memory limit.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::etcdserverpb::{AlarmRequest, AlarmType, PutRequest, RequestOp, TxnRequest};
use baton_recipes_core::priority::Priority;
use baton_state_machine::State;
use batond_base::log_throttle::LogThrottle;
use batond_base::memory;
use metrics::counter;

use super::proposal::INTERNAL_CALLER;
use crate::core::Core;

/// Assumed storage overhead of a key-value pair.
const PAIR_OVERHEAD_BYTES: u64 = 256;
/// Assumed storage cost of a lease.
const LEASE_BYTES: u64 = 64;

/// Rejects writes for which this member has no room.
#[derive(Clone)]
pub struct Admission {
    core: Core,
    logged: Arc<LogThrottle<()>>,
}

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admission").finish_non_exhaustive()
    }
}

/// Error for a write that would exceed the storage quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoSpace;

impl Admission {
    /// Creates the admission control of the member behind `core`.
    pub fn new(core: Core) -> Self {
        Self {
            core,
            logged: Arc::default(),
        }
    }

    /// Whether more than three quarters of the quota are in use.
    pub fn is_nearly_full(&self) -> bool {
        let used = self.core.stale_state().size_bytes();
        let quota = self.core.quota_bytes();
        quota.is_some_and(|quota| used > quota / 4 * 3)
    }

    /// Checks that `cost` more bytes fit in the quota. If not, raises the `NOSPACE` alarm, under which the state machine refuses
    /// writes unless they use the [reserve](super::reserve). A bulk write is then refused without being proposed.
    ///
    /// # Errors
    /// The store is full.
    pub async fn space_for(&self, cost: u64, priority: Priority) -> Result<(), NoSpace> {
        if cost == 0 {
            return Ok(());
        }
        let quota = self.core.quota_bytes().unwrap_or(u64::MAX);
        let member_id = self.core.member_id();
        let raised = {
            let state = self.core.stale_state();
            self.check_memory(&state, priority)?;
            if state.size_bytes().saturating_add(cost) < quota {
                return Ok(());
            }
            state.alarms().contains(&(member_id, AlarmType::Nospace))
        };
        if !raised {
            tracing::warn!(
                quota_bytes = quota,
                "the store has reached its quota; raising the NOSPACE alarm"
            );
            let alarm = AlarmRequest {
                action: AlarmAction::Activate.into(),
                member_id,
                alarm: AlarmType::Nospace.into(),
            };
            let shared = &self.core.shared;
            shared.has_raised_nospace.store(true, Ordering::Relaxed);
            // Boxed, so that requests that are admitted don't reserve space for it.
            if let Err(error) = Box::pin(self.core.propose(INTERNAL_CALLER, alarm)).await {
                tracing::warn!(%error, "failed to raise the NOSPACE alarm");
                return Err(NoSpace);
            }
        }
        match priority {
            Priority::Bulk => Err(NoSpace),
            _ => Ok(()),
        }
    }

    /// Checks that the index leaves half of the memory limit free, because a member that installs a snapshot briefly holds two
    /// indexes. Beyond the limit, every member would be killed, and again after each restart.
    ///
    /// Acquisitions may use more, so that locks keep working. They still need a bound, because creating any small key with a lease
    /// can pass for an acquisition.
    pub fn check_memory(&self, state: &State, priority: Priority) -> Result<(), NoSpace> {
        let Some(memory_limit_bytes) = exceeded_memory_limit(state, priority) else {
            return Ok(());
        };
        counter!("baton_memory_refusals_total").increment(1);
        if self.logged.should_log(()) {
            tracing::warn!(
                keys = state.key_count(),
                live_bytes = state.live_memory(),
                history_bytes = state.history_memory(),
                memory_limit_bytes,
                "refusing puts and pushes because keys and history fill half of the memory limit: delete keys, \
                 drain queues, compact, or give the member more memory"
            );
        }
        Err(NoSpace)
    }
}

/// Returns the memory limit if it leaves no room for writes of this priority.
pub fn exceeded_memory_limit(state: &State, priority: Priority) -> Option<u64> {
    memory::limit_bytes().filter(|limit| match priority {
        Priority::Bulk => state.live_memory() + state.history_memory() > limit / 2,
        Priority::Acquire => state.live_memory() > limit / 5 * 3,
        Priority::Renewal | Priority::Release => false,
    })
}

/// Estimates the bytes that a put adds to the store.
pub fn put_cost(request: &PutRequest) -> u64 {
    pair_cost(request.key.len() + request.value.len())
}

/// Estimates the bytes that a key-value pair of this size adds to the store.
pub fn pair_cost(bytes: usize) -> u64 {
    PAIR_OVERHEAD_BYTES + bytes as u64
}

/// Estimates the bytes that a lease adds to the store.
pub fn lease_cost() -> u64 {
    LEASE_BYTES
}

/// Estimates the bytes that the more expensive branch of a transaction adds to the store.
pub fn txn_cost(request: &TxnRequest) -> u64 {
    let branch = |ops: &[RequestOp]| -> u64 {
        ops.iter()
            .map(|op| match &op.request {
                Some(Request::RequestPut(put)) => put_cost(put),
                Some(Request::RequestTxn(nested)) => txn_cost(nested),
                _ => 0,
            })
            .sum()
    };
    branch(&request.success).max(branch(&request.failure))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(value: &'static str) -> RequestOp {
        RequestOp {
            request: Some(Request::RequestPut(PutRequest {
                key: "key".into(),
                value: value.into(),
                ..PutRequest::default()
            })),
        }
    }

    #[test]
    fn a_transaction_costs_its_more_expensive_branch() {
        let request = TxnRequest {
            compare: vec![],
            success: vec![put("v")],
            failure: vec![put("v"), put("v")],
        };
        assert_eq!(txn_cost(&request), 2 * (256 + 4));
    }
}
