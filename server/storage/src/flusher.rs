//! Write-behind of applied rows to the state store.
//!
//! One task performs all writes, so batches land in apply order. Responses never wait for it. Purging the WAL does: the WAL is purged
//! only up to a snapshot, which the flusher takes after a sync. For backpressure, proposals wait once [`QUEUE_BYTES_MAX`] are
//! unwritten, and the apply loop at [`BACKLOG_BYTES_MAX`].
//!
//! The flusher also runs [other long work](Flusher::run) that would block heartbeats on the core thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_state_machine::RowChange;
use batond_base::chaos::{Point, point};
use batond_base::memory;
use bytes::Bytes;
use futures_util::FutureExt;
use tokio::sync::{Notify, mpsc, oneshot};

use crate::{Replacement, Snapshot, StateStore};

/// Bytes of unwritten rows at which proposals begin to wait.
pub const QUEUE_BYTES_MAX: u64 = 64 << 20;
/// Bytes of unwritten rows at which the apply loop waits. Only a member whose store is slower than the leader's reaches this
/// limit, because the proposals that feed it are throttled by another member's queue.
pub const BACKLOG_BYTES_MAX: u64 = 2 * QUEUE_BYTES_MAX;
/// Number of unsynced bytes that triggers a sync.
const SYNC_BYTES: u64 = 32 << 20;
/// Idle time after which unsynced writes are synced.
const SYNC_INTERVAL: Duration = Duration::from_secs(5);
/// Target number of rows per state store batch.
const BATCH_ROWS: usize = 4096;
/// Target bytes per state store batch. The store copies a batch before it writes any of it.
const BATCH_BYTES: u64 = 4 << 20;
/// How long rows are coalesced. A batch of one row costs nearly as much as a batch of a hundred.
const COALESCE_TIME: Duration = Duration::from_millis(20);
/// Number of queued bytes that ends coalescing early. Any job other than a write ends it too.
const COALESCE_BYTES: u64 = 1 << 20;

/// A snapshot of the store, and its generation: the number of times that the state had been replaced.
type View = (Arc<dyn Snapshot>, u64);

enum Job {
    Write {
        rows: Vec<RowChange>,
        revision: Option<i64>,
        generation: u64,
        bytes: u64,
    },
    Snapshot(oneshot::Sender<View>),
    Replace {
        content: Replacement,
        done: oneshot::Sender<io::Result<()>>,
    },
    Run(Box<dyn FnOnce() + Send>),
    Settle(oneshot::Sender<io::Result<()>>),
}

/// Handle for queueing work on the flusher. Cheap to clone.
#[derive(Clone)]
pub struct Flusher {
    jobs: mpsc::UnboundedSender<Job>,
    queued: Arc<Queued>,
}

#[derive(Default)]
struct Queued {
    bytes: AtomicU64,
    /// Number of batches written so far.
    batches: AtomicU64,
    /// Number of rows that entries have queued so far.
    rows: AtomicU64,
    drained: Notify,
    /// Signals the flusher to stop coalescing and write now.
    urgent: Notify,
}

/// Callbacks from the flusher to the rest of the server.
pub struct Hooks {
    /// Called when everything up to the given revision is readable from the store.
    pub written: Box<dyn Fn(i64) + Send>,
    /// Called when the store has failed, so the state on disk no longer matches the state in memory.
    pub failed: Box<dyn Fn(io::Error) + Send>,
}

#[cfg(test)]
impl Hooks {
    /// Returns hooks for tests, which panic if the store fails.
    pub fn none() -> Self {
        Self {
            written: Box::new(|_| {}),
            failed: Box::new(|error| panic!("{error}")),
        }
    }
}

/// Wraps `work` for another thread, and returns a receiver for its result. The receiver fails if that thread exits first.
pub fn with_result<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> (Box<dyn FnOnce() + Send>, oneshot::Receiver<T>) {
    let (done, result) = oneshot::channel();
    let work = move || {
        let _ = done.send(work());
    };
    (Box::new(work), result)
}

impl Flusher {
    /// Creates the handle and the worker. Run [`Work::run`] on a dedicated thread, or as a task in simulation.
    pub fn new(store: Arc<dyn StateStore>, hooks: Hooks) -> (Self, Work) {
        let (jobs, queue) = mpsc::unbounded_channel();
        let queued = Arc::new(Queued::default());
        let work = Work {
            store,
            hooks,
            queue,
            queued: queued.clone(),
            unsynced: 0,
            generation: 0,
            revision: None,
            is_settled: false,
        };
        (Self { jobs, queued }, work)
    }

