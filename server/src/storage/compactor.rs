//! Removes compacted revisions in the background.
//!
//! A compaction takes effect when its entry is applied: reads below its revision fail from then on. Each member removes the
//! unreadable history later and at its own pace, in batches small enough not to stall the apply loop.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_state_machine::{CompactCursor, RowChange};
use metrics::{Gauge, counter, gauge, histogram};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::base::chaos::{Point, reach};
use crate::base::state_lock::StateLock;
use crate::telemetry::logging::since_epoch;

/// Timeout of a best-effort wait for a compaction.
const BEST_EFFORT_TIMEOUT: Duration = Duration::from_secs(3);

/// The revisions that in-flight reads are using. Nothing visible at a pinned revision is removed.
///
/// Take a pin under the state's lock, after checking that the revision is not compacted.
#[derive(Debug)]
pub struct ReadPins {
    pins: Mutex<BTreeMap<i64, usize>>,
    released: Notify,
    /// Number of active pins.
    count: Gauge,
}

impl Default for ReadPins {
    fn default() -> Self {
        Self {
            pins: Mutex::default(),
            released: Notify::new(),
            count: gauge!("etcd_mvcc_db_open_read_transactions"),
        }
    }
}

/// RAII guard that keeps a revision readable.
#[derive(Debug)]
pub struct Pin {
    pins: Arc<ReadPins>,
    revision: i64,
}

impl ReadPins {
    /// Keeps `revision`, and everything later, readable.
    pub fn pin(self: &Arc<Self>, revision: i64) -> Pin {
        *self.pins.lock().entry(revision).or_default() += 1;
        self.count.increment(1.0);
        Pin {
            pins: Arc::clone(self),
            revision,
        }
    }

    /// Returns the lowest pinned revision, or `i64::MAX` if there are no pins.
    pub fn floor(&self) -> i64 {
        let pins = self.pins.lock();
        pins.keys().next().copied().unwrap_or(i64::MAX)
    }

    /// Waits until nothing below `revision` is pinned.
    async fn released_below(&self, revision: i64) {
        loop {
            let released = self.released.notified();
            tokio::pin!(released);
            released.as_mut().enable();
            if self.floor() >= revision {
                return;
            }
            released.await;
        }
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.pins.pins.lock();
        if let Some(count) = pins.get_mut(&self.revision) {
            *count -= 1;
            if *count == 0 {
                pins.remove(&self.revision);
            }
        }
        drop(pins);
        self.pins.count.decrement(1.0);
        self.pins.released.notify_waiters();
    }
}

/// Rate limit for removing compacted revisions.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Number of keys visited, or changes removed, per acquisition of the state's lock.
    pub batch: usize,
    /// Pause between batches.
    pub rest: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            batch: 1000,
            rest: Duration::from_millis(10),
        }
    }
}

/// Removes compacted revisions in the background.
#[derive(Debug)]
pub struct Compactor {
    pins: Arc<ReadPins>,
    pace: Pace,
    removed: watch::Sender<i64>,
    /// The highest compaction revision that a caller has waited for.
    awaited: watch::Sender<i64>,
    is_urgent: AtomicBool,
}

impl Compactor {
    /// Creates an idle compactor that respects `pins`.
    pub fn new(pace: Pace, pins: Arc<ReadPins>) -> Self {
        Self {
            pins,
            pace,
            removed: watch::Sender::new(0),
            awaited: watch::Sender::new(0),
            is_urgent: AtomicBool::new(false),
        }
    }

