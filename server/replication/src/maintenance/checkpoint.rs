//! Saves a [`Checkpoint`] whenever enough history has accumulated, so that the next start need not read that history.

use std::io;
use std::time::Duration;

use baton_state_machine::CompactCursor;
use batond_storage::Checkpoint;

use crate::core::Core;

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Reading this many rows at a start takes too little time to matter.
const ROWS_MIN: u64 = 10_000;
/// A checkpoint pays off from this many rows per live key on, because a lookup of a row is slower than a sequential read.
const ROWS_PER_KEY_MIN: u64 = 3;
/// Free disk space below which no checkpoint is saved, besides its own size.
const FREE_BYTES_MIN: u64 = 64 << 20;
/// Upper bound on the size of a checkpoint for each live key.
const KEY_BYTES: u64 = 16;
/// Number of keys visited between two checks of the time slice.
const KEY_BATCH: usize = 1000;

/// Saves checkpoints for as long as it is polled. Their cost stays in proportion to the rows that are written.
pub(super) async fn run(core: &Core) {
    core.loaded().until_keys().await;
    let flusher = core.flusher();
    // The generation of the state, and the number of written rows, at the last checkpoint.
    let mut last: Option<(u64, u64)> = None;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let (generation, written) = (core.history().ring().generation(), flusher.rows_written());
        let (keys, rows) = {
            let state = core.stale_state();
            (state.key_count() as u64, state.changes_size().rows)
        };
        let is_outdated = last.is_none_or(|(of_generation, at_written)| {
            of_generation != generation || written - at_written > keys + ROWS_MIN
        });
        let has_room = || {
            let free = core.maintenance().free_disk_bytes();
            free.is_ok_and(|free| free > FREE_BYTES_MIN + keys * KEY_BYTES)
        };
        // `rows` omits the history that is not loaded yet.
        let pays_off = rows > keys * ROWS_PER_KEY_MIN + ROWS_MIN || !core.loaded().has(0);
        if is_outdated && pays_off && has_room() {
            last = Some((generation, written));
            if let Err(error) = save(core, generation).await {
                tracing::warn!(%error, "cannot save a checkpoint: the next start will read more history");
            }
        }
    }
}

async fn save(core: &Core, generation: u64) -> io::Result<()> {
    let began = core.stale_state().revision();
    let (mut cursor, mut rows, mut ended) = (CompactCursor::new(), Vec::new(), began);
    core.in_slices(|state| {
        state.live_step(&mut cursor, KEY_BATCH, began, &mut rows);
        ended = state.revision();
        cursor.is_done()
    })
    .await;
    // The listing omits the keys that changed meanwhile, so those changes must be durable first.
    let (view, view_generation) = core.flusher().view().await?;
    if view_generation == generation {
        view.save_checkpoint(Checkpoint { began, ended, rows })
            .await?;
        tracing::debug!(revision = ended, "saved a checkpoint");
    }
    Ok(())
}
