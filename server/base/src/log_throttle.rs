//! Rate limiting for repeated messages in the server log.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Minimum interval between two messages with the same key.
const LOG_THROTTLE_INTERVAL: Duration = Duration::from_secs(60);

/// The time at which each key was last logged.
#[derive(Debug, Default)]
pub struct LogThrottle<K>(Mutex<BTreeMap<K, Instant>>);

impl<K: Ord> LogThrottle<K> {
    /// Returns whether to log `what` now, and if so records it as logged.
    pub fn should_log(&self, what: K) -> bool {
        let mut logged = self.0.lock();
        logged.retain(|_, at| at.elapsed() < LOG_THROTTLE_INTERVAL);
        let should_log = !logged.contains_key(&what);
        if should_log {
            logged.insert(what, Instant::now());
        }
        should_log
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_key_is_logged_once_a_minute() {
        let logged = LogThrottle::default();
        assert!(logged.should_log("a"));
        assert!(!logged.should_log("a"));
        assert!(logged.should_log("b"));
        tokio::time::advance(LOG_THROTTLE_INTERVAL).await;
        assert!(logged.should_log("a"));
    }
}
