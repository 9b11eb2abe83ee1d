//! Background tasks that maintain and inspect the small files of the data directory.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use batond_base::blocking;
use batond_replication::core::Core;
use batond_storage::DataDir;
use tokio::runtime::Handle;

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
