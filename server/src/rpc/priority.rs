//! The priority of a client's request, for both load shedding and rate limits.

use std::any::Any;

use baton_proto::etcdserverpb as pb;
use baton_proto::{v1, v3electionpb, v3lockpb};
use baton_recipes_core::priority::Priority;
use tonic::Streaming;

/// Classifies KV writes, lease requests, and every other call that renews or releases. Returns `None` for the remaining calls:
/// they are reads or administration, or their priority follows from the transactions that they propose.
pub(super) fn of<T: Any>(request: &T) -> Option<Priority> {
    let request: &dyn Any = request;
    macro_rules! is_one_of {
        ($($kind:ty),+ $(,)?) => { $(request.is::<$kind>())||+ };
    }
    if let Some(put) = request.downcast_ref() {
        return Some(Priority::of_put(put));
    }
    if let Some(txn) = request.downcast_ref() {
        return Some(Priority::of_txn(txn));
    }
    if let Some(delete) = request.downcast_ref() {
        return Some(Priority::of_delete(delete));
    }
    if let Some(hold) = request.downcast_ref::<v1::HoldRequest>() {
        // Resuming a hold renews its lease.
        return (hold.fencing_token != 0).then_some(Priority::Renewal);
    }
    if let Some(next) = request.downcast_ref::<v1::NextJobsRequest>() {
        let is_release = !next.acknowledge.is_empty() || next.most == Some(0);
        return is_release.then_some(Priority::Release);
    }
    if is_one_of!(
        Streaming<pb::LeaseKeepAliveRequest>,
        v1::RenewSessionRequest,
        v1::WatchSessionRequest,
        v1::SyncShardsRequest,
        v1::ExtendJobRequest,
        v1::ExtendJobsRequest,
    ) {
        return Some(Priority::Renewal);
    }
    if is_one_of!(
        pb::LeaseRevokeRequest,
        v3lockpb::UnlockRequest,
        v3electionpb::ResignRequest,
        v1::ReleaseRequest,
        v1::ReleaseHoldRequest,
        v1::CloseSessionRequest,
        v1::ReleaseShardsRequest,
        v1::HandOverRequest,
        v1::AcknowledgeJobRequest,
        v1::AcknowledgeJobsRequest,
        v1::FailJobRequest,
        v1::ReturnJobRequest,
        v1::CompleteOnceRequest,
    ) {
        return Some(Priority::Release);
    }
    is_one_of!(pb::LeaseGrantRequest).then_some(Priority::Acquire)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_for_jobs_is_a_release_only_if_it_acknowledges() {
        let mut next = v1::NextJobsRequest::default();
        assert_eq!(of(&next), None);
        next.acknowledge.push(v1::DoneJob::default());
        assert_eq!(of(&next), Some(Priority::Release));
    }
}
