//! Leaders that have quorum, but cannot commit.

use baton_proto::etcdserverpb::PutRequest;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::problem::Kind;
use baton_proto::v1::{GetOverviewRequest, OpenSessionRequest, RenewSessionRequest};
use tokio::time::{sleep, timeout};

use crate::health::under_load;
use crate::sim_cluster::{
    Cluster, ELECTION, MEMBERS, put_request, serve, services, successor, with_cluster, with_seeds,
};

const MTU: usize = 1400;

/// Starts a put that exceeds the MTU.
fn put_large(cluster: &Cluster, member: u64) {
    let mut kv = KvClient::new(services(cluster, member));
    let large = PutRequest {
        value: vec![b'x'; 3 * MTU].into(),
        ..put_request("large")
    };
    tokio::spawn(async move { kv.put(large).await });
}

fn block_entries(cluster: &Cluster, leader: u64) {
    cluster.net.set_mtu(leader, Some(MTU));
    put_large(cluster, leader);
}

fn term(cluster: &Cluster, member: u64) -> u64 {
    let core = cluster.core(member).unwrap();
    core.membership().raft_status().term
}

fn problem(cluster: &Cluster, member: u64) -> String {
    cluster.core(member).unwrap().health().report().problem
}

#[test]
fn a_leader_with_a_wrong_mtu_gives_way_in_one_election() {
    with_seeds(3, |_, cluster| async move {
        let [leader, follower, _] = under_load(&cluster).await;
        let before = term(&cluster, follower);
        block_entries(&cluster, leader);
        let core = cluster.core(follower).unwrap();
        let elected = timeout(4 * ELECTION, successor(&core, leader)).await;
        elected.expect("another member leads");
        let mut kv = KvClient::new(services(&cluster, follower));
        kv.put(put_request("small")).await.expect("writes work");
        sleep(10 * ELECTION).await;
        assert_eq!(term(&cluster, follower), before + 1);
    });
}

#[test]
fn the_overview_names_a_leader_that_gave_way() {
    with_cluster(1, |cluster| async move {
        let [leader, follower, _] = under_load(&cluster).await;
        block_entries(&cluster, leader);
        successor(&cluster.core(follower).unwrap(), leader).await;
        let mut client = BatonClient::new(serve(&cluster, follower));
        let overview = client.get_overview(GetOverviewRequest::default()).await;
        let problems = overview.unwrap().into_inner().problems;
        let mut unhealthy = problems.iter();
        assert!(
            unhealthy.any(|it| it.kind() == Kind::MemberUnhealthy && it.message.contains("MTU")),
            "{problems:?}"
        );
    });
}

#[test]
fn a_session_survives_a_leader_that_gives_way() {
    with_cluster(2, |cluster| async move {
        let [leader, follower, _] = under_load(&cluster).await;
        let mut client = BatonClient::new(serve(&cluster, follower));
        let open = OpenSessionRequest {
            ttl_ms: 3000,
            ..Default::default()
        };
        let opened = client.open_session(open).await.unwrap();
        let renew = RenewSessionRequest {
            session: opened.into_inner().session,
            ..Default::default()
        };
        block_entries(&cluster, leader);
        for _ in 0..30 {
            let renewed = timeout(ELECTION, client.renew_session(renew.clone())).await;
            renewed.expect("a prompt response").expect("a live session");
            sleep(ELECTION / 4).await;
        }
        assert_ne!(cluster.leader(), leader);
    });
}

#[test]
fn leadership_does_not_circulate_when_all_members_have_a_wrong_mtu() {
    with_cluster(3, |cluster| async move {
        let [leader, ..] = under_load(&cluster).await;
        let before = term(&cluster, leader);
        (1..=MEMBERS).for_each(|id| cluster.net.set_mtu(id, Some(MTU)));
        for _ in 0..15 {
            put_large(&cluster, cluster.leader());
            sleep(ELECTION).await;
        }
        // The two members that gave way leave the third leader no quorum to give way to.
        assert!(term(&cluster, leader) <= before + 2);
    });
}

#[test]
fn a_leader_whose_followers_disks_hang_is_unhealthy_but_keeps_leading() {
    with_cluster(4, |cluster| async move {
        let [leader, ..] = under_load(&cluster).await;
        let before = term(&cluster, leader);
        let followers = || (1..=MEMBERS).filter(|id| *id != leader);
        followers().for_each(|id| cluster.disks(id).hang(true));
        sleep(3 * ELECTION).await;
        let found = problem(&cluster, leader);
        assert!(found.contains("cannot commit"), "{found}");
        sleep(5 * ELECTION).await;
        followers().for_each(|id| cluster.disks(id).hang(false));
        sleep(ELECTION).await;
        assert_eq!(term(&cluster, leader), before);
        assert_eq!(problem(&cluster, leader), "");
    });
}

#[test]
#[ignore = "slow"]
fn a_leader_that_waits_for_snapshots_keeps_leading() {
    with_cluster(5, |cluster| async move {
        let leader = cluster.leader();
        let [stopped, lost] = [2, 3].map(|offset| (leader - 1 + offset) % MEMBERS + 1);
        cluster.crash(stopped).await;
        let lagging = cluster.leave_behind_large_snapshot().await;
        for id in [stopped, lagging] {
            cluster.net.set_rate(id, Some(50_000));
        }
        cluster.heal();
        cluster.start_member(stopped).await;
        sleep(2 * ELECTION).await;
        let before = term(&cluster, leader);
        cluster.crash(lost).await;
        put_large(&cluster, leader);
        sleep(8 * ELECTION).await;
        let found = problem(&cluster, leader);
        assert!(found.contains("cannot commit"), "{found}");
        assert_eq!(term(&cluster, leader), before);
    });
}
