//! How long ago revisions were made, as this member saw it: to tell people, and nothing depends on it.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use crate::core::Core;

const INTERVAL: Duration = Duration::from_secs(1);
/// Of the older half, every second one is forgotten when there are more.
const SEEN_MAX: usize = 4096;

/// Revisions, and when they were seen to be the last.
#[derive(Debug, Default)]
pub(super) struct Times {
    seen: Mutex<VecDeque<(i64, Instant)>>,
}

impl Times {
    /// Looks once a second, for as long as it is polled.
    pub(super) async fn follow(&self, core: &Core) -> Infallible {
        loop {
            self.see(core.hub().published());
            sleep(INTERVAL).await;
        }
    }

    fn see(&self, revision: i64) {
        let mut seen = self.seen.lock();
        if seen.back().is_some_and(|(last, _)| *last == revision) {
            return;
        }
        seen.push_back((revision, Instant::now()));
        if seen.len() > SEEN_MAX {
            let mut at = 0;
            seen.retain(|_| {
                at += 1;
                at > SEEN_MAX / 2 || at % 2 == 1
            });
        }
    }

    /// How long ago a revision was made, at least.
    pub(super) fn since(&self, revision: i64) -> Duration {
        let seen = self.seen.lock();
        let at = seen.partition_point(|(last, _)| *last < revision);
        seen.get(at).map_or(Duration::ZERO, |(_, at)| at.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn however_long_it_has_run_no_revision_seems_older_than_it_is() {
        let times = Times::default();
        for revision in 0..10_000 {
            times.see(revision);
            tokio::time::advance(INTERVAL).await;
        }
        assert!(times.seen.lock().len() <= SEEN_MAX);
        assert_eq!(times.since(9_999), INTERVAL);
        assert_eq!(times.since(10_000), Duration::ZERO);
        let old = times.since(5).as_secs();
        assert!((9_000..=9_995).contains(&old), "{old}");
    }
}