    /// Queues rows. `revision` is the state's revision after them, or `None` for deletions by compaction. `generation` is the
    /// number of times that the state had been replaced when they changed. Call it under the state's write lock, so that rows are
    /// queued in the order of their changes.
    pub fn write(&self, rows: Vec<RowChange>, revision: Option<i64>, generation: u64) {
        let bytes = rows
            .iter()
            .map(|r| (r.key.len() + r.value.as_ref().map_or(0, Bytes::len) + 32) as u64)
            .sum();
        if revision.is_some() {
            self.queued
                .rows
                .fetch_add(rows.len() as u64, Ordering::Relaxed);
        }
        let before = self.queued.bytes.fetch_add(bytes, Ordering::Relaxed);
        let _ = self.jobs.send(Job::Write {
            rows,
            revision,
            generation,
            bytes,
        });
        if before + bytes > COALESCE_BYTES {
            self.queued.urgent.notify_one();
        }
    }

    /// Returns the number of rows that entries have written since this member started.
    pub fn rows_written(&self) -> u64 {
        self.queued.rows.load(Ordering::Relaxed)
    }

    fn send(&self, job: Job) {
        let _ = self.jobs.send(job);
        self.queued.urgent.notify_one();
    }

    /// Waits while more than `bytes_max` are unwritten, or less under a small memory limit.
    pub async fn room(&self, bytes_max: u64) {
        let bytes_max = memory::scaled(bytes_max);
        while self.queued.bytes.load(Ordering::Relaxed) > bytes_max {
            let drained = self.queued.drained.notified();
            if self.queued.bytes.load(Ordering::Relaxed) <= bytes_max {
                return;
            }
            drained.await;
        }
    }

    /// Returns the number of batches written, and the number that a caller of [`room`](Self::room) waits for at least.
    pub fn progress(&self, bytes_max: u64) -> (u64, u64) {
        let written = self.queued.batches.load(Ordering::Relaxed);
        let is_full = self.queued.bytes.load(Ordering::Relaxed) > memory::scaled(bytes_max);
        (written, written + u64::from(is_full))
    }

    /// Returns a durable view that includes everything queued so far.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn snapshot(&self) -> io::Result<Arc<dyn Snapshot>> {
        Ok(self.view().await?.0)
    }

    /// Like [`snapshot`](Self::snapshot), but also returns the view's generation. The request is queued by the call, not by the
    /// first poll.
    ///
    /// # Errors
    /// If the store fails.
    pub fn view(&self) -> impl Future<Output = io::Result<(Arc<dyn Snapshot>, u64)>> + use<> {
        let (tx, rx) = oneshot::channel();
        self.send(Job::Snapshot(tx));
        rx.map(|view| view.map_err(|_| stopped()))
    }

    /// Replaces the content of the store durably.
    ///
    /// # Errors
    /// If the store fails; it then holds all of the old content.
    pub async fn replace(&self, content: Replacement) -> io::Result<()> {
        let (done, rx) = oneshot::channel();
        self.send(Job::Replace { content, done });
        rx.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Runs `work` on the flusher's thread, so that it does not block the caller's.
    ///
    /// # Errors
    /// If the flusher stopped.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let (work, result) = with_result(work);
        self.send(Job::Run(work));
        result.await.map_err(|_| stopped())
    }

    /// [Prepares the store for shutdown](StateStore::settle). Rows queued later are discarded; the WAL still has their entries.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn settle(&self) -> io::Result<()> {
        let (done, rx) = oneshot::channel();
        self.send(Job::Settle(done));
        rx.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Drops `value` on the flusher's thread, so that an expensive drop does not block the caller's.
    pub fn discard(&self, value: impl Send + 'static) {
        self.send(Job::Run(Box::new(move || drop(value))));
    }
}

fn stopped() -> io::Error {
    io::Error::other("the state flusher stopped")
}

