//! Approximate ages of revisions, as this member observed them. No grant depends on them.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use batond_replication::core::Core;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(1);
/// Above this many samples, every second sample of the older half is dropped.
const SAMPLES_MAX: usize = 4096;

/// Samples of the current revision, each with the time when it was first seen.
#[derive(Debug, Default)]
pub(super) struct RevisionAges {
    samples: Mutex<VecDeque<(i64, Instant)>>,
}

impl RevisionAges {
    /// Takes a sample every [`INTERVAL`].
    pub(super) async fn sample(&self, core: &Core) -> Infallible {
        loop {
            self.record(core.hub().published());
            sleep(INTERVAL).await;
        }
    }

    fn record(&self, revision: i64) {
        let mut samples = self.samples.lock();
        if samples.back().is_some_and(|(last, _)| *last == revision) {
            return;
        }
        samples.push_back((revision, Instant::now()));
        if samples.len() > SAMPLES_MAX {
            let mut at = 0;
            samples.retain(|_| {
                at += 1;
                at > SAMPLES_MAX / 2 || at % 2 == 1
            });
        }
    }

    /// Returns a lower bound on the age of a revision.
    pub(super) fn since(&self, revision: i64) -> Duration {
        let samples = self.samples.lock();
        let at = samples.partition_point(|(last, _)| *last < revision);
        samples
            .get(at)
            .map_or(Duration::ZERO, |(_, at)| at.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn samples_stay_bounded_and_never_overestimate_an_age() {
        let ages = RevisionAges::default();
        for revision in 0..10_000 {
            ages.record(revision);
            tokio::time::advance(INTERVAL).await;
        }
        assert!(ages.samples.lock().len() <= SAMPLES_MAX);
        assert_eq!(ages.since(9_999), INTERVAL);
        assert_eq!(ages.since(10_000), Duration::ZERO);
        let old = ages.since(5).as_secs();
        assert!((9_000..=9_995).contains(&old), "{old}");
    }
}
