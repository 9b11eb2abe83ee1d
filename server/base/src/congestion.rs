//! Detects that many renewals are late, which slows the drain of a stopping member.
//!
//! The overload controller cannot see this delay, because it arises before a request arrives: in
//! the handshakes of the clients that reconnect.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Period over which renewals are counted.
const WINDOW: Duration = Duration::from_millis(500);
/// Number of late renewals in a window that can mean congestion. A few slow clients do not.
const LATE_MIN: usize = 20;
/// Percentage of late renewals that means congestion. The first to be late are those of the few
/// clients that wait for a handshake.
const LATE_PERCENT: usize = 1;
/// Time for which congestion lasts after its last sign.
const LINGER: Duration = Duration::from_secs(1);

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Congestion {
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    window_end: Option<Instant>,
    renewals: usize,
    late: usize,
    congested_until: Option<Instant>,
}

impl Congestion {
    /// Counts a renewal.
    pub fn record(&self, is_late: bool) {
        let (now, mut counts) = (Instant::now(), self.counts.lock());
        if counts.window_end.is_none_or(|end| end <= now) {
            (counts.window_end, counts.renewals, counts.late) = (Some(now + WINDOW), 0, 0);
        }
        counts.renewals += 1;
        counts.late += usize::from(is_late);
        if counts.late >= LATE_MIN && counts.late * 100 >= counts.renewals * LATE_PERCENT {
            counts.congested_until = Some(now + LINGER);
        }
    }

    /// Records congestion that another member has found.
    pub fn adopt(&self) {
        self.counts.lock().congested_until = Some(Instant::now() + LINGER);
    }

    /// Whether many renewals have been late recently.
    pub fn is_present(&self) -> bool {
        let until = self.counts.lock().congested_until;
        until.is_some_and(|until| Instant::now() < until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(punctual: usize, late: usize) -> Congestion {
        let congestion = Congestion::default();
        (0..punctual + late).for_each(|index| congestion.record(index >= punctual));
        congestion
    }

    #[tokio::test(start_paused = true)]
    async fn congestion_takes_both_a_number_and_a_share_of_late_renewals() {
        assert!(after(1980, 20).is_present());
        assert!(!after(1981, 20).is_present());
        assert!(!after(0, 19).is_present());
    }

    #[tokio::test(start_paused = true)]
    async fn congestion_ends_and_its_late_renewals_are_forgotten() {
        let congestion = after(0, LATE_MIN);
        tokio::time::advance(LINGER).await;
        congestion.record(true);
        assert!(!congestion.is_present());
    }
}
