//! An operator's mistakes in a recovery. The procedures themselves run as the shell blocks of docs/recovery.md.

use std::path::{Path, PathBuf};

use baton_snapshot::{Database, Restored};

use super::*;
use crate::support::{copy, requests, start_member};

const FORCE: &str = "--force-new-cluster";

pub(super) async fn save(cluster: &Cluster) -> PathBuf {
    let mut client = cluster.members[0].client().maintenance();
    let response = client.snapshot(pb::SnapshotRequest {}).await;
    let (mut chunks, mut bytes) = (response.unwrap().into_inner(), Vec::new());
    while let Some(chunk) = chunks.message().await.unwrap() {
        bytes.extend(chunk.blob);
    }
    let file = cluster.directory().join("backup.db");
    std::fs::write(&file, bytes).unwrap();
    file
}

pub(super) fn restore_alone(cluster: &mut Cluster, at: usize, backup: &Path) {
    wipe(cluster, at);
    let member = &cluster.members[at];
    let restored = Restored {
        name: member.name().to_owned(),
        initial_cluster: format!("{}={}", member.name(), member.peer_url()),
        initial_cluster_token: "restored".to_owned(),
        bump_revision: 0,
        digest: String::new(),
    };
    let backup = Database::open(backup).unwrap();
    restored
        .put(&backup, true, &member.data_directory(), None, &mut |_| {})
        .unwrap();
}

/// Asserts that all running members serve, and see a write of `k` to one of them. Returns the
/// revision that created the key, and that of the write.
async fn shared_write(cluster: &mut Cluster) -> (i64, i64) {
    until_all_serve(cluster).await;
    let running = || cluster.members.iter().filter(|it| it.pid().is_some());
    let first = running().next().unwrap().client();
    let written = first.put("k", "last").await.unwrap();
    let mut created = 0;
    for member in running() {
        let found = member.client().kv().range(requests::get("k")).await;
        let pair = found.unwrap().into_inner().kvs.remove(0);
        assert_eq!(pair.mod_revision, written);
        created = pair.create_revision;
    }
    (created, written)
}

/// Asserts that all running members form one cluster, which is at `revision_before`.
async fn assert_one_cluster(cluster: &mut Cluster, revision_before: i64) {
    assert_eq!(shared_write(cluster).await.1, revision_before + 1);
}

/// Asserts that all running members form one cluster, with the key `k` from revision `created`.
async fn assert_one_recovered_cluster(cluster: &mut Cluster, created: i64) {
    assert_eq!(shared_write(cluster).await.0, created);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_is_restored_while_the_others_are_down_joins_them_when_they_return() {
    let mut cluster = create(3, &[]).await;
    let backup = save(&cluster).await;
    let revision = cluster.members[0].client().put("k", "v").await.unwrap();
    cluster.members.iter_mut().for_each(|it| it.kill());
    restore_alone(&mut cluster, 0, &backup);
    start(&mut cluster, 0, 3, &[]);
    until_logged(&cluster.members[0], "waits until a majority").await;
    (1..3).for_each(|at| start(&mut cluster, at, 3, &[]));
    assert_one_cluster(&mut cluster, revision).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restored_member_waits_for_the_voters_of_its_backup_that_join_omits() {
    let mut cluster = create(3, &[]).await;
    until_size(&cluster, 3).await;
    let backup = save(&cluster).await;
    cluster.members.iter_mut().for_each(|it| it.kill());
    restore_alone(&mut cluster, 0, &backup);
    start(&mut cluster, 0, 1, &[]);
    until_logged(&cluster.members[0], "waits until a majority").await;
}

#[tokio::test]
async fn a_restore_on_every_host_makes_one_cluster() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let revision = cluster.members[0].client().put("k", "v").await.unwrap();
    let backup = save(&cluster).await;
    (0..3).for_each(|at| restore_alone(&mut cluster, at, &backup));
    (0..3).for_each(|at| start(&mut cluster, at, 3, &[]));
    assert_one_recovered_cluster(&mut cluster, revision).await;
}

#[tokio::test]
async fn a_static_member_is_neither_forced_nor_restored_beside_its_cluster() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let backup = save(&cluster).await;
    cluster.members[0].kill();
    let forced = startup_error(cluster.members[0].command_with(&[FORCE.to_owned()])).await;
    restore_alone(&mut cluster, 0, &backup);
    for error in [forced, startup_error(cluster.members[0].command()).await] {
        assert!(error.contains("would start a second one"), "{error}");
    }
}

