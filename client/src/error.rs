//! Client errors, and whether the failed request took effect.

use std::time::Duration;

use tonic::{Code, Status};

/// Whether a failed request took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No. You can safely repeat it.
    NotDone,
    /// Maybe, now or later. Repeat it only if doing it twice does no harm.
    Unknown,
}

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The server refused it. Nothing was done.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// No endpoint accepted it in time. Nothing was done.
    #[error("no endpoint could be reached within {waited:?}: {last}")]
    Unavailable {
        /// How long the client tried.
        waited: Duration,
        /// The last failure.
        last: String,
    },
    /// It was sent, but no answer came: it may or may not have been done.
    #[error("the outcome is unknown: {reason}")]
    Unknown {
        /// Why no answer came.
        reason: String,
    },
    /// The request is invalid, and was not sent.
    #[error("{0}")]
    Invalid(String),
    /// The server's answer can't be understood. If the request was a change, it may or may not have been done.
    #[error("the server's answer makes no sense: {0}")]
    Malformed(String),
}

impl Error {
    /// Whether the request took effect.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Refused(_) | Self::Unavailable { .. } | Self::Invalid(_) => Outcome::NotDone,
            Self::Unknown { .. } | Self::Malformed(_) => Outcome::Unknown,
        }
    }

    /// The server's refusal, if this is one.
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            _ => None,
        }
    }
}

/// A server's refusal, in its own words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The gRPC code.
    pub code: Code,
    /// The message, by which etcd's clients tell errors apart.
    pub message: String,
}

impl Refusal {
    pub(crate) fn of(status: &Status) -> Self {
        Self {
            code: status.code(),
            message: status.message().to_owned(),
        }
    }

    /// The lease doesn't exist, or no longer does.
    pub fn is_lease_not_found(&self) -> bool {
        self.message == "etcdserver: requested lease not found"
    }

    /// The lease of a waiting call to the lock or election service ended before its turn came.
    pub fn is_session_expired(&self) -> bool {
        matches!(
            self.message.as_str(),
            "mutex: session is expired" | "election: session is expired"
        )
    }

    /// There is already a lease with this id.
    pub fn is_lease_exists(&self) -> bool {
        self.message == "etcdserver: lease already exists"
    }

    /// The requested revision is in the future.
    pub fn is_future_revision(&self) -> bool {
        self.message == "etcdserver: mvcc: required revision is a future revision"
    }

    /// The store has reached its quota, and accepts only deletions and compactions.
    pub fn is_no_space(&self) -> bool {
        self.message == "etcdserver: mvcc: database space exceeded"
    }

    /// The user isn't allowed to do this.
    pub fn is_permission_denied(&self) -> bool {
        self.code == Code::PermissionDenied || self.message == "etcdserver: permission denied"
    }

    /// The server doesn't know who is asking: the user, password or token is missing or wrong.
    pub fn is_unauthenticated(&self) -> bool {
        self.code == Code::Unauthenticated
            || matches!(
                self.message.as_str(),
                "etcdserver: user name is empty"
                    | "etcdserver: invalid auth token"
                    | "etcdserver: authentication failed, invalid user ID or password"
            )
    }

    /// The server doesn't have this call.
    pub fn is_unimplemented(&self) -> bool {
        self.code == Code::Unimplemented
    }

    /// The requested revision has been compacted.
    pub fn is_compacted(&self) -> bool {
        self.message == "etcdserver: mvcc: required revision has been compacted"
    }
}
