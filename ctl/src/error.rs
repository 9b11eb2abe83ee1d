//! The error type of all commands: a message for standard error and an exit code, both compatible with etcdctl.

use std::fmt;

use tonic::{Code, Status};

/// General error.
pub const ERROR: u8 = 1;
/// The connection or login failed, or the server rejected a lease command.
pub const BAD_CONNECTION: u8 = 2;
/// Malformed input to `txn` or `watch`.
pub const INVALID_INPUT: u8 = 3;
/// Unsupported value of a flag.
pub const BAD_FEATURE: u8 = 4;
/// A watch or a transfer was interrupted.
pub const INTERRUPTED: u8 = 5;
/// `status` has found a problem.
pub const UNHEALTHY: u8 = 69;
/// A lock, leadership or job was not acquired.
pub const NOT_ACQUIRED: u8 = 75;
/// A lock, leadership or job was lost, or a fenced write was rejected.
pub const LOST: u8 = 76;
/// Invalid arguments.
pub const BAD_ARGUMENTS: u8 = 128;

/// The result of a command.
pub type Result<T> = std::result::Result<T, Failure>;

/// A command's error message and exit code.
#[derive(Debug)]
pub struct Failure {
    /// The exit code.
    pub code: u8,
    /// The message after `Error: `. Nothing is printed if it is empty.
    pub text: String,
    /// Whether the error is transient: the cluster was unavailable or the session expired.
    pub is_transient: bool,
}

impl Failure {
    pub fn new(code: u8, text: impl Into<String>) -> Self {
        Self {
            code,
            text: text.into(),
            is_transient: false,
        }
    }

    /// Returns a general error.
    pub fn error(text: impl Into<String>) -> Self {
        Self::new(ERROR, text)
    }

    /// Returns a usage error.
    pub fn arguments(text: impl Into<String>) -> Self {
        Self::new(BAD_ARGUMENTS, text)
    }

    /// Returns an exit code without a message.
    pub fn silent(code: u8) -> Self {
        Self::new(code, "")
    }

    /// Rewrites the first line as `what (message)`. Later lines hold advice and stay as they are.
    #[must_use]
    pub fn about(mut self, what: &str) -> Self {
        let end = self.text.find('\n').unwrap_or(self.text.len());
        self.text.insert(end, ')');
        self.text.insert_str(0, &format!("{what} ("));
        self
    }

    /// Marks the error as transient.
    #[must_use]
    pub fn transient(mut self) -> Self {
        self.is_transient = true;
        self
    }

    /// Whether waiting can end the failure. A rejected certificate needs an operator.
    pub fn is_outage(&self) -> bool {
        self.is_transient && certificate_hint(&self.text).is_none()
    }

    /// Replaces the exit code.
    #[must_use]
    pub fn with_code(mut self, code: u8) -> Self {
        self.code = code;
        self
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Failure {}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self::error(status_text(&status))
    }
}

impl From<baton_client::Error> for Failure {
    fn from(error: baton_client::Error) -> Self {
        use baton_client::Error::{Refused, Unavailable, Unknown};
        match error {
            Refused(refusal) => {
                // etcdctl reports a failed login as a connection error.
                let is_login = refusal.message
                    == "etcdserver: authentication failed, invalid user ID or password";
                let failure = Self::from(Status::new(refusal.code, refusal.message));
                failure.with_code(if is_login { BAD_CONNECTION } else { ERROR })
            }
            Unavailable { waited, last } if waited.is_zero() => {
                let hint = certificate_hint(&last).unwrap_or(RETRY_HINT);
                Self::error(format!("{last}\n{hint}")).transient()
            }
            Unavailable { waited, last } => Self::error(format!(
                "context deadline exceeded: no endpoint could be reached within {}: {last}\n{}",
                crate::go::duration(crate::go::rounded(waited)),
                connection_hint(&last)
            ))
            .transient(),
            Unknown { reason } => Self::error(format!(
                "{reason} (no response received: the request may or may not have been applied)"
            ))
            .transient(),
            error => Self::error(error.to_string()),
        }
    }
}

/// Returns the remedy for the last error of a connection attempt.
fn connection_hint(error: &str) -> &'static str {
    if error.contains("etcdserver: no leader") {
        QUORUM_HINT
    } else if let Some(hint) = certificate_hint(error) {
        hint
    } else if error.contains("authentication timed out")
        || error.contains("etcdserver: request timed out")
    {
        STALLED_HINT
    } else if error.contains("Connection refused") {
        ENDPOINTS_HINT
    } else if error.starts_with("https://") && error.contains("h2 protocol error") {
        // The TLS handshake has succeeded.
        OUT_OF_SERVICE_HINT
    } else if error.starts_with("https://") && !error.contains("request timed out") {
        SCHEME_HINT
    } else {
        ENDPOINTS_HINT
    }
}

