//! Admission of writes by priority and weight.

use std::time::Duration;

use baton_proto::etcdserverpb::TxnRequest;
use baton_proto::etcdserverpb::request_op::Request;
use baton_proto::log::command::Op;
use baton_proto::log::{Caller, Command};
use baton_recipes_core::priority::{Priority, SMALL_BYTES};
use futures_util::FutureExt;
use tokio::time::{Instant, timeout};

use super::{
    BACKLOG_ENTRIES, ENTRY_BYTES, MEMORY_DIVISOR, Overload, Pool, RESPONSE_BYTES,
    TIGHT_BYTES_PER_MS, TIGHT_WINDOW_BYTES, VISIT_BYTES, WRITE_WINDOW_BYTES, WriteTicket, flow_of,
};
use crate::base::fair_semaphore::{Permit, Shed};
use crate::base::memory;
use crate::core::{Core, ProposeError};
use crate::storage::flusher::QUEUE_BYTES_MAX;

/// Bytes of unwritten rows at which bulk writes wait, so that they rarely reach the limit at which all proposals do.
pub(crate) const BULK_FLUSH_BYTES: u64 = QUEUE_BYTES_MAX / 4 * 3;

impl WriteTicket {
    /// Releases the ticket of a write that has committed.
    pub fn committed(self, core: &Core) {
        if let Some(admitted) = self.admitted {
            let term = core.shared.leadership.borrow().term;
            core.shared.overload.record_commit(term, admitted.elapsed());
        }
    }
}

impl Overload {
    fn record_commit(&self, term: u64, latency: Duration) {
        let mut fastest = self.fastest_commit.lock();
        // Another leader may be further away.
        if fastest.is_none_or(|(in_term, lowest)| in_term != term || latency < lowest) {
            *fastest = Some((term, latency));
        }
    }

    fn tight_window(&self) -> u64 {
        let latency = self.fastest_commit.lock().unwrap_or_default().1;
        let bytes = latency.as_millis() as u64 * TIGHT_BYTES_PER_MS;
        bytes.clamp(TIGHT_WINDOW_BYTES, WRITE_WINDOW_BYTES)
    }
}

impl Core {
    /// Sheds a write if applying lags too far behind for its priority.
    ///
    /// # Errors
    /// Too many committed entries are waiting to be applied.
    pub fn check_backlog(&self, priority: Priority) -> Result<(), ProposeError> {
        let backlog = || {
            let status = self.raft_status();
            status.committed.saturating_sub(status.applied)
        };
        if backlog_max(priority).is_some_and(|max| backlog() > max) {
            return Err(self
                .shared
                .overload
                .shed("apply backlog", priority, "")
                .into());
        }
        Ok(())
    }

    /// Prepares the admission of a write that visits ranges. Returns the weight of the keys that it visits besides those it names,
    /// in bytes. If its response may be large, also waits for half of the response budget, because the size of the response is
    /// unknown until the write is applied.
    ///
    /// # Errors
    /// The write was shed.
    pub async fn admit_ranges(
        &self,
        caller: &Caller,
        op: Op,
    ) -> Result<(u64, Option<Permit>), ProposeError> {
        /// Counting takes time too, and this many already fill the tight window.
        const KEYS_MAX: usize = 4096;
        let returns_pairs = match &op {
            Op::DeleteRange(delete) => delete.prev_kv,
            Op::Txn(txn) => returns_whole_range(txn),
            _ => false,
        };
        let command = Command {
            op: Some(op),
            ..Command::default()
        };
        let visited = self.state().read().keys_visited(&command, KEYS_MAX);
        let weight = visited as u64 * VISIT_BYTES;
        if !returns_pairs || visited < KEYS_MAX {
            return Ok((weight, None));
        }
        let overload = &self.shared.overload;
        let half = memory::share(MEMORY_DIVISOR, RESPONSE_BYTES) / 2;
        let room = overload.queue(&overload.responses, flow_of(caller), half);
        Ok((weight, Some(room.await?)))
    }

