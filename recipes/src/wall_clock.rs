//! Wall-clock time, for schedules and delays. It differs between machines and can jump.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use baton_client::simulation;

/// Returns the time since the Unix epoch, by the local clock.
#[allow(
    clippy::disallowed_methods,
    reason = "a simulation uses its own clock instead"
)]
pub(crate) fn now() -> Duration {
    simulation::time().unwrap_or_else(|| unix_time(SystemTime::now()))
}

pub(crate) fn unix_time(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// The inverse of [`unix_time`].
pub(crate) fn system_time(unix_time: Duration) -> SystemTime {
    UNIX_EPOCH.checked_add(unix_time).unwrap_or(UNIX_EPOCH)
}

/// Converts to whole milliseconds, saturating.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Rounds a time limit up to milliseconds, saturating.
pub(crate) fn limit_ms(limit: Duration) -> u32 {
    u32::try_from(limit.as_nanos().div_ceil(1_000_000)).unwrap_or(u32::MAX)
}

/// Unix time in milliseconds.
pub(crate) fn now_ms() -> u64 {
    millis(now())
}

/// Unix time in milliseconds, `delay` from now.
pub(crate) fn after_ms(delay: Duration) -> u64 {
    now_ms().saturating_add(millis(delay))
}
