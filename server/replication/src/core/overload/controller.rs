//! The control law: a pure function from the latencies of locks and renewals to the window.
//!
//! A lock waits for the work in flight, so its delay is about proportional to the window. Each step
//! therefore scales the window by the ratio of the target to the delay. A short delay may only mean
//! that no other work has arrived yet. Growth is therefore slow, and a step with an acquisition
//! limits the window to the work that, by the cost model, fits into the target.
//!
//! A window bounds concurrency, not CPU time: a few requests at a time can saturate the cores.
//! A delay that remains at the minimum window therefore [paces](Load::pacing) queued bulk work.
//!
//! The delay excludes the latency of the disks and the network, which the lowest latency shows. That
//! baseline can rise, for example with a more distant leader. It is measured again only after
//! the window has often been at its minimum, where other work cannot inflate it.

use std::time::Duration;

use super::limits::{
    CALIBRATION_STEPS, COST_PER_MS, DELAY_TARGET, GROWTH_PERCENT, INTERVAL, TTL_DIVISOR,
    WINDOW_MAX, WINDOW_MIN,
};

/// A request that has ended.
#[derive(Clone, Copy, Debug)]
pub(super) enum Sample {
    /// A committed acquisition.
    Acquisition,
    /// Any other committed write, which only shows how fast a commit can be.
    Write,
    /// A batch of renewals, with its shortest TTL.
    Renewal(Duration),
    /// A batch of renewals that failed, or whose clients gave up.
    FailedRenewal,
}

/// The controller's signal and its output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// The mean delay of locks or of renewals in the last step, whichever is longer.
    pub delay: Duration,
    /// The cost that each kind of other work may have in flight.
    pub window: u64,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            delay: Duration::ZERO,
            window: WINDOW_MAX,
        }
    }
}

impl Load {
    /// Returns the window as a share of its maximum.
    pub fn window_share(self) -> f64 {
        self.window as f64 / WINDOW_MAX as f64
    }

