//! Hashes the history that a compaction is about to remove, for [`HashKV`](batond_storage::compaction_hashes).

use std::time::Duration;

use batond_base::memory;

use crate::core::admission::Admission;
use crate::core::{Core, scan};

/// Maximum memory for a hash, which lists all rows. This also limits how long it delays the removal.
const MEMORY_BYTES_MAX: u64 = 256 << 20;
/// Memory that a hash needs for each row, apart from its key and value.
const ROW_BYTES: u64 = 128;
/// Interval at which a running hash checks whether the quota is running out.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Hashes the compactions up to `revision`, unless the history is large or its space is needed soon.
pub(super) async fn before_removal(core: &Core, admission: &Admission, revision: i64) {
    let hashes = core.maintenance().compaction_hashes();
    while let Some(compaction) = hashes.next_before_removal(revision) {
        let size = core.stale_state().changes_size();
        let is_small = size.bytes + size.rows * ROW_BYTES <= memory::share(16, MEMORY_BYTES_MAX);
        let hash = match is_small {
            true => tokio::select! {
                biased;
                () = until_nearly_full(admission) => None,
                hash = scan::hash_before(core, compaction) => hash.ok(),
            },
            false => None,
        };
        hashes.finish(compaction, hash);
    }
}

async fn until_nearly_full(admission: &Admission) {
    while !admission.is_nearly_full() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
