//! Paces background work that no writer pays for: surveys, digests, the compactor's own batches, and the loading of history.
//!
//! Such work has no window to narrow, and it can occupy a core for many seconds, on all members at once. It therefore pauses in
//! proportion to its run time in a failover, and while renewals are late. It never stops.

use std::time::Duration;

use baton_state_machine::State;
use tokio::time::{Instant, sleep};

use super::Overload;
use crate::base::time_slice::TimeSlice;
use crate::core::Core;

/// Length of a pause relative to the work before it, while renewals are delayed.
const PAUSE_IF_DELAYED: u32 = 4;
/// Replaces [`PAUSE_IF_DELAYED`] in a failover.
const PAUSE_IN_FAILOVER: u32 = 20;
/// Bounds the pause after work that took long only because it had to wait.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Time after a leader change in which the clients of the previous leader reconnect.
const RECONNECT_TIME: Duration = Duration::from_secs(2);
/// The clients of fewer leases reconnect in next to no time.
const MANY_LEASES: usize = 100;

impl Overload {
    /// Returns the pause after background work that has run for `worked`. `if_delayed` is its factor outside a failover.
    fn pause_after(&self, worked: Duration, are_reconnecting: bool, if_delayed: u32) -> Duration {
        let factor = if are_reconnecting || self.slow_renewals.is_present() {
            PAUSE_IN_FAILOVER
        } else if self.delayed_renewals.is_present() {
            if_delayed
        } else {
            0
        };
        PAUSE_MAX.min(worked * factor)
    }
}

impl Core {
    /// Whether many sessions may be reconnecting. A member that has no clients yet cannot tell that from its renewals.
    fn are_sessions_reconnecting(&self) -> bool {
        let leader_changed = self.shared.leadership.borrow().since;
        let leases = || {
            self.lease_view()
                .read_ttls(i64::MIN, MANY_LEASES, |leases| leases.count())
        };
        leader_changed.elapsed() < RECONNECT_TIME && leases() == MANY_LEASES
    }

    async fn pause_background_work(&self, worked: Duration, if_delayed: u32) {
        let overload = &self.shared.overload;
        let pause = overload.pause_after(worked, self.are_sessions_reconnecting(), if_delayed);
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }

    /// Pauses background work that has just run for `worked`, but only in a failover. For work that others wait for.
    pub(crate) async fn yield_to_failover(&self, worked: Duration) {
        self.pause_background_work(worked, 0).await;
    }

    /// Like [`yield_to_failover`](Self::yield_to_failover), but also pauses while renewals are delayed, which can last as long as
    /// the load does.
    pub(crate) async fn yield_to_sessions(&self, worked: Duration) {
        self.pause_background_work(worked, PAUSE_IF_DELAYED).await;
    }

    /// Calls `step` until it returns true. Holds the state's read lock for one [`TimeSlice`] at a time.
    pub(crate) async fn in_slices(&self, mut step: impl FnMut(&State) -> bool) {
        let mut paused = Instant::now();
        loop {
            let worked = {
                let state = self.state().read();
                let began = Instant::now();
                if TimeSlice::of_maintenance(paused).run(|| step(&state)) {
                    return;
                }
                began.elapsed()
            };
            self.yield_to_sessions(worked).await;
            paused = Instant::now();
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn pause_ms(overload: &Overload, worked_ms: u64, are_reconnecting: bool) -> u128 {
        let worked = Duration::from_millis(worked_ms);
        let pause = overload.pause_after(worked, are_reconnecting, PAUSE_IF_DELAYED);
        pause.as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn background_work_pauses_the_longer_the_later_renewals_are() {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        assert_eq!(pause_ms(&overload, 10, false), 0);
        overload.delayed_renewals.record(100, true);
        assert_eq!(pause_ms(&overload, 10, false), 40);
        overload.slow_renewals.record(100, true);
        assert_eq!(pause_ms(&overload, 10, false), 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_for_reconnecting_sessions_grows_with_the_work_up_to_a_limit() {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        for (worked, paused) in [(0, 0), (10, 200), (10_000, 500)] {
            assert_eq!(pause_ms(&overload, worked, true), paused);
        }
    }
}
