//! Batches cross-thread wakeups of tasks on RPC threads.
//!
//! One applied entry completes calls on all RPC threads and may notify hundreds of watchers. Waking each task from the core
//! thread costs a system call, because tokio unparks the target thread every time. Instead the wakers are queued, and the
//! target thread is unparked once to wake them locally.

use std::cell::OnceCell;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;
use pin_project_lite::pin_project;

thread_local! {
    /// This thread's batch, if it is an RPC thread.
    static CURRENT: OnceCell<Arc<WakeBatch>> = const { OnceCell::new() };
}

/// The pending wakeups of one thread.
#[derive(Default)]
pub(super) struct WakeBatch {
    due: Mutex<Vec<Waker>>,
    /// Waker of the task that drains `due`.
    drainer: OnceLock<Waker>,
}

impl WakeBatch {
    /// Enables batching on this thread. The returned future drains the batch and must run on this thread's runtime.
    pub(super) fn install() -> impl Future<Output = ()> + Send + use<> {
        let batch = CURRENT.with(|here| Arc::clone(here.get_or_init(Arc::default)));
        std::future::poll_fn(move |context| {
            batch.drainer.get_or_init(|| context.waker().clone());
            let due = std::mem::take(&mut *batch.due.lock());
            due.into_iter().for_each(Waker::wake);
            Poll::Pending
        })
    }

    fn is_current(self: &Arc<Self>) -> bool {
        let is_it = |here: &OnceCell<Arc<Self>>| here.get().is_some_and(|it| Arc::ptr_eq(it, self));
        CURRENT.try_with(is_it).unwrap_or_default()
    }

    fn wake(&self, task: Waker) {
        let mut due = self.due.lock();
        due.push(task);
        let is_first = due.len() == 1;
        drop(due);
        if is_first && let Some(drainer) = self.drainer.get() {
            drainer.wake_by_ref();
        }
    }
}

/// A waker that wakes directly on the task's own thread, and through the batch from other threads.
struct BatchWaker {
    task: Waker,
    batch: Arc<WakeBatch>,
}

impl Wake for BatchWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.batch.is_current() {
            self.task.wake_by_ref();
        } else {
            self.batch.wake(self.task.clone());
        }
    }
}

pin_project! {
    /// A future with batched wakeups. `wakers` caches the task's waker and the [`BatchWaker`] that wraps it.
    pub(super) struct Batched<F> {
        #[pin]
        work: F,
        wakers: Option<(Waker, Waker)>,
    }
}

/// Wraps `work` so that its cross-thread wakeups are batched.
pub(super) fn batched<F>(work: F) -> Batched<F> {
    Batched { work, wakers: None }
}

impl<F: Future> Future for Batched<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let own = context.waker();
        let is_known = |(known, _): &(Waker, Waker)| known.will_wake(own);
        if !this.wakers.as_ref().is_some_and(is_known) {
            let batch = CURRENT.with(|here| here.get().cloned());
            *this.wakers = batch.map(|batch| {
                let task = own.clone();
                (own.clone(), Arc::new(BatchWaker { task, batch }).into())
            });
        }
        let waker = this.wakers.as_ref().map_or(own, |(_, shared)| shared);
        this.work.poll(&mut Context::from_waker(waker))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::join_all;
    use tokio::sync::oneshot;

    use super::*;
    use crate::api::transport::Threads;

    #[tokio::test]
    async fn many_remote_wakeups_interrupt_the_thread_once() {
        let threads = Threads::start(1).unwrap();
        let runtime = threads.runtimes().next();
        let here = runtime.spawn(async { CURRENT.with(|here| here.get().cloned()) });
        let batch = here.await.unwrap().expect("batching is installed");
        let (mut sleepers, mut wake) = (Vec::new(), Vec::new());
        let asleep = Arc::new(AtomicUsize::new(0));
        for _ in 0..100 {
            let (sender, mut receiver) = oneshot::channel::<()>();
            wake.push(sender);
            let asleep = Arc::clone(&asleep);
            sleepers.push(runtime.spawn(batched(std::future::poll_fn(move |context| {
                let polled = Pin::new(&mut receiver).poll(context);
                asleep.fetch_add(usize::from(polled.is_pending()), Ordering::Relaxed);
                polled
            }))));
        }
        // Block the RPC thread until all wakeups are queued.
        let (busy, free) = std::sync::mpsc::channel::<()>();
        let (begun, has_begun) = oneshot::channel();
        while asleep.load(Ordering::Relaxed) < sleepers.len() {
            tokio::task::yield_now().await;
        }
        let blocker = runtime.spawn(async move {
            begun.send(()).unwrap();
            let _ = free.recv();
        });
        has_begun.await.unwrap();
        // tokio counts remote wakeups only under this flag, which a user's RUSTFLAGS may lack.
        #[cfg(tokio_unstable)]
        let before = runtime.metrics().remote_schedule_count();
        wake.into_iter().for_each(|sender| sender.send(()).unwrap());
        assert_eq!(batch.due.lock().len(), 100);
        #[cfg(tokio_unstable)]
        assert_eq!(runtime.metrics().remote_schedule_count() - before, 1);
        drop(busy);
        blocker.await.unwrap();
        for woken in join_all(sleepers).await {
            woken.unwrap().unwrap();
        }
        threads.stop();
    }
}
