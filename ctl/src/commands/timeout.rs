//! Parses and applies `--timeout` and the other durations of the recipe commands.

use std::time::Duration;

use tokio::time::{Instant, timeout, timeout_at};

use crate::context::Context;
use crate::error::{Failure, NOT_ACQUIRED, Result};
use crate::go;
pub use crate::go::parse_duration as seconds;

/// Like [`seconds`], but rejects zero.
pub fn positive(text: &str) -> std::result::Result<Duration, String> {
    let duration = Some(seconds(text)?).filter(|duration| !duration.is_zero());
    duration.ok_or_else(|| "must be greater than 0".to_owned())
}

/// How long a request may outlast a timeout, as in the library.
pub const ALLOWANCE: Duration = Duration::from_secs(1);
/// Keeps an `Instant` from overflowing.
const LIMIT_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// A running `--timeout`, which all steps of a command share.
#[derive(Clone, Copy, Debug)]
pub struct Timeout {
    limit: Option<Duration>,
    began: Instant,
}

impl Timeout {
    pub fn start(limit: Option<Duration>) -> Self {
        let (limit, began) = (limit.map(|it| it.min(LIMIT_MAX)), Instant::now());
        Self { limit, began }
    }

    /// Returns when the wait ends. A timeout of 0 has no wait, but tries once.
    pub fn deadline(self) -> Option<Instant> {
        let limit = self.limit.filter(|it| !it.is_zero());
        limit.map(|it| self.began + it)
    }

    /// Awaits requests that precede the wait, such as opening a session. They get the allowance,
    /// however short the timeout is.
    pub async fn prepare<T, E: Into<Failure>>(
        self,
        requests: impl Future<Output = std::result::Result<T, E>>,
    ) -> Result<T> {
        let Some(limit) = self.limit.map(|it| it.max(ALLOWANCE)) else {
            return requests.await.map_err(Into::into);
        };
        let Ok(done) = timeout_at(self.began + limit, requests).await else {
            let text = format!("no server responded within {}", go::duration(limit));
            return Err(Failure::error(text).transient());
        };
        done.map_err(Into::into)
    }

    /// Awaits `waiting`, or fails with exit code 75 and the message "`failed` within `limit`".
    pub async fn wait<T, E: Into<Failure>>(
        self,
        context: &Context,
        waiting: impl Future<Output = std::result::Result<T, E>>,
        failed: &str,
    ) -> Result<T> {
        let Some(limit) = self.limit else {
            return waiting.await.map_err(Into::into);
        };
        match timeout_at(self.began + limit, waiting).await {
            Ok(done) => done.map_err(Into::into),
            Err(_) => {
                let text = format!("{failed} within {}", go::duration(limit));
                Err(timed_out(context, text).await)
            }
        }
    }
}

/// Returns exit code 75. A wait in an outage times out too, so this asks whether there is quorum.
pub async fn timed_out(context: &Context, text: String) -> Failure {
    match timeout(ALLOWANCE, context.client.member_list(true)).await {
        Ok(Ok(_) | Err(baton_client::Error::Refused(_))) => Failure::new(NOT_ACQUIRED, text),
        _ => Failure::new(NOT_ACQUIRED, text + ": the cluster is unavailable").transient(),
    }
}