/// The worker that executes the jobs queued through a [`Flusher`].
pub struct Work {
    store: Arc<dyn StateStore>,
    hooks: Hooks,
    queue: mpsc::UnboundedReceiver<Job>,
    queued: Arc<Queued>,
    unsynced: u64,
    /// Number of times that the store's content was replaced.
    generation: u64,
    /// The revision of the last rows that entries have queued in this generation.
    revision: Option<i64>,
    /// The store is prepared for shutdown, and no writes may follow.
    is_settled: bool,
}

impl Work {
    /// Runs until every [`Flusher`] is dropped or the store fails.
    pub async fn run(mut self) {
        if let Err(error) = self.flush_all().await {
            (self.hooks.failed)(error);
        }
    }

    async fn flush_all(&mut self) -> io::Result<()> {
        let mut jobs = Vec::new();
        loop {
            let received = if self.unsynced > 0 {
                let more = self.queue.recv_many(&mut jobs, 256);
                match tokio::time::timeout(SYNC_INTERVAL, more).await {
                    Ok(n) => n,
                    Err(_) => {
                        self.sync()?;
                        continue;
                    }
                }
            } else {
                self.queue.recv_many(&mut jobs, 256).await
            };
            if received == 0 {
                return self.sync();
            }
            self.coalesce(&mut jobs).await;
            self.run_jobs(&mut jobs)?;
            if self.unsynced >= SYNC_BYTES {
                self.sync()?;
            }
        }
    }

    /// Waits briefly for more writes to coalesce with `jobs`, unless a caller is waiting for one of the jobs.
    async fn coalesce(&mut self, jobs: &mut Vec<Job>) {
        if jobs.iter().all(|job| matches!(job, Job::Write { .. })) {
            let urgent = self.queued.urgent.notified();
            let _ = tokio::time::timeout(COALESCE_TIME, urgent).await;
            while jobs.len() < BATCH_ROWS
                && let Ok(job) = self.queue.try_recv()
            {
                jobs.push(job);
            }
        }
    }

    fn run_jobs(&mut self, jobs: &mut Vec<Job>) -> io::Result<()> {
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        let mut batch_revision = None;
        for job in jobs.drain(..) {
            match job {
                Job::Write {
                    rows,
                    revision,
                    generation,
                    bytes,
                } => {
                    if self.is_settled {
                        continue;
                    }
                    self.assert_in_order(revision, generation);
                    // Skip stale rows: while a new state is being installed, compaction may still delete rows of the old one.
                    if generation == self.generation {
                        batch.extend(rows);
                    }
                    batch_bytes += bytes;
                    batch_revision = revision.or(batch_revision);
                    if batch.len() < BATCH_ROWS && batch_bytes < BATCH_BYTES {
                        continue;
                    }
                    self.write(&mut batch, &mut batch_bytes, &mut batch_revision)?;
                }
                Job::Snapshot(tx) => {
                    self.write(&mut batch, &mut batch_bytes, &mut batch_revision)?;
                    self.sync()?;
                    assert!(
                        batch.is_empty() && self.unsynced == 0,
                        "a snapshot must be durable, because the WAL is purged up to it"
                    );
                    let _ = tx.send((self.store.snapshot(), self.generation));
                }
                Job::Replace { content, done } => {
                    self.write(&mut batch, &mut batch_bytes, &mut batch_revision)?;
                    content.install()?;
                    self.unsynced = 0;
                    self.generation += 1;
                    self.revision = None;
                    let _ = done.send(Ok(()));
                }
                Job::Run(work) => work(),
                Job::Settle(done) => {
                    self.write(&mut batch, &mut batch_bytes, &mut batch_revision)?;
                    self.is_settled = true;
                    let _ = done.send(self.store.settle());
                }
            }
        }
        self.write(&mut batch, &mut batch_bytes, &mut batch_revision)
    }

    /// Checks that the rows of entries arrive in apply order, and are never dropped as stale.
    fn assert_in_order(&mut self, revision: Option<i64>, generation: u64) {
        let Some(revision) = revision else { return };
        assert_eq!(
            generation, self.generation,
            "the rows of revision {revision} must belong to the store's generation"
        );
        let previous = self.revision.replace(revision);
        assert!(
            previous <= self.revision,
            "rows must be flushed in apply order: revision {revision} follows {previous:?}"
        );
    }

