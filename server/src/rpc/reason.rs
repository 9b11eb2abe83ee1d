//! The machine-readable reason of every error. Clients decide by it whether to retry, and whether a write may have taken effect.

use baton_proto::v1::error::Reason;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

use super::error::RpcError;

/// Metadata key that carries the name of the reason.
pub(crate) const METADATA_KEY: &str = "baton-error";

impl RpcError {
    /// Returns the reason. `Unavailable` and `Overloaded` promise that the call had no effect, so an error that can also follow a
    /// proposal must be `OutcomeUnknown`.
    pub fn reason(&self) -> Reason {
        match self {
            Self::KeyNotProvided
            | Self::ValueProvided
            | Self::LeaseProvided
            | Self::TooManyOps
            | Self::TooManyLocks(_)
            | Self::DuplicateKey
            | Self::InvalidSortOption
            | Self::InvalidClientApiVersion
            | Self::RequestTooLarge
            | Self::LeaseTtlTooLarge
            | Self::LeaderNotProvided
            | Self::MalformedFencingToken
            | Self::MalformedRequestId
            | Self::RetryReadsHistory
            | Self::InvalidField(_)
            | Self::MissingHoldTarget
            | Self::NoElection
            | Self::InvalidName
            | Self::ReservedName(_)
            | Self::InvalidPrefix
            | Self::InvalidLimit
            | Self::NoAddress
            | Self::InapplicableOption
            | Self::FollowLimitExceeded
            | Self::TooLargeToWatch
            | Self::InvalidQuota(_)
            | Self::InvalidSchedule(_)
            | Self::DelayInGroup
            | Self::InvalidQueueRequest(_)
            | Self::InvalidRate(_)
            | Self::InvalidSessionRequest(_)
            | Self::InvalidShardRequest(_)
            | Self::InvalidListRequest(_)
            | Self::InvalidTask(_)
            | Self::DowngradeFormat
            | Self::DowngradeTarget
            | Self::GuardLocksOut
            | Self::MemberUrlsInvalid
            | Self::PasswordTooLong
            | Self::NewUserEmpty
            | Self::RoleEmpty
            | Self::PermissionNotGiven
            | Self::InvalidAuthManagement => Reason::InvalidArgument,
            Self::KeyNotFound
            | Self::ElectionNoLeader
            | Self::JobNotFound
            | Self::NotFound(_)
            | Self::ShardGroupNotFound(_)
            | Self::ShardNotFound(_)
            | Self::GuardNotFound
            | Self::QuotaNotFound
            | Self::MemberNotFound
            | Self::UserNotFound
            | Self::RoleNotFound => Reason::NotFound,
            Self::Compacted
            | Self::FutureRevision
            | Self::LeaseExists
            | Self::InvalidQueueKeys(_)
            | Self::TooManyQuotas
            | Self::TooManyWorkers
            | Self::ShardGroupInUse
            | Self::AlreadyInWaitQueue
            | Self::NotAnInteger(_)
            | Self::CounterOverflow(_)
            | Self::LatchCountMissing
            | Self::LatchCountMismatch { .. }
            | Self::TooManyPermits
            | Self::InvalidStoredLimit
            | Self::NoSuccessor
            | Self::RetryDiffers
            | Self::HoldIdInUse(_)
            | Self::BadLeaderTransferee
            | Self::MemberExists
            | Self::PeerUrlExists
            | Self::NotEnoughStarted
            | Self::TooManyLearners
            | Self::NotALearner
            | Self::LearnerNotReady
            | Self::UserExists
            | Self::RoleExists
            | Self::RoleNotGranted
            | Self::PermissionNotGranted
            | Self::RootUserMissing
            | Self::RootRoleMissing => Reason::Conflict,
            Self::AlreadyHeld | Self::NoAvailableJob => Reason::Busy,
            Self::Deadlock(_) => Reason::Deadlock,
            Self::LeaseNotFound | Self::MutexExpired | Self::ElectionExpired => {
                Reason::SessionExpired
            }
            Self::StaleHoldId(_) => Reason::StaleHoldId,
            Self::ElectionNotLeader
            | Self::JobNotHeld
            | Self::NotHeld(_)
            | Self::TaskNotHeld(_)
            | Self::TokenNotFound
            | Self::StaleLeaderToken => Reason::NotHeld,
            Self::InvalidAuthToken | Self::UserEmpty | Self::AuthRevisionOld => {
                Reason::Unauthenticated
            }
            Self::AuthFailed | Self::NoPasswordUser => Reason::AuthFailed,
            Self::AuthNotEnabled => Reason::AuthNotEnabled,
            Self::PermissionDenied | Self::SessionDenied => Reason::PermissionDenied,
            // Each of these is returned before anything is proposed, or by a state machine that changed nothing.
            Self::NoLeader
            | Self::RefusedOutOfService
            | Self::NotLeader
            | Self::NotForLearner
            | Self::UnhealthyCluster
            | Self::ClusterVersionUnknown
            | Self::Corrupt
            | Self::VerifyOnly => Reason::Unavailable,
            // A call can read after it has written, so a failed read does not prove that the call had no effect.
            Self::Timeout
            | Self::TimeoutLeaderFailed
            | Self::TimeoutConnectionLost
            | Self::TimeoutLeaderTransfer
            | Self::LeaderLost
            | Self::OutOfService
            | Self::Stopped
            | Self::HistoryLost
            | Self::WatchCanceled
            | Self::PartlyPushed(Code::Unavailable, _) => Reason::OutcomeUnknown,
            Self::TooManyRequests | Self::RateLimited(_) => Reason::Overloaded,
            Self::NoSpace | Self::QuotaExceeded(_) | Self::ReclaimNeedsSpace => {
                Reason::QuotaExceeded
            }
            Self::QueueFull => Reason::QueueFull,
            Self::RangeStreamSorted
            | Self::RangeStreamFiltered
            | Self::UnknownMethod
            | Self::QueueStepsUnsupported
            | Self::SessionsUnsupported
            | Self::MembersTooOld
            | Self::DowngradeNotEnabled => Reason::Unsupported,
            Self::SupersededByRetry => Reason::Superseded,
            Self::AnswerTooLong | Self::ResponseEvicted => Reason::AlreadyApplied,
            Self::PartlyApplied(_) | Self::PartlyPushed(..) => Reason::PartlyApplied,
            Self::MalformedEntry | Self::ReclaimFailed | Self::BackupFailed => Reason::Internal,
        }
    }
}

