//! Background tasks that maintain and inspect the small files of the data directory.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use batond_base::blocking;
use batond_replication::core::Core;
use batond_storage::DataDir;
use batond_storage::autopilot_files::Marker;
use tokio::runtime::Handle;
use tokio::sync::Notify;

const SALVAGE_POLL_INTERVAL: Duration = Duration::from_secs(2);
const TIME_SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// Saves the member list whenever it changes.
pub(super) async fn save_members(data_dir: Arc<DataDir>, core: Core) {
    let mut members = core.membership().peer_urls();
    loop {
        let now = members.borrow_and_update().clone();
        let data_dir = Arc::clone(&data_dir);
        let written =
            blocking::spawn(&Handle::current(), move || data_dir.save_members(&now)).await;
        if let Ok(Err(error)) = written {
            tracing::warn!(%error, "cannot save the list of members");
        }
        if members.changed().await.is_err() {
            return;
        }
    }
}

/// Saves the IDs of the members that do not vote, so that a copy of the data need not wait for them.
pub(super) async fn save_non_voters(file: Marker, core: Core) {
    let (mut members, voters) = (core.membership().peer_urls(), Notify::new());
    let save = async {
        let mut saved = file.read().unwrap_or_default();
        loop {
            let lines = core.non_voters().into_iter().map(|id| format!("{id:x}\n"));
            let now = String::from_iter(lines);
            if now != saved {
                saved.clone_from(&now);
                let file = file.clone();
                // An outdated list could omit a voter from a later check, unlike a missing one.
                let write = move || file.write(&now).or_else(|_| file.clear());
                if let Ok(Err(error)) = blocking::spawn(&Handle::current(), write).await {
                    tracing::warn!(%error, "cannot save the list of non-voting members");
                }
            }
            tokio::select! {
                biased;
                Ok(()) = members.changed() => {}
                () = voters.notified() => {}
            }
        }
    };
    tokio::select! {
        biased;
        () = core.on_voters_change(|| voters.notify_one()) => {}
        () = save => {}
    }
}

/// Reports the saved diverged states until an operator removes them.
pub(super) async fn count_saved_states(dir: PathBuf, core: Core) {
    loop {
        let dir = dir.clone();
        let count = move || batond_storage::salvage::saved_states(&dir).map_or(0, Iterator::count);
        if let Ok(count) = blocking::spawn(&Handle::current(), count).await {
            core.health().set_saved_states(count);
        }
        tokio::time::sleep(SALVAGE_POLL_INTERVAL).await;
    }
}

/// Loads the last cluster time that a majority supported, and returns the task that keeps saving it. The file is only a hint, so
/// it is not synced, and errors are ignored.
pub(super) fn persist_cluster_time(path: PathBuf, core: Core) -> impl Future<Output = ()> {
    let saved = fs::read_to_string(&path)
        .ok()
        .and_then(|text| text.parse().ok());
    core.clock().set_lower_bound(saved.unwrap_or(0));
    async move {
        let _ = core.ready().wait_for(|is_ready| *is_ready).await;
        loop {
            if core.clock().is_of_majority() {
                let (path, time) = (path.clone(), core.clock().now_ms().to_string());
                let _ = blocking::spawn(&Handle::current(), move || fs::write(path, time)).await;
            }
            tokio::time::sleep(TIME_SAVE_INTERVAL).await;
        }
    }
}
