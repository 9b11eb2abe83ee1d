//! Which thread serves a connection.
//!
//! What goes from one thread to another has to wake it, and that takes longer than most calls do. So connections are on as few
//! threads as have the time: on the core's own while they make nothing but brief calls and there are few of them, else on one
//! that only serves connections, and on twice as many whenever one of these is full. They move there with their calls.

pub(super) mod offload;

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::Instant;

use super::wake_batch::roused;
use crate::base::clock;
use crate::base::core_thread::{self, Thread};

/// Brief calls in a row that a connection makes before it is served on the core's thread.
const BRIEF_CALLS: isize = 4;
/// How long a call may be at work there without a pause,
const BRIEF_TIME: Duration = Duration::from_millis(10);
/// or else its connection has to make this many more.
const PENALTY: isize = 1000;
/// Connections and calls that are there at most. They may all have something to do at once, and then consensus waits for them.
const GUESTS_MAX: usize = 256;
/// How busy a thread is at which others take over half of its connections, in thousandths.
const FULL: u64 = 750;
/// The same where other processes take the processors away from it: it had no moment's rest.
const RESTLESS: u64 = 990;
/// How busy the whole process may be for each of half as many threads, so that these are enough.
const ENOUGH: u64 = 600;
/// How busy a thread is counts over this time, at least.
const WINDOW: Duration = Duration::from_millis(50);
/// How often tasks are polled before anybody looks at the clock.
const POLLS: u32 = 64;
/// Connections stay spread for so long after a thread was full.
const SPREAD_TIME: Duration = Duration::from_secs(1);

/// Runtimes that serve connections. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Runtimes(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The core's, if connections may be served there.
    core: Option<Handle>,
    threads: Vec<Handle>,
    next: AtomicUsize,
    /// How many threads connections are on. 0 is the core's alone.
    spread: AtomicUsize,
    began: Instant,
    /// When a thread was last full, in milliseconds since `began`.
    full_at: AtomicU64,
    /// Connections and calls on the core's thread.
    guests: AtomicUsize,
}

/// Where something is served: on the core's thread, or that with the number before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place(usize);

const CORE: Place = Place(0);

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
            guests: AtomicUsize::new(0),
        }))
    }

    /// Just this one.
    pub fn one(handle: Handle) -> Self {
        Self::new(vec![handle])
    }

    fn is_one(&self) -> bool {
        self.0.core.is_none() && self.0.threads.len() == 1
    }

    /// The same threads, and that of `core` for brief calls.
    #[must_use]
    pub fn and_core(&self, core: Handle) -> Self {
        Self::with(Some(core), self.0.threads.clone())
    }

    /// The one whose turn it is.
    pub fn next(&self) -> &Handle {
        let turn = self.0.next.fetch_add(1, Ordering::Relaxed);
        &self.0.threads[turn % self.0.threads.len()]
    }

    fn at(&self, Place(place): Place) -> &Handle {
        match place.checked_sub(1) {
            Some(thread) => &self.0.threads[thread],
            None => self.0.core.as_ref().expect("nothing is there without it"),
        }
    }

    /// Spreads connections over more threads or fewer, by whether the thread of `place` is full, and how busy the whole
    /// process is.
    fn adapt(&self, place: Place, is_full: bool, process: u64) {
        let Inner { core, threads, .. } = &*self.0;
        let before = self.0.spread.load(Ordering::Relaxed);
        let now = self.0.began.elapsed().as_millis() as u64;
        let fewer = (before / 2).max(usize::from(core.is_none()));
        let wanted = if is_full {
            self.0.full_at.store(now, Ordering::Relaxed);
            match place {
                CORE => before.max(1),
                Place(_) if threads.len() > before.max(1) => threads.len().min(before.max(1) * 2),
                Place(_) => return,
            }
        } else if now >= self.0.full_at.load(Ordering::Relaxed) + SPREAD_TIME.as_millis() as u64
            && process < ENOUGH * fewer.max(1) as u64
        {
            fewer
        } else {
            return;
        };
        let spread = &self.0.spread;
        // If another thread was faster, it knows as much.
        let _ = spread.compare_exchange(before, wanted, Ordering::Relaxed, Ordering::Relaxed);
    }
}

