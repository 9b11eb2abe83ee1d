//! Removes compacted revisions in the background.
//!
//! A compaction takes effect when its entry is applied: reads below its revision fail from then on. Each member removes the
//! unreadable history later, in a pass over all keys. The [`Compactor`] advances the pass at a fixed pace, which suits an idle
//! member. The apply loop advances it as well, faster than it writes, so that removal cannot fall behind under any load.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_state_machine::{CompactCursor, RowChange, State};
use batond_base::chaos::{Point, reach};
use batond_base::state_lock::StateLock;
use batond_base::telemetry::logging::since_epoch;
use metrics::{Gauge, counter, gauge, histogram};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// Timeout of a best-effort wait for a compaction.
const BEST_EFFORT_TIMEOUT: Duration = Duration::from_secs(3);

/// Number of compacted rows that each written row pays for.
const REMOVALS_PER_ROW: usize = 2;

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

/// The pace at which compacted revisions are removed without any writes.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Number of changes removed per acquisition of the state's lock.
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

/// Queues the deletion of rows from the state store. Called under the state's write lock, which orders the deletions with a
/// replacement of the state.
pub type RemoveRows = Box<dyn Fn(Vec<RowChange>) + Send>;

/// The pass that is removing compacted revisions, if any.
#[derive(Default)]
pub struct Removal(Mutex<Option<Pass>>);

struct Pass {
    /// The pass stops here even if a later compaction is applied meanwhile: reads that began before that one still need the
    /// revisions in between.
    revision: i64,
    cursor: CompactCursor,
    remove_rows: RemoveRows,
}

impl std::fmt::Debug for Removal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Removal").finish_non_exhaustive()
    }
}

impl Removal {
    /// Advances the pass in proportion to the number of rows that a batch of entries has `written`.
    pub fn advance_for(&self, state: &mut State, written: usize) {
        if written > 0 {
            self.advance(state, written * REMOVALS_PER_ROW);
        }
    }

    /// Advances the pass by `removals`. Returns whether it is complete.
    fn advance(&self, state: &mut State, removals: usize) -> bool {
        self.0.lock().as_mut().is_none_or(|pass| {
            pass.advance(state, removals);
            pass.cursor.is_done()
        })
    }
}

impl Pass {
    fn advance(&mut self, state: &mut State, removals: usize) {
        let rows = state.compact_step(&mut self.cursor, removals, self.revision);
        if !rows.is_empty() {
            counter!("etcd_debugging_mvcc_db_compaction_keys_total").increment(rows.len() as u64);
            (self.remove_rows)(rows);
        }
    }
}

/// RAII guard that ends a pass.
struct Passing<'a>(&'a Removal);

impl Drop for Passing<'_> {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

/// Removes compacted revisions in the background.
#[derive(Debug)]
pub struct Compactor {
    pins: Arc<ReadPins>,
    removal: Arc<Removal>,
    pace: Pace,
    removed: watch::Sender<i64>,
}

impl Compactor {
    /// Creates an idle compactor that respects `pins`, and shares its passes through `removal`.
    pub fn new(pace: Pace, pins: Arc<ReadPins>, removal: Arc<Removal>) -> Self {
        Self {
            pins,
            removal,
            pace,
            removed: watch::Sender::new(0),
        }
    }

    /// Subscribes to the revision of the last compaction whose removal is complete.
    pub fn subscribe(&self) -> watch::Receiver<i64> {
        self.removed.subscribe()
    }

    /// Waits until everything a compaction at `revision` made unreadable is removed.
    pub async fn removed(&self, revision: i64) {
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

    /// Removes the history that compactions up to the revision in `wanted` made unreadable, for as long as it is polled. The
    /// first pass finishes any removal that a crash or restart interrupted. Every update of `wanted` starts another pass, even
    /// with the same revision, because a snapshot may have brought removed rows back. `room` is awaited before each batch, for
    /// backpressure, with the duration of the previous batch.
    ///
    /// Before each pass, `prepare` may read the history once more. It returns the way to delete
    /// rows.
    pub async fn run<R: Future<Output = ()>, P: Future<Output = RemoveRows>>(
        &self,
        state: &StateLock,
        mut wanted: watch::Receiver<i64>,
        room: impl Fn(Duration) -> R,
        prepare: impl Fn(i64) -> P,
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
            let remove_rows = prepare(revision).await;
            let started = Instant::now();
            self.run_pass(state, revision, &room, remove_rows).await;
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

    async fn run_pass<R: Future<Output = ()>>(
        &self,
        state: &StateLock,
        revision: i64,
        room: impl Fn(Duration) -> R,
        remove_rows: RemoveRows,
    ) {
        *self.removal.0.lock() = Some(Pass {
            revision,
            cursor: CompactCursor::new(),
            remove_rows,
        });
        let _passing = Passing(&self.removal);
        let (mut is_done, mut worked) = (false, Duration::ZERO);
        while !is_done {
            reach(Point::CompactBatch).await;
            room(worked).await;
            let paused = Instant::now();
            is_done = {
                let mut state = batond_base::core_thread::write_state(state).await;
                self.removal.advance(&mut state, self.pace.batch)
            };
            worked = paused.elapsed();
            histogram!("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds")
                .record(millis(worked));
            tokio::time::sleep(self.pace.rest).await;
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
        let compactor = Compactor::new(Pace::default(), Arc::default(), Arc::default());
        let prepare = |_| {
            let tx = tx.clone();
            let remove_rows: RemoveRows = Box::new(move |rows| tx.send(rows.len()).unwrap());
            std::future::ready(remove_rows)
        };
        let compacting = compactor.run(&state, wanted, |_| async {}, prepare);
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
    fn writes_remove_more_rows_than_they_add_without_the_compactor() {
        const KEYS: usize = 5000;
        let mut state = State::new();
        let put = |key: usize| {
            Op::Put(PutRequest {
                key: format!("{}", key % KEYS).into(),
                ..PutRequest::default()
            })
        };
        let revision = 2 * KEYS as i64 + 1;
        let compact = Op::Compact(CompactionRequest {
            revision,
            physical: false,
        });
        for op in (0..2 * KEYS).map(put).chain([compact]) {
            let command = Command {
                op: Some(op),
                ..Command::default()
            };
            state.apply(1, &command, None).outcome.unwrap();
        }
        let removal = Removal(Mutex::new(Some(Pass {
            revision,
            cursor: CompactCursor::new(),
            remove_rows: Box::new(drop),
        })));
        let mut removed_by = |written| {
            let before = state.changes_size().rows;
            removal.advance_for(&mut state, written);
            (before - state.changes_size().rows) as usize
        };
        assert_eq!(removed_by(0), 0);
        assert_eq!(removed_by(10), 10 * REMOVALS_PER_ROW);
        assert_eq!(removed_by(2000), 2000 * REMOVALS_PER_ROW, "a heavy entry");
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
