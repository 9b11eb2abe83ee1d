//! Automatic defragmentation after compactions.
//!
//! The state store keeps deleted rows until it merges their files. It schedules merges by file size, not by live data, and may wait
//! until gigabytes have accumulated. A member therefore forces a merge when most of the store is unused. This is the fallback;
//! usually [`rewrite`](super::rewrite) has already freed the space.

use std::time::Duration;

use super::rewrite::{self, is_mostly_unused, members_before};
use crate::base::memory;
use crate::core::Core;
use crate::storage::compactor::Compactor;

/// Larger stores are left to manual defragmentation: a merge takes about 10 s per gigabyte, and concurrent writes stay in memory
/// until it ends. Under a memory limit they eventually wait, so a small limit lowers this size.
const MERGED_BYTES_MAX: u64 = 4 << 30;
/// Stagger between members. A merge takes a CPU core and much disk bandwidth, so the other members should keep serving at full
/// speed.
const STAGGER: Duration = Duration::from_secs(30);
/// Minimum time between a failed attempt and the next one. An attempt may write as much as the disk has room for.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Defragments after each compaction if that is worthwhile. Runs until dropped.
pub async fn run(core: &Core, compactor: &Compactor) {
    let mut removed = compactor.subscribe();
    // Old files remain while a backup reads them, so another attempt would only add new files.
    let mut left_last_time = 0;
    while removed.changed().await.is_ok() {
        let revision = *removed.borrow_and_update();
        if rewrite::after_removal(core, compactor, revision).await {
            continue;
        }
        let mut worth_merging = || {
            let in_use = core.state().read().size_bytes();
            let before = core.disk_bytes();
            left_last_time = left_last_time.min(before);
            let is_worth = before <= memory::scaled(MERGED_BYTES_MAX)
                && is_mostly_unused(before, in_use.max(left_last_time));
            is_worth.then_some((before, in_use))
        };
        if worth_merging().is_none() {
            continue;
        }
        tokio::time::sleep(STAGGER * members_before(core)).await;
        let Some((before, in_use)) = worth_merging() else {
            continue;
        };
        if let Err(error) = core.reclaim().await {
            tracing::warn!(%error, "automatic defragmentation failed; it will be retried after a later compaction");
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        }
        left_last_time = core.disk_bytes();
        tracing::info!(
            before,
            after = left_last_time,
            in_use,
            "reclaimed disk space"
        );
    }
}
