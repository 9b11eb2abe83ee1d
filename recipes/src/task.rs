//! Spawned tasks: detached from their caller for cancellation safety, or aborted on drop.

use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::Error;
use crate::LossReason;

/// Runs to the end whatever becomes of the caller. What it results in is dropped if the caller is gone, so that a guard
/// undoes what was done for nobody.
pub(crate) async fn run_detached<T: Send + 'static, E: From<Error> + Send + 'static>(
    work: impl Future<Output = Result<T, E>> + Send + 'static,
) -> Result<T, E> {
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        let _ = sender.send(work.await);
    });
    // The task ends without an answer only where the runtime shuts down, and this with it.
    receiver
        .await
        .unwrap_or_else(|_| Err(Error::Lost(LossReason::Closed).into()))
}

/// A task that ends where it stands when its owner is dropped.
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
