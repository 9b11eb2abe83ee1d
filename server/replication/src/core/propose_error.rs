//! The ways in which a proposal fails.

use baton_state_machine::ApplyError;
use batond_base::payload::NoMemory;

/// Why a proposal failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// The state machine rejected the command. Nothing changed.
    #[error(transparent)]
    Refused(#[from] ApplyError),
    /// Not proposed: too many committed entries are waiting to be applied.
    #[error("too many requests")]
    TooManyRequests,
    /// Not proposed: there is no memory for the response.
    #[error(transparent)]
    NoMemory(#[from] NoMemory),
    /// Not proposed: the encoded command exceeds the size limit.
    #[error("request is too large")]
    TooLarge,
    /// The proposal timed out. The outcome is unknown.
    #[error("request timed out")]
    Timeout,
    /// The proposal timed out after being made around a leader failure. The outcome is unknown.
    #[error("request timed out, possibly due to previous leader failure")]
    TimeoutLeaderFailed,
    /// The proposal timed out while no quorum was reachable. The outcome is unknown.
    #[error("request timed out, possibly due to connection lost")]
    TimeoutConnectionLost,
    /// Not proposed: the cluster's feature level is below the floor.
    #[error("the cluster accepts no writes, because a member last ran a release before 0.1.5")]
    MembersTooOld,
    /// Not proposed: the command may grant a hold that a client of the lost cluster still relies on.
    #[error("the cluster was recovered, and does not grant this hold yet")]
    AwaitingOldHolder,
    /// This member is stopping. The outcome is unknown.
    #[error("server stopped")]
    Stopped,
    /// The proposal had no effect, and the caller no longer wants it retried.
    #[error("superseded by another proposal")]
    Superseded,
}

impl ProposeError {
    /// Whether the cluster caused the error, rather than the command.
    pub(super) fn is_failure(&self) -> bool {
        self.is_unknown() || *self == Self::Stopped
    }

    /// Whether the proposal may have taken effect, and a retry could find out.
    pub fn is_unknown(&self) -> bool {
        match self {
            Self::Timeout | Self::TimeoutLeaderFailed | Self::TimeoutConnectionLost => true,
            Self::Refused(_)
            | Self::TooManyRequests
            | Self::NoMemory(_)
            | Self::TooLarge
            | Self::MembersTooOld
            | Self::AwaitingOldHolder
            | Self::Stopped
            | Self::Superseded => false,
        }
    }
}
