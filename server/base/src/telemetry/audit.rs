//! Audit records: one line in the server log for each administrative action and failed login.

use std::net::SocketAddr;

use serde_json::Value;

/// The log target of audit records, to which the log level does not apply.
pub(super) const TARGET: &str = "baton_audit";
/// Maximum bytes of a text that a client controls.
const TEXT_BYTES_MAX: usize = 256;

/// The source of a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    /// `None` on a Unix socket.
    pub address: Option<SocketAddr>,
    /// Whether the request came through the HTTP API rather than gRPC.
    pub is_http: bool,
}

/// The outcome of an audited call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The call completed without an error.
    Success,
    /// The credentials or permissions were insufficient.
    Denied,
    /// The call failed for a reason other than credentials or permissions.
    Failure,
    /// The client disconnected or the call timed out. The action may have taken effect.
    #[default]
    Unknown,
}

/// An audit record. It is logged on drop, so that a cancelled call leaves one too.
#[derive(Debug)]
pub struct Record {
    action: String,
    origin: Origin,
    /// The arguments, without secrets or values.
    request: Value,
    /// The caller's user name, or empty if it is unknown.
    pub user: String,
    /// [`Outcome::Unknown`] until the caller sets it.
    pub outcome: Outcome,
    /// The error message, if any. A long message is truncated in the log.
    pub error: Option<String>,
    /// The fields of a successful response to log. Must contain no secrets or values.
    pub result: Option<Value>,
}

impl Record {
    /// Starts a record with an unknown outcome. `request` must contain no secrets or values.
    pub fn new(action: &str, origin: Origin, request: Value) -> Self {
        Self {
            action: bounded(action),
            origin,
            request,
            user: String::new(),
            outcome: Outcome::default(),
            error: None,
            result: None,
        }
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let address = self
            .origin
            .address
            .map(|it| SocketAddr::new(it.ip().to_canonical(), it.port()));
        let outcome = match self.outcome {
            Outcome::Success => "success",
            Outcome::Denied => "denied",
            Outcome::Failure => "failure",
            Outcome::Unknown => "unknown",
        };
        tracing::info!(
            target: TARGET,
            action = self.action.as_str(),
            user = bounded(&self.user),
            remote = address.map_or_else(|| "local".to_owned(), |it| it.to_string()),
            protocol = if self.origin.is_http { "http" } else { "grpc" },
            request.json = self.request.to_string(),
            outcome,
            error = self.error.as_deref().map(bounded),
            result.json = self.result.as_ref().map(ToString::to_string),
            "audit"
        );
    }
}

/// Logs a login whose credentials were rejected.
pub fn failed_login(user: &str, origin: Origin, error: &str) {
    let mut record = Record::new("Authenticate", origin, serde_json::json!({}));
    record.user = bounded(user);
    record.outcome = Outcome::Denied;
    record.error = Some(error.to_owned());
}

/// Truncates a long text, and marks the cut with an ellipsis.
pub fn bounded(text: &str) -> String {
    if text.len() <= TEXT_BYTES_MAX {
        return text.to_owned();
    }
    let start = (0..=TEXT_BYTES_MAX - '…'.len_utf8())
        .rev()
        .find_map(|end| text.get(..end));
    format!("{}…", start.unwrap_or_default())
}
