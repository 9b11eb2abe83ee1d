//! Data directories and backups that releases wrote at cluster feature levels 9 to 21.
//! The fixtures are in `server/tests/released/`.

mod every_command;
mod three_members;

use std::path::Path;
use std::process::Command;

use baton_test_cluster::process::{Cluster, Member};
use baton_test_cluster::programs::tool;

use crate::support::{Tool, baton, restore};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../server/tests/released");
/// Restores a backup unchanged, so that it can be compared with the released data.
const PLANNED: &str = " --planned-move";

/// Returns a cluster that has not started, with the archive `name` unpacked in its directory.
fn unpack_archive(name: &str, members: usize) -> Cluster {
    tool("curl");
    tool("jq");
    let cluster = Cluster::new(&baton().flag("--enable-v2"), members).expect("a directory");
    let status = Command::new("tar")
        .arg("-xzf")
        .arg(Path::new(FIXTURES).join(format!("{name}.tar.gz")))
        .current_dir(cluster.directory())
        .status();
    assert!(status.expect("tar runs").success());
    cluster
}

fn unpack(level: u32) -> Cluster {
    unpack_archive(&format!("format-1-level-{level}"), 1)
}

/// Makes the unpacked directory `name` the data directory of a member.
fn install(cluster: &Cluster, name: &str, member: usize) {
    let data = cluster.members[member].data_directory();
    std::fs::rename(cluster.directory().join(name), data).expect("a data directory");
}

fn lines(text: &str) -> Vec<String> {
    text.lines().map(str::to_owned).collect()
}

/// Returns what a `describe-*` script printed under the release that wrote the archive.
fn expected(cluster: &Cluster, name: &str) -> Vec<String> {
    let path = cluster.directory().join(format!("expected-{name}.txt"));
    lines(&std::fs::read_to_string(path).expect("the expected output"))
}

async fn start(member: &mut Member) {
    member.start().expect("the member starts");
    member.serves().await.expect("the member serves");
}

/// Starts the member and returns the output of its level's script.
async fn describe(cluster: &mut Cluster, level: u32) -> Vec<String> {
    start(&mut cluster.members[0]).await;
    run_describe(cluster, &format!("level-{level}"), 0)
}

/// Returns the output of the script `describe-{name}` for a running member.
fn run_describe(cluster: &Cluster, name: &str, member: usize) -> Vec<String> {
    let output = Command::new(Path::new(FIXTURES).join(format!("describe-{name}")))
        .arg(cluster.members[member].url())
        .current_dir(cluster.directory())
        .env("BATONCTL", env!("CARGO_BIN_EXE_batonctl"))
        .stderr(std::process::Stdio::inherit())
        .output();
    let output = output.expect("the script runs");
    lines(&String::from_utf8_lossy(&output.stdout))
}

async fn assert_opens_intact(name: &str) {
    for level in [9, 13, 16, 17, 20, 21] {
        let mut cluster = unpack(level);
        install(&cluster, name, 0);
        assert_eq!(
            describe(&mut cluster, level).await,
            expected(&cluster, name)
        );
    }
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn the_data_of_a_stopped_member_is_intact() {
    assert_opens_intact("stopped").await;
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn the_data_of_a_killed_member_is_intact() {
    assert_opens_intact("killed").await;
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_backup_restores_keys_users_guards_and_recipes() {
    /// Index of the line that counts hold history records.
    const HISTORY: usize = 13;

    let mut cluster = unpack(9);
    let backup = cluster.directory().join("backup.db");
    restore(&Tool::batonctl(), &cluster.members[0], &backup, PLANNED).await;
    let [found, expected] = [
        describe(&mut cluster, 9).await,
        expected(&cluster, "stopped"),
    ]
    .map(|mut lines| {
        // That release's backups contain neither hold history nor the v2 keys, which are on the last line.
        lines.remove(HISTORY);
        lines.pop();
        lines
    });
    assert_eq!(found, expected);
}

async fn assert_backup_restores_intact(level: u32) {
    let mut cluster = unpack(level);
    let backup = cluster.directory().join("backup.db");
    restore(&Tool::batonctl(), &cluster.members[0], &backup, PLANNED).await;
    assert_eq!(
        describe(&mut cluster, level).await,
        expected(&cluster, "stopped")
    );
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_backup_restores_sessions_policies_schedules_quotas_and_shards() {
    assert_backup_restores_intact(13).await;
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_backup_restores_running_jobs_results_and_follow_ups() {
    assert_backup_restores_intact(16).await;
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_backup_restores_batched_and_replaced_jobs() {
    assert_backup_restores_intact(17).await;
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_backup_restores_tombstones_tenants_and_sets() {
    assert_backup_restores_intact(20).await;
}

#[tokio::test]
#[ignore = "needs curl and jq"]
async fn a_backup_restores_overfilled_queues_and_empty_batches() {
    assert_backup_restores_intact(21).await;
}
