//! The cost of managing a queue with many jobs.

use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use batond::api::grpc::AuthInterceptor;
use batond::node::sim::runtime;

use super::{SEED, at_leader, cost, open_session, push, run};
use crate::sim_cluster::Cluster;

/// Pushes and claims a multiple of 60 jobs.
async fn claim(mut member: BatonClient<AuthInterceptor>, jobs: usize) -> Vec<pb::Job> {
    push(member.clone(), jobs).await;
    let next = pb::NextJobsRequest {
        queue: "q".into(),
        most: Some(60),
        session: open_session(member.clone()).await,
        client_renews: true,
        ..Default::default()
    };
    let mut claimed = Vec::new();
    while claimed.len() < jobs {
        let response = member.next_jobs(next.clone()).await.expect("a claim");
        // Without a transport nothing confirms the delivery, so dropping its receipt would return the jobs.
        let (_, response, receipt) = response.into_parts();
        std::mem::forget(receipt);
        claimed.extend(response.jobs);
    }
    claimed
}

#[test]
fn the_first_page_of_available_jobs_costs_the_same_beside_many_claimed_jobs() {
    let allocations = |claimed: usize, available: usize| {
        let runtime = runtime(SEED);
        let cluster = run(&runtime, Cluster::start(SEED));
        let mut member = run(&runtime, at_leader(&cluster));
        run(&runtime, claim(member.clone(), claimed));
        run(&runtime, push(member.clone(), available));
        let [allocations, _] = cost(&runtime, 1, async {
            let list = pb::ListJobsRequest {
                queue: "q".into(),
                ..Default::default()
            };
            let page = member.list_jobs(list).await.expect("a page");
            assert_eq!(page.into_inner().jobs.len(), available);
        });
        run(&runtime, async { drop((cluster, member)) });
        allocations
    };
    for available in [0, 60] {
        let (few, many) = (allocations(120, available), allocations(1200, available));
        assert!(many < 2.0 * few, "{few} and {many} allocations");
    }
}
