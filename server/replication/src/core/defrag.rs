//! Returns the space of removed rows to the file system, without filling the disk on the way.

use std::io;
use std::sync::Arc;

use super::Core;
use crate::storage::LiveRows;

/// Free space that a merge must leave for concurrent writes.
const MERGE_RESERVE_BYTES: u64 = 64 << 20;

impl Core {
    /// Defragments the state store. The work continues if the caller is cancelled.
    ///
    /// # Errors
    /// The disk has no room for a copy of the remaining rows, or the state store fails.
    pub async fn reclaim(&self) -> io::Result<()> {
        let one = Arc::clone(&self.shared.rewriting).lock_owned().await;
        let core = self.clone();
        let reclaimed = tokio::spawn(async move {
            let result = core.merge_or_copy().await;
            drop(one);
            result
        });
        reclaimed.await?
    }

    /// A merge in place always finishes, whatever the write rate, but it cannot be stopped, and a failed one keeps its output until
    /// the next start. It therefore runs only if its largest possible output fits. A copy stops before the disk is full and leaves
    /// nothing behind.
    async fn merge_or_copy(&self) -> io::Result<()> {
        // Rows are removed asynchronously, after the response, so wait for the flusher.
        let (_, generation) = self.shared.flusher.view().await?;
        let needed = self.disk_bytes() + MERGE_RESERVE_BYTES;
        if self.free_disk_bytes().unwrap_or(u64::MAX) >= needed {
            return Arc::clone(&self.shared.store).reclaim().await;
        }
        self.retain_rows(LiveRows::all(), generation).await
    }

    /// Acquires the exclusive right to rewrite the state store. Returns `None` if a rewrite is in progress.
    pub fn rewriting(&self) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        self.shared.rewriting.try_lock().ok()
    }

    /// Rewrites the state store with only the `needed` rows, unless the state was replaced since `generation`. The caller must
    /// hold the [`rewriting`](Self::rewriting) lock.
    ///
    /// # Errors
    /// The rewrite failed. The store then keeps all its rows.
    pub async fn retain_rows(&self, needed: LiveRows, generation: u64) -> io::Result<()> {
        let flusher = &self.shared.flusher;
        let Some(view) = flusher.begin_copy(generation).await? else {
            return Ok(());
        };
        let copy = Arc::clone(&self.shared.store).copy(view, needed).await;
        flusher.end_copy(copy).await
    }
}
