//! The state of a poll.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::log::{Caller, QueueClaim};
use baton_recipes_core::job_queue::Policy;

use crate::Coordinator;
use crate::job_queue::finish::Acknowledged;
use crate::job_queue::queue::Queue;
use crate::job_queue::visibility::Visibility;
use crate::locks::wait_queue::Waiter;

/// One attempt of a call.
pub(super) struct Poll<'a> {
    pub coordinator: &'a Coordinator,
    pub queue: &'a Queue,
    /// The caller with its request ID, if any.
    pub identified: Caller,
    pub visibility: Visibility<'a>,
    /// The claim, without its lease.
    pub claim: QueueClaim,
    pub wait: Duration,
    /// The session that the request names, or 0.
    pub session: i64,
    /// The position that the session's previous call has parked.
    pub resumed: Option<Arc<Waiter>>,
    /// Number of the next part.
    pub number: usize,
    pub is_retry: bool,
    /// Whether another step may find a job although the last one did not.
    pub may_find_more: bool,
    pub acknowledged: Acknowledged,
    /// The policy that the last step saw.
    pub policy: Option<Policy>,
}

impl Poll<'_> {
    pub(super) fn own_claim(&self) -> QueueClaim {
        QueueClaim {
            lease: self.visibility.lease,
            ..self.claim.clone()
        }
    }
}
