//! Finishes loading the state while the member runs.
//!
//! Voting and appending need only the Raft log, so a member with peers restores their quorum before it [loads its keys](keys).
//! Until then it applies nothing, leads only to pass on its entries, and runs no task that reads the state. It serves clients before
//! it has [loaded the older history](history), for which only the requests that read it wait.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_state_machine::OlderHistory;
use batond_base::core_thread::{self, Paused};
use batond_base::time_slice::TimeSlice;
use batond_base::turns;
use batond_storage::apply::apply_loop::ApplyLoop;
use batond_storage::load;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::core::Core;

/// Time after the member is ready in which it leaves the CPU to catching up and to its returning clients.
const HISTORY_DELAY: Duration = Duration::from_secs(1);
/// Time for which restoring the history holds the state's lock at once.
const SLICE: Duration = Duration::from_millis(2);
/// Number of keys whose history is restored between two checks of the time.
const KEY_BATCH: usize = 64;

/// Loads the keys, and then ends the pause of the state's readers. After an error, they stay paused.
pub(super) async fn keys(
    apply_loop: Arc<ApplyLoop>,
    paused: Paused,
    failed: oneshot::Sender<io::Error>,
) {
    let (view, values, started) = (
        apply_loop.store.snapshot(),
        apply_loop.values,
        Instant::now(),
    );
    let load = move || {
        load::from_checkpoint(&*view, values).map_or_else(|| load::whole(&*view, values), Ok)
    };
    match apply_loop.flusher.run(load).await.flatten() {
        Ok(state) => {
            tracing::info!(keys = state.key_count(), took = ?started.elapsed(), "loaded the keys");
            apply_loop.install_keys(state).await;
        }
        Err(error) => {
            let _ = failed.send(error);
            std::future::pending::<()>().await;
        }
    }
    drop(paused);
}

/// Loads the history that a checkpoint has let the member skip, if any. Must be [pausable](core_thread::pausable).
pub(super) async fn history(core: Core, background: Handle) -> io::Result<()> {
    let loaded = core.loaded();
    loaded.until_keys().await;
    if loaded.has(0) {
        return Ok(());
    }
    let settled = async {
        let _ = core.ready().wait_for(|is_ready| *is_ready).await;
        tokio::time::sleep(HISTORY_DELAY).await;
    };
    tokio::select! {
        biased;
        () = loaded.until_required() => {}
        () = settled => {}
    }
    let started = Instant::now();
    let older = read_history(&core, &background).await?;
    restore_history(&core, older).await?;
    loaded.set_history_from(0);
    tracing::info!(took = ?started.elapsed(), "loaded the history");
    Ok(())
}

/// Reads the older history on another thread, which pauses and ends with this task.
async fn read_history(core: &Core, background: &Handle) -> io::Result<OlderHistory> {
    let view = core.store().snapshot();
    let revision = core.stale_state().history_from();
    let ((report, mut batches), mut began) = (mpsc::channel(1), Instant::now());
    let pace = move || {
        let reported = report.blocking_send(began.elapsed());
        began = Instant::now();
        reported.map_err(io::Error::other)
    };
    #[allow(
        clippy::disallowed_methods,
        reason = "a simulated store has no checkpoint"
    )]
    let older = background.spawn_blocking(move || load::history(&*view, revision, pace));
    while let Some(worked) = batches.recv().await {
        core.maintenance().yield_to_sessions(worked).await;
    }
    older.await?
}

/// Adds `older` to the state, one [`SLICE`] at a time.
async fn restore_history(core: &Core, mut older: OlderHistory) -> io::Result<()> {
    loop {
        let (began, mut is_complete) = (Instant::now(), Ok(false));
        {
            let mut state = core_thread::write_state(core.state_lock()).await;
            TimeSlice::lasting(SLICE).run(|| {
                is_complete = state.restore_history(&mut older, KEY_BATCH);
                !matches!(is_complete, Ok(false))
            });
        }
        if is_complete.map_err(load::invalid)? {
            return Ok(());
        }
        // This thread also serves clients. After a mere yield, each handshake and each step of a renewal would wait for a slice.
        tokio::time::sleep(began.elapsed().min(SLICE + core_thread::WRITE_WAIT_MAX)).await;
        turns::after_handshakes().await;
        core.maintenance().yield_to_sessions(SLICE).await;
    }
}
