//! Detects that a thread has run out of work.
//!
//! tokio, hyper, h2 and rustls make progress only in tasks, and a task that can make progress is runnable. So once the I/O driver
//! has reported every ready socket and the runtime is about to park, no request is left that the thread could work on.

use std::cell::{Cell, RefCell};
use std::io;
use std::pin::pin;
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// Minimum duration of a turn on a busy thread.
const TURN: Duration = Duration::from_millis(5);

thread_local! {
    static IS_ENABLED: Cell<bool> = const { Cell::new(false) };
    /// Dropped when the thread is about to park.
    static WAITERS: RefCell<Vec<oneshot::Sender<()>>> = const { RefCell::new(Vec::new()) };
}

/// Declares that this thread's runtime has an I/O driver and calls [`on_park`].
pub(super) fn enable() {
    IS_ENABLED.set(true);
}

/// The runtime's `on_thread_park` hook, which tokio calls only if no task is runnable or has yielded.
pub(super) fn on_park() {
    drop(WAITERS.take());
}

/// Waits until this thread has polled its sockets and then run out of work, for at most `turns` turns. In a turn, the thread polls
/// its I/O driver and every task in its run queue. Returns the number of turns left.
///
/// A simulated member's runtime has no hook, so there all turns are taken, in no simulated time.
pub(super) async fn wait(mut turns: usize) -> usize {
    if !IS_ENABLED.get() {
        for _ in 0..turns {
            tokio::task::yield_now().await;
        }
        return 0;
    }
    let mut idle = pin!(async {
        if sockets_polled().await.is_err() {
            // Out of file descriptors. Take all turns instead.
            std::future::pending::<()>().await;
        }
        let (waiter, parked) = oneshot::channel();
        WAITERS.with_borrow_mut(|waiters| {
            // A saturated thread never parks.
            waiters.retain(|waiter| !waiter.is_closed());
            waiters.push(waiter);
        });
        let _ = parked.await;
    });
    // Counting timeouts instead of setting one deadline keeps a single long poll from using up the whole wait.
    while turns > 0 && timeout(TURN, &mut idle).await.is_err() {
        turns -= 1;
    }
    turns
}

/// Waits until the I/O driver has reported every socket that is ready now. One poll of the driver reports only 1024 of them, but
/// the kernel queues ready sockets in order, so a marker that becomes ready now is reported last.
async fn sockets_polled() -> io::Result<()> {
    let (marker, peer) = UnixStream::pair()?;
    drop(peer);
    // Not `writable`, which tokio assumes of a new pair without asking the driver.
    marker.readable().await
}
