//! The founding of a cluster without autopilot, which needs every listed member or an override.

use baton_test_cluster::process::{Cluster, Member};

use crate::baton;
use crate::support::{TIMEOUT, log, start_cluster, start_member, until, until_logged};

/// Part of the message of a member that waits for the other founders.
const WAITING: &str = "has responded as empty";

#[tokio::test]
async fn an_emptied_majority_founds_no_cluster_while_a_member_with_data_is_silent() {
    let mut cluster = start_cluster(&baton(), 3).await;
    cluster.members[2].terminate().await.unwrap();
    cluster.members.iter_mut().for_each(|member| member.kill());
    for member in &mut cluster.members[..2] {
        std::fs::remove_dir_all(member.data_directory()).unwrap();
        std::fs::remove_file(member.log_file()).unwrap();
        member.start().unwrap();
    }
    for member in &cluster.members[..2] {
        until_logged(member, WAITING).await;
    }
    cluster.members[2].start().unwrap();
    for member in &cluster.members[..2] {
        until_logged(member, "have no quorum").await;
        assert!(!member.data_directory().join("member/meta.json").exists());
    }
}

#[tokio::test]
async fn founders_name_only_the_member_that_they_wait_for() {
    let mut cluster = Cluster::new(&baton(), 3).unwrap();
    for member in &mut cluster.members[..2] {
        member.start().unwrap();
    }
    let [waiting, running, late] = &cluster.members[..] else {
        unreachable!("three members")
    };
    until("a message that names the late member", async || {
        log(waiting).lines().any(|line| {
            let names = |member: &Member| line.contains(&member.peer_address());
            line.contains(WAITING) && names(late) && !names(running)
        })
    })
    .await;
}

#[tokio::test]
async fn waiting_founders_serve_once_the_last_one_starts() {
    let mut cluster = Cluster::new(&baton(), 3).unwrap();
    for member in &mut cluster.members[..2] {
        member.start().unwrap();
    }
    until_logged(&cluster.members[0], WAITING).await;
    start_member(&mut cluster, 2).await;
}

#[tokio::test]
async fn the_override_founds_a_cluster_without_a_late_member_and_is_used_up() {
    let mut cluster = Cluster::new(&baton(), 3).unwrap();
    for member in &mut cluster.members[..2] {
        member.start().unwrap();
    }
    until_logged(&cluster.members[0], WAITING).await;
    for member in &cluster.members[..2] {
        member.authorize_creation();
    }
    cluster.ready().await.unwrap();
    for member in &cluster.members[..2] {
        assert!(!member.data_directory().join("create-cluster").exists());
    }
}

#[tokio::test]
async fn init_overrides_a_late_member() {
    let mut cluster = Cluster::new(&baton(), 3).unwrap();
    for member in &mut cluster.members[..2] {
        member.start().unwrap();
    }
    let mut init = tokio::process::Command::new(baton().path());
    init.arg("init").args(cluster.members[0].arguments());
    let output = tokio::time::timeout(TIMEOUT, init.kill_on_drop(true).output()).await;
    let output = output.unwrap().unwrap();
    assert!(output.status.success(), "{output:?}");
    cluster.ready().await.unwrap();
}
