//! Client errors, and whether the failed request took effect.

use std::time::Duration;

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
pub struct Refusal {
    /// The gRPC status code.
    pub code: Code,
    /// The status message, which etcd clients use to distinguish errors.
    pub message: String,
}

impl Refusal {
    pub(crate) fn of(status: &Status) -> Self {
        Self {
            code: status.code(),
            message: status.message().to_owned(),
        }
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

    /// Returns `true` if the write would have exceeded a [quota](crate::Quota) on a prefix or a queue. A retry fails too, until
    /// keys are deleted or the quota is raised.
    pub fn is_quota_exceeded(&self) -> bool {
        self.message.starts_with("baton: quota exceeded")
    }

    /// Returns `true` if the user has exceeded its [request rate](crate::Quota::rate). A later retry may succeed.
    pub fn is_rate_limited(&self) -> bool {
        self.message.starts_with("baton: rate limit exceeded")
    }

    /// Returns `true` if the user lacks permission for the request.
    pub fn is_permission_denied(&self) -> bool {
        self.code == Code::PermissionDenied || self.message == "etcdserver: permission denied"
    }

    /// Returns `true` if authentication failed because the user name, password or token is missing or invalid.
    pub fn is_unauthenticated(&self) -> bool {
        self.code == Code::Unauthenticated
            || matches!(
                self.message.as_str(),
                "etcdserver: user name is empty"
                    | "etcdserver: invalid auth token"
                    | "etcdserver: authentication failed, invalid user ID or password"
            )
    }

    /// Returns `true` if the server does not implement the RPC.
    pub fn is_unimplemented(&self) -> bool {
        self.code == Code::Unimplemented
    }

    /// Returns `true` if the requested revision has been compacted.
    pub fn is_compacted(&self) -> bool {
        self.message == "etcdserver: mvcc: required revision has been compacted"
    }
}
