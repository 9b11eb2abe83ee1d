//! Finishes loading the state while the member runs.
//!
//! Voting and appending need only the Raft log, so a member with peers restores their quorum before it [loads its keys](keys).
//! Until then it applies nothing, does not campaign, and runs no task that reads the state. It serves clients before it has
//! [loaded the older history](history), for which only the requests that read it wait.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_state_machine::OlderHistory;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::apply::apply_loop::ApplyLoop;
use crate::base::core_thread::{self, Paused};
use crate::base::turns;
use crate::core::Core;
use crate::storage::load;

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
    let loaded = core.state().loaded();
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
    let (view, started) = (core.shared.store.snapshot(), Instant::now());
    let revision = core.state().read().history_from();
    #[allow(
        clippy::disallowed_methods,
        reason = "a simulated store has no checkpoint"
    )]
    let older = background.spawn_blocking(move || load::history(&*view, revision));
    let mut older = older.await??;
    loop {
        let began = Instant::now();
        if restore_slice(&core, &mut older).await? {
            break;
        }
        // This thread also serves clients. After a mere yield, each handshake and each step of a renewal would wait for a slice.
        tokio::time::sleep(began.elapsed().min(SLICE + core_thread::WRITE_WAIT_MAX)).await;
        turns::after_handshakes().await;
    }
    loaded.set_history_from(0);
    tracing::info!(took = ?started.elapsed(), "loaded the history");
    Ok(())
}

/// Adds older history to the state for one [`SLICE`]. Returns whether the history is complete.
async fn restore_slice(core: &Core, older: &mut OlderHistory) -> io::Result<bool> {
    let mut state = core_thread::write_state(core.state()).await;
    let end = Instant::now() + SLICE;
    loop {
        let is_complete = state
            .restore_history(older, KEY_BATCH)
            .map_err(load::invalid)?;
        if is_complete || Instant::now() >= end {
            return Ok(is_complete);
        }
    }
}
