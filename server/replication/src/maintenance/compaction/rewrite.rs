//! Rewrites the state store when few rows survive a compaction.
//!
//! Deleting a million rows and merging their files keeps the store busy for many seconds. Copying the few live rows is fast and
//! frees the disk space as well.

use std::time::Duration;

use baton_state_machine::{CompactCursor, HistorySize, HistorySurvey, rows_before};

use crate::core::Core;
use crate::core::admission::Admission;
use crate::storage::compactor::{Compactor, RemoveRows};
use crate::storage::{LiveRows, out_of_space};

/// Minimum unused space that justifies a rewrite or a defragmentation.
const UNUSED_BYTES_MIN: u64 = 64 << 20;
/// Maximum size of the surviving rows, because a copy takes about 10 s per gigabyte. Above it, rows are deleted individually.
const LIVE_BYTES_MAX: u64 = 1 << 30;
/// Maximum number of surviving rows, because their keys are listed in memory.
const LIVE_ROWS_MAX: usize = 2_000_000;
/// Stagger per preceding member. A rewrite slows down WAL syncs, so the other members should keep serving at full speed.
const STAGGER: Duration = Duration::from_secs(2);
/// The stagger grows by one [`STAGGER`] for each this many surviving bytes.
const STAGGER_BYTES: u64 = 64 << 20;
/// Number of keys visited between two checks of the time slice.
const KEY_BATCH: usize = 1000;

/// Rewrites the state store before a compaction at `revision` removes anything from the state, which saves deleting its rows.
/// Returns the way to delete the rows that still need it.
///
/// The quota counts the size of the state, which cannot shrink until the rewrite is done. So the quota must have room for the
/// writes in the meantime, which are assumed to be no larger than the copy.
pub async fn before_removal(
    core: &Core,
    compactor: &Compactor,
    admission: &Admission,
    revision: i64,
) -> RemoveRows {
    let has_room = |live_bytes: u64| {
        let used = core.state().read().size_bytes();
        let quota = core.identity().quota_bytes;
        !admission.is_nearly_full() && quota.is_none_or(|quota| used + live_bytes < quota)
    };
    let live_bytes = measure_live_bytes(core, revision);
    let rewritten = rewrite(core, compactor, revision, live_bytes, has_room).await;
    let core = core.clone();
    Box::new(move |rows| {
        if rewritten != Some(core.history().ring().generation()) {
            core.remove_rows(rows);
        }
    })
}

/// Rewrites the state store after the removal, concurrently with later compactions. Returns whether it did.
pub async fn after_removal(core: &Core, compactor: &Compactor, revision: i64) -> bool {
    let live_bytes = async { core.state().read().size_bytes() };
    let rewritten = rewrite(core, compactor, revision, live_bytes, |_| true);
    rewritten.await.is_some()
}

/// Rewrites the state store with only the rows that survive a compaction at `revision`, if they are few and `may_copy` accepts
/// their size. Returns the generation of the state whose store was rewritten.
async fn rewrite(
    core: &Core,
    compactor: &Compactor,
    revision: i64,
    live_bytes: impl Future<Output = u64>,
    may_copy: impl Fn(u64) -> bool,
) -> Option<u64> {
    core.state().loaded().require(0).await;
    let _one = core.rewriting()?;
    let generation = core.history().ring().generation();
    let is_worthwhile = |live_bytes: u64| {
        may_copy(live_bytes)
            && is_mostly_unused(core.disk_bytes(), live_bytes)
            && live_bytes <= LIVE_BYTES_MAX.min(core.free_disk_bytes().unwrap_or(0) / 2)
    };
    // Measuring may take a pass over all keys.
    if !is_worthwhile(0) {
        return None;
    }
    let live_bytes = live_bytes.await;
    let measured_size = core.state().read().size_bytes();
    // Everything that is written from now on survives too.
    let is_still_worthwhile = || {
        let size = core.state().read().size_bytes();
        is_worthwhile(live_bytes + size.saturating_sub(measured_size))
    };
    if !is_still_worthwhile() {
        return None;
    }
    for _ in 0..members_before(core) * (1 + (live_bytes / STAGGER_BYTES) as u32) {
        if compactor.rest(STAGGER).await {
            break;
        }
        if !is_still_worthwhile() {
            return None;
        }
    }
    let needed = find_live_rows(core, revision).await?;
    if !is_still_worthwhile() {
        return None;
    }
    let before = core.disk_bytes();
    match core.retain_rows(needed, generation).await {
        Ok(()) => {
            tracing::info!(before, after = core.disk_bytes(), "reclaimed disk space");
            Some(generation)
        }
        // A later compaction may have deleted some of the listed rows. It tries again when it is done.
        Err(error)
            if core.state().read().compact_revision() > revision && !out_of_space(&error) =>
        {
            None
        }
        Err(error) => {
            tracing::warn!(%error, "cannot rewrite the state store for compaction; its rows are deleted individually");
            None
        }
    }
}

/// Returns the size of the state after a compaction at `revision`. No estimate will do: a revision has one row or thousands.
async fn measure_live_bytes(core: &Core, revision: i64) -> u64 {
    let mut survey = HistorySurvey::new(revision - 1, revision);
    core.in_slices(|state| survey.step(state, KEY_BATCH)).await;
    let freed = survey.point_for(HistorySize::default()).freed;
    core.state().read().size_bytes().saturating_sub(freed.bytes)
}

/// Lists the rows that survive a compaction at `revision`. Returns `None` if there are too many.
async fn find_live_rows(core: &Core, revision: i64) -> Option<LiveRows> {
    let (mut cursor, mut keys) = (CompactCursor::new(), Vec::new());
    core.in_slices(|state| {
        state.left_step(&mut cursor, KEY_BATCH, revision, &mut keys);
        cursor.is_done() || keys.len() > LIVE_ROWS_MAX
    })
    .await;
    let behind = rows_before(revision);
    (keys.len() <= LIVE_ROWS_MAX).then_some(LiveRows { keys, behind })
}

/// Returns this member's position in the stagger: the number of members with a lower ID.
pub fn members_before(core: &Core) -> u32 {
    let state = core.state().read();
    let before = state.members().range(..core.member_id());
    u32::try_from(before.count()).unwrap_or(u32::MAX)
}

/// Whether `occupied` bytes on disk exceed twice the `of_use` live bytes by enough to be worth reclaiming.
pub fn is_mostly_unused(occupied: u64, of_use: u64) -> bool {
    occupied > UNUSED_BYTES_MIN + 2 * of_use
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_mostly_unused_when_less_than_half_is_live() {
        const MB: u64 = 1 << 20;
        assert!(is_mostly_unused(1000 * MB, 6 * MB));
        assert!(!is_mostly_unused(1000 * MB, 600 * MB));
        assert!(!is_mostly_unused(60 * MB, 0), "small stores are exempt");
    }
}
