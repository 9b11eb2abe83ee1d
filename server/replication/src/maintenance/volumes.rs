//! Keeps the storage quota in step with the voters and their volumes, which can grow while in use.

use std::time::Duration;

use batond_base::blocking;
use tokio::runtime::Handle;

use crate::core::Core;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Updates the quota and adds ballast for as long as it is polled.
pub(super) async fn run(core: &Core) {
    loop {
        let volumes = core.identity().volumes.clone();
        let measured = blocking::spawn(&Handle::current(), move || {
            volumes.add_ballast();
            volumes.quota_bytes()
        });
        if let Ok(Some(bytes)) = measured.await {
            core.record_volume_quota(core.member_id(), bytes);
        }
        core.update_quota();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
