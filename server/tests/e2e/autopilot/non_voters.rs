//! Observers and standbys neither confirm nor delay a restore or a move.

use super::recovery::{restore_alone, save};
use super::*;
use crate::support::{copy, start_member};

/// Adds and starts a standby, whose `--join` lists all hosts.
async fn add_standby(cluster: &mut Cluster) {
    cluster.another();
    let hosts = cluster.members.len();
    start_in_cluster_of_one(cluster, hosts - 1);
    cluster.members[hosts - 1].serves().await.unwrap();
}

fn start_in_cluster_of_one(cluster: &mut Cluster, at: usize) {
    let mut flags = flags(cluster, cluster.members.len(), &[]);
    flags.retain(|it| !it.starts_with("--expected-size"));
    flags.push("--expected-size=1".to_owned());
    cluster.members[at].start_with(&flags).unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn standbys_do_not_confirm_a_restore_while_the_voter_is_silent() {
    let mut cluster = create(1, &[]).await;
    add_standby(&mut cluster).await;
    add_standby(&mut cluster).await;
    let backup = save(&cluster).await;
    cluster.members[0].kill();
    wipe(&mut cluster, 1);
    restore_alone(&mut cluster, 2, &backup);
    (1..3).for_each(|at| start_in_cluster_of_one(&mut cluster, at));
    // The emptied standby has found the restored one, so it responds too.
    until_logged(&cluster.members[1], "removed, stale or restored data").await;
    until_logged(&cluster.members[2], "waits until a majority").await;
}

#[tokio::test]
async fn voters_that_move_to_new_disks_do_not_wait_for_a_stopped_observer() {
    let mut cluster = start_cluster(&baton(), 2).await;
    let request = json!({"peerURLs": [cluster.another().peer_url()], "isObserver": true});
    let path = "/v3/cluster/member/add";
    let page = post(&cluster.members[0], path, "", &request.to_string()).await;
    assert_eq!(page.status, 200, "{page:?}");
    start_member(&mut cluster, 2).await;
    cluster.members[2].kill();
    for member in &cluster.members[..2] {
        let file = member.data_directory().join("member/non-voters");
        until("the observer is on record", async || file.exists()).await;
    }
    cluster.members.iter_mut().for_each(|it| it.kill());
    for member in &mut cluster.members[..2] {
        let data = member.data_directory();
        let old = data.with_extension("old");
        std::fs::rename(&data, &old).unwrap();
        copy(&old, &data);
        member.start().unwrap();
    }
    cluster.ready().await.unwrap();
}
