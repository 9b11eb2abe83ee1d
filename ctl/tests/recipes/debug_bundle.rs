//! `batonctl debug bundle`.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use baton_test_cluster::process::Cluster;
use flate2::read::GzDecoder;

use crate::support::{LONG_TIMEOUT, Output, Server, Tool, baton};

/// Runs the command through the first member, and returns the archive's files by path.
async fn bundle(cluster: &Cluster, flags: &str) -> (Output, BTreeMap<String, String>) {
    let file = cluster.directory().join("bundle.tar.gz");
    let line = format!("{flags} debug bundle {}", file.display());
    let output = Tool::batonctl()
        .run(&cluster.members[0].address(), &line, "")
        .await;
    assert_eq!(output.code, Some(0), "{output}");
    let files = unpack(&file);
    std::fs::remove_file(file).expect("a file");
    (output, files)
}

fn unpack(file: &Path) -> BTreeMap<String, String> {
    let file = std::fs::File::open(file).expect("a bundle");
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    let entries = archive.entries().expect("an archive").map(|entry| {
        let (mut entry, mut text) = (entry.expect("an entry"), String::new());
        entry.read_to_string(&mut text).expect("text");
        let path = entry.path().expect("a path").display().to_string();
        (path.replace("baton-debug/", ""), text)
    });
    entries.collect()
}

#[tokio::test]
async fn a_bundle_covers_all_members_and_has_no_values_or_secrets() {
    let program = baton().flag("--discovery-password=hunter2");
    let cluster = Cluster::start(&program, 3).await.expect("a cluster");
    for line in [
        "put key hunter2",
        "queue push mail hunter2",
        "queue pop mail --attempts=1 -- false",
    ] {
        let line = format!("{LONG_TIMEOUT} {line}");
        Tool::batonctl()
            .run(&cluster.members[0].address(), &line, "")
            .await;
    }
    let (output, files) = bundle(&cluster, LONG_TIMEOUT).await;
    assert!(
        output.out.contains("3 of 3 members") && output.err.is_empty(),
        "{output}"
    );
    for name in ["m0", "m1", "m2"] {
        for (file, text) in [
            ("settings.txt", &*format!("\nname={name}\n")),
            ("settings.txt", "\ndiscovery-password=<redacted>\n"),
            ("metrics.txt", "\netcd_server_has_leader 1\n"),
            ("status.json", "\"raftTerm\""),
            ("members.json", "\"m2\""),
            ("problems.txt", "WARNING DEAD_JOBS QUEUE \"mail\""),
            ("health.json", "\"health\":\"true\""),
            ("version.txt", "Git SHA"),
        ] {
            let suffix = format!("-{name}/{file}");
            let found = files.iter().find(|(path, _)| path.ends_with(&suffix));
            assert!(
                found.is_some_and(|(_, it)| it.contains(text)),
                "{text} in {suffix}: {found:?}"
            );
        }
    }
    assert!(files.values().all(|text| !text.contains("hunter2")));
}

#[tokio::test]
#[ignore = "real time"]
async fn a_bundle_without_quorum_has_the_survivor_and_names_the_missing_member() {
    let mut cluster = Cluster::start(&baton(), 2).await.expect("a cluster");
    cluster.members[1].kill();
    let (output, files) = bundle(&cluster, "--command-timeout=10s").await;
    assert!(output.out.contains("1 of 2 members"), "{output}");
    for file in ["settings.txt", "metrics.txt", "status.json"] {
        assert!(
            files.contains_key(&format!("1-m0/{file}")),
            "{file}: {output}"
        );
    }
    let missing = format!(
        "2-m1: {}\n  cannot collect anything",
        cluster.members[1].url()
    );
    assert!(
        files["summary.txt"].contains(&missing),
        "{}",
        files["summary.txt"]
    );
}

#[tokio::test]
async fn only_root_gets_the_settings_and_anyone_the_metrics() {
    let server = Server::start().await;
    for line in [
        "user add root:a",
        "user grant-role root root",
        "user add bob:b",
        "auth enable",
    ] {
        server.ctl(line).await;
    }
    for (user, has_settings) in [("root:a", true), ("bob:b", false), ("root:wrong", false)] {
        let (output, files) =
            bundle(&server.cluster, &format!("{LONG_TIMEOUT} --user={user}")).await;
        let has = |name| files.keys().any(|path| path.ends_with(name));
        assert_eq!(
            (has("/settings.txt"), has("/metrics.txt")),
            (has_settings, true),
            "{output}"
        );
    }
}

#[tokio::test]
async fn an_existing_file_is_not_overwritten() {
    let server = Server::start().await;
    let file = server.cluster.directory().join("notes");
    std::fs::write(&file, "mine").expect("a file");
    let output = server
        .ctl(&format!("debug bundle {}", file.display()))
        .await;
    assert!(
        output.code == Some(1) && output.err.contains("cannot create"),
        "{output}"
    );
    assert_eq!(std::fs::read_to_string(file).expect("a file"), "mine");
}
