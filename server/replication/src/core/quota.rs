//! The one storage limit: `--quota-backend-bytes`, or less if a voter's volume cannot hold that.
//!
//! Members report what their volumes hold in health probes. A voter that is down keeps counting,
//! because it must catch up when it returns. Learners and observers do not count, because no quorum
//! needs them.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::{Core, Identity};

const UNLIMITED: u64 = u64::MAX;

pub(super) struct Quota {
    /// The effective quota, which every write reads.
    bytes: AtomicU64,
    /// The last known quota of each member's volumes, including this member's.
    volumes: Mutex<BTreeMap<u64, u64>>,
}

impl Quota {
    pub fn new(identity: &Identity) -> Self {
        let own = identity.volumes.quota_bytes();
        let volumes = BTreeMap::from_iter(own.map(|bytes| (identity.member_id, bytes)));
        Self {
            bytes: identity.quota_flag_bytes.unwrap_or(UNLIMITED).into(),
            volumes: Mutex::new(volumes),
        }
    }
}

/// Returns the quota and the ID of the voter with the smallest volume, if that is below `flag`.
fn limiting_volume(flag: u64, volumes: &BTreeMap<u64, u64>, voters: &[u64]) -> Option<(u64, u64)> {
    let known = voters
        .iter()
        .filter_map(|id| Some((*volumes.get(id)?, *id)));
    known.min().filter(|(bytes, _)| *bytes < flag)
}

impl Core {
    /// Returns the effective storage quota, or `None` for no limit.
    pub fn quota_bytes(&self) -> Option<u64> {
        Some(self.shared.quota.bytes.load(Relaxed)).filter(|bytes| *bytes != UNLIMITED)
    }

    /// Returns the quota that this member's own volumes can hold.
    pub(crate) fn volume_quota(&self) -> Option<u64> {
        let volumes = self.shared.quota.volumes.lock();
        volumes.get(&self.member_id()).copied()
    }

    /// Records the quota that a member's volumes can hold, for the next update.
    pub(crate) fn record_volume_quota(&self, member: u64, bytes: u64) {
        self.shared.quota.volumes.lock().insert(member, bytes);
    }

    /// Derives the effective quota from the current voters and their volumes.
    pub(crate) fn update_quota(&self) {
        let (quota, voters) = (&self.shared.quota, self.membership().voters());
        let flag = self.identity().quota_flag_bytes.unwrap_or(UNLIMITED);
        let limiting = limiting_volume(flag, &quota.volumes.lock(), &voters);
        let bytes = limiting.map_or(flag, |(bytes, _)| bytes);
        let before = quota.bytes.swap(bytes, Relaxed);
        // The size of a pooled volume, as on ZFS, changes slightly all the time.
        if let Some((_, voter)) = limiting
            && before.abs_diff(bytes) > bytes / 100
        {
            tracing::info!(
                quota_bytes = bytes,
                voter = format!("{voter:x}"),
                "the smallest volume of a voter limits the storage quota"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_known_volume_of_a_voter_limits_a_larger_flag() {
        let volumes = BTreeMap::from([(1, 70), (2, 50), (9, 10)]);
        assert_eq!(limiting_volume(60, &volumes, &[1, 2, 3]), Some((50, 2)));
        assert_eq!(limiting_volume(40, &volumes, &[1, 2, 3]), None);
        assert_eq!(limiting_volume(60, &volumes, &[1, 3]), None);
    }
}
