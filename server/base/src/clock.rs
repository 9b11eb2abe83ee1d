//! Clocks that tokio lacks: CPU time, uptime and wall time. In simulation, uptime and wall time follow the simulated clock.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use crate::platform::UPTIME_CLOCK;

thread_local! {
    static SIMULATED: RefCell<Option<Arc<AtomicU64>>> = const { RefCell::new(None) };
}

/// Makes [`uptime`] and [`unix_time`] return `millis` on this thread.
pub fn simulate(millis: Arc<AtomicU64>) {
    SIMULATED.replace(Some(millis));
}

pub(super) fn simulated() -> Option<Duration> {
    SIMULATED.with_borrow(|millis| {
        let millis = millis.as_ref()?.load(Ordering::Relaxed);
        Some(Duration::from_millis(millis))
    })
}

fn read(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// Returns the CPU time of the calling thread.
pub fn thread_time() -> Duration {
    read(ClockId::ThreadCPUTime)
}

/// Returns the CPU time of the whole process.
pub fn process_time() -> Duration {
    read(ClockId::ProcessCPUTime)
}

/// Returns the time since boot, including time spent suspended.
pub fn uptime() -> Duration {
    simulated().unwrap_or_else(|| read(UPTIME_CLOCK))
}

/// Returns the wall time since the Unix epoch. It is not monotonic.
#[allow(clippy::disallowed_methods, reason = "a simulation uses its own clock")]
pub fn unix_time() -> Duration {
    let machine = || SystemTime::now().duration_since(UNIX_EPOCH);
    simulated().unwrap_or_else(|| machine().unwrap_or_default())
}

/// Converts a duration to whole milliseconds, saturating at `u64::MAX`.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
