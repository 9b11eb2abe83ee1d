//! The priorities that depend on the content of a request.

use baton_proto::v1;
use baton_recipes_core::priority::Priority;
use batond_coordination::rpc::classify::next_jobs;

#[test]
fn a_request_for_jobs_is_a_release_only_if_it_acknowledges() {
    let mut next = v1::NextJobsRequest::default();
    assert_eq!(next_jobs(&next), None);
    next.acknowledge.push(v1::DoneJob::default());
    assert_eq!(next_jobs(&next), Some(Priority::Release));
}
