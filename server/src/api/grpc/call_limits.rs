//! The reports of a call that exceeds a limit on time or size, whether it came through the transport or [directly](super::direct).

use std::sync::LazyLock;
use std::time::Duration;

use batond_base::log_throttle::LogThrottle;
use batond_base::telemetry::metrics::Call;
use tonic::Status;

/// Renewals are slow all at once, and a line for each would add to the overload.
static SLOW_RENEWALS: LazyLock<LogThrottle<()>> = LazyLock::new(LogThrottle::default);

/// Returns grpc-go's error for an expired `grpc-timeout`.
pub(crate) fn too_late() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// Returns grpc-go's error for a request of `found` bytes.
pub(crate) fn too_large(found: u64, limit: u64) -> Status {
    Status::resource_exhausted(format!(
        "grpc: received message larger than max ({found} vs. {limit})"
    ))
}

/// Logs a unary call that took longer than `limit`. The lines of urgent calls are throttled.
pub(crate) fn log_if_slow(call: &Call, code: usize, limit: Option<Duration>, is_urgent: bool) {
    if let (Some(limit), Some(took)) = (limit, call.unary_time())
        && took > limit
        && (!is_urgent || SLOW_RENEWALS.should_log(()))
    {
        tracing::warn!(
            method = call.path(),
            took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
            code,
            "request stats"
        );
    }
}
