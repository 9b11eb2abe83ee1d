//! Sessions: the default lease TTL and the margin for clock drift.

use std::time::Duration;

/// Default TTL of a session's lease, in milliseconds.
pub const DEFAULT_TTL_MS: u32 = 10_000;

const MARGIN_MIN: Duration = Duration::from_millis(200);

/// Returns how long before its lease can expire a holder must consider its session lost: a tenth of the TTL, at least 200 ms.
pub fn margin(ttl: Duration) -> Duration {
    (ttl / 10).max(MARGIN_MIN)
}

/// Returns how much of a time that has passed on a member has certainly passed on a client, whose clock may drift as [`margin`] allows.
pub fn after_drift(elapsed: Duration) -> Duration {
    elapsed * 9 / 10
}