/// Returns `status` with `reason` in its metadata.
pub(crate) fn with_reason(mut status: Status, reason: Reason) -> Status {
    let name = MetadataValue::from_static(reason.as_str_name());
    status.metadata_mut().insert(METADATA_KEY, name);
    status
}

/// Returns the reason in the metadata of `status`, or else the [default](default_reason) for its code.
pub(crate) fn reason_of(status: &Status) -> Reason {
    let name = status.metadata().get(METADATA_KEY);
    let reason = name.and_then(|name| Reason::from_str_name(name.to_str().ok()?));
    reason.unwrap_or_else(|| default_reason(status.code()))
}

/// Returns the reason for a status that is not an [`RpcError`], because it arose while the call was routed, decoded or sent.
pub(crate) fn default_reason(code: Code) -> Reason {
    match code {
        // At this layer, the only resource that can be exhausted is the size of a message.
        Code::InvalidArgument | Code::OutOfRange | Code::ResourceExhausted => {
            Reason::InvalidArgument
        }
        Code::Unimplemented => Reason::Unsupported,
        Code::DeadlineExceeded | Code::Cancelled | Code::Unavailable => Reason::OutcomeUnknown,
        _ => Reason::Internal,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lock_service_keeps_the_reason_of_an_error_whose_code_it_drops() {
        let status = RpcError::LeaseNotFound.into_wrapped_status();
        assert_eq!(status.code(), Code::Unknown);
        assert_eq!(reason_of(&status), Reason::SessionExpired);
    }

    #[test]
    fn only_the_reason_tells_a_rejected_call_from_an_interrupted_one() {
        assert_eq!(RpcError::NoLeader.wire(), RpcError::LeaderLost.wire());
        assert_eq!(RpcError::NoLeader.reason(), Reason::Unavailable);
        assert_eq!(RpcError::LeaderLost.reason(), Reason::OutcomeUnknown);
    }

    #[test]
    fn an_incomplete_push_is_retryable_only_if_its_last_part_timed_out() {
        let reason = |code| RpcError::PartlyPushed(code, "".into()).reason();
        assert_eq!(reason(Code::Unavailable), Reason::OutcomeUnknown);
        assert_eq!(reason(Code::Unknown), Reason::PartlyApplied);
    }
}
