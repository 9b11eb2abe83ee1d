//! Data written by release 566235e at cluster feature level 9, read through batonctl and the HTTP API. The fixtures are in
//! `server/tests/released/`.

mod support;

use std::path::Path;
use std::process::Command;

use baton_test_cluster::process::{Cluster, Program};
use baton_test_cluster::skip;
use support::{Tool, baton, restore};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../server/tests/released");

/// Returns a cluster of one member that has not started, with the archive unpacked in its directory.
fn unpack() -> Option<Cluster> {
    for (variable, tool) in [("BATON_CURL", "curl"), ("BATON_JQ", "jq")] {
        if Program::installed(variable, tool).is_none() {
            skip(format!("{tool} is not installed"));
            return None;
        }
    }
    let cluster = Cluster::new(&baton().flag("--enable-v2"), 1).expect("a directory");
    let status = Command::new("tar")
        .arg("-xzf")
        .arg(Path::new(FIXTURES).join("format-1-level-9.tar.gz"))
        .current_dir(cluster.directory())
        .status();
    assert!(status.expect("tar runs").success());
    Some(cluster)
}

fn lines(text: &str) -> Vec<String> {
    text.lines().map(str::to_owned).collect()
}

/// Returns the output of `describe` under the release that wrote the data directory `name`.
fn expected(cluster: &Cluster, name: &str) -> Vec<String> {
    let path = cluster.directory().join(format!("expected-{name}.txt"));
    lines(&std::fs::read_to_string(path).expect("the expected output"))
}

/// Starts the member and returns the output of `describe`.
async fn describe(cluster: &mut Cluster) -> Vec<String> {
    let member = &mut cluster.members[0];
    member.start().expect("the member starts");
    member.serves().await.expect("the member serves");
    let output = Command::new(Path::new(FIXTURES).join("describe"))
        .arg(member.url())
        .env("BATONCTL", env!("CARGO_BIN_EXE_batonctl"))
        .stderr(std::process::Stdio::inherit())
        .output();
    let output = output.expect("the script runs");
    lines(&String::from_utf8_lossy(&output.stdout))
}

async fn assert_opens_intact(name: &str) {
    let Some(mut cluster) = unpack() else { return };
    let data = cluster.members[0].data_directory();
    std::fs::rename(cluster.directory().join(name), data).expect("a data directory");
    assert_eq!(describe(&mut cluster).await, expected(&cluster, name));
}

#[tokio::test]
async fn the_data_of_a_stopped_member_is_intact() {
    assert_opens_intact("stopped").await;
}

#[tokio::test]
async fn the_data_of_a_killed_member_is_intact() {
    assert_opens_intact("killed").await;
}

#[tokio::test]
async fn a_backup_restores_keys_users_guards_and_recipes() {
    /// Index of the line that counts hold history records.
    const HISTORY: usize = 13;

    let Some(mut cluster) = unpack() else { return };
    let backup = cluster.directory().join("backup.db");
    restore(&Tool::batonctl(), &cluster.members[0], &backup, "").await;
    let [found, expected] =
        [describe(&mut cluster).await, expected(&cluster, "stopped")].map(|mut lines| {
            // That release's backups contain neither hold history nor the v2 keys, which are on the last line.
            lines.remove(HISTORY);
            lines.pop();
            lines
        });
    assert_eq!(found, expected);
}
