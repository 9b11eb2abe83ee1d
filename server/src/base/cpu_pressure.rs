//! Makes bulk work rest in proportion to the time that its thread waits for a CPU.
//!
//! A low thread priority would have the same aim, but a descheduled scan may hold the state's lock, and would then block the apply
//! loop. Resting between steps holds no lock. A machine with an idle core causes no rests.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// Time that bulk work runs between two rests.
const BURST: Duration = Duration::from_millis(2);
/// Rest of a thread that spends all its time waiting for a CPU.
const REST_MAX: Duration = Duration::from_millis(30);
/// Shorter rests are skipped, because the timer would round them up.
const REST_MIN: Duration = Duration::from_millis(1);
/// Minimum period over which [`share`] is measured.
const SHARE_WINDOW: Duration = Duration::from_millis(100);

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    run_delay: Duration,
    rest: Duration,
}

thread_local! {
    static LAST: Cell<Option<Sample>> = const { Cell::new(None) };
    /// The start of the current window with the run delay at that time, and the share in the previous window.
    static SHARE: Cell<Option<(Instant, Duration, f64)>> = const { Cell::new(None) };
}

/// Returns the share of recent time that this thread spent waiting for a CPU, from 0 to 1. Not for use in simulation.
pub fn share() -> f64 {
    let (now, last) = (Instant::now(), SHARE.get());
    if let Some((_, _, share)) = last.filter(|(at, ..)| now < *at + SHARE_WINDOW) {
        return share;
    }
    let run_delay = run_delay();
    let share = last.map_or(0.0, |(at, before, _)| {
        let waited = run_delay.saturating_sub(before);
        waited.div_duration_f64(now - at).min(1.0)
    });
    SHARE.set(Some((now, run_delay, share)));
    share
}

/// Returns the time until which bulk work on this thread should rest, if any. Not for use in simulation.
pub fn rest_until() -> Option<Instant> {
    let now = Instant::now();
    let sample = match LAST.get() {
        Some(last) if now < last.at + last.rest + BURST => last,
        last => {
            let run_delay = run_delay();
            let rest =
                last.map(|last| rest_for(run_delay.saturating_sub(last.run_delay), now - last.at));
            Sample {
                at: now,
                run_delay,
                rest: rest.unwrap_or_default(),
            }
        }
    };
    LAST.set(Some(sample));
    Some(sample.at + sample.rest).filter(|until| *until > now)
}

fn rest_for(run_delay: Duration, window: Duration) -> Duration {
    let rest = REST_MAX.mul_f64(run_delay.div_duration_f64(window).min(1.0));
    if rest < REST_MIN {
        Duration::ZERO
    } else {
        rest
    }
}

/// Returns the total time that this thread has been runnable without a CPU, or zero if the kernel does not report it.
fn run_delay() -> Duration {
    let stats = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanos = stats.split(' ').nth(1).and_then(|field| field.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_grows_with_the_wait_for_a_cpu() {
        let rest = |percent| rest_for(Duration::from_millis(percent), Duration::from_millis(100));
        assert_eq!(
            [0, 2, 50, 200].map(rest),
            [Duration::ZERO, Duration::ZERO, REST_MAX / 2, REST_MAX]
        );
    }
}
