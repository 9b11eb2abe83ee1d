//! Spawned tasks: detached from their caller for cancellation safety, or aborted on drop.

use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::Error;
use crate::LossReason;

/// Runs `work` to completion in its own task, even if the caller is cancelled. The result is then dropped, so an RAII guard in it
/// undoes the work.
pub(crate) async fn run_detached<T: Send + 'static, E: From<Error> + Send + 'static>(
    work: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Result<T, E> {
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        let _ = sender.send(work.await);
    });
    // The task ends without a result only if the runtime shuts down.
    receiver
        .await
        .unwrap_or_else(|_| Err(Error::Lost(LossReason::Closed).into()))
}

/// A task that is aborted on drop.
pub(crate) struct Task(AbortHandle);

impl Task {
    pub(crate) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Self {
        Self(tokio::spawn(work).abort_handle())
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}
