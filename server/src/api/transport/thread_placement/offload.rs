//! Runs a single poll of a call on the blocking pool, so that its RPC thread keeps serving other connections.

use std::sync::Arc;
use std::task::{Context, Waker};

use tokio::sync::Semaphore;

use super::Work;

/// Maximum number of concurrently offloaded polls for each RPC thread.
const CONCURRENCY: u32 = 4;

thread_local! {
    static PERMITS: Arc<Semaphore> = Arc::new(Semaphore::new(CONCURRENCY as usize));
}

/// Polls `work` once, and returns it unless it has finished. The caller must poll it again at once, to register a waker.
///
/// The poll runs in the context of this thread's runtime, which keeps the sockets, timers and tasks of the call.
#[allow(clippy::disallowed_methods)] // A simulation has no connections.
pub(super) async fn poll_once(mut work: Work) -> Option<Work> {
    let permit = PERMITS.with(Arc::clone).acquire_owned().await.ok()?;
    let polled = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let polled = work.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        polled.is_pending().then_some(work)
    });
    polled.await.ok()?
}

/// Waits for the offloaded polls of this thread, and refuses new ones: tokio panics if they use a runtime that has shut down.
pub(in crate::api::transport) async fn finish() {
    let permits = PERMITS.with(Arc::clone);
    let _all = permits.acquire_many(CONCURRENCY).await;
    permits.close();
}
