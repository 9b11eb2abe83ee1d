//! Parses and applies `--timeout` and the other durations of the recipe commands.

use std::time::Duration;

use crate::error::{Failure, NOT_ACQUIRED, Result};
use crate::go;
pub use crate::go::parse_duration as seconds;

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