    /// Waits until a write that weighs `bytes` may be proposed.
    ///
    /// # Errors
    /// The write was shed.
    pub async fn admit_write(
        &self,
        caller: &Caller,
        priority: Priority,
        bytes: u64,
    ) -> Result<WriteTicket, ProposeError> {
        self.check_backlog(priority)?;
        let overload = &self.shared.overload;
        let is_tight = priority == Priority::Bulk && overload.lock_traffic.is_recent();
        let pool = match priority {
            Priority::Renewal | Priority::Release => {
                return Ok(WriteTicket {
                    _permit: None,
                    admitted: None,
                });
            }
            Priority::Acquire => &overload.acquisitions,
            Priority::Bulk => &overload.bulk_writes,
        };
        pool.semaphore.resize(match is_tight {
            true => overload.tight_window(),
            false => WRITE_WINDOW_BYTES,
        });
        let weight = bytes.max(ENTRY_BYTES);
        let has_room = self.flusher_room(priority).now_or_never().is_some();
        let permit = match has_room.then(|| pool.semaphore.try_acquire(weight)) {
            Some(Some(permit)) => permit,
            // Boxed, so that a write that is admitted at once reserves no space for it.
            _ => Box::pin(self.queue_write(pool, caller, weight)).await?,
        };
        Ok(WriteTicket {
            _permit: Some(permit),
            // Acquisitions are small. The latency of large writes alone would overestimate the round trip.
            admitted: (is_tight || priority == Priority::Acquire).then(Instant::now),
        })
    }

    async fn queue_write(&self, pool: &Pool, caller: &Caller, weight: u64) -> Result<Permit, Shed> {
        let overload = &self.shared.overload;
        let permit = overload
            .queue_for_seat(pool, flow_of(caller), weight)
            .await?;
        let room = self.flusher_room(pool.priority);
        match timeout(self.identity().request_timeout, room).await {
            Ok(()) => Ok(permit),
            Err(_) => Err(overload.shed("state store", pool.priority, &caller.user)),
        }
    }

    /// Applies backpressure to a forwarded entry of `bytes`. The leader does not decode the entry, so it takes a large one for
    /// bulk work, which must leave room for releases while the store is slow.
    pub async fn forward_backpressure(&self, bytes: usize) {
        if bytes > 2 * SMALL_BYTES {
            self.flusher_room(Priority::Bulk).await;
        }
        self.propose_backpressure().await;
    }

    async fn flusher_room(&self, priority: Priority) {
        if priority == Priority::Bulk {
            self.shared.flusher.room(BULK_FLUSH_BYTES).await;
        }
    }
}

impl From<Shed> for ProposeError {
    fn from(Shed: Shed) -> Self {
        Self::TooManyRequests
    }
}

/// Returns the number of unapplied entries beyond which a write is shed. Releases reduce the load, so they have no limit.
fn backlog_max(priority: Priority) -> Option<u64> {
    match priority {
        Priority::Renewal | Priority::Release => None,
        Priority::Acquire => Some(2 * BACKLOG_ENTRIES),
        Priority::Bulk => Some(BACKLOG_ENTRIES),
    }
}

/// Whether a transaction returns all pairs of a range.
fn returns_whole_range(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.any(|op| match &op.request {
        Some(Request::RequestRange(range)) => {
            !range.range_end.is_empty() && !range.count_only && range.limit == 0
        }
        Some(Request::RequestDeleteRange(delete)) => !delete.range_end.is_empty() && delete.prev_kv,
        Some(Request::RequestTxn(nested)) => returns_whole_range(nested),
        Some(Request::RequestPut(_)) | None => false,
    })
}

/// Whether a transaction compares, reads or deletes a range of keys.
pub fn has_ranges(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    txn.compare.iter().any(|c| !c.range_end.is_empty())
        || ops.any(|op| match &op.request {
            Some(Request::RequestRange(range)) => !range.range_end.is_empty(),
            Some(Request::RequestDeleteRange(delete)) => !delete.range_end.is_empty(),
            Some(Request::RequestTxn(nested)) => has_ranges(nested),
            Some(Request::RequestPut(_)) | None => false,
        })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_tight_window_follows_the_fastest_commit_of_the_term() {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        let window_after = |term, millis| {
            overload.record_commit(term, Duration::from_millis(millis));
            overload.tight_window()
        };
        assert_eq!(window_after(1, 0), TIGHT_WINDOW_BYTES);
        assert_eq!(window_after(1, 50), TIGHT_WINDOW_BYTES, "slow under load");
        assert_eq!(window_after(2, 50), 50 * TIGHT_BYTES_PER_MS);
    }
}
