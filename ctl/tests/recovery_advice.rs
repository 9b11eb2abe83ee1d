//! Follows the recovery steps that `batond` prints when it refuses to start or exits on an error.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use baton_test_cluster::process::{Cluster, Member, poll_again};

use crate::support::background::Background;
use crate::support::{
    LIMIT, LONG_TIMEOUT, Output, Tool, baton, etcd, lenient, lose_disk, restore, save, single, stop,
};

/// Starts the member, waits until it exits, and returns its fatal error.
async fn fatal_error(member: &mut Member, flags: &[String]) -> String {
    member.start_with(flags).expect("the server starts");
    member.ended(LIMIT).await.expect("the process exits");
    let log = member.log_tail();
    let is_fatal =
        |line: &&str| line.contains("cannot start") || line.contains("unrecoverable error");
    let line = log
        .lines()
        .rfind(is_fatal)
        .unwrap_or_else(|| panic!("{log}"));
    line.to_owned()
}

/// Extracts the `batonctl` arguments that start with `command` from a message, and fills in its placeholders.
fn suggested_command(message: &str, command: &str, values: &[(&str, &str)]) -> String {
    let quoted = message
        .split('`')
        .filter_map(|text| text.strip_prefix("batonctl "));
    let mut found = quoted.filter(|text| text.starts_with(command));
    let mut line = found
        .next()
        .unwrap_or_else(|| panic!("{message}"))
        .to_owned();
    for (name, value) in values {
        line = line.replace(name, value);
    }
    line
}

async fn batonctl(member: &Member, line: &str) -> Output {
    let line = format!("{LONG_TIMEOUT} {line}");
    let output = Tool::batonctl().run(&member.address(), &line, "").await;
    assert_eq!(output.code, Some(0), "{line}: {output}");
    output
}

/// Saves a backup of a cluster that has the key `k`.
async fn backup(cluster: &Cluster) -> PathBuf {
    batonctl(&cluster.members[0], "put k v").await;
    save(&Tool::batonctl(), cluster).await
}

/// Starts a member, and waits until every running member serves.
async fn start(cluster: &mut Cluster, index: usize, flags: &[String]) {
    let member = &mut cluster.members[index];
    member.start_with(flags).expect("the server starts");
    cluster.ready().await.expect("the cluster is ready");
}

/// Removes member `index` from the cluster through member `via`, and waits until it has exited.
async fn remove(cluster: &mut Cluster, index: usize, via: usize) {
    let status = cluster.members[index].client().status().await;
    let header = status.expect("a status").header.expect("a header");
    let line = format!("member remove {:x}", header.member_id);
    batonctl(&cluster.members[via], &line).await;
    let ended = cluster.members[index].ended(LIMIT).await;
    ended.expect("the member exits");
}

async fn assert_has_key(member: &Member) {
    assert_eq!(batonctl(member, "get k").await.out, "k\nv\n");
}

/// Runs the restore that a message names, and starts the member on the new directory.
async fn restore_as_advised(message: &str, cluster: &mut Cluster, file: &Path) {
    let new = cluster.directory().join("new");
    let (file, new) = (file.display().to_string(), new.display().to_string());
    let (name, url) = (cluster.members[0].name(), cluster.members[0].peer_url());
    let members = format!("{name}={url}");
    let values = [
        ("NAME", name),
        ("MEMBERS", &members),
        ("URLS", &url),
        ("TOKEN", "restored"),
        ("FILE", &file),
        ("NEW", &new),
    ];
    let command = suggested_command(message, "snapshot restore", &values);
    let output = Tool::batonctl().run_without_endpoint(&command).await;
    assert_eq!(output.code, Some(0), "{output}");
    start(cluster, 0, &[format!("--data-dir={new}")]).await;
    assert_has_key(&cluster.members[0]).await;
}

/// Returns the first file in a directory whose name has the prefix `name`.
fn first(directory: PathBuf, name: &str) -> PathBuf {
    let files = fs::read_dir(directory).expect("a directory");
    let files = files.map(|file| file.expect("a file"));
    let files = files.filter(|file| file.file_name().to_string_lossy().starts_with(name));
    files.map(|file| file.path()).min().expect("such a file")
}

