//! Work that must finish even if its call is cancelled, without the cost of a task when it is not.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use batond_base::core_thread::pausable;
use tokio::runtime::Handle;

/// Polls a future in place. If it is dropped early, a task polls the future to its end and drops the output.
pub(super) struct Detached<F: Future<Output: Send> + Send + 'static>(Option<Pin<Box<F>>>);

impl<F: Future<Output: Send> + Send + 'static> Detached<F> {
    pub(super) fn new(work: F) -> Self {
        Self(Some(Box::pin(work)))
    }
}

impl<F: Future<Output: Send> + Send + 'static> Future for Detached<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let work = self.0.as_mut().expect("polled after completion");
        let output = ready!(work.as_mut().poll(context));
        self.0 = None;
        Poll::Ready(output)
    }
}

impl<F: Future<Output: Send> + Send + 'static> Drop for Detached<F> {
    fn drop(&mut self) {
        if let Some(work) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(pausable(work));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn dropped_work_still_finishes() {
        let ((start, started), (finish, finished)) = (oneshot::channel(), oneshot::channel());
        let work = Detached::new(async { finish.send(started.await) });
        assert!(work.now_or_never().is_none());
        start.send(7).unwrap();
        assert_eq!(finished.await, Ok(Ok(7)));
    }
}
