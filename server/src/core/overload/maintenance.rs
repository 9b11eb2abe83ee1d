//! Paces background work that no writer pays for: surveys, digests, the compactor's own batches, and the loading of history.
//!
//! Such work has no window to narrow, and it can occupy a core for many seconds, on all members at once. It therefore pauses in
//! proportion to its run time while renewals are late. It never stops.

use std::time::Duration;

use baton_state_machine::State;
use tokio::time::{Instant, sleep};

use super::{NARROW_TIME, Overload};
use crate::base::time_slice::TimeSlice;
use crate::core::Core;

/// Length of a pause relative to the work before it, while renewals are delayed.
const PAUSE_IF_DELAYED: u32 = 4;
/// Replaces [`PAUSE_IF_DELAYED`] while renewals are slow, as in a failover.
const PAUSE_IF_SLOW: u32 = 20;
/// Bounds the pause after work that took long only because it had to wait.
const PAUSE_MAX: Duration = Duration::from_millis(500);

impl Overload {
    fn pause_after(&self, worked: Duration) -> Duration {
        let factor = if self.slow_renewals.is_present() {
            PAUSE_IF_SLOW
        } else if self.delayed_renewals.is_present() {
            PAUSE_IF_DELAYED
        } else {
            0
        };
        PAUSE_MAX.min(worked * factor)
    }
}

impl Core {
    /// Whether renewals were delayed so recently that long work which can wait should not start.
    pub(crate) fn is_short_of_capacity(&self) -> bool {
        let delayed = &self.shared.overload.delayed_renewals;
        delayed.was_present_within(NARROW_TIME)
    }

    /// Pauses background work that has just run for `worked`, if sessions need the CPU time.
    pub(crate) async fn yield_to_sessions(&self, worked: Duration) {
        let pause = self.shared.overload.pause_after(worked);
        if !pause.is_zero() {
            sleep(pause).await;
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
    use std::sync::Arc;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn background_work_pauses_only_while_renewals_are_late() {
        let overload = Overload::new(Arc::default(), Duration::MAX);
        let pause = |millis| {
            let worked = Duration::from_millis(millis);
            overload.pause_after(worked).as_millis()
        };
        assert_eq!(pause(10), 0);
        overload.delayed_renewals.record(100, true);
        assert_eq!(pause(10), 40);
        overload.slow_renewals.record(100, true);
        assert_eq!([10, 10_000].map(pause), [200, 500]);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!(pause(10), 0);
    }
}
