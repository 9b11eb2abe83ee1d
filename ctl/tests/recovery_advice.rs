//! Follows the recovery steps that `batond` prints when it refuses to start or exits on an error.

mod support;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use baton_test_cluster::process::{Cluster, Member, poll_again};
use support::background::Running;
use support::{LIMIT, LONG_TIMEOUT, Output, Tool, baton, etcd, lenient, lose_disk, restore, save};

/// Has the member start, which has to end with a message, and returns that.
async fn last_words(member: &mut Member, flags: &[String]) -> String {
    member.start_with(flags).expect("it can be run");
    member.ended(LIMIT).await.expect("it ends");
    let log = member.log_tail();
    let said = |line: &&str| line.contains("cannot start") || line.contains("cannot go on");
    let line = log.lines().rfind(said).unwrap_or_else(|| panic!("{log}"));
    line.to_owned()
}

/// The command line that begins with `command` as a message has it, with `values` in place of what stands there in capitals.
fn advised(message: &str, command: &str, values: &[(&str, &str)]) -> String {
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

async fn has_the_key(member: &Member) {
    assert_eq!(batonctl(member, "get k").await.out, "k\nv\n");
}

/// Runs the restore that a message names, and starts the member on the new directory.
async fn restore_as_advised(message: &str, cluster: &mut Cluster, file: &Path) {
    let new = cluster.directory().join("new");
    let (file, new) = (file.display().to_string(), new.display().to_string());
    let command = advised(
        message,
        "snapshot restore",
        &[("FILE", &file), ("NEW", &new)],
    );
    let output = Tool::batonctl().run_without_endpoint(&command).await;
    assert_eq!(output.code, Some(0), "{output}");
    let member = &mut cluster.members[0];
    member
        .start_with(&[format!("--data-dir={new}")])
        .expect("it can be run");
    cluster.ready().await.expect("it serves");
    has_the_key(&cluster.members[0]).await;
}

/// The first file in a directory whose name begins like this.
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
async fn one_of_several_that_lost_what_it_acknowledged_is_replaced() {
    let mut cluster = Cluster::start(&lenient(), 3).await.expect("a cluster");
    batonctl(&cluster.members[0], "put k v").await;
    let data = cluster.members[2].data_directory();
    let old = cluster.directory().join("old");
    for what in [
        "no data",
        "no log",
        "a damaged log",
        "no identity",
        "an older copy",
    ] {
        cluster.members[2].terminate().await.expect("it leaves");
        match what {
            "no data" => fs::remove_dir_all(&data).expect("removed"),
            "no log" => fs::remove_dir_all(data.join("member/log")).expect("removed"),
            "a damaged log" => damage_log(&cluster.members[2]),
            "no identity" => fs::write(data.join("member/meta.json"), "{").expect("written"),
            _ => {
                copy(&data, &old);
                cluster.members[2].start().expect("it starts");
                cluster.ready().await.expect("it serves");
                // When the last is answered, the leader has heard that the first is on this member's disk.
                let client = cluster.members[2].client();
                for n in 0..30 {
                    client.put("n", n.to_string()).await.expect("a put");
                }
                cluster.members[2].kill();
                fs::remove_dir_all(&data).expect("removed");
                fs::rename(&old, &data).expect("renamed");
            }
        }
        let message = last_words(&mut cluster.members[2], &[]).await;
        assert!(message.contains("an empty data directory"), "{message}");

        cluster.leader().await.expect("a leader");
        let command = advised(&message, "member replace", &[("NAME", "m2")]);
        let words: Vec<&str> = command.split(' ').chain([LONG_TIMEOUT]).collect();
        let replacing = Running::start(&cluster.members[0].address(), &words);
        replacing.wait_for_stderr("waiting for it").await;
        let _ = fs::remove_dir_all(&data);
        cluster.members[2].start().expect("it can be run");
        let (status, story) = replacing.ended().await;
        assert!(status.success(), "after {what}: {story}");
        cluster.ready().await.expect("all serve");
        has_the_key(&cluster.members[2]).await;
    }
}

#[tokio::test]
async fn the_only_member_goes_on_from_a_backup() {
    // It forgets its log as soon as it may, so that only its state has everything.
    let program = baton()
        .flag("--snapshot-count=20")
        .flag("--snapshot-catchup-entries=1");
    for what in ["a damaged log", "no state", "a damaged state"] {
        let mut cluster = Cluster::start(&program, 1).await.expect("a cluster");
        let file = backup(&cluster).await;
        let data = cluster.members[0].data_directory();
        if what == "a damaged log" {
            cluster.members[0].kill();
            damage_log(&cluster.members[0]);
        } else {
            forget_the_log(&cluster.members[0]).await;
            cluster.members[0].terminate().await.expect("it leaves");
            match what {
                "no state" => fs::remove_dir_all(state(&data)).expect("removed"),
                _ => fs::write(state(&data).join("version"), "nonsense").expect("written"),
            }
        }
        let message = last_words(&mut cluster.members[0], &[]).await;
        restore_as_advised(&message, &mut cluster, &file).await;
    }
}

/// Writes until the member has forgotten the beginning of its log.
async fn forget_the_log(member: &Member) {
    let client = member.client();
    let keeps_all = || {
        let mut inspect = Command::new(baton().path());
        let found = inspect.arg("inspect").arg(member.data_directory()).output();
        let found = found.expect("it can be run").stdout;
        String::from_utf8_lossy(&found).contains("\"purged\": null")
    };
    while keeps_all() {
        for n in 0..100 {
            client.put("n", n.to_string()).await.expect("a put");
        }
    }
}

#[tokio::test]
async fn one_of_several_that_lost_its_state_and_whom_to_ask_for_it_is_told_by_flags() {
    let program = baton()
        .flag("--snapshot-count=20")
        .flag("--snapshot-catchup-entries=1");
    let mut cluster = Cluster::start(&program, 3).await.expect("a cluster");
    batonctl(&cluster.members[0], "put k v").await;
    forget_the_log(&cluster.members[2]).await;
    cluster.members[2].terminate().await.expect("it leaves");
    let data = cluster.members[2].data_directory();
    fs::remove_file(data.join("member/members.json")).expect("removed");
    fs::remove_dir_all(state(&data)).expect("removed");
    let without = ["--initial-cluster=".to_owned()];
    let message = last_words(&mut cluster.members[2], &without).await;
    let flags = "--initial-cluster and --initial-cluster-token of its first start";
    assert!(message.contains(flags), "{message}");
    cluster.members[2].start().expect("it starts");
    cluster.ready().await.expect("it serves");
    has_the_key(&cluster.members[2]).await;
}

#[tokio::test]
async fn a_member_that_nobody_knows_is_added_and_one_that_was_removed_is_added_anew() {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    batonctl(&cluster.members[0], "put k v").await;
    cluster.another();
    let message = last_words(&mut cluster.members[1], &[]).await;
    batonctl(&cluster.members[0], &advised(&message, "member add", &[])).await;
    cluster.members[1].start().expect("it starts");
    cluster.ready().await.expect("both serve");

    let status = cluster.members[1]
        .client()
        .status()
        .await
        .expect("a status");
    let id = status.header.expect("a header").member_id;
    batonctl(&cluster.members[0], &format!("member remove {id:x}")).await;
    cluster.members[1].ended(LIMIT).await.expect("it leaves");
    let message = cluster.members[1].log_tail();
    assert!(
        message.contains("with an empty data directory"),
        "{message}"
    );
    let url = cluster.members[1].peer_url();
    let values = [("NAME", "m1"), ("URL", &url)];
    batonctl(
        &cluster.members[0],
        &advised(&message, "member add", &values),
    )
    .await;
    fs::remove_dir_all(cluster.members[1].data_directory()).expect("removed");
    cluster.members[1].start().expect("it starts");
    cluster.ready().await.expect("both serve");
    has_the_key(&cluster.members[1]).await;
}

/// Its id was made when it was added, so no flags tell it.
#[tokio::test]
async fn the_last_member_that_does_not_know_who_it_is_goes_on_by_force() {
    let mut cluster = Cluster::start(&lenient(), 1).await.expect("a cluster");
    batonctl(&cluster.members[0], "put k v").await;
    let url = cluster.another().peer_url();
    let add = format!("member add m1 --peer-urls={url}");
    batonctl(&cluster.members[0], &add).await;
    cluster.members[1].start().expect("it starts");
    cluster.ready().await.expect("both serve");
    let status = cluster.members[0]
        .client()
        .status()
        .await
        .expect("a status");
    let id = status.header.expect("a header").member_id;
    batonctl(&cluster.members[1], &format!("member remove {id:x}")).await;
    cluster.members[0].ended(LIMIT).await.expect("it leaves");

    cluster.members[1].terminate().await.expect("it leaves");
    let meta = cluster.members[1].data_directory().join("member/meta.json");
    fs::write(&meta, "{").expect("written");
    let message = last_words(&mut cluster.members[1], &[]).await;
    let advice = "remove the file: the only member goes on if it is started once with --force-new-cluster and without \
                  --initial-cluster";
    assert!(message.contains(advice), "{message}");
    fs::remove_file(&meta).expect("removed");
    let flags = [
        "--force-new-cluster",
        "--initial-cluster=",
        "--initial-cluster-state=new",
    ];
    cluster.members[1]
        .start_with(&flags.map(str::to_owned))
        .expect("it starts");
    cluster.ready().await.expect("it serves");
    has_the_key(&cluster.members[1]).await;
    cluster.members[1].terminate().await.expect("it leaves");
    cluster.members[1].start().expect("it starts");
    cluster.ready().await.expect("it serves without force");
}

#[tokio::test]
async fn members_restored_from_different_backups_come_together_from_the_same_one() {
    let source = Cluster::start(&baton(), 1).await.expect("a cluster");
    let file = backup(&source).await;
    let later = source.directory().join("later");
    fs::rename(&file, &later).expect("renamed");
    let file = backup(&source).await;
    let mut cluster = Cluster::new(&baton(), 2).expect("a directory");
    for (member, file) in cluster.members.iter_mut().zip([&file, &later]) {
        restore(&Tool::batonctl(), member, file, "").await;
        member.start().expect("it can be run");
    }
    let advice = "restored from the same snapshot with the same options";
    let log = cluster.members[0].log_file();
    while !fs::read_to_string(&log).is_ok_and(|log| log.contains(advice)) {
        poll_again().await;
    }
    lose_disk(&mut cluster.members[1]);
    restore(&Tool::batonctl(), &cluster.members[1], &file, "").await;
    cluster.members[1].start().expect("it can be run");
    cluster.ready().await.expect("both serve");
    has_the_key(&cluster.members[1]).await;
}

#[tokio::test]
async fn a_restore_that_was_cut_short_or_damaged_is_made_again() {
    for is_cut_short in [true, false] {
        let mut cluster = Cluster::start(&baton(), 1).await.expect("a cluster");
        let file = backup(&cluster).await;
        cluster.members[0].kill();
        let data = cluster.members[0].data_directory();
        if is_cut_short {
            let part = r#"{"format": 2, "restored": null}"#;
            fs::write(data.join("member/meta.json"), part).expect("written");
        } else {
            fs::remove_dir_all(&data).expect("removed");
            restore(&Tool::batonctl(), &cluster.members[0], &file, "").await;
            fs::write(data.join("member/restored.db"), "nonsense").expect("written");
        }
        let message = last_words(&mut cluster.members[0], &[]).await;
        assert!(message.contains("remove the directory"), "{message}");
        fs::remove_dir_all(data).expect("removed");
        restore_as_advised(&message, &mut cluster, &file).await;
    }
}

#[tokio::test]
async fn another_cluster_that_does_not_say_how_many_members_a_new_one_has_is_told() {
    let service = Cluster::start(&baton(), 1).await.expect("it starts");
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let flags = [
        "--initial-cluster=".to_owned(),
        "--discovery-token=t".to_owned(),
        format!("--discovery-endpoints={}", service.members[0].address()),
    ];
    let message = last_words(&mut cluster.members[0], &flags).await;
    let line = advised(&message, "--endpoints", &[("NUMBER", "1")]);
    let output = Tool::batonctl().run_without_endpoint(&line).await;
    assert_eq!(output.out, "OK\n", "{output}");
    cluster.members[0].start_with(&flags).expect("it starts");
    cluster.ready().await.expect("it serves");
}

#[tokio::test]
async fn the_data_of_an_etcd_is_taken_over() {
    let Some(etcd) = etcd() else { return };
    let mut theirs = Cluster::start(&etcd, 1).await.expect("it starts");
    batonctl(&theirs.members[0], "put k v").await;
    theirs.members[0].terminate().await.expect("it leaves");
    let mut ours = Cluster::new(&baton(), 1).expect("a directory");
    let data = theirs.members[0].data_directory();
    let flags = [format!("--data-dir={}", data.display())];
    let message = last_words(&mut ours.members[0], &flags).await;
    theirs.members[0].start().expect("it can be run");
    theirs.ready().await.expect("it starts once more");
    let file = theirs.directory().join("backup");
    let name = file.display().to_string();
    let line = advised(&message, "snapshot save", &[("FILE", &name)]);
    batonctl(&theirs.members[0], &line).await;
    theirs.members[0].terminate().await.expect("it leaves");
    restore_as_advised(&message, &mut ours, &file).await;
}
