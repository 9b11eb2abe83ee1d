//! Two clusters that find each other after a recovery, with and without autopilot.

use baton_test_cluster::process::Member;

use super::recovery::{restore_alone, save};
use super::*;
use crate::support::log;

const FORCE: &str = "--force-new-cluster";
const FINDING: &str = "found a second cluster";

async fn assert_gives_way(member: &mut Member) {
    let status = member.ended(TIMEOUT).await.unwrap();
    assert!(!status.success() && log(member).contains(FINDING));
}

/// Forces the first member, kills it, and forces the second, which keeps running.
async fn force_twice(cluster: &mut Cluster, flags: &[String]) {
    let forced = [flags, &[FORCE.to_owned()]].concat();
    for at in 0..2 {
        cluster.members.iter_mut().for_each(|it| it.kill());
        cluster.members[at].start_with(&forced).unwrap();
        cluster.members[at].serves().await.unwrap();
    }
}

#[tokio::test]
async fn the_earlier_of_two_forced_clusters_stops() {
    let mut cluster = create(3, &[]).await;
    let flags = flags(&cluster, 3, &[]);
    force_twice(&mut cluster, &flags).await;
    cluster.members[0].start_with(&flags).unwrap();
    assert_gives_way(&mut cluster.members[0]).await;
    cluster.members[1].client().put("k", "v").await.unwrap();
}

#[tokio::test]
async fn a_member_that_gave_way_does_not_start_while_the_other_cluster_is_down() {
    let mut cluster = start_cluster(&baton(), 3).await;
    force_twice(&mut cluster, &[]).await;
    cluster.members[0].start().unwrap();
    assert_gives_way(&mut cluster.members[0]).await;
    cluster.members[1].kill();
    let error = startup_error(cluster.members[0].command()).await;
    assert!(error.contains(FINDING), "{error}");
    assert!(error.contains("#two-clusters"), "{error}");
}

#[tokio::test]
async fn an_old_quorum_that_returns_beside_a_restored_member_stops() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let backup = save(&cluster).await;
    // A member that has not stored its epoch would need quorum to apply it again.
    for member in &mut cluster.members {
        member.terminate().await.unwrap();
    }
    restore_alone(&mut cluster, 0, &backup);
    cluster.members[0].start().unwrap();
    cluster.members[0].serves().await.unwrap();
    for member in &mut cluster.members[1..] {
        member.start().unwrap();
    }
    for member in &mut cluster.members[1..] {
        assert_gives_way(member).await;
    }
    cluster.members[0].client().put("k", "v").await.unwrap();
}

#[tokio::test]
async fn all_members_of_a_serving_cluster_stop_if_a_later_one_lists_one_of_them() {
    let mut cluster = create(3, &[]).await;
    let backup = save(&cluster).await;
    std::fs::create_dir_all(cluster.another().data_directory()).unwrap();
    restore_alone(&mut cluster, 3, &backup);
    std::fs::write(cluster.members[3].data_directory().join("ignore-peers"), "").unwrap();
    // No old member lists this host, and its `--join` lists only the first of them.
    start(&mut cluster, 3, 1, &[]);
    cluster.members[3].serves().await.unwrap();
    for member in &mut cluster.members[..3] {
        assert_gives_way(member).await;
    }
    cluster.members[3].client().put("k", "v").await.unwrap();
}
