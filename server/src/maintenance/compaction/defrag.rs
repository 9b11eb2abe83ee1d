//! Automatic defragmentation after compactions.
//!
//! The state store keeps deleted rows until it merges their files. It schedules merges by file size, not by live data, and may wait
//! until gigabytes have accumulated. A member therefore forces a merge when most of the store is unused. This is the fallback;
//! usually [`rewrite`](super::rewrite) has already freed the space.

use std::time::Duration;

use crate::core::Core;
use crate::storage::compactor::Compactor;

/// Less than this is not worth the work.
const UNUSED_BYTES_MIN: u64 = 64 << 20;
/// With more on disk, this is left to an operator, who has the member defragmented. What is written meanwhile stays in memory,
/// and a gigabyte takes some ten seconds.
const MERGED_BYTES_MAX: u64 = 4 << 30;
/// Members take turns: each needs a processor and much of its disk's time, and the others then answer as fast as ever.
const TURN: Duration = Duration::from_secs(30);

/// Checks after every compaction whether this is worthwhile, for as long as it is polled.
pub async fn run(core: &Core, compactor: &Compactor) {
    let mut removed = compactor.subscribe();
    // Old files stay while a backup reads them, and trying again would only add new ones.
    let mut left_last_time = 0;
    while removed.changed().await.is_ok() {
        tokio::time::sleep(TURN * members_before(core)).await;
        let in_use = core.state().read().size_bytes();
        let before = core.disk_bytes();
        left_last_time = left_last_time.min(before);
        if before > MERGED_BYTES_MAX || !is_mostly_unused(before, in_use.max(left_last_time)) {
            continue;
        }
        // While a backup reads what was removed, that is written anew as well, before the old files go.
        if core.free_disk_bytes().is_ok_and(|free| free < before) {
            tracing::warn!(
                needed = before,
                "the disk is too full to give unused space back unasked; `batonctl defrag` tries it all the same"
            );
            continue;
        }
        if let Err(error) = core.reclaim().await {
            // What was written in vain stays until the next start, so another try might fill the disk.
            tracing::warn!(%error, "cannot give disk space back; trying again after the next start");
            return;
        }
        left_last_time = core.disk_bytes();
        tracing::info!(
            before,
            after = left_last_time,
            in_use,
            "gave disk space back"
        );
    }
}

/// How many members take their turn before this one.
pub fn members_before(core: &Core) -> u32 {
    let state = core.state().read();
    let before = state.members().range(..core.member_id());
    u32::try_from(before.count()).unwrap_or(u32::MAX)
}

/// Whether so much on disk is a waste.
pub fn is_mostly_unused(occupied: u64, of_use: u64) -> bool {
    occupied > UNUSED_BYTES_MIN + 2 * of_use
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_mostly_unused_when_less_than_half_of_it_is_of_use() {
        const MB: u64 = 1 << 20;
        assert!(is_mostly_unused(1000 * MB, 6 * MB));
        assert!(!is_mostly_unused(1000 * MB, 600 * MB));
        assert!(!is_mostly_unused(60 * MB, 0), "a small one never is");
    }
}
