//! The state that a member's job queue calls share.

use tokio::sync::watch;

use super::idle::IdleWorkers;
use super::parked::ParkedWaiters;
use super::selectors::Selectors;
use super::visibility::RecentRenewals;

/// This member's bookkeeping for all queues.
#[derive(Default)]
pub struct JobQueues {
    pub(super) idle: IdleWorkers,
    pub(super) parked: ParkedWaiters,
    pub(super) selectors: Selectors,
    pub(super) renewals: RecentRenewals,
    /// Set shortly before the member stops, while it can still commit.
    pub is_shutting_down: watch::Sender<bool>,
}
