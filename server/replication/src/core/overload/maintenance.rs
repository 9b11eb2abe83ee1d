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

impl Overload {
    /// Pauses background work that has run for `worked`. `if_delayed` is the factor outside a [failover](Core::failover).
    async fn pause(&self, worked: Duration, is_failover: bool, if_delayed: u32) {
        let factor = if is_failover || self.slow_renewals.is_present() {
            PAUSE_IN_FAILOVER
        } else if self.delayed_renewals.is_present() {
            if_delayed
        } else {
            0
        };
        let pause = PAUSE_MAX.min(worked * factor);
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
}

impl Core {
    /// Pauses background work that has just run for `worked`, but only in a failover. For work that others wait for.
    pub async fn yield_to_failover(&self, worked: Duration) {
        self.shared
            .overload
            .pause(worked, self.failover().is_some(), 0)
            .await;
    }

    /// Like [`yield_to_failover`](Self::yield_to_failover), but also pauses while renewals are delayed, which can last as long as
    /// the load does.
    pub async fn yield_to_sessions(&self, worked: Duration) {
        let (overload, is_failover) = (&self.shared.overload, self.failover().is_some());
        overload.pause(worked, is_failover, PAUSE_IF_DELAYED).await;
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

    async fn pause_ms(overload: &Overload, worked_ms: u64, are_reconnecting: bool) -> u128 {
        let worked = Duration::from_millis(worked_ms);
        let began = Instant::now();
        overload
            .pause(worked, are_reconnecting, PAUSE_IF_DELAYED)
            .await;
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn background_work_pauses_the_longer_the_later_renewals_are() {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        assert_eq!(pause_ms(&overload, 10, false).await, 0);
        overload.delayed_renewals.record(100, true);
        assert_eq!(pause_ms(&overload, 10, false).await, 40);
        overload.slow_renewals.record(100, true);
        assert_eq!(pause_ms(&overload, 10, false).await, 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_for_reconnecting_sessions_grows_with_the_work_up_to_a_limit() {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        for (worked, paused) in [(0, 0), (10, 200), (10_000, 500)] {
            assert_eq!(pause_ms(&overload, worked, true).await, paused);
        }
    }
}
