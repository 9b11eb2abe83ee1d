//! Keeps a member from filling its own volume, after which it could not restart.
//!
//! If other files fill the volume, the member exits instead: its clients then fail over, and the
//! operator can delete those files.

use std::time::Duration;

use crate::core::Core;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum size of the files that one merge duplicates.
const MERGE_BYTES_MAX: u64 = 1280 << 20;
/// Room for the writes in flight and the next WAL segment, unless the volume is small.
const SLACK_BYTES: u64 = 128 << 20;
/// A write takes space in the WAL, in the journal and in a table.
const COPIES: u64 = 3;

/// Returns the bytes of bulk writes that a store of `used` bytes may still admit.
fn budget(used: u64, free: u64, capacity: u64) -> u64 {
    let reserved = used.min(MERGE_BYTES_MAX) + SLACK_BYTES.min(capacity / 4);
    let before_it_counts = (capacity / 8).saturating_sub(used);
    (free.saturating_sub(reserved) / COPIES).max(before_it_counts)
}

/// Renews the budget for as long as it is polled.
pub(super) async fn run(core: &Core) {
    loop {
        let store = core.store();
        if let (Ok(free), Ok(capacity)) = (store.free_disk_bytes(), store.disk_capacity_bytes()) {
            let in_use = core.stale_state().size_bytes();
            let used = store.revision_disk_bytes().max(in_use);
            core.set_disk_budget(budget(used, free, capacity));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_store_that_fills_its_volume_keeps_room_for_a_merge() {
        assert_eq!(budget(200 * MIB, 320 * MIB, 640 * MIB), 0);
        assert_eq!(budget(200 * MIB, 331 * MIB, 640 * MIB), MIB);
    }

    #[test]
    fn a_volume_that_other_files_fill_refuses_no_write() {
        assert!(budget(MIB, 0, 640 * MIB) > MIB);
    }
}