fn state(data: &Path) -> PathBuf {
    first(data.join("member"), "state-")
}

fn damage_log(member: &Member) {
    let segment = first(member.data_directory().join("member/log"), "0");
    let mut content = fs::read(&segment).expect("it can be read");
    content[600] ^= 1;
    fs::write(&segment, content).expect("it can be written");
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.expect("cp can be run").success());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_lost_acknowledged_data_is_replaced() {
    let mut cluster = Cluster::start(&lenient(), 3).await.expect("a cluster");
    batonctl(&cluster.members[0], "put k v").await;
    let data = cluster.members[2].data_directory();
    let old = cluster.directory().join("old");
    for damage in [
        "no data",
        "no log",
        "a damaged log",
        "no identity",
        "an older copy",
    ] {
        stop(&mut cluster.members[2]).await;
        match damage {
            "no data" => fs::remove_dir_all(&data).expect("removed"),
            "no log" => fs::remove_dir_all(data.join("member/log")).expect("removed"),
            "a damaged log" => damage_log(&cluster.members[2]),
            "no identity" => fs::write(data.join("member/meta.json"), "{").expect("written"),
            _ => {
                copy(&data, &old);
                start(&mut cluster, 2, &[]).await;
                // The leader sends at most 64 unacknowledged appends. After more puts than that,
                // it knows that this member has persisted the first.
                let client = cluster.members[2].client();
                for n in 0..100 {
                    client.put("n", n.to_string()).await.expect("a put");
                }
                cluster.members[2].kill();
                fs::remove_dir_all(&data).expect("removed");
                fs::rename(&old, &data).expect("renamed");
            }
        }
        let message = fatal_error(&mut cluster.members[2], &[]).await;
        assert!(message.contains("an empty data directory"), "{message}");

        cluster.leader().await.expect("a leader");
        let command = suggested_command(&message, "member replace", &[("NAME", "m2")]);
        let words: Vec<&str> = command.split(' ').chain([LONG_TIMEOUT]).collect();
        let replacing = Background::start(&cluster.members[0].address(), &words);
        replacing
            .wait_for_stderr("waiting for the new member")
            .await;
        let _ = fs::remove_dir_all(&data);
        cluster.members[2].start().expect("the server starts");
        let (status, stderr) = replacing.wait().await;
        assert!(status.success(), "after {damage}: {stderr}");
        cluster.ready().await.expect("the cluster is ready");
        assert_has_key(&cluster.members[2]).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_single_member_recovers_from_a_backup() {
    // Purge the Raft log early, so that the state cannot be rebuilt from it.
    let program = baton()
        .flag("--snapshot-count=20")
        .flag("--snapshot-catchup-entries=1");
    for damage in ["a damaged log", "no state", "a damaged state"] {
        let mut cluster = Cluster::start(&program, 1).await.expect("a cluster");
        let file = backup(&cluster).await;
        let data = cluster.members[0].data_directory();
        if damage == "a damaged log" {
            cluster.members[0].kill();
            damage_log(&cluster.members[0]);
        } else {
            purge_log(&cluster.members[0]).await;
            stop(&mut cluster.members[0]).await;
            match damage {
                "no state" => fs::remove_dir_all(state(&data)).expect("removed"),
                _ => fs::write(state(&data).join("version"), "nonsense").expect("written"),
            }
        }
        let message = fatal_error(&mut cluster.members[0], &[]).await;
        restore_as_advised(&message, &mut cluster, &file).await;
    }
}

/// Writes until the member has purged the start of its Raft log.
async fn purge_log(member: &Member) {
    let client = member.client();
    let is_unpurged = || {
        let mut inspect = Command::new(baton().path());
        let found = inspect.arg("inspect").arg(member.data_directory()).output();
        let found = found.expect("the server starts").stdout;
        String::from_utf8_lossy(&found).contains("\"purged\": null")
    };
    while is_unpurged() {
        for n in 0..100 {
            client.put("n", n.to_string()).await.expect("a put");
        }
    }
}

#[tokio::test]
async fn a_member_that_lost_its_state_and_member_list_recovers_from_its_flags() {
    let program = baton()
        .flag("--snapshot-count=20")
        .flag("--snapshot-catchup-entries=1");
    let mut cluster = Cluster::start(&program, 3).await.expect("a cluster");
    batonctl(&cluster.members[0], "put k v").await;
    purge_log(&cluster.members[2]).await;
    stop(&mut cluster.members[2]).await;
    let data = cluster.members[2].data_directory();
    fs::remove_file(data.join("member/members.json")).expect("removed");
    fs::remove_dir_all(state(&data)).expect("removed");
    let without = ["--initial-cluster=".to_owned()];
    let message = fatal_error(&mut cluster.members[2], &without).await;
    let flags = "--initial-cluster and --initial-cluster-token of its first start";
    assert!(message.contains(flags), "{message}");
    start(&mut cluster, 2, &[]).await;
    assert_has_key(&cluster.members[2]).await;
}

#[tokio::test]
async fn an_unknown_member_is_added_and_a_removed_one_is_added_again() {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    batonctl(&cluster.members[0], "put k v").await;
    cluster.another();
    let message = fatal_error(&mut cluster.members[1], &[]).await;
    let add = suggested_command(&message, "member add", &[]);
    batonctl(&cluster.members[0], &add).await;
    start(&mut cluster, 1, &[]).await;

    remove(&mut cluster, 1, 0).await;
    let message = cluster.members[1].log_tail();
    assert!(
        message.contains("with an empty data directory"),
        "{message}"
    );
    let url = cluster.members[1].peer_url();
    let values = [("NAME", "m1"), ("URL", &url)];
    let add = suggested_command(&message, "member add", &values);
    batonctl(&cluster.members[0], &add).await;
    fs::remove_dir_all(cluster.members[1].data_directory()).expect("removed");
    start(&mut cluster, 1, &[]).await;
    assert_has_key(&cluster.members[1]).await;
}

/// The ID of an added member does not derive from its flags.
#[tokio::test]
async fn the_last_member_recovers_from_a_lost_identity_with_force_new_cluster() {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    batonctl(&cluster.members[0], "put k v").await;
    let url = cluster.another().peer_url();
    let add = format!("member add m1 --peer-urls={url}");
    batonctl(&cluster.members[0], &add).await;
    start(&mut cluster, 1, &[]).await;
    remove(&mut cluster, 0, 1).await;

    stop(&mut cluster.members[1]).await;
    let meta = cluster.members[1].data_directory().join("member/meta.json");
    fs::write(&meta, "{").expect("written");
    let message = fatal_error(&mut cluster.members[1], &[]).await;
    let advice = "remove the file. Then, in a single-member cluster, start the member once with --force-new-cluster and without \
                  --initial-cluster";
    assert!(message.contains(advice), "{message}");
    fs::remove_file(&meta).expect("removed");
    let flags = [
        "--force-new-cluster",
        "--initial-cluster=",
        "--initial-cluster-state=new",
    ];
    start(&mut cluster, 1, &flags.map(str::to_owned)).await;
    assert_has_key(&cluster.members[1]).await;
    stop(&mut cluster.members[1]).await;
    start(&mut cluster, 1, &[]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn members_restored_from_different_backups_form_a_cluster_from_the_same_one() {
    let source = single().await;
    let file = backup(&source).await;
    let later = source.directory().join("later");
    fs::rename(&file, &later).expect("renamed");
    let file = backup(&source).await;
    let mut cluster = Cluster::new(&baton(), 2).expect("a directory");
    for (member, file) in cluster.members.iter_mut().zip([&file, &later]) {
        restore(&Tool::batonctl(), member, file, "").await;
        member.start().expect("the server starts");
    }
    let advice = "restored from the same snapshot with the same tool and options";
    let log = cluster.members[0].log_file();
    while !fs::read_to_string(&log).is_ok_and(|log| log.contains(advice)) {
        poll_again().await;
    }
    lose_disk(&mut cluster.members[1]);
    restore(&Tool::batonctl(), &cluster.members[1], &file, "").await;
    start(&mut cluster, 1, &[]).await;
    assert_has_key(&cluster.members[1]).await;
}

#[tokio::test]
async fn a_partial_or_damaged_restore_is_repeated() {
    for is_partial in [true, false] {
        let mut cluster = single().await;
        let file = backup(&cluster).await;
        cluster.members[0].kill();
        let data = cluster.members[0].data_directory();
        if is_partial {
            let part = r#"{"format": 2, "restored": null}"#;
            fs::write(data.join("member/meta.json"), part).expect("written");
        } else {
            fs::remove_dir_all(&data).expect("removed");
            restore(&Tool::batonctl(), &cluster.members[0], &file, "").await;
            fs::write(data.join("member/restored.db"), "nonsense").expect("written");
        }
        let message = fatal_error(&mut cluster.members[0], &[]).await;
        assert!(message.contains("remove the directory"), "{message}");
        fs::remove_dir_all(data).expect("removed");
        restore_as_advised(&message, &mut cluster, &file).await;
    }
}

#[tokio::test]
async fn a_restore_that_was_copied_over_the_old_raft_log_is_repeated() {
    let mut cluster = single().await;
    let file = backup(&cluster).await;
    cluster.members[0].kill();
    let (data, old) = (
        cluster.members[0].data_directory(),
        cluster.directory().join("old"),
    );
    fs::rename(&data, &old).expect("moved");
    restore(&Tool::batonctl(), &cluster.members[0], &file, "").await;
    fs::rename(old.join("member/log"), data.join("member/log")).expect("moved");
    let message = fatal_error(&mut cluster.members[0], &[]).await;
    assert!(message.contains("log of an earlier cluster"), "{message}");
    fs::remove_dir_all(data).expect("removed");
    restore_as_advised(&message, &mut cluster, &file).await;
}

#[tokio::test]
async fn a_missing_discovery_size_is_set() {
    let service = single().await;
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let flags = [
        "--initial-cluster=".to_owned(),
        "--discovery-token=t".to_owned(),
        format!("--discovery-endpoints={}", service.members[0].address()),
    ];
    let message = fatal_error(&mut cluster.members[0], &flags).await;
    let line = suggested_command(&message, "--endpoints", &[("NUMBER", "1")]);
    let output = Tool::batonctl().run_without_endpoint(&line).await;
    assert_eq!(output.out, "OK\n", "{output}");
    start(&mut cluster, 0, &flags).await;
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn an_etcd_data_directory_is_migrated() {
    let etcd = etcd();
    let mut theirs = Cluster::start(&etcd, 1).await.expect("the server starts");
    batonctl(&theirs.members[0], "put k v").await;
    stop(&mut theirs.members[0]).await;
    let mut ours = Cluster::new(&baton(), 1).expect("a directory");
    let data = theirs.members[0].data_directory();
    let flags = [format!("--data-dir={}", data.display())];
    let message = fatal_error(&mut ours.members[0], &flags).await;
    start(&mut theirs, 0, &[]).await;
    let file = theirs.directory().join("backup");
    let line = format!("snapshot save {}", file.display());
    batonctl(&theirs.members[0], &line).await;
    stop(&mut theirs.members[0]).await;
    restore_as_advised(&message, &mut ours, &file).await;
}

#[tokio::test]
async fn the_error_for_an_offline_command_of_etcdutl_names_its_replacement() {
    for (line, replacement) in [
        ("defrag --data-dir d", "--endpoints"),
        ("--data-dir d defrag", "--endpoints"),
        ("hashkv db", "endpoint hashkv"),
        ("migrate --data-dir d", "--migrate-from-etcd"),
    ] {
        let output = Tool::batonctl().run("127.0.0.1:1", line, "").await;
        assert!(output.err.contains(replacement), "{line}: {output}");
    }
}
