//! Charges a call to its user's rate limit, unless refusing the call could cost a holder its lock or keep the lock from others.

use std::any::Any;

use baton_proto::etcdserverpb as pb;
use baton_proto::log::Caller;
use baton_proto::{v1, v3electionpb, v3lockpb};
use baton_recipes_core::job_queue;
use baton_recipes_core::priority::Priority;
use baton_state_machine::State;
use tonic::Streaming;

use super::error::RpcError;
use crate::core::Core;

/// Takes a token from the caller's bucket, if the caller has one and the request is not exempt.
pub(super) fn charge(core: &Core, caller: &Caller, request: &dyn Any) -> Result<(), RpcError> {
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
    let in_queues = read.key.strip_prefix(job_queue::PREFIX.as_bytes());
    let directory = in_queues.and_then(|key| key.split(|byte| *byte == b'/').nth(1));
    directory.is_some_and(|directory| directory == b"claim")
        && read.range_end.is_empty()
        && !State::is_write_txn(txn)
}

fn is_exempt(request: &dyn Any) -> bool {
    macro_rules! is_one_of {
        ($($kind:ty),+ $(,)?) => { $(request.is::<$kind>())||+ };
    }
    if let Some(txn) = request.downcast_ref() {
        return Priority::of_txn(txn) <= Priority::Release || recovers_claims(txn);
    }
    if let Some(delete) = request.downcast_ref() {
        return Priority::of_delete(delete) <= Priority::Release;
    }
    if let Some(hold) = request.downcast_ref::<v1::HoldRequest>() {
        // Resuming a hold renews its lease.
        return hold.fencing_token != 0;
    }
    is_one_of!(
        // Renewals, and the calls with which a holder learns whether it has lost its lock.
        Streaming<pb::LeaseKeepAliveRequest>,
        v1::ExtendJobsRequest,
        pb::LeaseTimeToLiveRequest,
        Streaming<pb::WatchRequest>,
        // Releases.
        pb::LeaseRevokeRequest,
        v3lockpb::UnlockRequest,
        v3electionpb::ResignRequest,
        v1::ReleaseRequest,
        v1::HandOverRequest,
        v1::AcknowledgeJobRequest,
        v1::AcknowledgeJobsRequest,
        v1::FailJobRequest,
        v1::ReturnJobRequest,
        // An administrator must be able to lift its own limit.
        v1::SetQuotaRequest,
        v1::RemoveQuotaRequest,
    )
}
