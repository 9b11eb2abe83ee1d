//! Keeps the core thread and the RPC threads responsive: heartbeats and lease renewals wait for whatever blocks them.
//!
//! - A brief call may run on the core thread, and [leaves](leave) it when it finds more work.
//! - A call [offloads](offload) synchronous work that grows with the data.
//! - A heavy entry holds the state's lock for seconds. Every task that reads the state must therefore be [`pausable`]: it is then
//!   not polled while the state is [locked for long](pause_readers), instead of blocking its thread. Renewals are not pausable,
//!   and never read the state. Debug builds [enforce](state_lock) this.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use baton_state_machine::State;
use parking_lot::RwLockWriteGuard;
use pin_project_lite::pin_project;
use prost::Message;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{mpsc, watch};

use super::idle;
use super::state_lock::{self, StateLock};

/// Longer messages count as long work.
pub const BRIEF_BYTES: u64 = 64 << 10;
/// Visiting more keys of a lease counts as long work.
const BRIEF_KEYS: usize = 64;
/// Larger messages are encoded off the RPC threads.
pub const OFFLOAD_BYTES: usize = 1 << 20;
/// Maximum time that a writer queues for the state's lock without pausing the readers, which block behind it.
pub const WRITE_WAIT_MAX: Duration = Duration::from_millis(5);
/// Maximum number of [turns](idle::wait) for which [`drain`] waits for busy threads.
const DRAIN_TURNS_MAX: usize = 32;
/// Maximum number of rounds of [`drain`]. A stream of new connections causes a handoff in every round.
const DRAIN_ROUNDS_MAX: usize = 8;

/// Number of [handoffs](note_handoff) in this process.
static HANDOFFS: AtomicUsize = AtomicUsize::new(0);

/// The [`connection`] of work that belongs to none.
pub const NO_CONNECTION: usize = 0;

/// Where a call is being polled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Thread {
    /// The core thread.
    Core,
    /// An RPC thread.
    Rpc,
}

/// Requests that a call made while it was polled.
#[derive(Clone, Copy, Debug, Default)]
pub struct Requests {
    /// The call must continue off the core thread.
    pub takes_long: bool,
    /// The call's next poll must run on a thread that serves no connections.
    pub offload: bool,
}

/// The poll in progress on this thread.
#[derive(Clone, Copy, Default)]
struct Visit {
    /// `None` for a task that cannot move.
    thread: Option<Thread>,
    connection: usize,
    requests: Requests,
}

thread_local! {
    static VISIT: Cell<Visit> = Cell::default();
    /// On the core thread, the runtimes of the RPC threads.
    static RPC_THREADS: RefCell<Vec<Handle>> = const { RefCell::new(Vec::new()) };
    static LOCKED: RefCell<Locked> = const {
        RefCell::new(Locked {
            times: 0,
            waiting: Vec::new(),
        })
    };
}

/// Marks the rest of the call as long work, which moves the call off the core thread.
pub async fn leave() {
    poll_fn(|context| poll_leave(context)).await;
}

/// Runs the rest of the call, up to its next suspension, on a thread that serves no connections.
pub async fn offload() {
    poll_fn(|context| poll_offload(context)).await;
}

/// Calls [`leave`] or [`offload`] if `response` is large, because encoding it will take long.
pub async fn leave_if_large(response: &impl Message) {
    match response.encoded_len() {
        bytes if bytes > OFFLOAD_BYTES => offload().await,
        bytes if bytes as u64 > BRIEF_BYTES => leave().await,
        _ => {}
    }
}

/// Calls [`leave`] if a lease has many keys. Use it before visiting each of them.
pub async fn leave_if_many_keys(state: &StateLock, lease: i64) {
    let keys = state
        .read()
        .lease(lease)
        .map_or(0, |lease| lease.keys.len());
    leave_to_visit(keys).await;
}

/// [`leave`]s if visiting this many keys is not brief.
pub async fn leave_to_visit(keys: usize) {
    if keys > BRIEF_KEYS {
        leave().await;
    }
}

/// Poll version of [`leave`]. The calling `poll` function must propagate `Pending`.
pub fn poll_leave(context: &Context<'_>) -> Poll<()> {
    let mut visit = VISIT.get();
    visit.requests.takes_long = true;
    VISIT.set(visit);
    suspend_if(visit.thread == Some(Thread::Core), context)
}

/// Poll version of [`offload`]. The calling `poll` function must propagate `Pending`.
pub fn poll_offload(context: &Context<'_>) -> Poll<()> {
    ready!(poll_leave(context));
    let mut visit = VISIT.get();
    visit.requests.offload = true;
    VISIT.set(visit);
    suspend_if(visit.thread.is_some(), context)
}

