//! Membership commands: replacing a member, member names, and repeating an interrupted command.

use baton_test_cluster::process::{Cluster, poll_again};

use crate::support::background::Background;
use crate::support::{LONG_TIMEOUT, Output, Server, Tool, baton, lenient, lose_disk, stop};

async fn batonctl(address: &str, line: &str) -> Output {
    let line = format!("{LONG_TIMEOUT} {line}");
    Tool::batonctl().run(address, &line, "").await
}

fn replace(address: &str, name: &str) -> Background {
    Background::start(address, &[LONG_TIMEOUT, "member", "replace", name])
}

/// Starts `member replace`, and returns once it waits for the new member.
async fn begin_replacing(address: &str, name: &str) -> Background {
    let replacing = replace(address, name);
    let waiting = "waiting for the new member";
    replacing.wait_for_stderr(waiting).await;
    replacing
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_lost_its_disk_is_replaced_by_one_command() {
    let mut cluster = Cluster::start(&baton(), 3).await.expect("a cluster");
    let address = cluster.members[0].address();
    let ctl = async |line: &str| batonctl(&address, line).await;
    ctl("put k v").await;
    let running = ctl("member replace m2").await;
    assert!(running.err.contains("stop it first"), "{running}");
    let unknown = ctl("member replace m7").await;
    assert!(unknown.err.contains("m0, m1, m2"), "{unknown}");

    lose_disk(&mut cluster.members[2]);
    cluster.leader().await.expect("a leader");
    drop(begin_replacing(&address, "m2").await);
    let replacing = replace(&address, "m2");
    replacing
        .wait_for_stderr("--initial-cluster-state=existing")
        .await;
    let listed = format!("m2={}", cluster.members[2].peer_url());
    assert!(replacing.stderr().contains(&listed), "{listed}");
    cluster.members[2].start().expect("the server starts");
    replacing.exits_with(0).await;
    cluster.ready().await.expect("the cluster is ready");
    let url = cluster.members[2].address();
    assert_eq!(batonctl(&url, "get k").await.out, "k\nv\n");
}

#[tokio::test]
async fn a_learner_is_replaced_by_a_learner_and_a_misconfigured_start_is_reported() {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    let address = cluster.members[0].address();
    let ctl = async |line: &str| batonctl(&address, line).await;
    let url = cluster.another().peer_url();
    ctl(&format!("member add m1 --learner --peer-urls={url}")).await;
    let learner = &mut cluster.members[1];
    learner.start().expect("the server starts");
    learner.serves().await.expect("the server is ready");
    lose_disk(learner);

    let replacing = begin_replacing(&address, "m1").await;
    let alone = [
        format!("--initial-cluster=m1={url}"),
        "--initial-cluster-state=new".to_owned(),
        "--initial-cluster-token=other".to_owned(),
        // Otherwise the cluster would reach the member, which would then join it.
        "--listen-peer-urls=http://127.0.0.1:0".to_owned(),
    ];
    learner.start_with(&alone).expect("the server starts");
    replacing
        .wait_for_stderr("was started with other flags")
        .await;
    lose_disk(learner);
    learner.start().expect("the server starts");
    replacing.exits_with(0).await;
    let members = ctl("member list").await;
    assert!(members.out.contains(", true\n"), "{members}");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_observer_is_replaced_by_an_observer() {
    let mut cluster = Cluster::start(&baton(), 1).await.expect("a cluster");
    let address = cluster.members[0].address();
    let ctl = async |line: &str| batonctl(&address, line).await;
    let url = cluster.another().peer_url();
    let added = ctl(&format!("member add m1 --observer --peer-urls={url}")).await;
    assert!(added.out.contains("added as observer"), "{added}");
    let observer = &mut cluster.members[1];
    observer.start().expect("the server starts");
    observer.serves().await.expect("the server is ready");
    lose_disk(observer);
    let status = ctl("status").await;
    let summary = "1 of 1 reachable, leader m0; 0 of 1 observers reachable";
    assert!(status.out.contains(summary), "{status}");

    let replacing = begin_replacing(&address, "m1").await;
    observer.start().expect("the server starts");
    replacing.exits_with(0).await;
    let members = ctl("member list").await;
    assert!(members.out.contains(", observer\n"), "{members}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_is_not_removed_if_its_replacement_would_be_rejected() {
    let mut cluster = Cluster::start(&lenient(), 4).await.expect("a cluster");
    let address = cluster.members[0].address();
    lose_disk(&mut cluster.members[3]);
    drop(begin_replacing(&address, "m3").await);

    lose_disk(&mut cluster.members[2]);
    let ctl = async |line: &str| batonctl(&address, line).await;
    let refused = ctl("member replace m2").await;
    assert!(
        refused.err.contains("Start them, or remove them"),
        "{refused}"
    );
    assert!(ctl("member list").await.out.contains(", m2, "));

    cluster.members[3].start().expect("the server starts");
    while ctl("member list").await.out.contains("unstarted") {
        poll_again().await;
    }
    let replacing = begin_replacing(&address, "m2").await;
    cluster.members[2].start().expect("the server starts");
    replacing.exits_with(0).await;
}

#[tokio::test]
async fn every_membership_command_accepts_a_name() {
    let cluster = Cluster::start(&lenient(), 3).await.expect("a cluster");
    let update = format!(
        "member update m1 --peer-urls={}",
        cluster.members[1].peer_url()
    );
    for (line, expected) in [
        (update.as_str(), "updated in"),
        ("move-leader m1", "transferred"),
        ("move-leader m0", "transferred"),
        ("member promote m1", "already a voter"),
        ("member remove m2", "removed from"),
        ("member remove m2 --if-exists", "Nothing to remove"),
        ("member remove m2", "the members are: m0, m1"),
        ("member remove 12", "etcdserver: member not found"),
    ] {
        let output = batonctl(&cluster.members[0].address(), line).await;
        assert!(output.to_string().contains(expected), "{line}: {output}");
    }
}

#[tokio::test]
async fn repeating_member_add_prints_the_same_settings() {
    let mut server = Server::start().await;
    let url = server.cluster.another().peer_url();
    for role in ["", " --learner", " --observer"] {
        let add = format!("{LONG_TIMEOUT} member add m1 --peer-urls={url}{role}");
        assert_eq!(server.ok(&add).await.out, server.ok(&add).await.out);
        server
            .ok(&format!("{LONG_TIMEOUT} member remove {url}"))
            .await;
    }
}

#[tokio::test]
#[ignore = "real time"]
async fn a_replacement_that_is_interrupted_after_the_removal_resumes() {
    let mut cluster = Cluster::start(&baton(), 3).await.expect("a cluster");
    let address = cluster.members[0].address();
    // The cluster is still unhealthy, so this command has to wait.
    let add = format!(
        "member add m3 --learner --peer-urls={}",
        cluster.another().peer_url()
    );
    let added = batonctl(&address, &add).await;
    assert_eq!(added.code, Some(0), "{added}");
    cluster.members[3].start().expect("the server starts");
    while batonctl(&address, "member list")
        .await
        .out
        .contains("unstarted")
    {
        poll_again().await;
    }
    lose_disk(&mut cluster.members[3]);
    // While a voter is down, the learner can be removed, but its replacement cannot be added.
    stop(&mut cluster.members[2]).await;
    replace(&address, "m3")
        .wait_for_stderr("connected long enough")
        .await;

    cluster.members[2].start().expect("the server starts");
    let replacing = begin_replacing(&address, "m3").await;
    cluster.members[3].start().expect("the server starts");
    replacing.exits_with(0).await;
}
