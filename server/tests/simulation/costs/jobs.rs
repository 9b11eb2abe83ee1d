//! The cost of managing a queue with many jobs.

use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use batond::api::grpc::AuthInterceptor;
use batond::node::sim::runtime;

use super::{SEED, at_leader, cost, open_session, push, run};
use crate::sim_cluster::{Cluster, with_cluster};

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

#[test]
fn reviving_and_discarding_by_id_share_commits_and_keep_the_order() {
    with_cluster(SEED, async |cluster| {
        let (mut member, mut ids) = (at_leader(&cluster).await, Vec::new());
        for job in claim(member.clone(), 120).await.into_iter().rev() {
            ids.push(job.id.clone());
            let fail = pb::FailJobRequest {
                queue: "q".into(),
                id: job.id,
                fencing_token: job.fencing_token,
                attempts: 1,
                ..Default::default()
            };
            member.fail_job(fail).await.expect("a dead job");
        }
        let core = cluster.core(cluster.leader()).expect("a member");
        let applied = || core.membership().raft_status().applied;
        let before = applied();
        let discard = pb::DiscardJobsRequest {
            queue: "q".into(),
            ids: ids.split_off(60),
            all: false,
        };
        let discarded = member.discard_jobs(discard).await.expect("a discard");
        assert_eq!(discarded.into_inner().discarded, 60);
        let revive = pb::ReviveJobsRequest {
            queue: "q".into(),
            ids: ids.clone(),
            ..Default::default()
        };
        let revived = member.revive_jobs(revive).await.expect("a revival");
        assert_eq!(revived.into_inner().revived, 60);
        let entries = applied() - before;
        assert!(entries <= 12, "{entries} entries");

        let list = pb::ListJobsRequest {
            queue: "q".into(),
            ..Default::default()
        };
        let page = member.list_jobs(list).await.expect("a page").into_inner();
        let available = page.jobs.into_iter().filter_map(|it| Some(it.job?.id));
        assert_eq!(available.collect::<Vec<_>>(), ids);
    });
}
