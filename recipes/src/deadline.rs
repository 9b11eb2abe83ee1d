//! The time limits of an acquisition: rule 1 of "Outages" in `docs/internals/session-protocol.md`.

use std::future::pending;
use std::time::Duration;

use baton_client::{Client, Error as ClientError};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::Error;

/// How long an acquisition's requests may outlast its timeout.
pub(crate) const ALLOWANCE: Duration = Duration::from_secs(1);

/// Keeps an `Instant` from overflowing.
const TIMEOUT_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 3600);

/// When the wait in a queue ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadline {
    pub(crate) timeout: Duration,
    at: Instant,
}

impl Deadline {
    pub(crate) fn after(timeout: Duration) -> Self {
        let at = Instant::now() + timeout.min(TIMEOUT_MAX);
        Self { timeout, at }
    }

    pub(crate) fn at(at: Instant) -> Self {
        let left = at.saturating_duration_since(Instant::now());
        // Errors show the timeout, so it is rounded up to whole milliseconds.
        let millis = left.subsec_nanos().div_ceil(1_000_000);
        let timeout = Duration::from_secs(left.as_secs()) + Duration::from_millis(millis.into());
        Self { timeout, at }
    }

    /// Resolves with [`Error::TimedOut`] at the deadline, if there is one. Cancel safe.
    pub(crate) async fn passed(deadline: Option<Self>) -> Error {
        match deadline {
            Some(Self { at, .. }) => {
                sleep_until(at).await;
                Error::timed_out()
            }
            None => pending().await,
        }
    }

    /// Runs `requests` until the [`ALLOWANCE`] after the deadline, if there is one.
    pub(crate) async fn bound<T>(
        deadline: Option<Self>,
        client: &Client,
        requests: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let Some(Self { timeout, at }) = deadline else {
            return requests.await;
        };
        let result = timeout_at(at + ALLOWANCE, requests).await;
        result
            .unwrap_or_else(|_| Err(unavailable(client, timeout.saturating_add(ALLOWANCE)).into()))
    }
}

/// Runs `requests` for at most `limit` in total.
pub(crate) async fn within<T>(
    limit: Duration,
    client: &Client,
    requests: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let result = timeout(limit, requests).await;
    result.unwrap_or_else(|_| Err(unavailable(client, limit).into()))
}

pub(crate) fn unavailable(client: &Client, waited: Duration) -> ClientError {
    let last = client.endpoint_failures();
    let last = last.unwrap_or_else(|| "no response".to_owned());
    ClientError::Unavailable { waited, last }
}
