//! Adaptive placement of connections on threads.
//!
//! A cross-thread handoff needs a wakeup, which costs more than most calls. So connections use as few threads as the load
//! allows: the core thread while they are few and make only brief calls, otherwise one RPC thread, doubling whenever a thread
//! is saturated. A connection migrates together with its calls.

pub(super) mod offload;

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::wake_batch::batched;
use crate::base::clock;
use crate::base::core_thread::{self, Thread};

/// Consecutive brief calls after which a connection may run on the core thread.
const BRIEF_CALLS: isize = 4;
/// Maximum duration of a single poll on the core thread.
const BRIEF_TIME: Duration = Duration::from_millis(10);
/// Additional brief calls required after a poll exceeded [`BRIEF_TIME`].
const PENALTY: isize = 1000;
/// Maximum number of connections and calls on the core thread. All may be runnable at once, which delays Raft.
const CORE_TASKS_MAX: usize = 256;
/// CPU utilization, in thousandths, above which a thread is saturated.
const CPU_SATURATED: u64 = 750;
/// Share of non-idle wall time above which a thread is saturated. Covers threads that other processes starve of CPU.
const BUSY_SATURATED: u64 = 990;
/// Process CPU utilization per remaining thread, in thousandths, below which the thread count is halved.
const SCALE_DOWN_BELOW: u64 = 600;
/// Minimum sampling window for utilization.
const WINDOW: Duration = Duration::from_millis(50);
/// Number of polls between clock reads.
const POLLS_PER_SAMPLE: u32 = 64;
/// Cooldown after a saturation before scaling down.
const SPREAD_TIME: Duration = Duration::from_secs(1);

/// Runtimes that serve connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Runtimes(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The core runtime, if it may serve connections.
    core: Option<Handle>,
    threads: Vec<Handle>,
    next: AtomicUsize,
    /// Number of RPC threads in use. 0 means that eligible connections run on the core thread.
    spread: AtomicUsize,
    began: Instant,
    /// Time of the last saturation, in milliseconds since `began`.
    full_at: AtomicU64,
    /// Connections and calls on the core's thread.
    core_tasks: AtomicUsize,
}

/// A serving thread: 0 is the core thread, and `n` is RPC thread `n - 1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ThreadId(usize);

const CORE: ThreadId = ThreadId(0);

impl Runtimes {
    pub(super) fn new(threads: Vec<Handle>) -> Self {
        Self::with(None, threads)
    }

    fn with(core: Option<Handle>, threads: Vec<Handle>) -> Self {
        Self(Arc::new(Inner {
            spread: AtomicUsize::new(usize::from(core.is_none())),
            core,
            threads,
            next: AtomicUsize::new(0),
            began: Instant::now(),
            full_at: AtomicU64::new(0),
            core_tasks: AtomicUsize::new(0),
        }))
    }

    /// Serves everything on a single runtime.
    pub fn one(handle: Handle) -> Self {
        Self::new(vec![handle])
    }

    fn is_one(&self) -> bool {
        self.0.core.is_none() && self.0.threads.len() == 1
    }

    /// Returns the same RPC threads, plus `core` for brief calls.
    #[must_use]
    pub fn and_core(&self, core: Handle) -> Self {
        Self::with(Some(core), self.0.threads.clone())
    }

    /// Returns the next RPC runtime, round-robin.
    pub fn next(&self) -> &Handle {
        let turn = self.0.next.fetch_add(1, Ordering::Relaxed);
        &self.0.threads[turn % self.0.threads.len()]
    }

    fn at(&self, ThreadId(place): ThreadId) -> &Handle {
        match place.checked_sub(1) {
            Some(thread) => &self.0.threads[thread],
            None => self.0.core.as_ref().expect("nothing is there without it"),
        }
    }

