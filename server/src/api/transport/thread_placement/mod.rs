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

use batond_base::clock;
use batond_base::core_thread::{self, Thread};
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::wake_batch::batched;

/// Consecutive brief calls after which a connection may run on the core thread.
const BRIEF_CALLS: isize = 4;
/// Maximum duration of a single poll on the core thread.
const BRIEF_POLL_MAX: Duration = Duration::from_millis(10);
/// Additional brief calls required after a poll exceeded [`BRIEF_POLL_MAX`].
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
const SCALE_DOWN_COOLDOWN: Duration = Duration::from_secs(1);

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
    active_threads: AtomicUsize,
    started_at: Instant,
    /// Time of the last saturation, in milliseconds since `started_at`.
    saturated_at: AtomicU64,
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
            active_threads: AtomicUsize::new(usize::from(core.is_none())),
            core,
            threads,
            next: AtomicUsize::new(0),
            started_at: Instant::now(),
            saturated_at: AtomicU64::new(0),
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

    /// Returns the runtime of the next RPC thread, round-robin.
    pub fn next(&self) -> &Handle {
        let turn = self.0.next.fetch_add(1, Ordering::Relaxed);
        &self.0.threads[turn % self.0.threads.len()]
    }

    fn at(&self, ThreadId(thread_id): ThreadId) -> &Handle {
        match thread_id.checked_sub(1) {
            Some(thread) => &self.0.threads[thread],
            None => self.0.core.as_ref().expect("CORE requires a core runtime"),
        }
    }

    fn now(&self) -> u64 {
        self.0.started_at.elapsed().as_millis() as u64
    }

    /// Adjusts the number of threads in use, given whether thread `thread_id` is saturated and the process's CPU utilization.
    fn rescale(&self, thread_id: ThreadId, is_saturated: bool, process: u64) {
        let Inner { core, threads, .. } = &*self.0;
        let before = self.0.active_threads.load(Ordering::Relaxed);
        let now = self.now();
        let fewer = (before / 2).max(usize::from(core.is_none()));
        let wanted = if is_saturated {
            self.0.saturated_at.store(now, Ordering::Relaxed);
            match thread_id {
                CORE => before.max(1),
                ThreadId(_) if threads.len() > before.max(1) => {
                    (before.max(1) * 2).min(threads.len())
                }
                ThreadId(_) => return,
            }
        } else if now
            >= self.0.saturated_at.load(Ordering::Relaxed) + SCALE_DOWN_COOLDOWN.as_millis() as u64
            && process < SCALE_DOWN_BELOW * fewer.max(1) as u64
        {
            fewer
        } else {
            return;
        };
        let active_threads = &self.0.active_threads;
        // Losing the race is fine: the winner's sample is as recent.
        let _ =
            active_threads.compare_exchange(before, wanted, Ordering::Relaxed, Ordering::Relaxed);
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
    static POLL_COUNT: Cell<u32> = const { Cell::new(0) };
    static LAST_SAMPLE: Cell<Option<Usage>> = const { Cell::new(None) };
}

