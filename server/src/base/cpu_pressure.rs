//! Measures how hard bulk work on this thread must be throttled for other threads to get a CPU promptly.
//!
//! The signal is the mean time that the thread waits for a CPU per wakeup, which a lock pays at each of its dozen hops. The
//! throttle rises quickly while that wait exceeds a target and falls slowly otherwise. A throttle proportional to the wait would
//! oscillate between saturation and idleness, and give both a poor tail latency and a poor throughput.
//!
//! A low thread priority would have the same aim, but a descheduled scan may hold the state's lock, and would then block the apply
//! loop. A machine with an idle core is never throttled.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// Mean wait for a CPU per wakeup that the throttle aims for.
const WAIT_TARGET: Duration = Duration::from_micros(125);
/// Minimum period between two adjustments.
const WINDOW: Duration = Duration::from_millis(20);
/// Bounds on the factor by which one adjustment changes the throttle.
const STEP: (f64, f64) = (0.97, 2.0);
/// The throttle when pressure begins. Starting lower would let the first locks wait while it ramps up.
const THROTTLE_FIRST: f64 = 0.15;
/// The lowest throttle other than 0.
const THROTTLE_MIN: f64 = 1.0 / 128.0;
/// A sample is forgotten after this time without bulk work.
const MEMORY: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    /// Total time that the thread has been runnable without a CPU.
    run_delay: Duration,
    /// Number of times that the thread has been given a CPU.
    runs: u64,
    throttle: f64,
}

thread_local! {
    static LAST: Cell<Option<Sample>> = const { Cell::new(None) };
}

/// Returns the throttle, from 0 (none) to 1. Not for use in simulation.
pub fn throttle() -> f64 {
    let at = Instant::now();
    let last = LAST.get().filter(|last| at < last.at + MEMORY);
    if let Some(last) = last.filter(|last| at < last.at + WINDOW) {
        return last.throttle;
    }
    let (run_delay, runs) = scheduler_statistics().unwrap_or_default();
    let throttle = last.map_or(0.0, |last| {
        let waited = run_delay.saturating_sub(last.run_delay);
        let runs = runs.saturating_sub(last.runs).max(1);
        adjust(last.throttle, waited.div_f64(runs as f64))
    });
    LAST.set(Some(Sample {
        at,
        run_delay,
        runs,
        throttle,
    }));
    throttle
}

/// Returns the next throttle, given the mean `wait` for a CPU under the current one.
fn adjust(throttle: f64, wait: Duration) -> f64 {
    let factor = wait.div_duration_f64(WAIT_TARGET).sqrt();
    match throttle * factor.clamp(STEP.0, STEP.1) {
        next if next >= THROTTLE_MIN => next.min(1.0),
        _ if wait > WAIT_TARGET => THROTTLE_FIRST,
        _ => 0.0,
    }
}

/// Returns the run delay and the number of runs of this thread, if the kernel reports them.
fn scheduler_statistics() -> Option<(Duration, u64)> {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    let mut fields = text.split_whitespace().skip(1);
    let run_delay = Duration::from_nanos(fields.next()?.parse().ok()?);
    Some((run_delay, fields.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the throttle after many adjustments on a machine whose wait for a CPU is `wait_under` a throttle.
    fn settled(from: f64, wait_under: impl Fn(f64) -> Duration) -> f64 {
        (0..400).fold(from, |throttle, _| adjust(throttle, wait_under(throttle)))
    }

    #[test]
    fn the_throttle_settles_where_the_wait_meets_the_target() {
        let wait_under = |throttle: f64| WAIT_TARGET.mul_f64(0.3 / (throttle + 0.05));
        for from in [0.0, 1.0] {
            assert!((settled(from, wait_under) - 0.25).abs() < 0.01);
        }
    }

    #[test]
    fn the_throttle_ends_on_an_idle_machine_and_is_bounded_on_a_busy_one() {
        assert!(settled(1.0, |_| Duration::ZERO) <= 0.0);
        assert!((settled(0.0, |_| WINDOW) - 1.0).abs() < f64::EPSILON);
    }
}
