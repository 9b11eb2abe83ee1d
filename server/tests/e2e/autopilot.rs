//! Autopilot: the creation of a cluster, joins, resizing and leader priority.

mod non_voters;
mod recovery;
mod root_password;
mod two_clusters;

use baton_proto::etcdserverpb as pb;
use baton_proto::v1::ResizeClusterRequest;
use baton_proto::v1::baton_client::BatonClient;
use baton_test_cluster::process::{Cluster, free_port};
use serde_json::json;
use tonic::Code;

use crate::baton;
use crate::support::http::{post, send_to};
use crate::support::{TIMEOUT, id_of, start_cluster, startup_error, until, until_logged};

/// Returns the flags of a member, whose join addresses are those of the first `size` members.
fn flags(cluster: &Cluster, size: usize, more: &[&str]) -> Vec<String> {
    let urls: Vec<_> = cluster.members[..size]
        .iter()
        .map(|it| it.peer_url())
        .collect();
    let (join, size) = (
        format!("--join={}", urls.join(",")),
        format!("--expected-size={size}"),
    );
    let timing = ["--heartbeat-interval=50", "--election-timeout=500"];
    let flags = [
        &["--autopilot", "--autopilot-insecure", &join, &size],
        &timing[..],
        more,
    ]
    .concat();
    flags.into_iter().map(str::to_owned).collect()
}

fn start(cluster: &mut Cluster, at: usize, size: usize, more: &[&str]) {
    let flags = flags(cluster, size, more);
    cluster.members[at].start_with(&flags).unwrap();
}

async fn until_all_serve(cluster: &mut Cluster) {
    for member in cluster.members.iter_mut().filter(|it| it.pid().is_some()) {
        member.serves().await.unwrap();
    }
}

async fn create(size: usize, more: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(&baton(), size).unwrap();
    cluster.members[0].authorize_creation();
    (0..size).for_each(|at| start(&mut cluster, at, size, more));
    until_all_serve(&mut cluster).await;
    cluster
}

fn wipe(cluster: &mut Cluster, at: usize) {
    cluster.members[at].kill();
    std::fs::remove_dir_all(cluster.members[at].data_directory()).unwrap();
}

/// Waits until the first member lists exactly `count` members, all of them voters.
async fn until_size(cluster: &Cluster, count: usize) {
    let mut client = cluster.members[0].client().cluster();
    until("the cluster has its size", async || {
        let listed = client
            .member_list(pb::MemberListRequest { linearizable: true })
            .await;
        let members = listed.map(|it| it.into_inner().members).unwrap_or_default();
        members.len() == count && members.iter().all(|it| !it.is_learner)
    })
    .await;
}

async fn resize(cluster: &Cluster, size: usize) {
    let body = json!({"size": size}).to_string();
    let page = post(&cluster.members[0], "/v1/cluster/resize", "", &body).await;
    assert_eq!(page.status, 200, "{page:?}");
    for member in cluster.members.iter().filter(|it| it.pid().is_some()) {
        member.client().revision().await.unwrap();
    }
}