    /// Adjusts the number of threads in use, given whether thread `place` is saturated and the process's CPU utilization.
    fn rescale(&self, place: ThreadId, is_full: bool, process: u64) {
        let Inner { core, threads, .. } = &*self.0;
        let before = self.0.spread.load(Ordering::Relaxed);
        let now = self.0.began.elapsed().as_millis() as u64;
        let fewer = (before / 2).max(usize::from(core.is_none()));
        let wanted = if is_full {
            self.0.full_at.store(now, Ordering::Relaxed);
            match place {
                CORE => before.max(1),
                ThreadId(_) if threads.len() > before.max(1) => {
                    threads.len().min(before.max(1) * 2)
                }
                ThreadId(_) => return,
            }
        } else if now >= self.0.full_at.load(Ordering::Relaxed) + SPREAD_TIME.as_millis() as u64
            && process < SCALE_DOWN_BELOW * fewer.max(1) as u64
        {
            fewer
        } else {
            return;
        };
        let spread = &self.0.spread;
        // Losing the race is fine: the winner's sample is as recent.
        let _ = spread.compare_exchange(before, wanted, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// A sample of cumulative thread and process CPU time.
#[derive(Clone, Copy)]
struct Usage {
    at: Instant,
    thread: Duration,
    process: Duration,
    /// Wall time during which the thread was not idle.
    busy: Duration,
}

impl Usage {
    fn now(runtime: &Handle) -> Self {
        Self {
            at: Instant::now(),
            thread: clock::thread_time(),
            process: clock::process_time(),
            busy: runtime.metrics().worker_total_busy_duration(0),
        }
    }
}

thread_local! {
    static POLLED: Cell<u32> = const { Cell::new(0) };
    static SINCE: Cell<Option<Usage>> = const { Cell::new(None) };
}

/// Counts a poll, and periodically samples this thread's load to rescale.
fn sample_load(runtimes: &Runtimes, place: ThreadId) {
    // Peer connections cannot migrate, and would consume the samples of client connections on the same thread.
    if runtimes.is_one() {
        return;
    }
    POLLED.set(POLLED.get() + 1);
    if POLLED.get() < POLLS_PER_SAMPLE {
        return;
    }
    POLLED.set(0);
    let since = SINCE.get();
    if since.is_some_and(|since| since.at.elapsed() < WINDOW) {
        return;
    }
    let now = Usage::now(runtimes.at(place));
    SINCE.set(Some(now));
    if let Some(since) = since {
        let window = (now.at - since.at).as_micros();
        let share =
            |now: Duration, since| (now.saturating_sub(since).as_micros() * 1000 / window) as u64;
        let is_full = share(now.thread, since.thread) > CPU_SATURATED
            || share(now.busy, since.busy) > BUSY_SATURATED;
        runtimes.rescale(place, is_full, share(now.process, since.process));
    }
}

/// Per-connection state that decides on which thread the connection and its calls run.
#[derive(Debug)]
pub(super) struct Placement {
    runtimes: Runtimes,
    number: usize,
    /// Number of migrations.
    moves: AtomicUsize,
    /// Consecutive brief calls; negative after a call stalled the core thread.
    brief_calls: AtomicIsize,
    /// Long calls in progress.
    long_calls: AtomicUsize,
    /// Whether the next call is brief.
    is_next_brief: AtomicBool,
}

impl Placement {
    pub fn new(runtimes: &Runtimes) -> Arc<Self> {
        Arc::new(Self {
            runtimes: runtimes.clone(),
            number: runtimes.0.next.fetch_add(1, Ordering::Relaxed),
            moves: AtomicUsize::new(0),
            brief_calls: AtomicIsize::new(0),
            long_calls: AtomicUsize::new(0),
            is_next_brief: AtomicBool::new(false),
        })
    }

    pub fn moves(&self) -> usize {
        self.moves.load(Ordering::Relaxed)
    }

    /// Declares whether the call that is about to [begin](Self::begin) is brief.
    pub fn expect(&self, is_brief: bool) {
        self.is_next_brief.store(is_brief, Ordering::Relaxed);
        if is_brief {
            self.brief_calls.fetch_add(1, Ordering::Relaxed);
        } else {
            self.brief_calls.fetch_min(0, Ordering::Relaxed);
        }
    }

    /// Returns the thread for a task that currently runs on `from`.
    fn place(&self, from: Option<ThreadId>, is_brief: bool) -> ThreadId {
        let Inner {
            spread, core_tasks, ..
        } = &*self.runtimes.0;
        let spread = spread.load(Ordering::Relaxed);
        let is_for_core = spread == 0
            && is_brief
            && (from == Some(CORE) || core_tasks.load(Ordering::Relaxed) < CORE_TASKS_MAX)
            && self.brief_calls.load(Ordering::Relaxed) >= BRIEF_CALLS
            && self.long_calls.load(Ordering::Relaxed) == 0;
        match is_for_core {
            true => CORE,
            false => ThreadId(1 + self.number % spread.max(1)),
        }
    }

    /// Spawns the connection's task.
    pub fn serve(self: &Arc<Self>, connection: impl Future<Output = ()> + Send + 'static) {
        self.spawn(connection, true, true);
    }

    /// Spawns the task of one call.
    pub fn begin(self: &Arc<Self>, call: impl Future<Output = ()> + Send + 'static) {
        self.spawn(call, false, self.is_next_brief.load(Ordering::Relaxed));
    }

    fn spawn(
        self: &Arc<Self>,
        work: impl Future<Output = ()> + Send + 'static,
        is_connection: bool,
        is_brief: bool,
    ) {
        let place = self.place(None, is_brief);
        if place != CORE {
            // If the core thread is full for its calls, the connection leaves too.
            self.brief_calls
                .fetch_min(BRIEF_CALLS - 1, Ordering::Relaxed);
        }
        let long = (!is_brief).then(|| LongCall::new(self));
        let task = PlacedTask::new(Box::pin(work), self, place, is_connection, long);
        self.runtimes.at(place).spawn(batched(task));
    }
}

/// RAII guard that counts a long call.
struct LongCall(Arc<Placement>);

impl LongCall {
    fn new(placement: &Arc<Placement>) -> Self {
        placement.long_calls.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(placement))
    }
}

impl Drop for LongCall {
    fn drop(&mut self) {
        self.0.long_calls.fetch_sub(1, Ordering::Relaxed);
    }
}

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The task of a connection or call, which respawns itself when its placement changes.
struct PlacedTask {
    /// `None` after the future has migrated.
    work: Option<Work>,
    placement: Arc<Placement>,
    place: ThreadId,
    is_connection: bool,
    long: Option<LongCall>,
}

impl PlacedTask {
    fn new(
        work: Work,
        placement: &Arc<Placement>,
        place: ThreadId,
        is_connection: bool,
        long: Option<LongCall>,
    ) -> Self {
        if place == CORE {
            placement
                .runtimes
                .0
                .core_tasks
                .fetch_add(1, Ordering::Relaxed);
        }
        Self {
            work: Some(work),
            placement: Arc::clone(placement),
            place,
            is_connection,
            long,
        }
    }

    /// Respawns the future on another thread if its placement has changed, and returns whether it did.
    fn try_migrate(&mut self) -> bool {
        let place = self.placement.place(Some(self.place), self.long.is_none());
        if place == self.place {
            return false;
        }
        if let Some(work) = self.work.take() {
            if self.is_connection {
                self.placement.moves.fetch_add(1, Ordering::Relaxed);
            }
            let long = self.long.take();
            let task = Self::new(work, &self.placement, place, self.is_connection, long);
            self.placement.runtimes.at(place).spawn(batched(task));
        }
        true
    }

    /// Runs the next poll on the blocking pool, and then continues on this thread.
    fn offload(&mut self) {
        let Some(work) = self.work.take() else {
            return;
        };
        let (placement, long) = (Arc::clone(&self.placement), self.long.take());
        let (place, is_connection) = (self.place, self.is_connection);
        tokio::spawn(async move {
            if let Some(work) = offload::poll_once(work).await {
                tokio::spawn(batched(Self::new(
                    work,
                    &placement,
                    place,
                    is_connection,
                    long,
                )));
            }
        });
    }
}

impl Drop for PlacedTask {
    fn drop(&mut self) {
        if self.place == CORE {
            self.placement
                .runtimes
                .0
                .core_tasks
                .fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Future for PlacedTask {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        sample_load(&this.placement.runtimes, this.place);
        if this.try_migrate() {
            return Poll::Ready(());
        }
        let Some(work) = &mut this.work else {
            return Poll::Ready(());
        };
        let is_on_core = this.place == CORE;
        let thread = match is_on_core {
            true => Thread::Core,
            false => Thread::Rpc,
        };
        let begun = is_on_core.then(Instant::now);
        let (done, requests) = core_thread::visit(thread, || work.as_mut().poll(context));
        if begun.is_some_and(|begun| begun.elapsed() > BRIEF_TIME) {
            this.placement
                .brief_calls
                .store(-PENALTY, Ordering::Relaxed);
        }
        if requests.takes_long {
            this.placement.brief_calls.fetch_min(0, Ordering::Relaxed);
            if !this.is_connection && this.long.is_none() {
                this.long = Some(LongCall::new(&this.placement));
            }
            if done.is_pending() && this.try_migrate() {
                return Poll::Ready(());
            }
        }
        if requests.offload && done.is_pending() {
            this.offload();
            return Poll::Ready(());
        }
        done
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::sync::mpsc;

    use super::*;
    use crate::api::transport::Threads;
    use crate::api::transport::listen::Socket;

    fn here() -> String {
        let thread = std::thread::current();
        thread.name().unwrap_or_default().to_owned()
    }

    impl Runtimes {
        fn spread_over(&self, threads: usize) {
            self.0.spread.store(threads, Ordering::Relaxed);
        }
    }

    /// Starts two RPC threads, with the test's thread as the core thread.
    fn runtimes() -> (Threads, Runtimes) {
        let threads = Threads::start(2).unwrap();
        let runtimes = threads.runtimes().and_core(Handle::current());
        (threads, runtimes)
    }

    #[tokio::test]
    async fn a_connection_goes_on_with_its_socket_on_whichever_thread_it_moves_to() {
        let (threads, runtimes) = runtimes();
        let core = here();
        let placement = Placement::new(&runtimes);
        let (client, socket) = UnixStream::pair().unwrap();
        client.set_nonblocking(true).unwrap();
        socket.set_nonblocking(true).unwrap();
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let its = Arc::clone(&placement);
        placement.serve(async move {
            let mut stream = Socket::Unix(socket).into_stream(its).unwrap();
            while let Ok(byte) = stream.read_u8().await {
                sender.send(here()).unwrap();
                stream.write_u8(byte).await.unwrap();
            }
        });
        let mut client = tokio::net::UnixStream::from_std(client).unwrap();
        for (spread, expected) in [(1, "rpc-0"), (0, &core), (2, "rpc-0"), (0, &core)] {
            // The task migrates at its next wakeup, and may serve a request on its old thread until then.
            let mut place = None;
            while place.as_deref() != Some(expected) {
                // Set on every round: on a loaded machine, a slow poll incurs the penalty and a load sample rescales.
                runtimes.spread_over(spread);
                placement.brief_calls.store(BRIEF_CALLS, Ordering::Relaxed);
                client.write_u8(spread as u8).await.unwrap();
                assert_eq!(client.read_u8().await.unwrap(), spread as u8);
                place = receiver.recv().await;
            }
        }
        drop(client);
        assert_eq!(receiver.recv().await, None);
        threads.stop();
    }

    #[tokio::test]
    async fn a_call_that_turns_out_long_moves_off_the_core_thread_with_its_connection() {
        let (threads, runtimes) = runtimes();
        runtimes.spread_over(0);
        let core = here();
        let placement = Placement::new(&runtimes);
        (0..BRIEF_CALLS).for_each(|_| placement.expect(true));
        assert_eq!(placement.place(None, true), CORE);
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        placement.begin(async move {
            sender.send(here()).unwrap();
            core_thread::leave().await;
            sender.send(here()).unwrap();
            let _ = ended.await;
        });
        assert_eq!(receiver.recv().await.unwrap(), core);
        assert_eq!(receiver.recv().await.unwrap(), "rpc-0");
        (0..BRIEF_CALLS).for_each(|_| placement.expect(true));
        assert_ne!(placement.place(None, true), CORE, "it has a long call");
        end.send(()).unwrap();
        assert_eq!(receiver.recv().await, None);
        threads.stop();
    }

    #[tokio::test]
    async fn an_offloaded_call_does_not_block_its_thread_and_returns_to_it() {
        let threads = Threads::start(1).unwrap();
        let placement = Placement::new(threads.runtimes());
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let (unblock, blocked) = std::sync::mpsc::channel::<()>();
        placement.begin(async move {
            core_thread::offload().await;
            sender.send(here()).unwrap();
            let _ = blocked.recv();
            tokio::task::yield_now().await;
            sender.send(here()).unwrap();
        });
        assert_ne!(receiver.recv().await.unwrap(), "rpc-0");
        core_thread::drain().await;
        drop(unblock);
        assert_eq!(receiver.recv().await.unwrap(), "rpc-0");
        threads.stop();
    }

    #[tokio::test]
    async fn a_pause_holds_back_only_patient_work_on_an_rpc_thread() {
        let threads = Threads::start(1).unwrap();
        let runtime = threads.runtimes().next();
        let paused = core_thread::pause_readers().await;
        let reader = runtime.spawn(core_thread::pausable(async {}));
        core_thread::drain().await;
        assert!(!reader.is_finished());
        drop(paused);
        reader.await.unwrap();
        threads.stop();
    }

    #[tokio::test(start_paused = true)]
    async fn the_thread_count_follows_the_load() {
        let threads: Vec<_> = (0..8).map(|_| Handle::current()).collect();
        let runtimes = Runtimes::new(threads).and_core(Handle::current());
        let spread = |place, is_full, process| {
            runtimes.rescale(ThreadId(place), is_full, process);
            runtimes.0.spread.load(Ordering::Relaxed)
        };
        assert_eq!(spread(0, false, 900), 0);
        assert_eq!(spread(0, true, 900), 1, "the core has no time");
        assert_eq!(spread(1, true, 1800), 2);
        assert_eq!(spread(2, true, 2800), 4);
        assert_eq!(spread(2, true, 5000), 8);
        assert_eq!(spread(2, true, 8000), 8, "there are no more");
        assert_eq!(spread(2, false, 1000), 8, "one was full a moment ago");
        tokio::time::advance(SPREAD_TIME).await;
        assert_eq!(spread(2, false, 1000), 4);
        assert_eq!(spread(2, false, 1300), 4);
        assert_eq!(spread(2, false, 1000), 2);
        assert_eq!(spread(2, false, 500), 1);
        assert_eq!(spread(1, false, 500), 0);
        let alone = Runtimes::one(Handle::current());
        alone.rescale(ThreadId(1), true, 900);
        alone.rescale(ThreadId(1), false, 100);
        assert_eq!(alone.0.spread.load(Ordering::Relaxed), 1);
    }

    /// The clock is paused so that neither a slow poll nor a load sample moves the connection off the core thread.
    #[tokio::test(start_paused = true)]
    async fn the_core_thread_runs_a_bounded_number_of_tasks() {
        let (threads, runtimes) = runtimes();
        let placement = Placement::new(&runtimes);
        (0..BRIEF_CALLS).for_each(|_| placement.expect(true));
        let ends: Vec<_> = (0..CORE_TASKS_MAX)
            .map(|_| {
                let (end, ended) = tokio::sync::oneshot::channel::<()>();
                placement.begin(async { drop(ended.await) });
                end
            })
            .collect();
        assert_ne!(placement.place(None, true), CORE);
        assert_eq!(
            placement.place(Some(CORE), true),
            CORE,
            "who is there stays"
        );
        drop(ends);
        while placement.place(None, true) != CORE {
            tokio::task::yield_now().await;
        }
        threads.stop();
    }
}