/// What a thread and the whole process have done up to a moment.
#[derive(Clone, Copy)]
struct Usage {
    at: Instant,
    thread: Duration,
    process: Duration,
    /// How long the thread had something to do.
    restless: Duration,
}

impl Usage {
    fn now(runtime: &Handle) -> Self {
        Self {
            at: Instant::now(),
            thread: clock::thread_time(),
            process: clock::process_time(),
            restless: runtime.metrics().worker_total_busy_duration(0),
        }
    }
}

thread_local! {
    static POLLED: Cell<u32> = const { Cell::new(0) };
    static SINCE: Cell<Option<Usage>> = const { Cell::new(None) };
}

/// Notes that a task was polled here.
fn count(runtimes: &Runtimes, place: Place) {
    // Connections of members have no other place. They would take the samples from those of clients on the same thread.
    if runtimes.is_one() {
        return;
    }
    POLLED.set(POLLED.get() + 1);
    if POLLED.get() < POLLS {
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
        let is_full = share(now.thread, since.thread) > FULL
            || share(now.restless, since.restless) > RESTLESS;
        runtimes.adapt(place, is_full, share(now.process, since.process));
    }
}

/// A connection's claim to be served.
#[derive(Debug)]
pub(super) struct Seat {
    runtimes: Runtimes,
    number: usize,
    /// How often the connection has moved.
    moves: AtomicUsize,
    /// Brief calls since the last other one; below 0 after one that held up the core's thread.
    brief_calls: AtomicIsize,
    /// Other calls that are in progress.
    long_calls: AtomicUsize,
    /// Whether the call that comes next is brief.
    is_next_brief: AtomicBool,
}

impl Seat {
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

    /// Says of a call that is about to [begin](Self::begin) whether it is brief.
    pub fn expect(&self, is_brief: bool) {
        self.is_next_brief.store(is_brief, Ordering::Relaxed);
        if is_brief {
            self.brief_calls.fetch_add(1, Ordering::Relaxed);
        } else {
            self.brief_calls.fetch_min(0, Ordering::Relaxed);
        }
    }

    /// Where it is to be served, `from` which place on.
    fn place(&self, from: Option<Place>, is_brief: bool) -> Place {
        let Inner { spread, guests, .. } = &*self.runtimes.0;
        let spread = spread.load(Ordering::Relaxed);
        let is_for_core = spread == 0
            && is_brief
            && (from == Some(CORE) || guests.load(Ordering::Relaxed) < GUESTS_MAX)
            && self.brief_calls.load(Ordering::Relaxed) >= BRIEF_CALLS
            && self.long_calls.load(Ordering::Relaxed) == 0;
        match is_for_core {
            true => CORE,
            false => Place(1 + self.number % spread.max(1)),
        }
    }

    /// Serves the connection.
    pub fn serve(self: &Arc<Self>, connection: impl Future<Output = ()> + Send + 'static) {
        self.host(connection, true, true);
    }

    /// Serves a call of the connection.
    pub fn begin(self: &Arc<Self>, call: impl Future<Output = ()> + Send + 'static) {
        self.host(call, false, self.is_next_brief.load(Ordering::Relaxed));
    }

    fn host(
        self: &Arc<Self>,
        work: impl Future<Output = ()> + Send + 'static,
        is_connection: bool,
        is_brief: bool,
    ) {
        let place = self.place(None, is_brief);
        if place != CORE {
            // Where there is no room for the calls, the connection doesn't stay behind.
            self.brief_calls
                .fetch_min(BRIEF_CALLS - 1, Ordering::Relaxed);
        }
        let long = (!is_brief).then(|| Long::new(self));
        let guest = Guest::new(Box::pin(work), self, place, is_connection, long);
        self.runtimes.at(place).spawn(roused(guest));
    }
}

/// A call in progress that isn't brief.
struct Long(Arc<Seat>);

impl Long {
    fn new(seat: &Arc<Seat>) -> Self {
        seat.long_calls.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(seat))
    }
}

impl Drop for Long {
    fn drop(&mut self) {
        self.0.long_calls.fetch_sub(1, Ordering::Relaxed);
    }
}

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// A connection or a call, on the thread where it is now.
struct Guest {
    /// `None` once it has moved.
    work: Option<Work>,
    seat: Arc<Seat>,
    place: Place,
    is_connection: bool,
    long: Option<Long>,
}

