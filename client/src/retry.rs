//! The retry policy. [`next`] decides from a request's [`Effect`] and its [`Failure`] whether a retry is safe.

use std::error::Error as _;

use baton_proto::etcdserverpb as pb;
use baton_proto::v1::error::Reason;
use pb::request_op::Request;
use tonic::{Code, Status};

use crate::connection::SendError;
use crate::error::{needs_token, reason};

/// A request's effect on the cluster, which determines whether a retry is safe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    /// Harmless to repeat, like a read or a lease renewal.
    Read,
    /// Idempotent for a given name and lease.
    Idempotent,
    /// Not idempotent.
    Change,
}

/// The unary and server-streaming RPCs.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rpc<'a> {
    Range,
    RangeStream,
    Put,
    DeleteRange,
    Txn(&'a pb::TxnRequest),
    Compact,
    /// Carries the requested lease ID, or 0 to let the server choose.
    LeaseGrant(i64),
    LeaseRevoke,
    LeaseTimeToLive,
    LeaseLeases,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberPromote,
    MemberList,
    Alarm(pb::alarm_request::AlarmAction),
    Status,
    Defragment,
    Hash,
    HashKv,
    Snapshot,
    MoveLeader,
    Downgrade(pb::downgrade_request::DowngradeAction),
    Authenticate,
    /// AuthStatus, UserGet, UserList, RoleGet, RoleList.
    AuthRead,
    /// All other RPCs of the Auth service.
    AuthChange,
    Lock,
    Unlock,
    Campaign,
    Proclaim,
    Leader,
    Observe,
    Resign,
    /// The reads of `baton.v1` for operators: inspection, guards, quotas and the hold history.
    /// Operators need them during an upgrade, so the client's floor does not apply.
    OperatorRead,
    /// Changes to guards, quotas and the hold history, to which the floor does not apply either.
    OperatorChange,
    /// The other RPCs of `baton.v1` that are harmless to repeat.
    BatonRead,
    /// All other RPCs of `baton.v1`.
    BatonChange,
}

pub(crate) fn effect(rpc: Rpc<'_>) -> Effect {
    use pb::alarm_request::AlarmAction;
    use pb::downgrade_request::DowngradeAction;
    match rpc {
        Rpc::Range
        | Rpc::RangeStream
        | Rpc::LeaseTimeToLive
        | Rpc::LeaseLeases
        | Rpc::MemberList
        | Rpc::Alarm(AlarmAction::Get)
        | Rpc::Status
        | Rpc::Hash
        | Rpc::HashKv
        | Rpc::Snapshot
        | Rpc::Downgrade(DowngradeAction::Validate)
        // An orphaned token or lease expires on its own.
        | Rpc::Authenticate
        | Rpc::LeaseGrant(0)
        | Rpc::AuthRead
        | Rpc::Leader
        | Rpc::Observe
        | Rpc::OperatorRead
        | Rpc::BatonRead => Effect::Read,
        Rpc::Txn(txn) => {
            if only_reads(txn) {
                Effect::Read
            } else {
                Effect::Change
            }
        }
        // The key is named after the lease, so a retry finds the earlier attempt's key and keeps its queue position.
        Rpc::Lock | Rpc::Campaign => Effect::Idempotent,
        // Unlock deletes its key unconditionally, and the key may have a new owner by the time of a retry.
        Rpc::Unlock
        | Rpc::Proclaim
        | Rpc::Resign
        | Rpc::Put
        | Rpc::DeleteRange
        | Rpc::Compact
        | Rpc::LeaseGrant(_)
        | Rpc::LeaseRevoke
        | Rpc::MemberAdd
        | Rpc::MemberRemove
        | Rpc::MemberUpdate
        | Rpc::MemberPromote
        | Rpc::Alarm(AlarmAction::Activate | AlarmAction::Deactivate)
        | Rpc::Defragment
        | Rpc::MoveLeader
        | Rpc::Downgrade(DowngradeAction::Enable | DowngradeAction::Cancel)
        | Rpc::AuthChange
        | Rpc::OperatorChange
        | Rpc::BatonChange => Effect::Change,
    }
}

/// Whether both branches contain only range requests. A nested transaction counts as a write, because the server proposes it to
/// Raft even if it is read-only.
pub(crate) fn only_reads(txn: &pb::TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    ops.all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// The classification of a failure: whether the request took effect, and whether a retry can help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The server rejected the request. It had no effect.
    Refused,
    /// Authentication failed, so the request had no effect. A new token may help.
    Unauthenticated,
    /// The request had no effect, and may succeed at another endpoint or later.
    NotDone,
    /// The outcome is unknown, and the failure is transient.
    Unknown,
    /// The outcome is unknown, and a retry would fail the same way.
    Failed,
}

