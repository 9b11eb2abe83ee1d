//! Spawned tasks: detached from their caller for cancellation safety, or aborted on drop.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use futures_util::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::{AbortHandle, JoinHandle};

use crate::Error;
use crate::LossReason;
use crate::retry::Backoff;

/// Runs `work` to completion in its own task, even if the caller is cancelled. The result is then dropped, so an RAII guard in it
/// undoes the work.
pub(crate) async fn run_detached<T: Send + 'static, E: From<Error> + Send + 'static>(
    work: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Result<T, E> {
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        let _ = sender.send(work.await);
    });
    // The task ends without a result only if it panics, or its runtime shuts down.
    receiver
        .await
        .unwrap_or_else(|_| Err(Error::lost(LossReason::Closed).into()))
}

/// Returns a copy of `source` for the application, and the task that updates it. A borrow of a
/// `watch` value blocks its sender, which therefore must not be the handle's thread.
#[allow(clippy::disallowed_methods, reason = "a simulation sends directly")]
pub(crate) fn mirror<T: Clone + Send + Sync + 'static>(
    runtime: &Handle,
    mut source: watch::Receiver<T>,
) -> (watch::Receiver<T>, JoinHandle<()>) {
    let (sender, copy) = watch::channel(source.borrow_and_update().clone());
    let task = runtime.spawn(async move {
        loop {
            let has_changed = tokio::select! {
                biased;
                () = sender.closed() => false,
                changed = source.changed() => changed.is_ok(),
            };
            if !has_changed {
                return;
            }
            let (sender, value) = (sender.clone(), source.borrow_and_update().clone());
            let send = move || drop(sender.send_replace(value));
            match baton_client::simulation::time() {
                Some(_) => send(),
                None => drop(tokio::task::spawn_blocking(send).await),
            }
        }
    });
    (copy, task)
}

/// A task that is aborted on drop.
pub(crate) struct Task(AbortHandle);

impl Task {
    pub(crate) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(tokio::spawn(work).abort_handle())
    }

    /// Runs `first`. After each panic, logs it and runs a new future from `restart`. `what` names the task in the log.
    pub(crate) fn supervise<F: Future<Output = ()> + Send + 'static>(
        what: &'static str,
        first: F,
        mut restart: impl FnMut() -> F + Send + 'static,
    ) -> Self {
        Self::spawn(async move {
            let (mut work, mut backoff) = (first, Backoff::new());
            while let Err(panic) = AssertUnwindSafe(work).catch_unwind().await {
                // The logger may be the cause.
                let _ = catch_unwind(AssertUnwindSafe(|| {
                    tracing::error!(
                        "restarting the {what} task after a panic: {}",
                        panic_message(&*panic)
                    );
                }));
                backoff.pause().await;
                work = restart();
            }
        })
    }
}

pub(crate) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let literal = panic.downcast_ref::<&str>().copied();
    formatted.or(literal).unwrap_or("no message")
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn a_supervised_task_restarts_after_a_panic() {
        let (sender, mut finished) = mpsc::unbounded_channel();
        let work = move |fails: bool| {
            let sender = sender.clone();
            async move {
                assert!(!fails);
                sender.send(()).unwrap();
            }
        };
        let _task = Task::supervise("test", work(true), move || work(false));
        assert_eq!(finished.recv().await, Some(()));
    }
}