/// Returns the remedy if either side rejected the other's certificate.
pub fn certificate_hint(error: &str) -> Option<&'static str> {
    let hints = [
        ("certificate is for another host", HOST_HINT),
        ("certificate expired", DATES_HINT),
        ("certificate not valid yet", DATES_HINT),
        ("signed by unknown authority", CA_HINT),
        ("no trusted certificates", CA_HINT),
        ("certificate is not trusted", REISSUE_HINT),
        ("requires a trusted client certificate", REJECTED_HINT),
        ("client certificate", CERTIFICATE_HINT),
    ];
    let (_, hint) = hints.into_iter().find(|(cause, _)| error.contains(cause))?;
    Some(hint)
}

const RETRY_HINT: &str = "The member may be down or partitioned: retry, or choose another one with --endpoints=HOST:PORT.";

const ENDPOINTS_HINT: &str =
    "Is the server running? Set its endpoints with --endpoints=HOST:PORT,... or BATON_ENDPOINTS.";

const QUORUM_HINT: &str = "A member is reachable but has no quorum: start the other members. They may also be serving behind a \
    partition, so do not restore a backup or use --force-new-cluster before you have read docs/recovery.md#when-quorum-is-lost.";

const STALLED_HINT: &str = "A member is reachable, but the cluster may have lost quorum or be overloaded: run `batonctl status`, \
    and start the members that are down. See docs/recovery.md#when-quorum-is-lost.";

const OUT_OF_SERVICE_HINT: &str =
    "The member may be stopping or out of service: run `batonctl status` against another member.";

const SCHEME_HINT: &str =
    "Is the server running with TLS enabled? If it does not use TLS, use http://HOST:PORT.";

const CA_HINT: &str =
    "Pass the certificate of the CA that signed the server's certificate with --cacert=FILE.";

const HOST_HINT: &str = "Use a host name or address from the certificate in --endpoints, or reissue the certificate with this one.";

const DATES_HINT: &str = "Check this machine's clock, or renew the server's certificate or its CA.";

const REISSUE_HINT: &str = "Reissue the certificate that the error describes, and check that --cacert=FILE has the current CA.";

const REJECTED_HINT: &str = "Pass --cert=FILE and --key=FILE with a client certificate that is current, not revoked, and signed by \
    a CA in the server's --trusted-ca-file. The server's log has the reason for the rejection.";

const CERTIFICATE_HINT: &str =
    "Pass your client certificate and its private key with --cert=FILE and --key=FILE.";

impl From<baton_recipes::Error> for Failure {
    fn from(error: baton_recipes::Error) -> Self {
        match error {
            baton_recipes::Error::Client(error) => error.into(),
            error @ baton_recipes::Error::Invalid(_) => Self::arguments(error.to_string()),
            // The command line has named the resource.
            baton_recipes::Error::Lost { reason, .. } => {
                Self::new(LOST, reason.to_string()).transient()
            }
            error @ baton_recipes::Error::Stale { .. } => {
                Self::new(LOST, error.to_string()).transient()
            }
            // A failure that has passed through a recipe's closure keeps its exit code.
            error => error
                .downcast()
                .unwrap_or_else(|error| Self::error(error.to_string())),
        }
    }
}

/// Returns the failure for standard input that is unreadable or too large.
pub fn unreadable_stdin(error: std::io::Error) -> Failure {
    Failure::new(
        INVALID_INPUT,
        format!("cannot read standard input: {error}"),
    )
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::error(error.to_string())
    }
}

/// Formats a status like etcd's Go client, which prints etcd's own errors without the gRPC prefix.
pub fn status_text(status: &Status) -> String {
    let text = status.message();
    match status.code() {
        Code::DeadlineExceeded => "context deadline exceeded".to_owned(),
        _ if text.starts_with("etcdserver: ") || text.starts_with("auth: ") => text.to_owned(),
        code => format!("rpc error: code = {} desc = {text}", code_name(code)),
    }
}

fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "Canceled",
        Code::Unknown => "Unknown",
        Code::InvalidArgument => "InvalidArgument",
        Code::DeadlineExceeded => "DeadlineExceeded",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::Aborted => "Aborted",
        Code::OutOfRange => "OutOfRange",
        Code::Unimplemented => "Unimplemented",
        Code::Internal => "Internal",
        Code::Unavailable => "Unavailable",
        Code::DataLoss => "DataLoss",
        Code::Unauthenticated => "Unauthenticated",
    }
}