#[tokio::test]
async fn a_refused_restore_waits_when_it_is_retried_while_the_others_are_down() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let backup = save(&cluster).await;
    restore_alone(&mut cluster, 0, &backup);
    startup_error(cluster.members[0].command()).await;
    cluster.members.iter_mut().for_each(|it| it.kill());
    cluster.members[0].start().unwrap();
    until_logged(&cluster.members[0], "waits until a majority").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_static_copy_serves_only_once_the_member_has_moved_to_its_address() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let id = id_of(&cluster.members[2].client()).await;
    cluster.members[2].terminate().await.unwrap();
    copy(
        &cluster.members[2].data_directory(),
        &cluster.another().data_directory(),
    );
    cluster.members[3].start().unwrap();
    until_logged(&cluster.members[3], "do not lead to this process").await;
    let peer_ur_ls = vec![cluster.members[3].peer_url()];
    let mut client = cluster.members[0].client().cluster();
    client
        .member_update(pb::MemberUpdateRequest { id, peer_ur_ls })
        .await
        .unwrap();
    assert_one_cluster(&mut cluster, 1).await;
    assert_eq!(id_of(&cluster.members[3].client()).await, id);
}

#[tokio::test]
async fn an_older_copy_that_overwrites_the_files_in_place_waits_for_the_other_members() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let (data, old) = (
        cluster.members[2].data_directory(),
        cluster.directory().join("old"),
    );
    cluster.members[2].terminate().await.unwrap();
    copy(&data, &old);
    start_member(&mut cluster, 2).await;
    cluster.members.iter_mut().for_each(|it| it.kill());
    copy(&old.join("."), &data);
    cluster.members[2].start().unwrap();
    until_logged(&cluster.members[2], "may lack acknowledged writes").await;
}