/// Counts a poll, and periodically samples this thread's load to rescale.
fn sample_load(runtimes: &Runtimes, thread_id: ThreadId) {
    // Peer connections cannot migrate, and would consume the samples of client connections on the same thread.
    if runtimes.is_one() {
        return;
    }
    POLL_COUNT.set(POLL_COUNT.get() + 1);
    if POLL_COUNT.get() < POLLS_PER_SAMPLE {
        return;
    }
    POLL_COUNT.set(0);
    let since = LAST_SAMPLE.get();
    if since.is_some_and(|since| since.at.elapsed() < WINDOW) {
        return;
    }
    let now = Usage::now(runtimes.at(thread_id));
    LAST_SAMPLE.set(Some(now));
    if let Some(since) = since {
        let window = (now.at - since.at).as_micros();
        let share =
            |now: Duration, since| (now.saturating_sub(since).as_micros() * 1000 / window) as u64;
        let is_saturated = share(now.thread, since.thread) > CPU_SATURATED
            || share(now.busy, since.busy) > BUSY_SATURATED;
        runtimes.rescale(thread_id, is_saturated, share(now.process, since.process));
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
    fn choose_thread(&self, from: Option<ThreadId>, is_brief: bool) -> ThreadId {
        let Inner {
            active_threads,
            core_tasks,
            ..
        } = &*self.runtimes.0;
        let active_threads = active_threads.load(Ordering::Relaxed);
        let is_for_core = active_threads == 0
            && is_brief
            && (from == Some(CORE) || core_tasks.load(Ordering::Relaxed) < CORE_TASKS_MAX)
            && self.brief_calls.load(Ordering::Relaxed) >= BRIEF_CALLS
            && self.long_calls.load(Ordering::Relaxed) == 0;
        match is_for_core {
            true => CORE,
            false => ThreadId(1 + self.number % active_threads.max(1)),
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
        let thread_id = self.choose_thread(None, is_brief);
        if thread_id != CORE {
            // If the core thread is full for its calls, the connection leaves too.
            self.brief_calls
                .fetch_min(BRIEF_CALLS - 1, Ordering::Relaxed);
        }
        let long = (!is_brief).then(|| LongCall::new(self));
        let task = PlacedTask::new(Box::pin(work), self, thread_id, is_connection, long);
        self.runtimes.at(thread_id).spawn(batched(task));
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
    thread_id: ThreadId,
    is_connection: bool,
    long: Option<LongCall>,
}

impl PlacedTask {
    fn new(
        work: Work,
        placement: &Arc<Placement>,
        thread_id: ThreadId,
        is_connection: bool,
        long: Option<LongCall>,
    ) -> Self {
        if thread_id == CORE {
            placement
                .runtimes
                .0
                .core_tasks
                .fetch_add(1, Ordering::Relaxed);
        }
        Self {
            work: Some(work),
            placement: Arc::clone(placement),
            thread_id,
            is_connection,
            long,
        }
    }

    /// Respawns the future on another thread if its placement has changed, and returns whether it did.
    fn try_migrate(&mut self) -> bool {
        let thread_id = self
            .placement
            .choose_thread(Some(self.thread_id), self.long.is_none());
        if thread_id == self.thread_id {
            return false;
        }
        if let Some(work) = self.work.take() {
            core_thread::note_handoff();
            if self.is_connection {
                self.placement.moves.fetch_add(1, Ordering::Relaxed);
            }
            let long = self.long.take();
            let task = Self::new(work, &self.placement, thread_id, self.is_connection, long);
            self.placement.runtimes.at(thread_id).spawn(batched(task));
        }
        true
    }

    /// Runs the next poll on the blocking pool, and then continues on this thread.
    fn offload(&mut self) {
        let Some(work) = self.work.take() else {
            return;
        };
        let (placement, long) = (Arc::clone(&self.placement), self.long.take());
        let (thread_id, is_connection) = (self.thread_id, self.is_connection);
        tokio::spawn(async move {
            if let Some(work) = offload::poll_once(work).await {
                tokio::spawn(batched(Self::new(
                    work,
                    &placement,
                    thread_id,
                    is_connection,
                    long,
                )));
            }
        });
    }
}

impl Drop for PlacedTask {
    fn drop(&mut self) {
        if self.thread_id == CORE {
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
        sample_load(&this.placement.runtimes, this.thread_id);
        if this.try_migrate() {
            return Poll::Ready(());
        }
        let Some(work) = &mut this.work else {
            return Poll::Ready(());
        };
        let is_on_core = this.thread_id == CORE;
        let thread = match is_on_core {
            true => Thread::Core,
            false => Thread::Rpc,
        };
        let begun = is_on_core.then(Instant::now);
        let connection = core_thread::NO_CONNECTION + 1 + this.placement.number;
        let (done, requests) =
            core_thread::visit(thread, connection, || work.as_mut().poll(context));
        if begun.is_some_and(|begun| begun.elapsed() > BRIEF_POLL_MAX) {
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

    fn thread_name() -> String {
        let thread = std::thread::current();
        thread.name().unwrap_or_default().to_owned()
    }

    impl Runtimes {
        fn set_active_threads(&self, threads: usize) {
            self.0.active_threads.store(threads, Ordering::Relaxed);
        }
    }

    /// Starts two RPC threads, with the test's thread as the core thread.
    fn runtimes() -> (Threads, Runtimes) {
        let threads = Threads::start(2).unwrap();
        let runtimes = threads.runtimes().and_core(Handle::current());
        (threads, runtimes)
    }

    #[tokio::test]
    async fn a_connection_keeps_its_socket_across_migrations() {
        let (threads, runtimes) = runtimes();
        let core = thread_name();
        let placement = Placement::new(&runtimes);
        let (client, socket) = UnixStream::pair().unwrap();
        client.set_nonblocking(true).unwrap();
        socket.set_nonblocking(true).unwrap();
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let stream_placement = Arc::clone(&placement);
        placement.serve(async move {
            let mut stream = Socket::Unix(socket).into_stream(stream_placement).unwrap();
            while let Ok(byte) = stream.read_u8().await {
                sender.send(thread_name()).unwrap();
                stream.write_u8(byte).await.unwrap();
            }
        });
        let mut client = tokio::net::UnixStream::from_std(client).unwrap();
        for (active_threads, expected) in [(1, "rpc-0"), (0, &core), (2, "rpc-0"), (0, &core)] {
            // The task migrates at its next wakeup, and may serve a request on its old thread until then.
            let mut thread_id = None;
            while thread_id.as_deref() != Some(expected) {
                // Set on every round: on a loaded machine, a slow poll incurs the penalty and a load sample rescales.
                runtimes.set_active_threads(active_threads);
                placement.brief_calls.store(BRIEF_CALLS, Ordering::Relaxed);
                client.write_u8(active_threads as u8).await.unwrap();
                assert_eq!(client.read_u8().await.unwrap(), active_threads as u8);
                thread_id = receiver.recv().await;
            }
        }
        drop(client);
        assert_eq!(receiver.recv().await, None);
        threads.stop();
    }

    #[tokio::test]
    async fn a_call_that_turns_out_long_moves_off_the_core_thread_with_its_connection() {
        let (threads, runtimes) = runtimes();
        runtimes.set_active_threads(0);
        let core = thread_name();
        let placement = Placement::new(&runtimes);
        (0..BRIEF_CALLS).for_each(|_| placement.expect(true));
        assert_eq!(placement.choose_thread(None, true), CORE);
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        placement.begin(async move {
            sender.send(thread_name()).unwrap();
            core_thread::leave().await;
            sender.send(thread_name()).unwrap();
            let _ = ended.await;
        });
        assert_eq!(receiver.recv().await.unwrap(), core);
        assert_eq!(receiver.recv().await.unwrap(), "rpc-0");
        (0..BRIEF_CALLS).for_each(|_| placement.expect(true));
        assert_ne!(
            placement.choose_thread(None, true),
            CORE,
            "a long call is in progress"
        );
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
            sender.send(thread_name()).unwrap();
            let _ = blocked.recv();
            tokio::task::yield_now().await;
            sender.send(thread_name()).unwrap();
        });
        assert_ne!(receiver.recv().await.unwrap(), "rpc-0");
        core_thread::drain().await;
        drop(unblock);
        assert_eq!(receiver.recv().await.unwrap(), "rpc-0");
        threads.stop();
    }

    #[tokio::test]
    async fn a_pause_delays_only_pausable_work_on_an_rpc_thread() {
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
        let active_threads = |thread_id, is_saturated, process| {
            runtimes.rescale(ThreadId(thread_id), is_saturated, process);
            runtimes.0.active_threads.load(Ordering::Relaxed)
        };
        assert_eq!(active_threads(0, false, 900), 0);
        assert_eq!(active_threads(0, true, 900), 1, "core saturated");
        assert_eq!(active_threads(1, true, 1800), 2);
        assert_eq!(active_threads(2, true, 2800), 4);
        assert_eq!(active_threads(2, true, 5000), 8);
        assert_eq!(active_threads(2, true, 8000), 8, "all threads in use");
        assert_eq!(active_threads(2, false, 1000), 8, "in cooldown");
        tokio::time::advance(SCALE_DOWN_COOLDOWN).await;
        assert_eq!(active_threads(2, false, 1000), 4);
        assert_eq!(active_threads(2, false, 1300), 4);
        assert_eq!(active_threads(2, false, 1000), 2);
        assert_eq!(active_threads(2, false, 500), 1);
        assert_eq!(active_threads(1, false, 500), 0);
        let alone = Runtimes::one(Handle::current());
        alone.rescale(ThreadId(1), true, 900);
        alone.rescale(ThreadId(1), false, 100);
        assert_eq!(alone.0.active_threads.load(Ordering::Relaxed), 1);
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
        assert_ne!(placement.choose_thread(None, true), CORE);
        assert_eq!(
            placement.choose_thread(Some(CORE), true),
            CORE,
            "a task on the core thread stays"
        );
        drop(ends);
        while placement.choose_thread(None, true) != CORE {
            tokio::task::yield_now().await;
        }
        threads.stop();
    }
}
