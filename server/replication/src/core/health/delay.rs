//! Measures how long one stage of the write path takes, by sampling its progress.

use std::time::Duration;

/// The delay of a stage whose progress is a growing number, such as a log index.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Delay {
    done: u64,
    /// A position that the stage has yet to reach, and for how long that has been so.
    pending: Option<(u64, Duration)>,
    /// The time that the stage took to reach the previous position.
    last: Duration,
}

impl Delay {
    /// Records that the stage has reached `done` out of `wanted`, `elapsed` after the previous sample.
    pub(super) fn sample(&mut self, (done, wanted): (u64, u64), elapsed: Duration) {
        match &mut self.pending {
            Some((position, waited)) if done < wanted.min(*position) => *waited += elapsed,
            pending => {
                if pending.is_some() || done > self.done {
                    self.last = pending.map_or(Duration::ZERO, |(_, waited)| waited);
                }
                *pending = (done < wanted).then_some((wanted, Duration::ZERO));
            }
        }
        self.done = done;
    }

    /// Returns the delay of the current or the most recent work. A slow stage stays slow while it is idle.
    pub(super) fn expected(&self) -> Duration {
        self.current().max(self.last)
    }

    /// Returns the delay of the current work, which is 0 while the stage is idle.
    pub(super) fn current(&self) -> Duration {
        self.pending.map_or(Duration::ZERO, |(_, waited)| waited)
    }

    /// Whether the stage is idle, or has shown that it takes less than `limit`.
    pub(super) fn is_within(&self, limit: Duration) -> bool {
        self.pending.is_none() || self.expected() < limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the current and the expected delay after samples that are one second apart.
    fn after(samples: &[(u64, u64)]) -> (u64, u64) {
        let mut delay = Delay::default();
        for sample in samples {
            delay.sample(*sample, Duration::from_secs(1));
        }
        (delay.current().as_secs(), delay.expected().as_secs())
    }

    #[test]
    fn a_busy_stage_that_keeps_up_has_no_delay() {
        assert_eq!(after(&[(0, 5), (5, 10), (10, 15)]), (0, 0));
    }

    #[test]
    fn slow_progress_does_not_hide_a_delay() {
        assert_eq!(after(&[(0, 5), (1, 10), (2, 15)]), (2, 2));
    }

    #[test]
    fn a_stage_counts_as_slow_until_it_does_work_quickly() {
        let slow = [(0, 1), (0, 1), (0, 1), (1, 1), (1, 1), (2, 2)];
        assert_eq!(after(&slow[..5]), (0, 2));
        assert_eq!(after(&slow), (0, 0));
    }

    #[test]
    fn truncated_work_is_not_awaited() {
        assert_eq!(after(&[(3, 9), (3, 9), (3, 3)]).0, 0);
    }
}