#[tokio::test]
async fn plaintext_peers_need_an_explicit_opt_out() {
    let cluster = Cluster::new(&baton(), 1).unwrap();
    let flags = flags(&cluster, 1, &["--autopilot-insecure=false"]);
    let error = startup_error(cluster.members[0].command_with(&flags)).await;
    assert!(error.contains("--peer-trusted-ca-file"), "{error}");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_emptied_cluster_stays_live_and_unready_until_init() {
    let mut cluster = create(1, &[]).await;
    wipe(&mut cluster, 0);
    let probes = format!("127.0.0.1:{}", free_port());
    start(
        &mut cluster,
        0,
        1,
        &[&format!("--listen-metrics-urls=http://{probes}")],
    );
    until_logged(&cluster.members[0], "finds no cluster").await;
    for (path, status) in [("/livez", 200), ("/readyz", 503)] {
        assert_eq!(send_to(&probes, "GET", path, "", "").await.status, status);
    }
    let mut init = tokio::process::Command::new(baton().path());
    init.arg("init")
        .args(cluster.members[0].arguments())
        .args(flags(&cluster, 1, &[]));
    assert!(init.output().await.unwrap().status.success());
    until_all_serve(&mut cluster).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn members_that_are_all_authorized_create_one_cluster_once_all_run() {
    let mut cluster = Cluster::new(&baton(), 3).unwrap();
    (0..3).for_each(|at| cluster.members[at].authorize_creation());
    (0..2).for_each(|at| start(&mut cluster, at, 3, &[]));
    until_logged(&cluster.members[0], "waiting for all members").await;
    start(&mut cluster, 2, 3, &[]);
    until_size(&cluster, 3).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn an_emptied_member_that_knows_only_its_own_address_rejoins_under_a_new_id() {
    let mut cluster = create(3, &[]).await;
    let old = id_of(&cluster.members[0].client()).await;
    let revision = cluster.members[0].client().put("k", "v").await.unwrap();
    wipe(&mut cluster, 0);
    start(&mut cluster, 0, 1, &[]);
    until_size(&cluster, 3).await;
    let client = cluster.members[0].client();
    assert_ne!(id_of(&client).await, old);
    assert_eq!(client.revision().await.unwrap(), revision);
}

#[tokio::test]
async fn a_sole_member_registers_its_new_peer_url() {
    let mut cluster = create(1, &[]).await;
    cluster.members[0].terminate().await.unwrap();
    let url = format!("http://127.0.0.1:{}", free_port());
    start(
        &mut cluster,
        0,
        1,
        &[&format!("--initial-advertise-peer-urls={url}")],
    );
    until_all_serve(&mut cluster).await;
    let list = async || post(&cluster.members[0], "/v3/cluster/member/list", "", "{}").await;
    until("the URL is listed", async || {
        list().await.body.contains(&url)
    })
    .await;
}

#[tokio::test]
async fn a_peer_with_another_token_is_not_admitted() {
    let mut cluster = create(1, &[]).await;
    cluster.another();
    start(&mut cluster, 1, 1, &["--initial-cluster-token=other"]);
    until_logged(&cluster.members[1], "different --initial-cluster-token").await;
    until_size(&cluster, 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_surplus_majority_can_stop_at_once() {
    let mut cluster = create(3, &[]).await;
    resize(&cluster, 1).await;
    let [_, second, third] = &mut cluster.members[..] else {
        unreachable!()
    };
    tokio::try_join!(second.terminate(), third.terminate()).unwrap();
    until_size(&cluster, 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_restarts_while_the_surplus_stops_remains() {
    let mut cluster = create(3, &[]).await;
    let id = id_of(&cluster.members[0].client()).await;
    resize(&cluster, 1).await;
    let [first, second, third] = &mut cluster.members[..] else {
        unreachable!()
    };
    tokio::try_join!(first.terminate(), second.terminate(), third.terminate()).unwrap();
    start(&mut cluster, 0, 1, &[]);
    until_size(&cluster, 1).await;
    assert_eq!(id_of(&cluster.members[0].client()).await, id);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_beyond_the_expected_size_serves_and_votes_only_in_place_of_another() {
    let mut cluster = create(1, &[]).await;
    cluster.another();
    start(&mut cluster, 1, 1, &[]);
    until_logged(&cluster.members[1], "serving as a standby").await;
    until_all_serve(&mut cluster).await;
    let client = cluster.members[1].client();
    let revision = client.put("k", "v").await.unwrap();
    cluster.members[0].terminate().await.unwrap();
    assert_eq!(client.put("k", "v").await.unwrap(), revision + 1);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_left_rejoins_with_its_old_wal_directory() {
    let mut cluster = create(1, &[]).await;
    cluster.another();
    let wal = format!("--wal-dir={}", cluster.directory().join("wal").display());
    for _ in 0..3 {
        resize(&cluster, 2).await;
        start(&mut cluster, 1, 1, &[&wal]);
        until_all_serve(&mut cluster).await;
        resize(&cluster, 1).await;
        cluster.members[1].terminate().await.unwrap();
        until_size(&cluster, 1).await;
    }
    let kept = cluster.members[1].data_directory().join("removed-member");
    assert!(std::fs::read_dir(kept.join("member/log")).unwrap().count() > 0);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restart_with_a_new_expected_size_resizes_the_cluster() {
    let mut cluster = create(1, &[]).await;
    let saved = cluster.members[0]
        .data_directory()
        .join("member/expected-size");
    until("the size is saved", async || saved.exists()).await;
    cluster.members[0].terminate().await.unwrap();
    start(&mut cluster, 0, 1, &["--expected-size=2"]);
    until_logged(&cluster.members[0], "applied the new --expected-size").await;
    cluster.another();
    start(&mut cluster, 1, 1, &[]);
    until_all_serve(&mut cluster).await;
    let id = id_of(&cluster.members[1].client()).await;
    cluster.members[1].terminate().await.unwrap();
    start(&mut cluster, 1, 1, &[]);
    until_all_serve(&mut cluster).await;
    assert_eq!(id_of(&cluster.members[1].client()).await, id);
}

#[tokio::test]
#[ignore = "real time"]
async fn a_dead_voter_is_removed_and_rejoins_when_it_returns() {
    let options = ["--remove-dead-after=1s", "--min-size=2"];
    let mut cluster = create(3, &options).await;
    cluster.members[2].kill();
    until_size(&cluster, 2).await;
    start(&mut cluster, 2, 3, &options);
    until_size(&cluster, 3).await;
}

#[tokio::test]
#[ignore = "real time"]
async fn a_member_that_an_operator_removes_exits() {
    let mut cluster = create(3, &["--strict-reconfig-check=false"]).await;
    let id = id_of(&cluster.members[2].client()).await;
    let mut client = cluster.members[0].client().cluster();
    client
        .member_remove(pb::MemberRemoveRequest { id })
        .await
        .unwrap();
    assert!(cluster.members[2].ended(TIMEOUT).await.unwrap().success());
}

#[tokio::test]
#[ignore = "real time"]
async fn an_existing_cluster_opts_in_and_moves_leadership_to_the_highest_priority() {
    let mut cluster = start_cluster(&baton(), 3).await;
    for at in 0..3 {
        cluster.members[at].terminate().await.unwrap();
        start(&mut cluster, at, 3, &[&format!("--leader-priority={at}")]);
        until_all_serve(&mut cluster).await;
    }
    until("the last member leads", async || {
        cluster.leader().await.unwrap() == 2
    })
    .await;
}

#[tokio::test]
async fn a_resize_needs_a_valid_size_and_autopilot() {
    let cluster = start_cluster(&baton(), 1).await;
    let mut client = BatonClient::new(cluster.members[0].client().channel());
    for (size, code) in [(0, Code::InvalidArgument), (3, Code::FailedPrecondition)] {
        let resized = client.resize_cluster(ResizeClusterRequest { size }).await;
        assert_eq!(resized.expect_err("a refusal").code(), code);
    }
}
