//! Paces background work that no writer pays for: surveys, digests, the compactor's own batches, and the loading of history.
//!
//! Such work has no window to narrow, and it can occupy a core for many seconds, on all members at once. It therefore pauses in
//! proportion to its run time in a failover, and while renewals are late. It never stops.

use std::time::Duration;

use baton_state_machine::State;
use tokio::time::{Instant, sleep};

use super::NARROW_TIME;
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

async fn pause(worked: Duration, factor: u32) {
    if !worked.is_zero() {
        sleep(PAUSE_MAX.min(worked * factor)).await;
    }
}

impl Core {
    /// Whether renewals were delayed so recently that long work which can wait should not start.
    pub(crate) fn is_short_of_capacity(&self) -> bool {
        let delayed = &self.shared.overload.delayed_renewals;
        delayed.was_present_within(NARROW_TIME)
    }

    /// Whether many sessions may be reconnecting. A member that has no clients yet cannot tell that from its renewals.
    fn is_in_failover(&self) -> bool {
        let leader_changed = self.shared.leadership.borrow().since;
        let leases = || {
            self.lease_view()
                .read_ttls(i64::MIN, MANY_LEASES, |leases| leases.count())
        };
        self.shared.overload.slow_renewals.is_present()
            || leader_changed.elapsed() < RECONNECT_TIME && leases() == MANY_LEASES
    }

    /// Pauses background work that has just run for `worked`, but only in a failover. For work that others wait for.
    pub(crate) async fn yield_to_failover(&self, worked: Duration) {
        if self.is_in_failover() {
            pause(worked, PAUSE_IN_FAILOVER).await;
        }
    }

    /// Like [`yield_to_failover`](Self::yield_to_failover), but also pauses while renewals are delayed, which can last as long as
    /// the load does.
    pub(crate) async fn yield_to_sessions(&self, worked: Duration) {
        if self.is_in_failover() {
            pause(worked, PAUSE_IN_FAILOVER).await;
        } else if self.shared.overload.delayed_renewals.is_present() {
            pause(worked, PAUSE_IF_DELAYED).await;
        }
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
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_pause_grows_with_the_work_up_to_a_limit() {
        for (worked, paused) in [(0, 0), (10, 200), (10_000, 500)] {
            let began = Instant::now();
            pause(Duration::from_millis(worked), PAUSE_IN_FAILOVER).await;
            assert_eq!(began.elapsed().as_millis(), paused);
        }
    }
}
