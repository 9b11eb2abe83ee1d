//! Paces background work that no writer pays for: surveys, digests, the compactor's own batches, and the loading of history.
//!
//! Such work can occupy a core for many seconds, on all members at once. It therefore pauses in
//! proportion to its run time, and the longer the narrower the window is. It never stops.

use std::time::Duration;

use baton_state_machine::State;
use batond_base::time_slice::TimeSlice;
use tokio::time::{Instant, sleep};

use super::limits::{PAUSE_FACTOR, PAUSE_MAX, WINDOW_MIN};
use crate::core::{Core, Maintenance};

/// Falls with the square of the window, so that locks without a delay cause no pause.
fn pause_after(worked: Duration, window: u64) -> Duration {
    PAUSE_MAX.min(worked * (PAUSE_FACTOR * WINDOW_MIN.pow(2) / window.pow(2)) as u32)
}

impl Maintenance<'_> {
    /// Pauses background work that has just run for `worked`, if the window is narrow.
    pub async fn yield_to_sessions(self, worked: Duration) {
        let pause = pause_after(worked, self.core.health().load().window);
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
}

impl Core {
    /// Calls `step` until it returns true. Holds the state's read lock for one [`TimeSlice`] at a time.
    pub(crate) async fn in_slices(&self, mut step: impl FnMut(&State) -> bool) {
        let mut paused = Instant::now();
        loop {
            let worked = {
                let state = self.stale_state();
                let began = Instant::now();
                if TimeSlice::of_maintenance(paused).run(|| step(&state)) {
                    return;
                }
                began.elapsed()
            };
            self.maintenance().yield_to_sessions(worked).await;
            paused = Instant::now();
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::limits::WINDOW_MAX;
    use super::*;

    #[test]
    fn maintenance_pauses_the_longer_the_narrower_the_window_is() {
        let pause = |window| pause_after(Duration::from_millis(10), window).as_millis();
        let windows = [WINDOW_MAX, 2 * WINDOW_MIN, WINDOW_MIN];
        assert_eq!(windows.map(pause), [0, 10, 40]);
    }

    #[test]
    fn a_pause_is_bounded() {
        assert_eq!(pause_after(Duration::from_secs(10), WINDOW_MIN), PAUSE_MAX);
    }
}
