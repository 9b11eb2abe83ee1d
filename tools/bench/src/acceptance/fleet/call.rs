//! One call of a client: its request, its hedge delays, and the meaning of its errors.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tokio::time::Instant;

pub const RENEW: &str = "/v1/session/renew";
pub const WATCH: &str = "/v1/session/watch";
pub const CLOSE: &str = "/v1/session/close";
pub const LOGIN: &str = "/v3/auth/authenticate";
pub const PROBE: &str = "/v3/kv/range";
const STRICT: &str = "?fieldValidation=Strict";
/// For renewals, because Baton 0.1.5 does not know `cursor`.
const LENIENT: &str = "?fieldValidation=Ignore";
const REQUIRE_LEADER: &str = "Grpc-Metadata-Hasleader: true\r\n";

const HEDGE_DELAY_MIN: Duration = Duration::from_millis(200);
/// A shorter TTL leaves as much time as this one for the first hedge of a renewal.
const RESERVE_TTL_MIN: Duration = Duration::from_secs(10);
const BACKOFF_MIN: Duration = Duration::from_millis(25);

#[derive(Clone)]
pub struct Call {
    pub path: &'static str,
    body: String,
    /// The session's deadline, if the call is a renewal.
    pub deadline: Option<Instant>,
}

impl Call {
    pub fn new(path: &'static str, body: &Value) -> Self {
        Self {
            path,
            body: body.to_string(),
            deadline: None,
        }
    }

    /// Returns the delay before the first hedge, and the delay between further hedges.
    pub fn hedge_delays(&self, ttl: Duration) -> (Duration, Duration) {
        let delay = Duration::from_millis(rand::random_range(1000..1500));
        let Some(deadline) = self.deadline else {
            return (delay, delay);
        };
        let left = deadline.saturating_duration_since(Instant::now());
        let delay = delay.min(ttl / 5).min(HEDGE_DELAY_MIN.max(left / 2));
        let reserve = RESERVE_TTL_MIN
            .max(ttl)
            .mul_f64(rand::random_range(0.10..0.15));
        (left.saturating_sub(reserve).max(delay), delay)
    }

    /// Returns the HTTP request of an attempt that is hedged after `delay`.
    pub fn request(&self, host: SocketAddr, authorization: &str, delay: Duration) -> String {
        let Self { path, body, .. } = self;
        let (length, millis) = (body.len(), delay.as_millis());
        let (query, metadata) = match *path {
            LOGIN => ("", String::new()),
            PROBE => ("", format!("{REQUIRE_LEADER}{authorization}")),
            WATCH => (STRICT, format!("{REQUIRE_LEADER}{authorization}")),
            RENEW => (
                LENIENT,
                format!("Grpc-Metadata-Baton-Attempt-Timeout: {millis}m\r\n{authorization}"),
            ),
            _ => (STRICT, authorization.to_owned()),
        };
        format!(
            "POST {path}{query} HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/json\r\n\
             Content-Length: {length}\r\n{metadata}\r\n{body}"
        )
    }
}

/// An error response.
#[derive(Debug, thiserror::Error)]
#[error("{reason}: {message}")]
pub struct Refusal {
    reason: String,
    message: String,
}

impl Refusal {
    pub fn parse(body: &[u8]) -> Self {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        let error = body.get("error").filter(|it| it.is_object());
        let field = |name| error.unwrap_or(&body)[name].as_str().unwrap_or_default();
        Self {
            reason: field("reason").to_owned(),
            message: field("message").to_owned(),
        }
    }
}

/// The client's reaction to a failed attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reaction {
    Move,
    Stay,
    LogIn,
    GiveUp,
}

impl Reaction {
    pub fn of(error: &anyhow::Error) -> Self {
        match error.downcast_ref::<Refusal>().map_or("", |it| &*it.reason) {
            "" | "UNAVAILABLE" | "OUTCOME_UNKNOWN" | "UNSUPPORTED" => Self::Move,
            "OVERLOADED" | "SUPERSEDED" => Self::Stay,
            "UNAUTHENTICATED" => Self::LogIn,
            _ => Self::GiveUp,
        }
    }
}

/// Returns whether a message of a stream is a response rather than an error.
pub fn is_result(message: &[u8]) -> bool {
    message.starts_with(br#"{"result""#)
}

pub fn backoff(rounds: usize) -> Duration {
    (BACKOFF_MIN * (1 << rounds.min(5))).mul_f64(rand::random_range(0.5..1.0))
}
