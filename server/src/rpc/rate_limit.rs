//! Charges a call to its user's rate limit, unless refusing the call could cost a holder its lock or keep the lock from others.

use std::any::Any;

use baton_proto::etcdserverpb as pb;
use baton_proto::log::Caller;
use baton_proto::v1;
use baton_recipes_core::job_queue::{Dir, split_key};
use baton_recipes_core::priority::Priority;
use baton_state_machine::State;
use tonic::Streaming;

use super::error::RpcError;
use super::priority;
use crate::core::Core;

/// Takes a token from the caller's bucket, if the caller has one and the request is not exempt.
pub(super) fn charge(core: &Core, caller: &Caller, request: &impl Any) -> Result<(), RpcError> {
    let limits = &core.shared.auth.rate_limits;
    if limits.is_empty() || is_exempt(request) {
        return Ok(());
    }
    let taken = limits.take(&caller.user);
    taken.map_err(|why| RpcError::RateLimited(why.to_string().into()))
}

/// Whether `txn` is the read with which the Rust library recovers claims whose response was lost. The library pauses its
/// renewals if that read takes long.
fn recovers_claims(txn: &pb::TxnRequest) -> bool {
    let first = txn.success.first().and_then(|op| op.request.as_ref());
    let Some(pb::request_op::Request::RequestRange(read)) = first else {
        return false;
    };
    matches!(split_key(&read.key), Some((_, Dir::Claim)))
        && read.range_end.is_empty()
        && !State::is_write_txn(txn)
}

fn is_exempt(request: &impl Any) -> bool {
    let any: &dyn Any = request;
    priority::of(request).is_some_and(|priority| priority <= Priority::Release)
        || any.downcast_ref().is_some_and(recovers_claims)
        // A holder must learn whether it has lost its lock.
        || any.is::<pb::LeaseTimeToLiveRequest>()
        || any.is::<Streaming<pb::WatchRequest>>()
        // An administrator must be able to lift its own limit.
        || any.is::<v1::SetQuotaRequest>()
        || any.is::<v1::RemoveQuotaRequest>()
}
