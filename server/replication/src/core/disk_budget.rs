//! The bytes of bulk writes for which the volumes have room.
//!
//! Every write reaches all volumes, so a member also respects the budgets of a quorum of the
//! voters. As with overload, a minority cannot stop the cluster.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::Core;

pub(super) struct DiskBudget {
    /// The bytes that this member admits until the next renewal.
    left: AtomicU64,
    /// The last known budget of each member's volume, including this member's.
    volumes: Mutex<BTreeMap<u64, u64>>,
}

impl DiskBudget {
    pub fn new() -> Self {
        Self {
            left: u64::MAX.into(),
            volumes: Mutex::default(),
        }
    }

    /// Deducts `bytes`, and returns whether there was room.
    pub fn take(&self, bytes: u64) -> bool {
        let take = |left: u64| left.checked_sub(bytes);
        self.left.try_update(Relaxed, Relaxed, take).is_ok()
    }

    pub fn record(&self, member: u64, bytes: u64) {
        self.volumes.lock().insert(member, bytes);
    }

    fn of(&self, member: u64) -> u64 {
        *self.volumes.lock().get(&member).unwrap_or(&u64::MAX)
    }

    /// Returns the largest budget that a quorum of `voters` has.
    fn of_quorum(&self, voters: impl Iterator<Item = u64>) -> u64 {
        let mut budgets = Vec::from_iter(voters.map(|it| self.of(it)));
        budgets.sort_unstable();
        let middle = budgets.len().saturating_sub(1) / 2;
        budgets.get(middle).copied().unwrap_or(u64::MAX)
    }
}

impl Core {
    /// Returns the budget of this member's volume.
    pub(crate) fn disk_budget(&self) -> u64 {
        self.shared.disk_budget.of(self.member_id())
    }

    /// Records the budget of this member's volume, and admits bulk writes accordingly.
    pub(crate) fn set_disk_budget(&self, bytes: u64) {
        let budget = &self.shared.disk_budget;
        budget.record(self.member_id(), bytes);
        let of_quorum = budget.of_quorum(self.membership().voters().iter().copied());
        budget.left.store(bytes.min(of_quorum), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_volumes_stop_writes_once_no_quorum_is_left_without_them() {
        let budget = DiskBudget::new();
        budget.record(1, 0);
        assert_eq!(budget.of_quorum(1..=3), u64::MAX);
        budget.record(2, 7);
        assert_eq!((budget.of_quorum(1..=3), budget.of_quorum(1..=4)), (7, 7));
        assert_eq!(budget.of_quorum(1..=5), u64::MAX);
    }
}