    /// Returns the time for which queued bulk work holds its permit before it runs. The limit of
    /// one interval keeps that work moving however long the delay is.
    pub(super) fn pacing(self) -> Duration {
        match self.window {
            WINDOW_MIN => self.delay.saturating_sub(DELAY_TARGET).min(INTERVAL),
            _ => Duration::ZERO,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Controller {
    steps_at_minimum: u32,
    commits: Delays,
    renewals: Delays,
    load: Load,
}

impl Controller {
    pub fn record(&mut self, sample: Sample, took: Duration) {
        match sample {
            Sample::Acquisition => {
                self.commits.add(took);
                self.commits.calibrate(took);
            }
            Sample::Write => self.commits.calibrate(took),
            Sample::Renewal(ttl) => {
                self.renewals.add(took.saturating_sub(ttl / TTL_DIVISOR));
                self.renewals.calibrate(took);
            }
            Sample::FailedRenewal => self.renewals.add(took),
        }
    }

    /// Adjusts the window to the samples since the previous step.
    pub fn step(&mut self) -> Load {
        let ceiling = match self.commits.count {
            0 => WINDOW_MAX,
            _ => (DELAY_TARGET + self.commits.allowance()).as_millis() as u64 * COST_PER_MS,
        };
        let delay = self.commits.take_mean().max(self.renewals.take_mean());
        let before = self.load.window;
        let on_target = u128::from(before) * DELAY_TARGET.as_micros() / delay.as_micros().max(1);
        let highest = WINDOW_MAX.min(ceiling).min(before * GROWTH_PERCENT / 100);
        let window = (on_target as u64).clamp(WINDOW_MIN, highest);
        self.steps_at_minimum += u32::from(window == WINDOW_MIN);
        if self.steps_at_minimum == CALIBRATION_STEPS {
            self.steps_at_minimum = 0;
            self.commits.recalibrate();
            self.renewals.recalibrate();
        }
        self.load = Load { delay, window };
        self.load
    }

    pub fn load(&self) -> Load {
        self.load
    }
}

/// The delays of one kind of request.
#[derive(Debug, Default)]
struct Delays {
    baseline: Option<Duration>,
    /// The lowest latency since the last recalibration.
    next_baseline: Option<Duration>,
    total: Duration,
    count: u32,
}

impl Delays {
    fn calibrate(&mut self, took: Duration) {
        for lowest in [&mut self.baseline, &mut self.next_baseline] {
            *lowest = Some(lowest.map_or(took, |it| it.min(took)));
        }
    }

    fn recalibrate(&mut self) {
        self.baseline = self.next_baseline.take().or(self.baseline);
    }

    /// Returns the latency that is no delay. Any request can wait for a commit in progress.
    fn allowance(&self) -> Duration {
        2 * self.baseline.unwrap_or_default()
    }

    fn add(&mut self, took: Duration) {
        self.total += took.saturating_sub(self.allowance());
        self.count += 1;
    }

    fn take_mean(&mut self) -> Duration {
        std::mem::take(&mut self.total) / std::mem::take(&mut self.count).max(1)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const RECOVERY_STEPS: usize = 22;

    /// A member on which a lock waits for the other work in flight.
    struct Member {
        controller: Controller,
        commit: Duration,
        per_cost: Duration,
    }

    /// Returns members with commits of 0.1 to 100 ms, and with fast and slow cores.
    fn members() -> impl Iterator<Item = Member> {
        (0..200).map(|seed| {
            let mut rng = SmallRng::seed_from_u64(seed);
            let mut member = Member {
                controller: Controller::default(),
                commit: Duration::from_micros(100 << rng.random_range(0..=10)),
                per_cost: Duration::from_nanos(rng.random_range(500..9000)),
            };
            member.controller.record(Sample::Write, member.commit);
            member
        })
    }

    impl Member {
        /// Runs steps with one lock each, beside work that would keep `offered` in flight.
        fn run(&mut self, steps: usize, offered: u64) -> Vec<Load> {
            let step = |_| {
                let in_flight = offered.min(self.controller.load().window) as u32;
                let took = 2 * self.commit + self.per_cost * in_flight;
                self.controller.record(Sample::Acquisition, took);
                self.controller.step()
            };
            (0..steps).map(step).collect()
        }
    }

    #[test]
    fn slow_disks_and_long_links_are_no_delay() {
        for mut member in members() {
            assert!(member.run(50, 0).iter().all(|it| it.delay.is_zero()));
        }
    }

    #[test]
    fn work_without_locks_gets_the_whole_window() {
        for mut member in members() {
            member.controller.record(Sample::Write, 5000 * MS);
            assert_eq!(member.controller.step(), Load::default());
        }
    }

    #[test]
    fn the_window_settles_within_the_target_one_step_after_a_rise_in_load() {
        for mut member in members() {
            let loads = member.run(50, u64::MAX);
            for load in &loads[1..] {
                assert!(load.delay < DELAY_TARGET + MS, "{load:?}");
                assert!(load.window.abs_diff(loads[0].window) < 10, "{loads:?}");
            }
        }
    }

    #[test]
    fn a_delay_that_a_narrower_window_removes_causes_no_pacing() {
        for mut member in members() {
            let loads = member.run(50, u64::MAX);
            assert!(loads.iter().all(|it| it.pacing().is_zero()), "{loads:?}");
        }
    }

    #[test]
    fn pacing_follows_the_delay_that_remains_at_the_minimum_window() {
        for mut member in members() {
            let pacing = [7000, 40, 0].map(|delay| {
                let took = 2 * member.commit + delay * MS;
                member.controller.record(Sample::Acquisition, took);
                member.controller.step().pacing()
            });
            assert_eq!(pacing, [INTERVAL, 40 * MS - DELAY_TARGET, Duration::ZERO]);
        }
    }

    #[test]
    fn the_window_recovers_after_a_burst() {
        for mut member in members() {
            member.controller.record(Sample::FailedRenewal, 7000 * MS);
            assert_eq!(member.controller.step().window, WINDOW_MIN);
            let loads = [(); RECOVERY_STEPS].map(|()| member.controller.step());
            assert_eq!(loads.last(), Some(&Load::default()));
        }
    }

    #[test]
    fn a_burst_after_a_lull_delays_locks_little_if_the_cost_model_holds() {
        for mut member in members() {
            member.per_cost = MS / COST_PER_MS as u32;
            member.run(100, 0);
            let delay = member.run(1, u64::MAX)[0].delay;
            assert!(delay <= DELAY_TARGET + 2 * member.commit, "{delay:?}");
        }
    }

    #[test]
    fn one_lock_a_second_waits_for_less_than_ten_times_the_target() {
        for mut member in members() {
            member.run(1, u64::MAX);
            for _ in 0..10 {
                for _ in 0..9 {
                    member.controller.step();
                }
                assert!(member.run(1, u64::MAX)[0].delay < 10 * DELAY_TARGET);
            }
        }
    }

    #[test]
    fn a_longer_ttl_tolerates_a_slower_renewal() {
        let narrows = |ttl| {
            let mut controller = Controller::default();
            controller.record(Sample::Renewal(Duration::from_secs(ttl)), 80 * MS);
            controller.step().window < WINDOW_MAX
        };
        assert_eq!([3, 10].map(narrows), [true, false]);
    }

    #[test]
    fn a_more_distant_leader_is_not_a_lasting_delay() {
        for mut member in members() {
            member.commit += 100 * MS;
            let steps = 2 * CALIBRATION_STEPS as usize + 2 * RECOVERY_STEPS;
            assert_eq!(member.run(steps, 0)[steps - 1].delay, Duration::ZERO);
        }
    }
}
