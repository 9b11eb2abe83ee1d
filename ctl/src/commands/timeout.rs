//! Parses and applies `--timeout` and the other durations of the recipe commands.

use std::time::Duration;

use crate::error::{Failure, NOT_OBTAINED, Result};
use crate::go;

/// Parses a number of seconds, as etcdctl does, or a Go duration.
pub fn seconds(text: &str) -> std::result::Result<Duration, String> {
    let is_number = text.bytes().all(|it| it.is_ascii_digit() || it == b'.');
    let seconds = text.parse().ok().filter(|_| is_number);
    match seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()) {
        Some(seconds) => Ok(seconds),
        None => go::parse_duration(text).map_err(|error| {
            format!(
                "{error}: expected a number of seconds or a duration such as 500ms, 1m30s or 2h"
            )
        }),
    }
}

/// Awaits `waiting`. On timeout, fails with exit code 75 and the message "`failed` within `limit`".
pub async fn within<T, E: Into<Failure>>(
    limit: Option<Duration>,
    waiting: impl Future<Output = std::result::Result<T, E>>,
    failed: &str,
) -> Result<T> {
    let Some(limit) = limit else {
        return waiting.await.map_err(Into::into);
    };
    match tokio::time::timeout(limit, waiting).await {
        Ok(done) => done.map_err(Into::into),
        Err(_) => Err(Failure::new(
            NOT_OBTAINED,
            format!("{failed} within {}", go::duration(limit)),
        )),
    }
}
