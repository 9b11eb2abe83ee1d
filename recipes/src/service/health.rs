//! Health checks: a probe that the registering process runs periodically, and that decides whether its instance is ready.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use crate::Error;
use crate::retry::OUTAGE;

/// Longest interval until the first probe passes, so that a long interval does not delay a deployment.
const STARTUP_INTERVAL: Duration = Duration::from_secs(1);

type Probe = Box<dyn FnMut() -> BoxFuture<'static, Result<(), String>> + Send>;

/// A readiness probe for [`Service::register_with_check`](crate::Service::register_with_check).
///
/// The instance is failing until the probe first passes. It fails again after
/// [`failure_threshold`](Self::failure_threshold) consecutive failures, and one success makes it ready. Each transition is logged
/// with its cause.
///
/// ```
/// use std::time::Duration;
///
/// use baton_recipes::HealthCheck;
/// use tokio::net::TcpStream;
///
/// let probe = || async { TcpStream::connect("127.0.0.1:8080").await.map(drop) };
/// let check = HealthCheck::new(probe).interval(Duration::from_secs(5));
/// ```
pub struct HealthCheck {
    probe: Probe,
    interval: Duration,
    timeout: Duration,
    failure_threshold: u32,
}

impl fmt::Debug for HealthCheck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HealthCheck")
            .field("interval", &self.interval)
            .field("timeout", &self.timeout)
            .field("failure_threshold", &self.failure_threshold)
            .finish_non_exhaustive()
    }
}

impl HealthCheck {
    /// Returns a check that calls `probe`. An error, a panic or a timeout counts as a failure.
    pub fn new<F, E>(mut probe: impl FnMut() -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        Self {
            probe: Box::new(move || {
                let probing = probe();
                Box::pin(async move { probing.await.map_err(|error| error.to_string()) })
            }),
            interval: Duration::from_secs(2),
            timeout: Duration::from_secs(2),
            failure_threshold: 3,
        }
    }

    /// Sets the time between the starts of two probes (default 2 s). Probes never overlap. Until the first success, the interval
    /// is at most 1 s.
    #[must_use]
    pub fn interval(mut self, interval: Duration) -> Self {
        self.interval = interval;
        self
    }

    /// Sets the time after which a probe is dropped and counts as a failure (default 2 s).
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets the number of consecutive failures after which a ready instance is failing (default 3).
    #[must_use]
    pub fn failure_threshold(mut self, failures: u32) -> Self {
        self.failure_threshold = failures;
        self
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        let setting = if self.interval.is_zero() {
            "interval"
        } else if self.timeout.is_zero() {
            "timeout"
        } else if self.failure_threshold == 0 {
            "failure threshold"
        } else {
            return Ok(());
        };
        Err(Error::Invalid(format!(
            "health check {setting} must be greater than 0"
        )))
    }

    /// Probes forever, and calls `set_healthy` on each transition. `what` describes the instance in the log.
    pub(super) async fn run(mut self, what: String, set_healthy: impl Fn(bool)) {
        let (mut has_passed, mut failures) = (false, 0_u32);
        loop {
            let began = Instant::now();
            match self.probe_once().await {
                Ok(()) => {
                    if !has_passed || failures >= self.failure_threshold {
                        set_healthy(true);
                        tracing::info!(target: OUTAGE, "{what} passes its health check");
                    }
                    (has_passed, failures) = (true, 0);
                }
                Err(cause) => {
                    failures = failures.saturating_add(1);
                    if failures == self.failure_threshold {
                        set_healthy(false);
                        tracing::warn!(target: OUTAGE, "{what} is not ready, because its health check fails: {cause}");
                    }
                }
            }
            let interval = match has_passed {
                true => self.interval,
                false => self.interval.min(STARTUP_INTERVAL),
            };
            sleep(interval.saturating_sub(began.elapsed())).await;
        }
    }

    async fn probe_once(&mut self) -> Result<(), String> {
        let (probe, limit) = (&mut self.probe, self.timeout);
        let probing = AssertUnwindSafe(async move { probe().await }).catch_unwind();
        match timeout(limit, probing).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err("the probe panicked".to_owned()),
            Err(_) => Err(format!("the probe timed out after {limit:?}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_instance_fails_after_consecutive_failures_and_recovers_after_one_success() {
        // One probe per second: `+` passes, `-` fails and `h` hangs.
        let mut results = "-+--+-h--+".chars();
        let check = HealthCheck::new(move || {
            let result = results.next();
            async move {
                match result {
                    Some('-') => Err("no"),
                    Some('h') => std::future::pending().await,
                    _ => Ok(()),
                }
            }
        });
        let second = Duration::from_secs(1);
        let (began, transitions) = (Instant::now(), Mutex::new(Vec::new()));
        let record = |is_healthy| {
            transitions
                .lock()
                .push((began.elapsed().as_secs(), is_healthy))
        };
        let running = check
            .interval(second)
            .timeout(second / 2)
            .run(String::new(), record);
        timeout(second * 20, running).await.unwrap_err();
        assert_eq!(*transitions.lock(), [(1, true), (7, false), (9, true)]);
    }
}
