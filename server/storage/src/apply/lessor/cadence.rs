//! Recognizes a late renewal by the rhythm of its lease, because client libraries renew at different intervals.

use std::time::Duration;

use tokio::time::Instant;

/// Delay from which a renewal is late. It is above the jitter of batching, and well below the SDKs' timeout for one attempt.
const SLACK: Duration = Duration::from_millis(300);
/// Maximum change of the usual interval per renewal, so that a lasting delay stays visible.
const STEP: Duration = Duration::from_millis(50);

/// The renewals of one lease under this leader.
#[derive(Debug, Default)]
pub(super) struct Cadence {
    last: Option<Instant>,
    /// Approximates the median interval.
    usual: Option<Duration>,
}

impl Cadence {
    /// Returns the time of the last renewal.
    pub(super) fn last(&self) -> Option<Instant> {
        self.last
    }

    /// Records a renewal, and returns whether it is late.
    pub(super) fn observe(&mut self, now: Instant, ttl: Duration) -> bool {
        let Some(last) = self.last.replace(now) else {
            return false;
        };
        // Retries and renewals on demand come sooner than the usual third of the TTL.
        let interval = now.duration_since(last).max(ttl / 3);
        let usual = self.usual.unwrap_or(interval);
        self.usual = Some(interval.clamp(usual.saturating_sub(STEP), usual + STEP));
        interval > usual + SLACK
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns which renewals of a 9 s lease are late, given the milliseconds between them.
    fn late<const N: usize>(intervals: [u64; N]) -> [bool; N] {
        let (mut cadence, mut now) = (Cadence::default(), Instant::now());
        let ttl = Duration::from_secs(9);
        assert!(!cadence.observe(now, ttl));
        intervals.map(|ms| {
            now += Duration::from_millis(ms);
            cadence.observe(now, ttl)
        })
    }

    #[test]
    fn a_lasting_delay_keeps_counting() {
        assert_eq!(late([3000, 3200, 3600, 3600]), [false, false, true, true]);
    }

    #[test]
    fn neither_a_slow_rhythm_nor_a_retry_makes_renewals_late() {
        assert_eq!(late([6000, 6000, 6000]), [false; 3]);
        assert_eq!(late([10, 10, 3000]), [false; 3]);
    }
}
