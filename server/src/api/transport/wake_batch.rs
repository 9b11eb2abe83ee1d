//! Wakes tasks of a serving thread from other threads, many at a time.
//!
//! An applied entry ends calls on all serving threads, and a change is news for hundreds of watchers. Woken one by one from the
//! core's thread, each task costs a system call, because tokio interrupts the other thread's wait for each of them. Here their
//! wakers are collected, and the thread is interrupted once: it wakes them itself.

use std::cell::OnceCell;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;
use pin_project_lite::pin_project;

thread_local! {
    /// The one of this thread, if it serves connections.
    static HERE: OnceCell<Arc<Rousing>> = const { OnceCell::new() };
}

/// What a thread is to wake.
#[derive(Default)]
pub(super) struct Rousing {
    due: Mutex<Vec<Waker>>,
    /// Wakes the task that wakes the others.
    rouser: OnceLock<Waker>,
}

impl Rousing {
    /// Makes this thread one whose tasks are woken together. Its runtime has to run what is returned.
    pub(super) fn here() -> impl Future<Output = ()> + Send + use<> {
        let rousing = HERE.with(|here| Arc::clone(here.get_or_init(Arc::default)));
        std::future::poll_fn(move |context| {
            rousing.rouser.get_or_init(|| context.waker().clone());
            let due = std::mem::take(&mut *rousing.due.lock());
            due.into_iter().for_each(Waker::wake);
            Poll::Pending
        })
    }

    fn is_here(self: &Arc<Self>) -> bool {
        let is_it = |here: &OnceCell<Arc<Self>>| here.get().is_some_and(|it| Arc::ptr_eq(it, self));
        HERE.try_with(is_it).unwrap_or_default()
    }

    fn wake(&self, task: Waker) {
        let mut due = self.due.lock();
        due.push(task);
        let is_first = due.len() == 1;
        drop(due);
        if is_first && let Some(rouser) = self.rouser.get() {
            rouser.wake_by_ref();
        }
    }
}

/// Wakes a task directly on its own thread, and with others from elsewhere.
struct Roused {
    task: Waker,
    rousing: Arc<Rousing>,
}

impl Wake for Roused {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.rousing.is_here() {
            self.task.wake_by_ref();
        } else {
            self.rousing.wake(self.task.clone());
        }
    }
}

pin_project! {
    /// A task of this thread that others may wake. `wakers` are the task's own, and the one that its work sees.
    pub(super) struct Sleeper<F> {
        #[pin]
        work: F,
        wakers: Option<(Waker, Waker)>,
    }
}

/// Has `work` woken together with other tasks of the thread that polls it.
pub(super) fn roused<F>(work: F) -> Sleeper<F> {
    Sleeper { work, wakers: None }
}

impl<F: Future> Future for Sleeper<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let own = context.waker();
        let is_known = |(known, _): &(Waker, Waker)| known.will_wake(own);
        if !this.wakers.as_ref().is_some_and(is_known) {
            let rousing = HERE.with(|here| here.get().cloned());
            *this.wakers = rousing.map(|rousing| {
                let task = own.clone();
                (own.clone(), Arc::new(Roused { task, rousing }).into())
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
    async fn everyone_is_woken_from_another_thread_and_the_thread_once() {
        let threads = Threads::start(1).unwrap();
        let runtime = threads.runtimes().next();
        let here = runtime.spawn(async { HERE.with(|here| here.get().cloned()) });
        let rousing = here.await.unwrap().expect("the thread serves");
        let (mut sleepers, mut wake) = (Vec::new(), Vec::new());
        let asleep = Arc::new(AtomicUsize::new(0));
        for _ in 0..100 {
            let (tell, mut told) = oneshot::channel::<()>();
            wake.push(tell);
            let asleep = Arc::clone(&asleep);
            sleepers.push(runtime.spawn(roused(std::future::poll_fn(move |context| {
                let polled = Pin::new(&mut told).poll(context);
                asleep.fetch_add(usize::from(polled.is_pending()), Ordering::Relaxed);
                polled
            }))));
        }
        // Its thread is kept busy until all were told.
        let (busy, free) = std::sync::mpsc::channel::<()>();
        let (begun, has_begun) = oneshot::channel();
        while asleep.load(Ordering::Relaxed) < sleepers.len() {
            tokio::task::yield_now().await;
        }
        let keeper = runtime.spawn(async move {
            begun.send(()).unwrap();
            let _ = free.recv();
        });
        has_begun.await.unwrap();
        let scheduled = || runtime.metrics().remote_schedule_count();
        let before = scheduled();
        wake.into_iter().for_each(|tell| tell.send(()).unwrap());
        assert_eq!(rousing.due.lock().len(), 100);
        assert_eq!(scheduled() - before, 1);
        drop(busy);
        keeper.await.unwrap();
        for woken in join_all(sleepers).await {
            woken.unwrap().unwrap();
        }
        threads.stop();
    }
}
