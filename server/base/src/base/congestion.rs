//! Tells from the share of late renewals whether sessions are at risk, so that work which can wait gives way to them.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Period over which renewals are counted.
const WINDOW: Duration = Duration::from_millis(500);
/// Number of late renewals in a window that can mean congestion. A few slow clients do not.
const LATE_MIN: usize = 20;
/// Percentage of late renewals that means congestion by default.
const LATE_PERCENT: usize = 10;
/// Time for which congestion lasts after its last sign.
const LINGER: Duration = Duration::from_secs(1);

/// See the module documentation.
#[derive(Debug)]
pub struct Congestion {
    late_percent: usize,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    window_end: Option<Instant>,
    renewals: usize,
    late: usize,
    congested_until: Option<Instant>,
}

impl Default for Congestion {
    fn default() -> Self {
        Self::new(LATE_PERCENT)
    }
}

impl Congestion {
    /// Creates a detector for which this percentage of late renewals means congestion.
    pub fn new(late_percent: usize) -> Self {
        Self {
            late_percent,
            counts: Mutex::default(),
        }
    }

    /// Counts `count` renewals.
    pub fn record(&self, count: usize, is_late: bool) {
        let (now, mut counts) = (Instant::now(), self.counts.lock());
        if counts.window_end.is_none_or(|end| end <= now) {
            (counts.window_end, counts.renewals, counts.late) = (Some(now + WINDOW), 0, 0);
        }
        counts.renewals += count;
        counts.late += count * usize::from(is_late);
        if counts.late >= LATE_MIN && counts.late * 100 >= counts.renewals * self.late_percent {
            counts.congested_until = Some(now + LINGER);
        }
    }

    /// Records congestion that another member has found.
    pub fn adopt(&self) {
        self.counts.lock().congested_until = Some(Instant::now() + LINGER);
    }

    /// Whether many renewals have been late recently.
    pub fn is_present(&self) -> bool {
        self.was_present_within(Duration::ZERO)
    }

    /// Whether congestion is present, or ended less than `time` ago.
    pub fn was_present_within(&self, time: Duration) -> bool {
        let until = self.counts.lock().congested_until;
        until.is_some_and(|until| Instant::now() < until + time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(punctual: usize, late: usize) -> Congestion {
        let congestion = Congestion::default();
        congestion.record(punctual, false);
        congestion.record(late, true);
        congestion
    }

    #[tokio::test(start_paused = true)]
    async fn congestion_takes_both_a_number_and_a_share_of_late_renewals() {
        assert!(after(180, 20).is_present());
        assert!(!after(181, 20).is_present());
        assert!(!after(0, 19).is_present());
    }

    #[tokio::test(start_paused = true)]
    async fn congestion_ends_and_its_late_renewals_are_forgotten() {
        let congestion = after(0, LATE_MIN);
        tokio::time::advance(LINGER).await;
        congestion.record(1, true);
        assert!(!congestion.is_present());
    }
}
