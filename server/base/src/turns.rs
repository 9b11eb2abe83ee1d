//! Lets TLS handshakes take turns on a thread that also serves locks and renewals.
//!
//! Each step of a renewal waits for one pass over its thread's ready tasks. A pass must therefore not include the public-key
//! operations of hundreds of handshakes.

use std::sync::Arc;

use tokio::sync::Mutex;

thread_local! {
    static HANDSHAKES: Arc<Mutex<()>> = Arc::default();
}

/// Waits until a TLS handshake may begin. More than one per pass would make the renewals of established sessions time out in a large
/// failover. Jobs and bulk work make a pass long, so they [give way](after_handshakes) instead.
pub async fn for_handshake() {
    let _turn = HANDSHAKES.with(Arc::clone).lock_owned().await;
    tokio::task::yield_now().await;
}

/// Waits for the handshakes that are queued on this thread.
pub async fn after_handshakes() {
    let turns = HANDSHAKES.with(Arc::clone);
    if turns.try_lock().is_err() {
        // A heavy entry may pause the caller, which must not then block the queue.
        let _ = tokio::spawn(async move { drop(turns.lock().await) }).await;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures_util::poll;
    use tokio::time::timeout;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[tokio::test(start_paused = true)]
    async fn work_waits_for_queued_handshakes_without_blocking_later_ones() {
        let (mut earlier, mut work) = (pin!(for_handshake()), pin!(after_handshakes()));
        assert!(poll!(&mut earlier).is_pending());
        assert!(timeout(LONG, &mut work).await.is_err());
        earlier.await;
        assert!(timeout(LONG, for_handshake()).await.is_ok());
        assert!(timeout(LONG, work).await.is_ok());
    }
}