fn suspend_if(must_move: bool, context: &Context<'_>) -> Poll<()> {
    if !must_move {
        return Poll::Ready(());
    }
    // An enclosing combinator may poll only the futures that have woken it.
    context.waker().wake_by_ref();
    Poll::Pending
}

/// Returns the number of the connection whose call is being polled.
pub fn connection() -> usize {
    VISIT.get().connection
}

/// Polls a call of `connection` on `thread`, and returns where the call asked to continue.
pub fn visit<T>(thread: Thread, connection: usize, poll: impl FnOnce() -> T) -> (T, Requests) {
    VISIT.set(Visit {
        thread: Some(thread),
        connection,
        requests: Requests::default(),
    });
    let polled = poll();
    (polled, VISIT.take().requests)
}

/// Builds the runtime of the core thread or of an RPC thread.
pub fn runtime() -> io::Result<Runtime> {
    let runtime = Builder::new_current_thread()
        .enable_all()
        .on_thread_park(idle::on_park)
        .build()?;
    // The first task, on whichever thread drives the runtime.
    runtime.spawn(async {
        state_lock::forbid_blocking();
        idle::enable();
    });
    Ok(runtime)
}

/// Declares the RPC threads that belong to the calling thread, which is the core thread.
pub fn set_rpc_threads(runtimes: Vec<Handle>) {
    RPC_THREADS.set(runtimes);
}

/// Returns the number of RPC threads that belong to the calling thread.
pub fn rpc_thread_count() -> usize {
    RPC_THREADS.with_borrow(Vec::len)
}

/// Records that a socket was registered with a runtime, or that a task moved to another thread. Either can give work to a thread
/// that [`drain`] has already seen idle.
pub fn note_handoff() {
    HANDOFFS.fetch_add(1, Ordering::Relaxed);
}

/// Waits for the core thread, which calls this, and for every RPC thread to process the requests that have arrived.
///
/// On return, every request that was in a socket or a listen queue at the call has run until it finished or had to wait for
/// something other than these threads: its client (a TLS handshake, flow control), Raft, a timer, the blocking pool or the end
/// of a [pause](pause_readers). A renewal moves its deadline before it waits for any of these, unless its auth token is not
/// replicated yet or its stream has too many renewals in flight.
///
/// In each round, every thread polls its sockets and runs [until it is idle](idle). The wait ends after two consecutive rounds
/// without a [handoff](note_handoff): in the first, connections read their sockets, and in the second, calls run that a
/// connection woke on another thread. Idle threads pass a round without waiting for a timer.
///
/// Load cannot prolong the wait beyond [`DRAIN_ROUNDS_MAX`] rounds and [`DRAIN_TURNS_MAX`] turns in all, which take about 0.2 s
/// unless turns are slow. The guarantee does not hold if either limit is reached. A blocked thread takes no turns, so the
/// caller needs a timeout.
pub async fn drain() {
    let (mut turns, mut calm_rounds) = (DRAIN_TURNS_MAX, 0);
    for _ in 0..DRAIN_ROUNDS_MAX {
        let handoffs = HANDOFFS.load(Ordering::Relaxed);
        let wait = |runtime: &Handle| runtime.spawn(idle::wait(turns));
        let waits: Vec<_> = RPC_THREADS.with_borrow(|all| all.iter().map(wait).collect());
        turns = idle::wait(turns).await;
        for wait in waits {
            // Fails only if the thread has stopped.
            turns = turns.min(wait.await.unwrap_or(turns));
        }
        calm_rounds = match HANDOFFS.load(Ordering::Relaxed) == handoffs {
            true => calm_rounds + 1,
            false => 0,
        };
        if calm_rounds == 2 || turns == 0 {
            return;
        }
    }
}

/// Write-locks the state without making readers block behind a long reader.
pub async fn write_state(state: &StateLock) -> RwLockWriteGuard<'_, State> {
    loop {
        if let Some(state) = state.try_write_for(WRITE_WAIT_MAX) {
            return state;
        }
        tokio::time::sleep(WRITE_WAIT_MAX).await;
    }
}

/// Keeps [pausable] work paused on all threads until it is dropped.
#[derive(Debug)]
pub struct Paused {
    _here: PauseGuard,
    _elsewhere: watch::Sender<()>,
}

/// Pauses [pausable] work on the core thread, which calls this, and on every RPC thread. Once it returns, no such work is in the
/// middle of a poll, so another thread can hold the state's lock for any time without blocking these threads.
pub async fn pause_readers() -> Paused {
    let here = pause_this_thread();
    let (elsewhere, resumed) = watch::channel(());
    let (pausing, mut paused) = mpsc::channel::<()>(1);
    RPC_THREADS.with_borrow(|runtimes| {
        for runtime in runtimes {
            let (pausing, mut resumed) = (pausing.clone(), resumed.clone());
            runtime.spawn(async move {
                // Work that the previous pause held up runs first, or a stream of heavy entries would starve it.
                tokio::task::yield_now().await;
                // The runtime has a single thread, so this is dropped where it was made.
                let _locked = pause_this_thread();
                drop(pausing);
                let _ = resumed.changed().await;
            });
        }
    });
    drop(pausing);
    paused.recv().await;
    Paused {
        _here: here,
        _elsewhere: elsewhere,
    }
}

