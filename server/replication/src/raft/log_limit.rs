//! Bounds the Raft log in bytes. `--snapshot-count` and `--snapshot-catchup-entries` bound only its number of entries, which with
//! large entries allows a log many times the size of the quota.
//!
//! The applied entries are divided into spans. At the end of each span the member takes a snapshot and purges the span before it,
//! so the log holds between one and two spans. A span is at least half as large as the state: a
//! member that lags by much more is cheaper to serve with a snapshot.
//!
//! openraft postpones a purge while a replication stream needs the entries, so the stream to such a member is ended.
//!
//! With small entries, the number of entries is too tight a bound instead: a member that has missed a few seconds would get the
//! whole state. Unless the operator has chosen that number, the log therefore [retains](retain) as many bytes as the state has, up
//! to the minimum size of a span.

use batond_storage::wal::WeakLog;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::storage::RaftStateMachine;
use tokio::sync::watch;

use super::types::TypeConfig;

/// Minimum size of a span, unless the quota is small.
const SPAN_BYTES_MIN: u64 = 64 << 20;
/// Minimum size of a span under any quota. A healthy follower may lag by a few large entries.
const SPAN_BYTES_FLOOR: u64 = 4 << 20;
/// Maximum number of entries that are retained by size. A start reads all of them.
pub(super) const CATCHUP_ENTRIES_MAX: u64 = 250_000;

/// A snapshot that was built.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Taken {
    pub index: u64,
    /// Size of the entries that are cheaper to send than this snapshot.
    pub catchup_bytes: u64,
}

/// The input of [`retain`].
#[derive(Clone)]
pub(super) struct Retention {
    /// Number of entries before a snapshot that are always retained.
    pub entries_min: u64,
    pub taken: watch::Receiver<Taken>,
}

/// Purges the entries that a lagging member has no use for after each snapshot, until Raft shuts down. Without `retention`,
/// openraft does that by the number of entries.
pub(super) async fn retain<S: RaftStateMachine<TypeConfig>>(
    raft: &openraft::Raft<TypeConfig, S>,
    log: &WeakLog,
    retention: Option<Retention>,
) {
    let Some(mut retention) = retention else {
        return std::future::pending().await;
    };
    while retention.taken.changed().await.is_ok() {
        let Taken {
            index,
            catchup_bytes,
        } = *retention.taken.borrow_and_update();
        // openraft purges only up to a snapshot that it has registered.
        let wait = raft.wait(None);
        let registered = wait.metrics(
            |m| m.snapshot.is_some_and(|id| id.index >= index),
            "a snapshot",
        );
        let (Ok(_), Some(log)) = (registered.await, log.upgrade()) else {
            return;
        };
        let by_size = log.first_within(catchup_bytes).saturating_sub(1);
        let last = by_size.min(index.saturating_sub(retention.entries_min));
        drop(log);
        if last > 0 {
            let _ = raft.trigger().purge_log(last).await;
        }
    }
}

/// Returns the size of a span.
pub(super) fn span_bytes(bytes_min: u64, state_bytes: u64) -> u64 {
    bytes_min.max(state_bytes / 2)
}

/// Divides the applied entries into spans.
pub(super) struct Spans {
    /// Minimum size of a span.
    pub(super) bytes_min: u64,
    /// Bytes of commands in the current span.
    bytes: u64,
    /// Index of the last entry of the last complete span.
    end: watch::Sender<u64>,
}

impl Spans {
    /// Returns the first span, and a receiver for the index at which each span ends.
    pub(super) fn new(quota_bytes: Option<u64>) -> (Self, watch::Receiver<u64>) {
        let (end, ends) = watch::channel(0);
        let bytes_min =
            (quota_bytes.unwrap_or(u64::MAX) / 2).clamp(SPAN_BYTES_FLOOR, SPAN_BYTES_MIN);
        (
            Self {
                bytes_min,
                bytes: 0,
                end,
            },
            ends,
        )
    }

    /// Records that `bytes` of commands were applied, up to the entry `index`.
    pub(super) fn record(&mut self, bytes: u64, index: u64, state_bytes: impl FnOnce() -> u64) {
        self.bytes += bytes;
        if self.bytes >= self.bytes_min && self.bytes >= span_bytes(self.bytes_min, state_bytes()) {
            self.bytes = 0;
            self.end.send_replace(index);
        }
    }
}

/// Takes a snapshot and purges the log at the end of each span, until Raft shuts down. Sends each purge index to `purges`.
///
/// A start ends a span too, of `span_bytes`. Otherwise each restart would raise the limit.
pub(super) async fn run<S: RaftStateMachine<TypeConfig>>(
    raft: &openraft::Raft<TypeConfig, S>,
    mut ends: watch::Receiver<u64>,
    purges: &watch::Sender<u64>,
    log: &WeakLog,
    span_bytes: u64,
) {
    let Some((first, last)) = log
        .upgrade()
        .map(|it| (it.first_within(span_bytes), it.state().last))
    else {
        return;
    };
    if first > 1 {
        // openraft purges at most up to its snapshot, which is the stored state at a start.
        let _ = raft.trigger().purge_log(first - 1).await;
    }
    let mut previous = last.map(|it| it.index);
    while ends.changed().await.is_ok() {
        let end = *ends.borrow_and_update();
        // The snapshot is older than the previous span if it was postponed.
        let snapshot = raft.data_metrics().borrow_watched().snapshot;
        if let (Some(previous), Some(snapshot)) = (previous.replace(end), snapshot) {
            let index = snapshot.index.min(previous);
            let _ = raft.trigger().purge_log(index).await;
            purges.send_replace(index);
        }
        let _ = raft.trigger().snapshot().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_at_least_as_large_as_the_minimum_and_half_the_state() {
        let (mut spans, ends) = Spans::new(None);
        let mut end_after = |index, state_bytes| {
            spans.record(SPAN_BYTES_MIN / 2, index, || state_bytes);
            *ends.borrow()
        };
        assert_eq!([1, 2].map(|index| end_after(index, 0)), [0, 2]);
        let large = 4 * SPAN_BYTES_MIN;
        assert_eq!(
            [3, 4, 5, 6].map(|index| end_after(index, large)),
            [2, 2, 2, 6]
        );
    }
}
