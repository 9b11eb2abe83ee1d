//! The one rule that bounds the state store: defragment it once it is half as large again as its
//! data. No size, quota or memory limit is exempt, because a defragmentation takes bounded steps.

use std::time::Duration;

use batond_storage::compactor::Compactor;
use tokio::time::sleep;

use crate::core::Core;

/// Unused space that is not worth a defragmentation, however small the data.
const SLACK_BYTES: u64 = 64 << 20;
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Pause after a failed attempt, which may have written as much as the disk has room for.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Returns the size of the files above which a store with `data` bytes is defragmented.
/// A small volume has less slack.
fn disk_limit(data: u64, volume_quota: Option<u64>) -> u64 {
    data + data / 2 + SLACK_BYTES.min(volume_quota.unwrap_or(u64::MAX) / 4)
}

/// Defragments the state store whenever it exceeds its limit. Runs until dropped.
pub async fn run(core: &Core, compactor: &Compactor) {
    let mut removed = compactor.subscribe();
    // The largest size since the last removal ended. A copy amid a removal would keep doomed rows.
    let mut data = 0;
    loop {
        sleep(POLL_INTERVAL).await;
        let has_ended = removed.borrow_and_update().has_changed();
        let in_use = core.stale_state().size_bytes();
        data = if has_ended { in_use } else { data.max(in_use) };
        let limit = disk_limit(data, core.volume_quota());
        if core.is_defragmenting() || core.store().revision_disk_bytes() <= limit {
            continue;
        }
        // A copy that nearly fills the disk could make a concurrent WAL write fail. A merge can
        // double the copy.
        let needed = 2 * in_use;
        if let Ok(free) = core.maintenance().free_disk_bytes()
            && free < needed
        {
            tracing::warn!(
                free,
                needed,
                "skipping automatic defragmentation: not enough free disk space. Enlarge the \
                 volume, or compact more history and run `batonctl defrag`"
            );
            sleep(RETRY_DELAY).await;
            continue;
        }
        let before = core.maintenance().disk_bytes();
        match core.maintenance().reclaim().await {
            Ok(()) => tracing::info!(
                before,
                after = core.maintenance().disk_bytes(),
                in_use,
                "reclaimed disk space"
            ),
            Err(error) => {
                tracing::warn!(%error, "automatic defragmentation failed; retrying");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}
