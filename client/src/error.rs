//! Client errors, and whether the failed request took effect.

use std::time::Duration;

use baton_proto::v1::error::Reason;
use tonic::{Code, Status};

/// Whether a failed request took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request did not take effect and is safe to retry.
    NotDone,
    /// The request may have taken effect, or may still do so. Retry it only if it is idempotent.
    Unknown,
}

/// The error returned by a failed request.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The server rejected the request. It had no effect.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// No endpoint accepted the request before the timeout. It had no effect.
    #[error("no endpoint could be reached within {waited:?}: {last}")]
    Unavailable {
        /// How long the client tried.
        waited: Duration,
        /// The most recent failure of each failing endpoint.
        last: String,
    },
    /// The request was sent, but no conclusive response arrived. It may or may not have taken effect.
    #[error("the outcome is unknown: {reason}")]
    Unknown {
        /// Description of the failure.
        reason: String,
    },
    /// The request is invalid and was not sent.
    #[error("{0}")]
    Invalid(String),
    /// The server's response is malformed. A write may or may not have taken effect.
    #[error("malformed server response: {0}")]
    Malformed(String),
}

impl Error {
    /// Returns whether the request may have taken effect.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Refused(_) | Self::Unavailable { .. } | Self::Invalid(_) => Outcome::NotDone,
            Self::Unknown { .. } | Self::Malformed(_) => Outcome::Unknown,
        }
    }

    /// Returns the server's rejection if this is [`Error::Refused`].
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            _ => None,
        }
    }
}

/// The gRPC status with which a server rejected a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct Refusal {
    /// The gRPC status code.
    pub code: Code,
    /// The name of Baton's [`Reason`], such as `QUEUE_FULL`. Empty if etcd, a proxy or the client
    /// rejected the request.
    pub reason: String,
    /// The description for people. Branch on `reason` or an `is_` method instead.
    pub message: String,
}

impl From<&Status> for Refusal {
    fn from(status: &Status) -> Self {
        Self {
            reason: reason_name(status).to_owned(),
            ..Self::new(status.code(), status.message())
        }
    }
}

// etcd sends no reasons, and Baton has one reason for several of etcd's errors. Only those errors
// are recognized by their messages, which are part of etcd's API.
impl Refusal {
    /// Creates a refusal without a reason.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self {
            code,
            reason: String::new(),
            message: message.into(),
        }
    }

    /// Returns `true` if Baton gave this reason.
    pub fn has_reason(&self, reason: Reason) -> bool {
        self.reason == reason.as_str_name()
    }

    /// Returns `true` if the lease does not exist, for example because it expired or was revoked.
    pub fn is_lease_not_found(&self) -> bool {
        self.message == "etcdserver: requested lease not found"
    }

    /// Returns `true` if the lease of a lock or campaign request ended while the request was waiting.
    pub fn is_session_expired(&self) -> bool {
        matches!(
            self.message.as_str(),
            "mutex: session is expired" | "election: session is expired"
        )
    }

    /// Returns `true` if a lease with the requested ID already exists.
    pub fn is_lease_exists(&self) -> bool {
        self.message == "etcdserver: lease already exists"
    }

    /// Returns `true` if the requested revision is in the future.
    pub fn is_future_revision(&self) -> bool {
        self.message == "etcdserver: mvcc: required revision is a future revision"
    }

    /// Returns `true` if the store has exceeded its quota. The only writes that it then accepts are deletions and compactions.
    pub fn is_no_space(&self) -> bool {
        self.message == "etcdserver: mvcc: database space exceeded"
    }

    /// Returns `true` if the request would have exceeded a [quota](crate::Quota), or a limit of the
    /// member other than [the store's size](Self::is_no_space). A retry fails too, until keys are
    /// deleted or the limit is raised.
    pub fn is_quota_exceeded(&self) -> bool {
        self.has_reason(Reason::QuotaExceeded) && !self.is_no_space()
    }

    /// Returns `true` if the user has exceeded its [request rate](crate::Quota::rate). A later retry may succeed.
    pub fn is_rate_limited(&self) -> bool {
        self.has_reason(Reason::Overloaded)
            && self.code == Code::ResourceExhausted
            && self.message != baton_proto::MEMORY_BUSY
    }

    /// Returns `true` if the user lacks permission for the request.
    pub fn is_permission_denied(&self) -> bool {
        self.has_reason(Reason::PermissionDenied)
            || self.code == Code::PermissionDenied
            || self.message == "etcdserver: permission denied"
    }

    /// Returns `true` if authentication failed because the user name, password or token is missing or invalid.
    pub fn is_unauthenticated(&self) -> bool {
        self.has_reason(Reason::Unauthenticated)
            || self.has_reason(Reason::AuthFailed)
            || self.code == Code::Unauthenticated
            || needs_token(&self.message)
            || self.message == "etcdserver: authentication failed, invalid user ID or password"
    }

    /// Returns `true` if the server does not implement the RPC.
    pub fn is_unimplemented(&self) -> bool {
        self.code == Code::Unimplemented
    }

    /// Returns `true` if the requested revision has been compacted.
    pub fn is_compacted(&self) -> bool {
        self.message == "etcdserver: mvcc: required revision has been compacted"
    }

    pub(crate) fn is_auth_disabled(&self) -> bool {
        self.message == "etcdserver: authentication is not enabled"
    }

    pub(crate) fn is_from_learner(&self) -> bool {
        self.message == "etcdserver: rpc not supported for learner"
    }
}

fn reason_name(status: &Status) -> &str {
    let name = status.metadata().get("baton-error");
    name.and_then(|it| it.to_str().ok()).unwrap_or_default()
}

/// Returns the reason of an error that Baton sent.
pub(crate) fn reason(status: &Status) -> Option<Reason> {
    Reason::from_str_name(reason_name(status))
}

/// Whether `text` is one of etcd's errors that a new auth token may fix. The cancellation of a watch
/// has the error at its end.
pub(crate) fn needs_token(text: &str) -> bool {
    [
        "etcdserver: invalid auth token",
        "etcdserver: revision of auth store is old",
        "etcdserver: user name is empty",
    ]
    .iter()
    .any(|error| text.ends_with(error))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(reason: &'static str, message: &str) -> Refusal {
        let mut status = Status::resource_exhausted(message);
        let reason = tonic::metadata::MetadataValue::from_static(reason);
        status.metadata_mut().insert("baton-error", reason);
        Refusal::from(&status)
    }

    #[test]
    fn the_reason_decides_and_not_the_wording() {
        assert!(refusal("QUOTA_EXCEEDED", "reworded").is_quota_exceeded());
        assert!(refusal("OVERLOADED", "reworded").is_rate_limited());
        assert!(!refusal("QUEUE_FULL", "baton: quota exceeded").is_quota_exceeded());
    }

    #[test]
    fn a_reason_of_a_later_release_is_kept() {
        assert_eq!(refusal("NEW_REASON", "").reason, "NEW_REASON");
    }
}