/// This thread's number of active pauses, and the tasks that wait for them to end.
struct Locked {
    times: usize,
    waiting: Vec<Waker>,
}

/// Keeps [pausable] work on this thread paused until it is dropped.
#[derive(Debug)]
pub struct PauseGuard(());

/// Pauses [pausable] work on this thread, while another thread holds the state's lock.
pub fn pause_this_thread() -> PauseGuard {
    LOCKED.with_borrow_mut(|locked| locked.times += 1);
    PauseGuard(())
}

impl Drop for PauseGuard {
    fn drop(&mut self) {
        let waiting = LOCKED.with_borrow_mut(|locked| {
            // A runtime that shuts down may drop its tasks on another thread.
            locked.times = locked.times.saturating_sub(1);
            match locked.times {
                0 => std::mem::take(&mut locked.waiting),
                _ => Vec::new(),
            }
        });
        waiting.into_iter().for_each(Waker::wake);
    }
}

pin_project! {
    /// The future that [`pausable`] returns.
    pub struct Pausable<F> {
        #[pin]
        work: F,
    }
}

/// Wraps `work` so that it is not polled while readers are paused.
pub fn pausable<F: Future>(work: F) -> Pausable<F> {
    Pausable { work }
}

impl<F: Future> Future for Pausable<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        poll_pausable(context, |context| self.project().work.poll(context))
    }
}

/// Poll version of [`pausable`].
pub fn poll_pausable<T>(
    context: &mut Context<'_>,
    poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
) -> Poll<T> {
    ready!(poll_resumed(context));
    state_lock::allow_blocking(|| poll(context))
}

/// Returns `Ready` unless readers of the state are paused. Otherwise wakes the task when the pause ends.
fn poll_resumed(context: &Context<'_>) -> Poll<()> {
    LOCKED.with_borrow_mut(|locked| {
        if locked.times == 0 {
            return Poll::Ready(());
        }
        locked.waiting.push(context.waker().clone());
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    /// Runs `work` as a task of a serving thread.
    fn serve<T: Send + 'static>(
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, tokio::task::JoinError> {
        let runtime = runtime().unwrap();
        runtime.block_on(runtime.spawn(work))
    }

    async fn read_state() {
        drop(StateLock::new(State::new()).read());
    }

    #[test]
    fn a_serving_thread_may_read_the_state_inside_pausable() {
        let nested = pausable(async {
            pausable(read_state()).await;
            read_state().await;
        });
        serve(nested).unwrap();
    }

    #[test]
    #[cfg(debug_assertions)]
    fn a_serving_thread_panics_if_it_reads_the_state_outside_pausable() {
        let read = serve(async {
            pausable(async {}).await;
            read_state().await;
        });
        assert!(read.unwrap_err().is_panic());
    }

    #[test]
    fn drain_waits_for_a_request_that_takes_many_turns() {
        let is_processed = serve(async {
            let (client, socket) = tokio::net::UnixStream::pair().unwrap();
            let request = tokio::spawn(async move {
                socket.readable().await.unwrap();
                for _ in 0..10 * DRAIN_TURNS_MAX {
                    tokio::task::yield_now().await;
                }
            });
            client.writable().await.unwrap();
            client.try_write(b"renew").unwrap();
            drain().await;
            request.is_finished()
        });
        assert!(is_processed.unwrap());
    }

    #[test]
    fn drain_ends_on_a_thread_that_is_never_idle() {
        let drained = serve(async {
            tokio::spawn(async {
                loop {
                    tokio::task::yield_now().await;
                }
            });
            drain().await;
        });
        drained.unwrap();
    }

    #[test]
    fn an_idle_thread_does_not_use_up_its_turns() {
        assert_ne!(serve(idle::wait(DRAIN_TURNS_MAX)).unwrap(), 0);
    }

    #[tokio::test]
    async fn pausable_work_resumes_when_the_last_guard_is_dropped() {
        let locked = [pause_this_thread(), pause_this_thread()];
        let work = tokio::spawn(pausable(async { 1 }));
        tokio::task::yield_now().await;
        let [first, second] = locked;
        drop(first);
        tokio::task::yield_now().await;
        assert!(!work.is_finished());
        drop(second);
        assert_eq!(work.await.unwrap(), 1);
        assert_eq!(pausable(async { 2 }).now_or_never(), Some(2));
    }
}