impl Guest {
    fn new(
        work: Work,
        seat: &Arc<Seat>,
        place: Place,
        is_connection: bool,
        long: Option<Long>,
    ) -> Self {
        if place == CORE {
            seat.runtimes.0.guests.fetch_add(1, Ordering::Relaxed);
        }
        Self {
            work: Some(work),
            seat: Arc::clone(seat),
            place,
            is_connection,
            long,
        }
    }

    /// Goes on at another place, if it is to be served there.
    fn has_moved(&mut self) -> bool {
        let place = self.seat.place(Some(self.place), self.long.is_none());
        if place == self.place {
            return false;
        }
        if let Some(work) = self.work.take() {
            if self.is_connection {
                self.seat.moves.fetch_add(1, Ordering::Relaxed);
            }
            let long = self.long.take();
            let guest = Self::new(work, &self.seat, place, self.is_connection, long);
            self.seat.runtimes.at(place).spawn(roused(guest));
        }
        true
    }

    /// Runs the next poll on the blocking pool, and then continues on this thread.
    fn offload(&mut self) {
        let Some(work) = self.work.take() else {
            return;
        };
        let (seat, long) = (Arc::clone(&self.seat), self.long.take());
        let (place, is_connection) = (self.place, self.is_connection);
        tokio::spawn(async move {
            if let Some(work) = offload::poll_once(work).await {
                tokio::spawn(roused(Self::new(work, &seat, place, is_connection, long)));
            }
        });
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        if self.place == CORE {
            self.seat.runtimes.0.guests.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Future for Guest {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        count(&this.seat.runtimes, this.place);
        if this.has_moved() {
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
            this.seat.brief_calls.store(-PENALTY, Ordering::Relaxed);
        }
        if requests.takes_long {
            this.seat.brief_calls.fetch_min(0, Ordering::Relaxed);
            if !this.is_connection && this.long.is_none() {
                this.long = Some(Long::new(&this.seat));
            }
            if done.is_pending() && this.has_moved() {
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

    /// Two threads, and that of the test as the core's.
    fn runtimes() -> (Threads, Runtimes) {
        let threads = Threads::start(2).unwrap();
        let runtimes = threads.runtimes().and_core(Handle::current());
        (threads, runtimes)
    }

    #[tokio::test]
    async fn a_connection_goes_on_with_its_socket_on_whichever_thread_it_moves_to() {
        let (threads, runtimes) = runtimes();
        let core = here();
        let seat = Seat::new(&runtimes);
        let (client, socket) = UnixStream::pair().unwrap();
        client.set_nonblocking(true).unwrap();
        socket.set_nonblocking(true).unwrap();
        let (tell, mut told) = mpsc::unbounded_channel();
        let its = Arc::clone(&seat);
        seat.serve(async move {
            let mut stream = Socket::Unix(socket).into_stream(its).unwrap();
            while let Ok(byte) = stream.read_u8().await {
                tell.send(here()).unwrap();
                stream.write_u8(byte).await.unwrap();
            }
        });
        let mut client = tokio::net::UnixStream::from_std(client).unwrap();
        for (spread, expected) in [(1, "rpc-0"), (0, &core), (2, "rpc-0"), (0, &core)] {
            runtimes.spread_over(spread);
            (0..BRIEF_CALLS).for_each(|_| seat.expect(true));
            // It moves when it is next woken, and until then may be at work where it was.
            let mut place = None;
            while place.as_deref() != Some(expected) {
                client.write_u8(spread as u8).await.unwrap();
                assert_eq!(client.read_u8().await.unwrap(), spread as u8);
                place = told.recv().await;
            }
        }
        drop(client);
        assert_eq!(told.recv().await, None);
        threads.stop();
    }

    #[tokio::test]
    async fn what_is_not_brief_after_all_leaves_the_core_and_takes_its_connection_along() {
        let (threads, runtimes) = runtimes();
        runtimes.spread_over(0);
        let core = here();
        let seat = Seat::new(&runtimes);
        (0..BRIEF_CALLS).for_each(|_| seat.expect(true));
        assert_eq!(seat.place(None, true), CORE);
        let (tell, mut told) = mpsc::unbounded_channel();
        let (end, ended) = tokio::sync::oneshot::channel::<()>();
        seat.begin(async move {
            tell.send(here()).unwrap();
            core_thread::leave().await;
            tell.send(here()).unwrap();
            let _ = ended.await;
        });
        assert_eq!(told.recv().await.unwrap(), core);
        assert_eq!(told.recv().await.unwrap(), "rpc-0");
        (0..BRIEF_CALLS).for_each(|_| seat.expect(true));
        assert_ne!(seat.place(None, true), CORE, "it has a long call");
        end.send(()).unwrap();
        assert_eq!(told.recv().await, None);
        threads.stop();
    }

    #[tokio::test]
    async fn an_offloaded_call_does_not_block_its_thread_and_returns_to_it() {
        let threads = Threads::start(1).unwrap();
        let seat = Seat::new(threads.runtimes());
        let (tell, mut told) = mpsc::unbounded_channel();
        let (unblock, blocked) = std::sync::mpsc::channel::<()>();
        seat.begin(async move {
            core_thread::offload().await;
            tell.send(here()).unwrap();
            let _ = blocked.recv();
            tokio::task::yield_now().await;
            tell.send(here()).unwrap();
        });
        assert_ne!(told.recv().await.unwrap(), "rpc-0");
        core_thread::drain().await;
        drop(unblock);
        assert_eq!(told.recv().await.unwrap(), "rpc-0");
        threads.stop();
    }

    #[tokio::test]
    async fn a_pause_holds_back_only_patient_work_on_an_rpc_thread() {
        let threads = Threads::start(1).unwrap();
        let runtime = threads.runtimes().next();
        let paused = core_thread::pause_readers().await;
        let reader = runtime.spawn(core_thread::patient(async {}));
        core_thread::drain().await;
        assert!(!reader.is_finished());
        drop(paused);
        reader.await.unwrap();
        threads.stop();
    }

    #[tokio::test]
    async fn connections_are_on_as_few_threads_as_have_time() {
        let threads: Vec<_> = (0..8).map(|_| Handle::current()).collect();
        let runtimes = Runtimes::new(threads).and_core(Handle::current());
        let spread = |place, is_full, process| {
            runtimes.adapt(Place(place), is_full, process);
            runtimes.0.spread.load(Ordering::Relaxed)
        };
        assert_eq!(spread(0, false, 900), 0);
        assert_eq!(spread(0, true, 900), 1, "the core has no time");
        assert_eq!(spread(1, true, 1800), 2);
        assert_eq!(spread(2, true, 2800), 4);
        assert_eq!(spread(2, true, 5000), 8);
        assert_eq!(spread(2, true, 8000), 8, "there are no more");
        assert_eq!(spread(2, false, 1000), 8, "one was full a moment ago");
        tokio::time::pause();
        tokio::time::advance(SPREAD_TIME).await;
        assert_eq!(spread(2, false, 1000), 4);
        assert_eq!(spread(2, false, 1300), 4);
        assert_eq!(spread(2, false, 1000), 2);
        assert_eq!(spread(2, false, 500), 1);
        assert_eq!(spread(1, false, 500), 0);
        let alone = Runtimes::one(Handle::current());
        alone.adapt(Place(1), true, 900);
        alone.adapt(Place(1), false, 100);
        assert_eq!(alone.0.spread.load(Ordering::Relaxed), 1);
    }

    #[tokio::test]
    async fn the_core_has_no_more_guests_than_it_can_bear() {
        let (threads, runtimes) = runtimes();
        let seat = Seat::new(&runtimes);
        (0..BRIEF_CALLS).for_each(|_| seat.expect(true));
        let ends: Vec<_> = (0..GUESTS_MAX)
            .map(|_| {
                let (end, ended) = tokio::sync::oneshot::channel::<()>();
                seat.begin(async { drop(ended.await) });
                end
            })
            .collect();
        assert_ne!(seat.place(None, true), CORE);
        assert_eq!(seat.place(Some(CORE), true), CORE, "who is there stays");
        drop(ends);
        while seat.place(None, true) != CORE {
            tokio::task::yield_now().await;
        }
        threads.stop();
    }
}
