//! Parses and applies `--timeout` and the other durations of the recipe commands.

use std::time::Duration;

use crate::error::{Failure, NOT_ACQUIRED, Result};
use crate::go;

/// Scripts write a huge number for "forever". It is reduced to about 30,000 years, which cannot overflow a deadline.
const SECONDS_MAX: f64 = 1e12;

/// Parses a number of seconds, as etcdctl does, or a Go duration.
pub fn seconds(text: &str) -> std::result::Result<Duration, String> {
    let text = text.trim();
    if text.starts_with('-') {
        return Err("must not be negative".to_owned());
    }
    let is_number = text.bytes().all(|it| it.is_ascii_digit() || it == b'.');
    match text.parse::<f64>().ok().filter(|_| is_number) {
        Some(seconds) => Ok(Duration::from_secs_f64(seconds.min(SECONDS_MAX))),
        None => go::parse_duration(text).map_err(|error| {
            format!(
                "{error}: expected a number of seconds or a duration such as 500ms, 1m30s or 2h"
            )
        }),
    }
}

/// Like [`seconds`], but rejects zero.
pub fn positive(text: &str) -> std::result::Result<Duration, String> {
    let duration = Some(seconds(text)?).filter(|duration| !duration.is_zero());
    duration.ok_or_else(|| "must be greater than 0".to_owned())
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
            NOT_ACQUIRED,
            format!("{failed} within {}", go::duration(limit)),
        )),
    }
}