#[tokio::test]
async fn a_clone_with_the_same_name_and_peer_url_exits() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let (data, clone) = (
        cluster.members[2].data_directory(),
        cluster.another().data_directory(),
    );
    cluster.members[2].terminate().await.unwrap();
    // The clone keeps the inodes, as a block-level copy does.
    std::fs::rename(&data, &clone).unwrap();
    copy(&clone, &data);
    start_member(&mut cluster, 2).await;
    let same = [
        format!("--name={}", cluster.members[2].name()),
        format!(
            "--initial-advertise-peer-urls={}",
            cluster.members[2].peer_url()
        ),
    ];
    for exit in ["unrecoverable error", "cannot start"] {
        let error = startup_error(cluster.members[3].command_with(&same)).await;
        assert!(
            error.contains(exit) && error.contains("is a copy"),
            "{error}"
        );
    }
    assert_one_cluster(&mut cluster, 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_clone_on_an_added_host_joins_under_a_new_id() {
    let mut cluster = create(1, &[]).await;
    resize(&cluster, 2).await;
    cluster.members[0].terminate().await.unwrap();
    copy(
        &cluster.members[0].data_directory(),
        &cluster.another().data_directory(),
    );
    for at in 0..2 {
        start(&mut cluster, at, 1, &[]);
        until_all_serve(&mut cluster).await;
    }
    until_size(&cluster, 2).await;
}

#[tokio::test]
#[ignore = "real time"]
async fn a_rolled_back_member_rejoins_under_a_new_id() {
    let timing = ["--election-timeout=2000"];
    let mut cluster = create(3, &timing).await;
    let (data, old) = (
        cluster.members[2].data_directory(),
        cluster.directory().join("old"),
    );
    cluster.members[2].terminate().await.unwrap();
    copy(&data, &old);
    start(&mut cluster, 2, 3, &timing);
    until_all_serve(&mut cluster).await;
    let client = cluster.members[2].client();
    let id = id_of(&client).await;
    // More than the leader sends without an acknowledgement, so that it can detect the rollback.
    for _ in 0..100 {
        client.put("k", "v").await.unwrap();
    }
    wipe(&mut cluster, 2);
    std::fs::rename(old, &data).unwrap();
    start(&mut cluster, 2, 3, &timing);
    assert_one_cluster(&mut cluster, 101).await;
    assert_ne!(id_of(&cluster.members[2].client()).await, id);
    assert!(data.join("removed-member/member/stale").exists());
}

#[tokio::test]
#[ignore = "slow"]
async fn an_emptied_founder_joins_a_forced_host_that_was_added_later_and_has_left() {
    let mut cluster = create(1, &[]).await;
    resize(&cluster, 2).await;
    cluster.another();
    start(&mut cluster, 1, 1, &[]);
    assert_one_cluster(&mut cluster, 1).await;
    resize(&cluster, 1).await;
    cluster.members[1].terminate().await.unwrap();
    until_size(&cluster, 1).await;
    wipe(&mut cluster, 0);
    start(&mut cluster, 1, 1, &[FORCE]);
    until_all_serve(&mut cluster).await;
    start(&mut cluster, 0, 1, &[]);
    assert_one_recovered_cluster(&mut cluster, 2).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_does_not_outvote_an_absent_one_by_force_or_from_a_copy() {
    let mut cluster = start_cluster(&baton(), 3).await;
    cluster.members[1..].iter_mut().for_each(|it| it.kill());
    let error = startup_error(cluster.members[2].command_with(&[FORCE.to_owned()])).await;
    assert!(error.contains("would start a second one"), "{error}");
    let (data, old) = (
        cluster.members[2].data_directory(),
        cluster.directory().join("old"),
    );
    std::fs::rename(&data, &old).unwrap();
    copy(&old, &data);
    cluster.members[2].start().unwrap();
    until_logged(&cluster.members[2], "may lack acknowledged writes").await;
    start_member(&mut cluster, 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_copy_from_before_the_cluster_grew_waits_for_the_added_members() {
    let mut cluster = create(3, &[]).await;
    resize(&cluster, 4).await;
    let data = cluster.members[2].data_directory();
    let old = cluster.directory().join("old");
    cluster.members[2].terminate().await.unwrap();
    copy(&data, &old);
    cluster.another();
    (2..4).for_each(|at| start(&mut cluster, at, 3, &[]));
    until_all_serve(&mut cluster).await;
    until_size(&cluster, 4).await;
    cluster.members[3].kill();
    wipe(&mut cluster, 2);
    std::fs::rename(old, &data).unwrap();
    start(&mut cluster, 2, 3, &[]);
    until_logged(&cluster.members[2], "may lack acknowledged writes").await;
}

#[tokio::test]
async fn a_forced_static_copy_registers_its_own_address_and_survives_a_restart() {
    let mut cluster = start_cluster(&baton(), 3).await;
    cluster.members[2].terminate().await.unwrap();
    let staging = cluster.another().data_directory();
    copy(&cluster.members[2].data_directory(), &staging);
    start_member(&mut cluster, 2).await;
    std::fs::write(staging.join("ignore-peers"), "").unwrap();
    let forced = &mut cluster.members[3];
    let token = "--initial-cluster-token=staging".to_owned();
    for flags in [vec![token.clone(), FORCE.to_owned()], vec![token]] {
        forced.start_with(&flags).unwrap();
        forced.serves().await.unwrap();
        let listed = post(forced, "/v3/cluster/member/list", "", "{}").await;
        assert!(listed.body.contains(&forced.peer_url()), "{listed:?}");
        forced.terminate().await.unwrap();
    }
    assert_one_cluster(&mut cluster, 1).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_is_forced_in_place_stops_a_returning_peer() {
    for (overrides, message) in [
        (false, "permanently removed"),
        (true, "found a second cluster"),
    ] {
        let mut cluster = start_cluster(&baton(), 3).await;
        for member in &mut cluster.members {
            member.terminate().await.unwrap();
        }
        if overrides {
            std::fs::write(cluster.members[0].data_directory().join("ignore-peers"), "").unwrap();
        }
        cluster.members[0].start_with(&[FORCE.to_owned()]).unwrap();
        until_all_serve(&mut cluster).await;
        cluster.members[1].start().unwrap();
        until_logged(&cluster.members[1], message).await;
    }
}

#[tokio::test]
async fn the_copy_of_a_sole_member_registers_its_own_address() {
    let mut cluster = start_cluster(&baton(), 1).await;
    cluster.members[0].terminate().await.unwrap();
    let staging = cluster.another().data_directory();
    copy(&cluster.members[0].data_directory(), &staging);
    let copied = &mut cluster.members[1];
    copied.start_with(&[]).unwrap();
    copied.serves().await.unwrap();
    let listed = post(copied, "/v3/cluster/member/list", "", "{}").await;
    assert!(listed.body.contains(&copied.peer_url()), "{listed:?}");
}