    /// Shortens the pause between batches while the quota or memory is running out.
    pub fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.store(is_urgent, Ordering::Relaxed);
    }

    /// Subscribes to the revision of the last compaction whose removal is complete.
    pub fn subscribe(&self) -> watch::Receiver<i64> {
        self.removed.subscribe()
    }

    /// Waits until everything a compaction at `revision` made unreadable is removed.
    pub async fn removed(&self, revision: i64) {
        self.awaited
            .send_if_modified(|last| std::mem::replace(last, revision.max(*last)) < revision);
        let mut removed = self.subscribe();
        // The sender lives in `self`, so waiting cannot fail.
        let _ = removed.wait_for(|done| *done >= revision).await;
    }

    /// Best-effort version of [`removed`](Self::removed): gives up after a few seconds, and does not wait at all if a read pins
    /// an older revision.
    pub async fn try_wait_removed(&self, revision: i64) {
        if self.pins.floor() < revision {
            return;
        }
        let _ = tokio::time::timeout(BEST_EFFORT_TIMEOUT, self.removed(revision)).await;
    }

    /// Sleeps for `time`, or until a caller waits for an unfinished compaction. Returns whether a caller is waiting.
    pub async fn rest(&self, time: Duration) -> bool {
        let done = *self.removed.borrow();
        let mut awaited = self.awaited.subscribe();
        let is_awaited = awaited.wait_for(|revision| *revision > done);
        tokio::time::timeout(time, is_awaited).await.is_ok()
    }

    /// Removes the history that compactions up to the revision in `wanted` made unreadable, for as long as it is polled. The
    /// first pass finishes any removal that a crash or restart interrupted. Every update of `wanted` starts another pass, even
    /// with the same revision, because a snapshot may have brought removed rows back. `remove_rows` queues row deletions for the
    /// state store. It is called under the state's lock, which orders the deletions with a replacement of the state. `room` is
    /// awaited before each batch, for backpressure.
    ///
    /// Before each pass, `rewrite_store` may rewrite the store with only the surviving rows. Its result is passed to
    /// `remove_rows`.
    pub async fn run<R: Future<Output = ()>, W: Future<Output = Option<u64>>>(
        &self,
        state: &StateLock,
        mut wanted: watch::Receiver<i64>,
        room: impl Fn() -> R,
        remove_rows: impl Fn(Vec<RowChange>, Option<u64>),
        rewrite_store: impl Fn(i64) -> W,
    ) {
        wanted.mark_changed();
        while wanted.changed().await.is_ok() {
            let revision = {
                let compacted = state.read().compact_revision();
                compacted.max(*wanted.borrow_and_update())
            };
            if revision <= 0 {
                continue;
            }
            gauge!("etcd_debugging_mvcc_compact_revision").set(revision as f64);
            self.pins.released_below(revision).await;
            // A snapshot may have brought back what was removed.
            self.removed.send_if_modified(|done| {
                *done = (*done).min(revision - 1);
                false
            });
            let rewritten = rewrite_store(revision).await;
            let started = Instant::now();
            let mut cursor = CompactCursor::new();
            while !cursor.is_done() {
                reach(Point::CompactBatch).await;
                room().await;
                let paused = Instant::now();
                {
                    let mut state = crate::base::core_thread::write_state(state).await;
                    // Stop at `revision` even if a later compaction was applied meanwhile: reads that began before that one still
                    // need the revisions in between.
                    let rows = state.compact_step(&mut cursor, self.pace.batch, revision);
                    counter!("etcd_debugging_mvcc_db_compaction_keys_total")
                        .increment(rows.len() as u64);
                    if !rows.is_empty() {
                        remove_rows(rows, rewritten);
                    }
                }
                histogram!("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds")
                    .record(millis(paused.elapsed()));
                let speedup = if self.is_urgent.load(Ordering::Relaxed) {
                    10
                } else {
                    1
                };
                tokio::time::sleep(self.pace.rest / speedup).await;
            }
            histogram!("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds")
                .record(millis(started.elapsed()));
            gauge!("etcd_debugging_mvcc_db_compaction_last")
                .set(since_epoch().as_secs_f64().trunc());
            tracing::info!(
                revision,
                took_ms = started.elapsed().as_millis() as u64,
                "finished scheduled compaction"
            );
            self.removed.send_replace(revision);
        }
    }
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::{CompactionRequest, PutRequest};
    use baton_proto::log::Command;
    use baton_proto::log::command::Op;
    use baton_state_machine::State;
    use tokio::sync::mpsc;

    use super::*;

    /// Returns a state compacted at revision 3, which makes one change unreadable.
    fn compacted() -> State {
        let mut state = State::new();
        let put = || Op::Put(PutRequest::default());
        let compact = Op::Compact(CompactionRequest {
            revision: 3,
            physical: false,
        });
        for op in [put(), put(), compact] {
            let command = Command {
                op: Some(op),
                ..Command::default()
            };
            let applied = state.apply(1, &command, None);
            applied.outcome.expect("the command is valid");
        }
        state
    }

    #[tokio::test(start_paused = true)]
    async fn compacted_rows_restored_by_a_snapshot_are_removed_again() {
        let state = StateLock::new(compacted());
        let (compact, wanted) = watch::channel(0);
        let (tx, mut removed) = mpsc::unbounded_channel();
        let compactor = Compactor::new(Pace::default(), Arc::default());
        let compacting = compactor.run(
            &state,
            wanted,
            || async {},
            |rows, _| {
                let _ = tx.send(rows.len());
            },
            |_| async { None },
        );
        let replaced = async {
            let first = removed.recv().await;
            compactor.removed(3).await;
            *state.write() = compacted();
            compact.send_replace(3);
            let again = tokio::time::timeout(Duration::from_secs(60), removed.recv()).await;
            (first, again.expect("the row is removed again"))
        };
        tokio::select! {
            found = replaced => assert_eq!(found, (Some(1), Some(1))),
            () = compacting => panic!("the compactor exited early"),
        }
    }

    #[test]
    fn the_floor_is_the_lowest_pinned_revision() {
        let pins = Arc::new(ReadPins::default());
        assert_eq!(pins.floor(), i64::MAX);
        let first = pins.pin(5);
        let second = pins.pin(5);
        let third = pins.pin(9);
        drop(first);
        assert_eq!(pins.floor(), 5, "pinned twice");
        drop(second);
        assert_eq!(pins.floor(), 9);
        drop(third);
        assert_eq!(pins.floor(), i64::MAX);
    }
}
