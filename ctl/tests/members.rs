//! `batonctl member replace`: replacing a cluster member with one command.

#[path = "support/background.rs"]
mod running;
mod support;

use baton_test_cluster::process::{Cluster, poll_again};
use running::{Running, tells};
use support::{LONG_TIMEOUT, Output, Tool, baton};

async fn batonctl(address: &str, line: &str) -> Output {
    let line = format!("{LONG_TIMEOUT} {line}");
    Tool::batonctl().run(address, &line, "").await
}

fn replace(address: &str, name: &str) -> Running {
    Running::start(address, &[LONG_TIMEOUT, "member", "replace", name])
}

#[tokio::test]
async fn a_member_that_lost_its_disk_is_replaced_by_one_command() {
    let mut cluster = Cluster::start(&baton(), 3).await.expect("a cluster");
    let address = cluster.members[0].address();
    let ctl = async |line: &str| batonctl(&address, line).await;
    ctl("put k v").await;
    let running = ctl("member replace m2").await;
    assert!(running.err.contains("Stop it first"), "{running}");
    let unknown = ctl("member replace m7").await;
    assert!(unknown.err.contains("m0, m1, m2"), "{unknown}");

    lose(&mut cluster, 2);
    cluster.leader().await.expect("a leader");
    let replacing = replace(&address, "m2");
    tells(&replacing, "waiting for it").await;
    drop(replacing);
    let replacing = replace(&address, "m2");
    tells(&replacing, "--initial-cluster-state=existing").await;
    let listed = format!("m2={}", cluster.members[2].peer_url());
    assert!(replacing.story().contains(&listed), "{listed}");
    cluster.members[2].start().expect("it starts");
    let (status, story) = replacing.ended().await;
    assert!(status.success(), "{story}");
    cluster.ready().await.expect("all serve");
    let url = cluster.members[2].address();
    assert_eq!(batonctl(&url, "get k").await.out, "k\nv\n");
}

/// Members that do not first have to be connected for seconds.
async fn start(count: usize) -> Cluster {
    let program = baton().flag("--strict-reconfig-check=false");
    Cluster::start(&program, count).await.expect("a cluster")
}

fn lose(cluster: &mut Cluster, at: usize) {
    cluster.members[at].kill();
    std::fs::remove_dir_all(cluster.members[at].data_directory()).expect("its disk is gone");
}

#[tokio::test]
async fn a_learner_is_replaced_by_a_learner_and_whoever_is_not_it_is_told_apart() {
    let mut cluster = start(1).await;
    let address = cluster.members[0].address();
    let ctl = async |line: &str| batonctl(&address, line).await;
    let url = cluster.another().peer_url();
    ctl(&format!("member add m1 --learner --peer-urls={url}")).await;
    cluster.members[1].start().expect("it starts");
    cluster.members[1].serves().await.expect("it serves");
    lose(&mut cluster, 1);

    let replacing = replace(&address, "m1");
    tells(&replacing, "waiting for it").await;
    let alone = [
        format!("--initial-cluster=m1={url}"),
        "--initial-cluster-state=new".to_owned(),
        "--initial-cluster-token=other".to_owned(),
        "--force-new-cluster".to_owned(),
    ];
    cluster.members[1].start_with(&alone).expect("it starts");
    tells(&replacing, "was started with other flags").await;
    lose(&mut cluster, 1);
    cluster.members[1].start().expect("it starts");
    let (status, story) = replacing.ended().await;
    assert!(status.success(), "{story}");
    let members = ctl("member list").await;
    assert!(members.out.contains(", true\n"), "{members}");
}

#[tokio::test]
async fn nobody_is_removed_whose_successor_would_be_refused() {
    let mut cluster = start(4).await;
    let address = cluster.members[0].address();
    lose(&mut cluster, 3);
    let replacing = replace(&address, "m3");
    tells(&replacing, "waiting for it").await;
    drop(replacing);

    lose(&mut cluster, 2);
    let ctl = async |line: &str| batonctl(&address, line).await;
    let refused = ctl("member replace m2").await;
    assert!(refused.err.contains("Start them first"), "{refused}");
    assert!(ctl("member list").await.out.contains(", m2, "));

    cluster.members[3].start().expect("it starts");
    while ctl("member list").await.out.contains("unstarted") {
        poll_again().await;
    }
    let replacing = replace(&address, "m2");
    tells(&replacing, "waiting for it").await;
    cluster.members[2].start().expect("it starts");
    let (status, story) = replacing.ended().await;
    assert!(status.success(), "{story}");
}