    fn write(
        &mut self,
        batch: &mut Vec<RowChange>,
        bytes: &mut u64,
        revision: &mut Option<i64>,
    ) -> io::Result<()> {
        if *bytes == 0 {
            return Ok(());
        }
        point(Point::FlushBeforeWrite);
        self.store.write(std::mem::take(batch))?;
        point(Point::FlushAfterWrite);
        self.unsynced += *bytes;
        self.queued.bytes.fetch_sub(*bytes, Ordering::Relaxed);
        self.queued.batches.fetch_add(1, Ordering::Relaxed);
        // Each waiter has its own threshold.
        self.queued.drained.notify_waiters();
        *bytes = 0;
        if let Some(revision) = revision.take() {
            (self.hooks.written)(revision);
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.unsynced > 0 {
            point(Point::FlushBeforeSync);
            self.store.sync()?;
            point(Point::FlushAfterSync);
            self.unsynced = 0;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use baton_state_machine::Table;
    use futures_util::future::FutureExt;

    use super::*;
    use crate::{MemStore, one_page};

    #[tokio::test(start_paused = true)]
    async fn a_writer_that_waits_below_the_queue_limit_is_woken() {
        let (flusher, work) = Flusher::new(Arc::new(MemStore::new()), Hooks::none());
        flusher.write(vec![put("k")], None, 0);
        tokio::select! {
            biased;
            room = tokio::time::timeout(SYNC_INTERVAL, flusher.room(0)) => room.expect("a wake-up"),
            () = work.run() => panic!("the flusher exited early"),
        }
        assert_eq!(flusher.queued.bytes.load(Ordering::Relaxed), 0);
    }

    /// Otherwise one table could persist an entry's rows while the other table's rows are lost with the truncated journal.
    #[tokio::test]
    async fn writes_after_settling_are_discarded() {
        let store = MemStore::new();
        let (flusher, work) = Flusher::new(Arc::new(store.clone()), Hooks::none());
        flusher.write(vec![put("before")], None, 0);
        let mut settled = pin!(flusher.settle());
        assert!(
            settled.as_mut().now_or_never().is_none(),
            "the job is only queued"
        );
        flusher.write(vec![put("after")], None, 0);
        let ended = async {
            settled.await.unwrap();
            flusher.snapshot().await.unwrap();
        };
        tokio::select! {
            () = ended => {}
            () = work.run() => panic!("the flusher exited early"),
        }
        assert!(store.get(Table::Rev, b"before").unwrap().is_some());
        assert!(store.get(Table::Rev, b"after").unwrap().is_none());
    }

    #[tokio::test]
    #[should_panic(expected = "rows must be flushed in apply order")]
    async fn rows_out_of_apply_order_are_detected() {
        let (flusher, work) = Flusher::new(Arc::new(MemStore::new()), Hooks::none());
        flusher.write(vec![put("newer")], Some(3), 0);
        flusher.write(vec![put("older")], Some(2), 0);
        drop(flusher);
        work.run().await;
    }

    fn put(key: &'static str) -> RowChange {
        RowChange {
            table: Table::Rev,
            key: key.into(),
            value: Some(Bytes::new()),
        }
    }

    #[tokio::test]
    async fn deletions_from_an_old_generation_are_ignored() {
        let store = MemStore::new();
        let (flusher, work) = Flusher::new(Arc::new(store.clone()), Hooks::none());
        let tombstone = Bytes::from_static(b"tombstone");
        let rows = vec![(Table::Rev, tombstone.clone(), Bytes::new())];
        let content = Arc::new(store.clone()).receive(one_page(rows)).await;
        let mut replaced = pin!(flusher.replace(content.unwrap()));
        assert!(
            replaced.as_mut().now_or_never().is_none(),
            "the job is only queued"
        );
        let removed = RowChange {
            table: Table::Rev,
            key: tombstone.clone(),
            value: None,
        };
        flusher.write(vec![removed.clone()], None, 0);
        let find = async {
            replaced.await.unwrap();
            flusher.snapshot().await.unwrap();
            let kept = store.get(Table::Rev, &tombstone).unwrap();
            flusher.write(vec![removed], None, 1);
            flusher.snapshot().await.unwrap();
            (kept, store.get(Table::Rev, &tombstone).unwrap())
        };
        let found = tokio::select! {
            found = find => found,
            () = work.run() => panic!("the flusher exited early"),
        };
        assert_eq!(found, (Some(Bytes::new()), None));
        assert_eq!(flusher.queued.bytes.load(Ordering::Relaxed), 0);
    }
}
