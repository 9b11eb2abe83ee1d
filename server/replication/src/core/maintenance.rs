//! [`Maintenance`], the operations on the state store as a whole.

use std::io;
use std::sync::Arc;

use baton_state_machine::{RowChange, Size};
use batond_storage::Snapshot;
use batond_storage::apply::apply_loop::state_view;
use batond_storage::compaction_hashes::CompactionHashes;
use batond_storage::compactor::{Compactor, Pace};
use batond_storage::state_hash::StateHashes;
use metrics::{gauge, histogram};
use tokio::sync::watch;
use tokio::time::Instant;

use super::{Core, Shared};

/// This member's stored state: its size, hashes, backups, compaction and defragmentation.
#[derive(Clone, Copy)]
pub struct Maintenance<'a> {
    pub(super) core: &'a Core,
}

impl<'a> Maintenance<'a> {
    /// Defragments the state store. The work continues if the caller is cancelled.
    ///
    /// # Errors
    /// The disk has no room for a copy of the remaining rows, or the state store fails.
    pub async fn reclaim(self) -> io::Result<()> {
        let one = Arc::clone(&self.core.shared.rewriting).lock_owned().await;
        let core = self.core.clone();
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

    /// Returns the state hashes of the most recent entries.
    pub fn state_hashes(self) -> &'a StateHashes {
        &self.core.shared.hashes
    }

    /// Watches the revision below which history may be physically removed.
    pub(crate) fn compacted(self) -> watch::Receiver<i64> {
        self.core.shared.compacted.clone()
    }

    /// Returns the hashes from before the last compactions.
    pub fn compaction_hashes(self) -> &'a CompactionHashes {
        &self.core.shared.compaction_hashes
    }

    /// Returns a consistent snapshot of the applied state, and the size of the key history in it.
    ///
    /// # Errors
    /// If the state store fails.
    pub async fn state_view(self) -> std::io::Result<(Arc<dyn Snapshot>, Size)> {
        state_view(
            self.core.state_lock(),
            self.core.history(),
            &self.core.shared.flusher,
        )
        .await
    }

    /// Queues the removal of rows that compaction made unreachable. Call it under the state's write lock.
    pub fn remove_rows(self, rows: Vec<RowChange>) {
        let generation = self.core.shared.history.ring().generation();
        self.core.shared.flusher.write(rows, None, generation);
    }

    /// Returns the size of the state store on disk.
    pub fn disk_bytes(self) -> u64 {
        self.core.shared.store.disk_bytes()
    }

    /// Returns the free disk space available to the state store.
    ///
    /// # Errors
    /// The file system query failed.
    pub fn free_disk_bytes(self) -> io::Result<u64> {
        self.core.shared.store.free_disk_bytes()
    }

    /// Creates an idle compactor of this member's history.
    pub fn compactor(self, pace: Pace) -> Compactor {
        let Shared { pins, removal, .. } = &*self.core.shared;
        Compactor::new(pace, Arc::clone(pins), Arc::clone(removal))
    }
}

impl Core {
    async fn reclaim_in_steps(&self) -> io::Result<()> {
        // Rows are removed asynchronously, after the response, so wait for the flusher.
        self.shared.flusher.snapshot().await?;
        loop {
            let started = Instant::now();
            if Arc::clone(&self.shared.store).reclaim_step().await? {
                return Ok(());
            }
            self.maintenance()
                .yield_to_sessions(started.elapsed())
                .await;
        }
    }
}
