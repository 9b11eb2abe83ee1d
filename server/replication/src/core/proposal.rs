//! The [`Proposal`] trait, which pairs each replicated command with its response type.

use std::marker::PhantomData;
use std::sync::Arc;

use baton_proto::etcdserverpb as pb;
use baton_proto::log::command::Op;
use baton_proto::log::{
    AcquireHold, AddGuard, AddToCounter, AssignToken, BeginStateHash, BindSession, DataDiffers,
    EndLeases, Expire, GrantLease, KeepHistory, OpenSession, Publish, QueueStep, ReleaseHold,
    RemoveGuard, RemoveQuota, RevokeToken, SetQuota, V2Change, V2Event, V2Expire,
};
use baton_proto::v1::CountResponse;
use baton_recipes_core::session_holds::{Ended, Entered};
use baton_state_machine::v2::Refusal;
use baton_state_machine::{QueueStepOutcome, Response};

pub use super::overload::INTERNAL_CALLER;

/// A change of the replicated state.
pub trait Proposal {
    /// The result of applying the proposal.
    type Response;
    /// The request's type name. Without the suffix `Request`, it is the type label in etcd's metrics.
    const NAME: &'static str;

    /// Converts the proposal into the operation of a log entry.
    fn into_op(self) -> Op;

    /// Extracts this proposal's response, or returns `None` for a response of another kind.
    fn response(applied: Response) -> Option<Self::Response>;
}

/// A proposal that is already converted into its operation, so that admission can inspect it.
pub struct Converted<P> {
    /// The operation of the log entry.
    pub op: Op,
    proposal: PhantomData<fn() -> P>,
}

impl<P: Proposal> Converted<P> {
    /// Converts `proposal`.
    pub fn new(proposal: P) -> Self {
        Self {
            op: proposal.into_op(),
            proposal: PhantomData,
        }
    }
}

impl<P: Proposal> Proposal for Converted<P> {
    type Response = P::Response;
    const NAME: &'static str = P::NAME;

    fn into_op(self) -> Op {
        self.op
    }

    fn response(applied: Response) -> Option<P::Response> {
        P::response(applied)
    }
}

macro_rules! proposals {
    ($($request:ident => $kind:ident -> $response:ident;)*) => {$(
        impl Proposal for pb::$request {
            type Response = pb::$response;
            const NAME: &'static str = stringify!($request);

            fn into_op(self) -> Op {
                Op::$kind(self)
            }

            fn response(applied: Response) -> Option<Self::Response> {
                match applied {
                    Response::$kind(response) => Some(response),
                    _ => None,
                }
            }
        }
    )*};
}

macro_rules! without_response {
    ($($request:ident)*) => {$(
        impl Proposal for $request {
            type Response = ();
            const NAME: &'static str = stringify!($request);

            fn into_op(self) -> Op {
                Op::$request(self)
            }

            fn response(applied: Response) -> Option<()> {
                (applied == Response::Done).then_some(())
            }
        }
    )*};
}

impl Proposal for QueueStep {
    type Response = QueueStepOutcome;
    const NAME: &'static str = "QueueStep";

    fn into_op(self) -> Op {
        Op::QueueStep(self)
    }

    fn response(applied: Response) -> Option<QueueStepOutcome> {
        match applied {
            Response::QueueStep(outcome) => Some(*outcome),
            _ => None,
        }
    }
}

impl Proposal for AddToCounter {
    type Response = CountResponse;
    const NAME: &'static str = "AddToCounter";

    fn into_op(self) -> Op {
        Op::AddToCounter(self)
    }

    fn response(applied: Response) -> Option<CountResponse> {
        match applied {
            Response::Count(response) => Some(response),
            _ => None,
        }
    }
}

impl Proposal for AcquireHold {
    type Response = Entered;
    const NAME: &'static str = "AcquireHold";

    fn into_op(self) -> Op {
        Op::AcquireHold(self)
    }

    fn response(applied: Response) -> Option<Entered> {
        match applied {
            Response::AcquireHold(outcome) => Some(*outcome),
            _ => None,
        }
    }
}

impl Proposal for ReleaseHold {
    type Response = Ended;
    const NAME: &'static str = "ReleaseHold";

    fn into_op(self) -> Op {
        Op::ReleaseHold(self)
    }

    fn response(applied: Response) -> Option<Ended> {
        match applied {
            Response::ReleaseHold(outcome) => Some(outcome),
            _ => None,
        }
    }
}

impl Proposal for V2Change {
    type Response = Result<Arc<V2Event>, Refusal>;
    const NAME: &'static str = "V2Change";

    fn into_op(self) -> Op {
        Op::V2Change(self)
    }

    fn response(applied: Response) -> Option<Self::Response> {
        match applied {
            Response::V2Change(response) => Some(response),
            _ => None,
        }
    }
}

proposals! {
    PutRequest => Put -> PutResponse;
    DeleteRangeRequest => DeleteRange -> DeleteRangeResponse;
    TxnRequest => Txn -> TxnResponse;
    CompactionRequest => Compact -> CompactionResponse;
    LeaseGrantRequest => LeaseGrant -> LeaseGrantResponse;
    LeaseRevokeRequest => LeaseRevoke -> LeaseRevokeResponse;
    AlarmRequest => Alarm -> AlarmResponse;
    AuthEnableRequest => AuthEnable -> AuthEnableResponse;
    AuthDisableRequest => AuthDisable -> AuthDisableResponse;
    AuthUserAddRequest => UserAdd -> AuthUserAddResponse;
    AuthUserDeleteRequest => UserDelete -> AuthUserDeleteResponse;
    AuthUserChangePasswordRequest => UserChangePassword -> AuthUserChangePasswordResponse;
    AuthUserGrantRoleRequest => UserGrantRole -> AuthUserGrantRoleResponse;
    AuthUserRevokeRoleRequest => UserRevokeRole -> AuthUserRevokeRoleResponse;
    AuthRoleAddRequest => RoleAdd -> AuthRoleAddResponse;
    AuthRoleDeleteRequest => RoleDelete -> AuthRoleDeleteResponse;
    AuthRoleGrantPermissionRequest => RoleGrantPermission -> AuthRoleGrantPermissionResponse;
    AuthRoleRevokePermissionRequest => RoleRevokePermission -> AuthRoleRevokePermissionResponse;
}

without_response! {
    Publish Expire BeginStateHash AssignToken DataDiffers V2Expire AddGuard RemoveGuard GrantLease
    KeepHistory EndLeases SetQuota RemoveQuota BindSession OpenSession RevokeToken
}
