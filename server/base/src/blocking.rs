//! Blocking work that the simulation also runs.

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::clock;

/// Runs `work` on a blocking thread of `runtime`. A simulation runs it as a task, because threads finish in no reproducible order.
#[allow(clippy::disallowed_methods, reason = "not in simulation")]
pub fn spawn<T: Send + 'static>(
    runtime: &Handle,
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    match clock::simulated() {
        Some(_) => runtime.spawn(async { work() }),
        None => runtime.spawn_blocking(work),
    }
}
