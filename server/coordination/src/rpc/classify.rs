//! The properties in the [table of RPCs](super::table) that depend on the content of a request.

use baton_proto::etcdserverpb as pb;
use baton_proto::v1;
use baton_recipes_core::job_queue::{Dir, split_key};
use baton_recipes_core::priority::Priority;
use baton_state_machine::State;
use prost::Message;

pub(super) fn put(put: &pb::PutRequest) -> Option<Priority> {
    Some(Priority::of_put(put))
}

pub(super) fn delete_range(delete: &pb::DeleteRangeRequest) -> Option<Priority> {
    Some(Priority::of_delete(delete))
}

pub(super) fn txn(txn: &pb::TxnRequest) -> Option<Priority> {
    Some(Priority::of_txn(txn))
}

/// Whether `txn` is the read with which the Rust library recovers claims whose response was lost. The library pauses its
/// renewals if that read takes long.
pub(super) fn recovers_claims(txn: &pb::TxnRequest) -> bool {
    let first = txn.success.first().and_then(|op| op.request.as_ref());
    let Some(pb::request_op::Request::RequestRange(read)) = first else {
        return false;
    };
    matches!(split_key(&read.key), Some((_, Dir::Claim)))
        && read.range_end.is_empty()
        && !State::is_write_txn(txn)
}

/// Resuming a hold renews its lease.
pub(super) fn hold(hold: &v1::HoldRequest) -> Option<Priority> {
    (hold.fencing_token != 0).then_some(Priority::Renewal)
}

/// Returns the priority of a release if the request also acknowledges jobs.
pub fn next_jobs(next: &v1::NextJobsRequest) -> Option<Priority> {
    let is_release = !next.acknowledge.is_empty() || next.most == Some(0);
    is_release.then_some(Priority::Release)
}

/// Omits `abandon`, so that a request has the fingerprint of the one that it abandons.
pub(super) fn next_jobs_fingerprint(next: &v1::NextJobsRequest) -> Vec<u8> {
    if !next.abandon {
        return next.encode_to_vec();
    }
    let mut abandoned = next.clone();
    abandoned.abandon = false;
    abandoned.encode_to_vec()
}
