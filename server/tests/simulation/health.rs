//! Members that respond, but cannot sync, store or apply entries.

use std::sync::Arc;

use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::problem::Kind;
use baton_proto::v1::{
    GetOverviewRequest, OpenSessionRequest, RenewSessionRequest, WatchSessionRequest,
};
use batond_replication::core::Core;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::sim_cluster::{
    Cluster, ELECTION, MEMBERS, put_request, serve, successor, with_cluster, with_seeds,
};

/// Starts a steady write load on a member that stays healthy. Returns the leader, a follower and that member.
pub async fn under_load(cluster: &Arc<Cluster>) -> [u64; 3] {
    cluster.publish_all().await;
    let roles = [0, 1, 2].map(|offset| (cluster.leader() - 1 + offset) % MEMBERS + 1);
    let mut kv = KvClient::new(serve(cluster, roles[2]));
    tokio::spawn(async move {
        loop {
            let _ = kv.put(put_request("load")).await;
            sleep(ELECTION / 10).await;
        }
    });
    roles
}

pub async fn until_out_of_service(core: &Core, expected: bool) {
    let mut is_out = core.health().out_of_service();
    let reached = timeout(15 * ELECTION, is_out.wait_for(|it| *it == expected));
    reached.await.expect("the verdict changes").unwrap();
}

#[test]
fn a_leader_whose_disk_hangs_transfers_leadership() {
    with_seeds(3, |_, cluster| async move {
        let [leader, _, healthy] = under_load(&cluster).await;
        cluster.disks(leader).hang(true);
        let core = cluster.core(healthy).unwrap();
        assert!(
            timeout(3 * ELECTION, successor(&core, leader))
                .await
                .is_ok()
        );
    });
}

#[test]
fn a_follower_whose_disk_hangs_ends_its_streams_and_refuses_all_but_renewals() {
    with_cluster(1, |cluster| async move {
        let [_, follower, _] = under_load(&cluster).await;
        let mut client = BatonClient::new(serve(&cluster, follower));
        let opened = client.open_session(OpenSessionRequest::default()).await;
        let session = opened.unwrap().into_inner().session;
        let mut stream = client
            .watch_session(WatchSessionRequest { session })
            .await
            .unwrap()
            .into_inner();
        cluster.disks(follower).hang(true);
        let ended = async { while stream.message().await.is_ok() {} };
        assert!(timeout(3 * ELECTION, ended).await.is_ok());
        let reopened = client.watch_session(WatchSessionRequest { session }).await;
        assert_eq!(reopened.unwrap_err().code(), Code::Unavailable);
        client
            .renew_session(RenewSessionRequest {
                session,
                ..Default::default()
            })
            .await
            .unwrap();
    });
}

#[test]
#[ignore = "slow"]
fn a_member_stays_out_of_service_until_its_disk_recovers() {
    with_cluster(2, |cluster| async move {
        let [_, follower, _] = under_load(&cluster).await;
        let core = cluster.core(follower).unwrap();
        cluster.disks(follower).slow_down(3 * ELECTION);
        until_out_of_service(&core, true).await;
        let mut is_out = core.health().out_of_service();
        assert!(
            timeout(60 * ELECTION, is_out.wait_for(|it| !it))
                .await
                .is_err()
        );
        cluster.disks(follower).slow_down(Default::default());
        until_out_of_service(&core, false).await;
    });
}

#[test]
fn the_overview_of_another_member_names_the_unhealthy_one() {
    with_cluster(3, |cluster| async move {
        let [_, follower, healthy] = under_load(&cluster).await;
        cluster.disks(follower).hang(true);
        until_out_of_service(&cluster.core(follower).unwrap(), true).await;
        let mut client = BatonClient::new(serve(&cluster, healthy));
        let overview = client.get_overview(GetOverviewRequest::default()).await;
        let problems = overview.unwrap().into_inner().problems.into_iter();
        let found = Vec::from_iter(problems.map(|it| (it.kind(), it.resource.unwrap().name)));
        assert_eq!(
            found,
            [(Kind::MemberUnhealthy, cluster.options(follower, 0).name)]
        );
    });
}

#[test]
#[ignore = "slow"]
fn no_member_leaves_when_all_disks_are_slow() {
    with_seeds(3, |seed, cluster| async move {
        under_load(&cluster).await;
        let watch = |(_, core): (u64, Core)| {
            (
                core.health().out_of_service(),
                core.membership().raft_status().term,
                core,
            )
        };
        let before = Vec::from_iter(cluster.cores().into_iter().map(watch));
        for delay in [2 + seed as u32, 0] {
            for id in 1..=MEMBERS {
                cluster
                    .disks(id)
                    .slow_down(delay * ELECTION * (9 + id as u32) / 10);
            }
            sleep(30 * ELECTION).await;
        }
        for (is_out, term, core) in before {
            assert_eq!(
                (
                    is_out.has_changed().unwrap(),
                    core.membership().raft_status().term
                ),
                (false, term)
            );
        }
    });
}

#[test]
fn a_hung_member_that_the_quorum_needs_reports_the_problem_but_stays_in_service() {
    with_cluster(4, |cluster| async move {
        let roles = under_load(&cluster).await;
        for id in (1..=MEMBERS).filter(|id| !roles.contains(id)) {
            cluster.crash(id).await;
        }
        cluster.disks(roles[0]).hang(true);
        sleep(12 * ELECTION).await;
        let report = cluster.core(roles[0]).unwrap().health().report();
        assert!(
            report.problem.contains("WAL") && !report.is_out_of_service,
            "{report:?}"
        );
    });
}

#[test]
#[ignore = "slow"]
fn a_hung_former_leader_renews_sessions_for_a_limited_time() {
    with_cluster(5, |cluster| async move {
        let [leader, ..] = under_load(&cluster).await;
        let mut client = BatonClient::new(serve(&cluster, leader));
        let opened = client.open_session(OpenSessionRequest::default()).await;
        let renew = RenewSessionRequest {
            session: opened.unwrap().into_inner().session,
            ..Default::default()
        };
        cluster.disks(leader).hang(true);
        for _ in 0..60 {
            timeout(ELECTION, client.renew_session(renew.clone()))
                .await
                .expect("a prompt response")
                .unwrap();
            sleep(ELECTION / 4).await;
        }
        sleep(8 * ELECTION).await;
        assert_eq!(
            client
                .renew_session(renew.clone())
                .await
                .unwrap_err()
                .code(),
            Code::Unavailable
        );
    });
}
