//! Returns the space of removed rows to the file system.

use std::io;
use std::sync::Arc;

use metrics::{gauge, histogram};
use tokio::time::Instant;

use super::Core;

impl Core {
    /// Defragments the state store. The work continues if the caller is cancelled.
    ///
    /// # Errors
    /// The disk has no room for a copy of the remaining rows, or the state store fails.
    pub async fn reclaim(&self) -> io::Result<()> {
        let one = Arc::clone(&self.shared.rewriting).lock_owned().await;
        let core = self.clone();
        let reclaimed = tokio::spawn(async move {
            let (started, inflight) = (Instant::now(), gauge!("etcd_disk_defrag_inflight"));
            inflight.increment(1.0);
            let result = core.reclaim_in_steps().await;
            inflight.decrement(1.0);
            histogram!("etcd_disk_backend_defrag_duration_seconds").record(started.elapsed());
            drop(one);
            result
        });
        reclaimed.await?
    }

    async fn reclaim_in_steps(&self) -> io::Result<()> {
        // Rows are removed asynchronously, after the response, so wait for the flusher.
        self.shared.flusher.snapshot().await?;
        loop {
            let started = Instant::now();
            if Arc::clone(&self.shared.store).reclaim_step().await? {
                return Ok(());
            }
            self.yield_to_sessions(started.elapsed()).await;
        }
    }
}