/// Classifies a failure.
pub(crate) fn classify(status: &Status) -> Failure {
    if status.source().is_some() {
        return classify_transport(status);
    }
    match status.message() {
        text if needs_token(text) => return Failure::Unauthenticated,
        // These occur before anything is proposed: the member is overloaded, has no leader or has the wrong role, or a load
        // balancer has no backends.
        _ if is_shed(status) => return Failure::NotDone,
        "etcdserver: no leader"
        | "etcdserver: rpc not supported for learner"
        | "raft proposal dropped"
        | "not a primary lessor"
        | "there is no address available"
        | "there is no connection available" => return Failure::NotDone,
        "etcdserver: unhealthy cluster" => return Failure::Refused,
        // The lock and election services send these with the code Unknown.
        "etcdserver: server stopped" | "etcdserver: leader changed" => return Failure::Unknown,
        text if text.starts_with("etcdserver: request timed out") => return Failure::Unknown,
        "etcdserver: requested lease not found"
        | "etcdserver: key is not provided"
        | "etcdserver: permission denied"
        | "etcdserver: mvcc: database space exceeded"
        | "etcdserver: corrupt cluster"
        | "etcdserver: re-configuration failed due to not enough started members"
        | "mutex: session is expired"
        | "election: session is expired"
        | "election: not leader"
        | "election: no leader"
        | "\"leader\" field must be provided"
        | "auth: authentication failed, password was given for no password user" => {
            return Failure::Refused;
        }
        _ => {}
    }
    match status.code() {
        // The member is full or out of service.
        Code::Unavailable if reason(status) == Some(Reason::Unavailable) => Failure::NotDone,
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::DataLoss
        | Code::Unauthenticated => Failure::Refused,
        Code::Unavailable | Code::Cancelled | Code::DeadlineExceeded | Code::Aborted => {
            Failure::Unknown
        }
        Code::Unknown | Code::Internal | Code::Ok => Failure::Failed,
    }
}

/// Whether a healthy member rejected the request because of its load, a recovery or the user's rate limit.
pub(crate) fn is_shed(status: &Status) -> bool {
    reason(status) == Some(Reason::Overloaded)
        || status.message() == "etcdserver: too many requests"
}

/// Classifies a transport error by whether the server can have processed the request.
fn classify_transport(status: &Status) -> Failure {
    let mut source = status.source();
    while let Some(error) = source {
        if let Some(SendError::NotSent(_)) = error.downcast_ref() {
            return Failure::NotDone;
        }
        if let Some(error) = error.downcast_ref::<h2::Error>() {
            let refused = error.is_remote() && error.reason() == Some(h2::Reason::REFUSED_STREAM);
            // GOAWAY fails only the streams above the last one that the server processed.
            if refused || (error.is_go_away() && error.is_remote()) {
                return Failure::NotDone;
            }
        }
        source = error.source();
    }
    Failure::Unknown
}

/// The action to take after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Retry at another endpoint or after a backoff.
    Retry,
    /// Retry with a new token.
    Reauthenticate,
    /// Return the server's rejection.
    Refuse,
    /// Report an unknown outcome.
    GiveUp,
}

