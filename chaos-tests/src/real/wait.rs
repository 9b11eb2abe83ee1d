//! Polls for conditions that have no notification.

use std::time::Duration;

use tokio::time::Instant;

/// Interval between polls.
pub const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `look` at least once, until it returns a value. Returns `None` after `limit`.
pub async fn until<T, F>(limit: Duration, mut look: impl FnMut() -> F) -> Option<T>
where
    F: Future<Output = Option<T>>,
{
    let began = Instant::now();
    loop {
        let found = look().await;
        if found.is_some() || began.elapsed() >= limit {
            return found;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
