//! What the log was told a moment ago, so that what happens again and again doesn't fill it.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Until the log is told the same again.
pub const TELL_AGAIN: Duration = Duration::from_secs(60);

/// What the log was told, and when.
#[derive(Debug, Default)]
pub struct Told<K>(Mutex<BTreeMap<K, Instant>>);

impl<K: Ord> Told<K> {
    /// Whether the log is to be told of it now. Then it counts as told.
    pub fn is_news(&self, what: K) -> bool {
        let mut told = self.0.lock();
        told.retain(|_, at| at.elapsed() < TELL_AGAIN);
        let is_news = !told.contains_key(&what);
        if is_news {
            told.insert(what, Instant::now());
        }
        is_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_log_is_told_of_the_same_once_a_minute() {
        let told = Told::default();
        assert!(told.is_news("a"));
        assert!(!told.is_news("a"));
        assert!(told.is_news("b"));
        tokio::time::advance(TELL_AGAIN).await;
        assert!(told.is_news("a"));
    }
}