/// Retries a request that definitely had no effect. A request with an unknown outcome is retried only if it is idempotent.
pub(crate) fn next(effect: Effect, failure: Failure) -> Next {
    match (effect, failure) {
        (_, Failure::Refused) => Next::Refuse,
        (_, Failure::Unauthenticated) => Next::Reauthenticate,
        (_, Failure::NotDone) => Next::Retry,
        (Effect::Read | Effect::Idempotent, Failure::Unknown) => Next::Retry,
        (Effect::Read, Failure::Failed) => Next::Refuse,
        (Effect::Change, Failure::Unknown)
        | (Effect::Change | Effect::Idempotent, Failure::Failed) => Next::GiveUp,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Compare, Delete, Get, Put, Txn};

    /// Checks the classification of every status code and message that servers are known to send.
    #[test]
    fn every_known_server_error_is_classified() {
        use Code::*;
        let table = [
            // No effect, and safe to retry.
            (Unknown, "etcdserver: too many requests", Failure::NotDone),
            (
                ResourceExhausted,
                "etcdserver: too many requests",
                Failure::NotDone,
            ),
            (Unavailable, "etcdserver: no leader", Failure::NotDone),
            (
                FailedPrecondition,
                "etcdserver: rpc not supported for learner",
                Failure::NotDone,
            ),
            (
                Unavailable,
                "etcdserver: rpc not supported for learner",
                Failure::NotDone,
            ),
            (
                Unavailable,
                "there is no address available",
                Failure::NotDone,
            ),
            (
                Unavailable,
                "there is no connection available",
                Failure::NotDone,
            ),
            (Unknown, "raft proposal dropped", Failure::NotDone),
            (Unknown, "not a primary lessor", Failure::NotDone),
            // Unknown outcome.
            (
                Unavailable,
                "etcdserver: request timed out",
                Failure::Unknown,
            ),
            (
                Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
                Failure::Unknown,
            ),
            (
                Unavailable,
                "etcdserver: request timed out, possibly due to connection lost",
                Failure::Unknown,
            ),
            (
                Unknown,
                "etcdserver: request timed out, leader transfer took too long",
                Failure::Unknown,
            ),
            (Unavailable, "etcdserver: server stopped", Failure::Unknown),
            (Unknown, "etcdserver: server stopped", Failure::Unknown),
            (Unavailable, "etcdserver: leader changed", Failure::Unknown),
            (Cancelled, "etcdserver: request canceled", Failure::Unknown),
            (
                DeadlineExceeded,
                "context deadline exceeded",
                Failure::Unknown,
            ),
            (Unavailable, "something a proxy says", Failure::Unknown),
            (Internal, "something unheard of", Failure::Failed),
            (Unknown, "something unheard of", Failure::Failed),
            // Rejected by the server.
            (
                InvalidArgument,
                "etcdserver: key is not provided",
                Failure::Refused,
            ),
            (Unknown, "etcdserver: key is not provided", Failure::Refused),
            (
                NotFound,
                "etcdserver: requested lease not found",
                Failure::Refused,
            ),
            (
                Unknown,
                "etcdserver: requested lease not found",
                Failure::Refused,
            ),
            (Unknown, "mutex: session is expired", Failure::Refused),
            (Unknown, "election: not leader", Failure::Refused),
            (Unknown, "election: no leader", Failure::Refused),
            (
                FailedPrecondition,
                "etcdserver: lease already exists",
                Failure::Refused,
            ),
            (
                OutOfRange,
                "etcdserver: mvcc: required revision has been compacted",
                Failure::Refused,
            ),
            (
                ResourceExhausted,
                "etcdserver: mvcc: database space exceeded",
                Failure::Refused,
            ),
            (
                PermissionDenied,
                "etcdserver: permission denied",
                Failure::Refused,
            ),
            (DataLoss, "etcdserver: corrupt cluster", Failure::Refused),
            (
                Unavailable,
                "etcdserver: unhealthy cluster",
                Failure::Refused,
            ),
            (Unimplemented, "", Failure::Refused),
            // A new token may help.
            (
                Unauthenticated,
                "etcdserver: invalid auth token",
                Failure::Unauthenticated,
            ),
            (
                InvalidArgument,
                "etcdserver: revision of auth store is old",
                Failure::Unauthenticated,
            ),
            (
                InvalidArgument,
                "etcdserver: user name is empty",
                Failure::Unauthenticated,
            ),
        ];
        for (code, text, expected) in table {
            assert_eq!(
                classify(&Status::new(code, text)),
                expected,
                "{code:?} {text:?}"
            );
        }
    }

    #[test]
    fn batons_reason_tells_whether_an_unavailable_member_did_anything() {
        for (reason, expected) in [
            ("UNAVAILABLE", Failure::NotDone),
            ("OVERLOADED", Failure::NotDone),
            ("OUTCOME_UNKNOWN", Failure::Unknown),
        ] {
            let mut status = Status::unavailable("any text");
            let metadata = status.metadata_mut();
            metadata.insert("baton-error", reason.parse().unwrap());
            assert_eq!(classify(&status), expected, "{reason}");
        }
    }

    #[test]
    fn a_write_is_retried_only_if_it_had_no_effect() {
        let failures = [
            Failure::Refused,
            Failure::Unauthenticated,
            Failure::NotDone,
            Failure::Unknown,
            Failure::Failed,
        ];
        let decided = |effect| failures.map(|failure| next(effect, failure));
        use Next::{GiveUp, Reauthenticate, Refuse, Retry};
        assert_eq!(
            decided(Effect::Change),
            [Refuse, Reauthenticate, Retry, GiveUp, GiveUp]
        );
        assert_eq!(
            decided(Effect::Idempotent),
            [Refuse, Reauthenticate, Retry, Retry, GiveUp]
        );
        assert_eq!(
            decided(Effect::Read),
            [Refuse, Reauthenticate, Retry, Retry, Refuse]
        );
    }

    #[test]
    fn a_transaction_of_plain_reads_is_a_read() {
        let effect_of = |txn: Txn| effect(Rpc::Txn(&txn.request));
        let reads = || Txn::new().when(Compare::absent("k")).then(Get::key("k"));
        assert_eq!(effect_of(Txn::new()), Effect::Read);
        assert_eq!(effect_of(reads().or_else(Get::prefix("k"))), Effect::Read);
        assert_eq!(
            effect_of(reads().or_else(Put::new("k", ""))),
            Effect::Change
        );
        assert_eq!(effect_of(reads().then(Delete::key("k"))), Effect::Change);
        // The server proposes a nested transaction even if it is read-only.
        assert_eq!(effect_of(Txn::new().then(reads())), Effect::Change);
    }
}
