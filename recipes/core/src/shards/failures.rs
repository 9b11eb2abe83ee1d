//! The recent failures of workers on one shard, and the delays that follow from them.
//!
//! A failure has two effects. The shard *avoids* the worker for a long time, because each new try interrupts a healthy owner. And
//! the shard waits for a short *retry delay* before its next grant, so that it does not spin if it fails everywhere.

use std::time::Duration;

/// Maximum number of failures kept for a shard.
const FAILURES_MAX: usize = 8;
const AVOIDANCE_MIN: Duration = Duration::from_secs(30);
const AVOIDANCE_MAX: Duration = Duration::from_secs(15 * 60);
pub(super) const RETRY_DELAY_MIN: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// A failure is forgotten once its worker has owned the shard again for this long, or this long after the avoidance has ended.
const RECOVERY: Duration = Duration::from_secs(60);

/// The consecutive failures of one worker on a shard.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) worker: String,
    pub(super) count: i64,
    pub(super) create_revision: i64,
    pub(super) mod_revision: i64,
    /// When this copy learned of the latest one.
    pub(super) since: Duration,
}

impl Failure {
    pub(super) fn avoided_until(&self) -> Duration {
        self.since + doubled(AVOIDANCE_MIN, self.count - 1, AVOIDANCE_MAX)
    }

    /// Returns when to forget the failure. `owned_since` is set if its worker owns the shard again.
    pub(super) fn expiry(&self, owned_since: Option<Duration>) -> Duration {
        owned_since.unwrap_or_else(|| self.avoided_until()) + RECOVERY
    }
}

/// At most one failure for each worker, the latest last.
#[derive(Debug, Default)]
pub(super) struct Failures(Vec<Failure>);

impl Failures {
    /// Replaces or removes the failure of `worker`.
    pub(super) fn set(&mut self, worker: &str, failure: Option<Failure>) {
        self.0.retain(|it| it.worker != worker);
        self.0.extend(failure);
        self.0.sort_by_key(|it| it.mod_revision);
    }

    pub(super) fn all(&self) -> &[Failure] {
        &self.0
    }

    pub(super) fn of(&self, worker: &str) -> Option<&Failure> {
        self.0.iter().find(|it| it.worker == worker)
    }

    /// Returns how many of the oldest failures exceed the limit.
    pub(super) fn excess(&self) -> usize {
        self.0.len().saturating_sub(FAILURES_MAX)
    }

    /// Returns the time from which the shard may be granted to `worker`. The first move to another worker does not wait.
    pub(super) fn retry_at(&self, worker: &str) -> Duration {
        let workers = self.0.len() as i64;
        let rounds = self
            .of(worker)
            .map_or(workers - 1, |own| own.count.max(workers));
        match self.0.last().filter(|_| rounds > 0) {
            Some(latest) => latest.since + doubled(RETRY_DELAY_MIN, rounds - 1, RETRY_DELAY_MAX),
            None => Duration::ZERO,
        }
    }
}

fn doubled(first: Duration, times: i64, max: Duration) -> Duration {
    (first * (1 << times.clamp(0, 16))).min(max)
}
