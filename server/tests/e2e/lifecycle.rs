//! Server startup, shutdown, restart and startup errors.

use std::net::TcpListener;
use std::process::{Command, Stdio};

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::{Cluster, Member, free_port, poll_again};
use baton_test_cluster::programs::etcd;
use batond_storage::RealDisk;
use batond_storage::wal::{Driver, Log, LogEntry, LogId, LogOptions, Payload};
use bytes::Bytes;

use crate::baton;
use crate::support::{
    requests, start_cluster, start_member, start_single, startup_error, until_logged,
};

async fn value_of(cluster: &Cluster, key: &'static str) -> Option<Bytes> {
    let client = cluster.members[0].client();
    let response = client.kv().range(requests::get(key)).await;
    let kvs = response.expect("range").into_inner().kvs;
    kvs.into_iter().next().map(|kv| kv.value)
}

/// Writes `k` through a new connection to `member`, and returns the revision.
async fn write(member: &Member, value: &str) -> i64 {
    let client = member.client();
    client.put("k", value.to_owned()).await.expect("put")
}

async fn revision_at(member: &Member) -> i64 {
    member.client().revision().await.expect("revision")
}

/// Returns the cluster ID and member ID in the member's status.
async fn ids(member: &Member) -> (u64, u64) {
    let status = member.client().status().await.expect("status");
    let header = status.header.expect("a header");
    (header.cluster_id, header.member_id)
}

#[tokio::test]
async fn a_terminated_server_exits_cleanly_and_keeps_its_data() {
    let mut cluster = start_single().await;
    let revision = write(&cluster.members[0], "v").await;
    let status = cluster.members[0].terminate().await.expect("stop");
    assert!(
        status.success()
            || cfg!(unix) && std::os::unix::process::ExitStatusExt::signal(&status) == Some(15)
    );

    start_member(&mut cluster, 0).await;
    assert_eq!(value_of(&cluster, "k").await.as_deref(), Some(&b"v"[..]));
    assert_eq!(revision_at(&cluster.members[0]).await, revision);
}

#[tokio::test]
async fn a_killed_server_keeps_every_acknowledged_write() {
    let mut cluster = start_single().await;
    let client = cluster.members[0].client();
    for number in 0..50 {
        client.put("k", number.to_string()).await.expect("put");
    }
    cluster.members[0].kill();
    start_member(&mut cluster, 0).await;
    assert_eq!(value_of(&cluster, "k").await.as_deref(), Some(&b"49"[..]));
}

#[tokio::test]
async fn member_and_cluster_ids_are_the_same_after_a_restart() {
    let mut cluster = start_single().await;
    let before = ids(&cluster.members[0]).await;
    cluster.members[0].kill();
    start_member(&mut cluster, 0).await;
    assert_eq!(ids(&cluster.members[0]).await, before);
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn ids_are_those_etcd_computes_from_the_same_flags() {
    let etcd = etcd();
    let mut cluster = start_single().await;
    let ours = ids(&cluster.members[0]).await;
    cluster.members[0].kill();
    let directory = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(etcd.path());
    command.args(
        cluster.members[0]
            .arguments()
            .iter()
            .filter(|flag| !flag.starts_with("--data-dir")),
    );
    command.arg(format!(
        "--data-dir={}",
        directory.path().join("etcd").display()
    ));
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    let _etcd = tokio::process::Command::from(command)
        .kill_on_drop(true)
        .spawn()
        .expect("etcd runs");
    let client = cluster.members[0].client();
    let theirs = loop {
        match client.status().await {
            Ok(status) => break status.header.expect("a header"),
            Err(_) => poll_again().await,
        }
    };
    assert_eq!(ours, (theirs.cluster_id, theirs.member_id));
}

#[tokio::test]
async fn a_second_server_on_the_same_directory_is_rejected() {
    let cluster = start_single().await;
    let address = format!("http://127.0.0.1:{}", free_port());
    let flags = [
        format!("--listen-client-urls={address}"),
        format!("--advertise-client-urls={address}"),
    ];
    let text = startup_error(cluster.members[0].command_with(&flags)).await;
    let directory = cluster.members[0].data_directory();
    assert!(
        text.contains(&directory.display().to_string()),
        "the error omits the directory: {text}"
    );
    // The first server still serves.
    write(&cluster.members[0], "v").await;
}

/// Returns the cluster ID, member ID and peer URLs that the only member reports.
async fn identity(cluster: &Cluster) -> (u64, u64, Vec<String>) {
    let request = pb::MemberListRequest { linearizable: true };
    let client = cluster.members[0].client();
    let response = client.cluster().member_list(request).await;
    let response = response.expect("member list").into_inner();
    let header = response.header.expect("a header");
    let urls = response
        .members
        .into_iter()
        .flat_map(|member| member.peer_ur_ls);
    (header.cluster_id, header.member_id, urls.collect())
}

#[tokio::test]
async fn bootstrap_flags_are_ignored_once_there_is_data() {
    let mut cluster = start_single().await;
    write(&cluster.members[0], "v").await;
    let before = identity(&cluster).await;
    let listed = format!("--initial-cluster=m0={}", before.2[0]);
    let elsewhere = format!("http://127.0.0.1:{}", free_port());
    for flags in [
        // The host's address has changed.
        vec![
            format!("--listen-peer-urls={elsewhere}"),
            format!("--initial-advertise-peer-urls={elsewhere}"),
            format!("--initial-cluster=m0={elsewhere}"),
        ],
        vec![format!("--initial-advertise-peer-urls={elsewhere}")],
        vec![format!("{listed},m1={elsewhere}")],
        vec![format!("--initial-cluster=m1={elsewhere}")],
        vec!["--initial-cluster=".to_owned()],
        vec!["--initial-cluster=garbage".to_owned()],
        vec!["--initial-cluster=m0=127.0.0.1:1,m1=foo".to_owned()],
        vec!["--discovery=http://127.0.0.1:1/token".to_owned()],
        vec!["--discovery-srv=example.org".to_owned()],
        vec!["--initial-cluster-token=another".to_owned()],
        vec!["--initial-cluster-state=existing".to_owned()],
        vec!["--name=another".to_owned()],
    ] {
        cluster.members[0].terminate().await.expect("stop");
        cluster.members[0].start_with(&flags).expect("start");
        let served = cluster.ready().await;
        served.unwrap_or_else(|error| panic!("with {flags:?}: {error}"));
        assert_eq!(value_of(&cluster, "k").await.as_deref(), Some(&b"v"[..]));
        assert_eq!(identity(&cluster).await, before, "with {flags:?}");
    }
}

#[tokio::test]
async fn invalid_bootstrap_flags_fail_the_first_start() {
    let cluster = Cluster::new(&baton(), 1).expect("a directory");
    for (flag, error) in [
        ("--initial-cluster=garbage", "empty URL or name given"),
        (
            "--initial-cluster=m0=127.0.0.1:1,m1=foo",
            "URL scheme must be http",
        ),
        (
            "--initial-cluster=m0=http://a:sec,ret@127.0.0.1:1",
            "invalid URL ***@HOST",
        ),
        ("--log-level=http://a:secret@127.0.0.1:1", "***@127.0.0.1:1"),
        ("--discovery=http://127.0.0.1:1/token", "is not supported"),
        ("--discovery-srv=example.org", "Choose one of"),
        ("--discovery-token=t", "must be set"),
    ] {
        let text = startup_error(cluster.members[0].command_with(&[flag.to_owned()])).await;
        assert!(text.contains(error), "{text}");
        let directory = cluster.members[0].data_directory();
        assert!(!directory.exists(), "{flag} leaves a directory");
    }
}

#[tokio::test]
async fn a_first_start_accepts_another_name_of_the_same_host() {
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let port = cluster.members[0].peer_port();
    let listed = format!("--initial-cluster=m0=http://localhost:{port}");
    cluster.members[0].start_with(&[listed]).expect("start");
    cluster.ready().await.expect("wait until ready");
    assert_eq!(
        identity(&cluster).await.2,
        [format!("http://localhost:{port}")]
    );
}

#[tokio::test]
async fn a_client_port_in_use_fails_startup_and_is_named() {
    let cluster = Cluster::new(&baton(), 1).expect("a directory");
    let address = cluster.members[0].address();
    let _taken = TcpListener::bind(&address).expect("the port is free");
    let text = startup_error(cluster.members[0].command()).await;
    assert!(
        text.contains(&address),
        "the error omits the address: {text}"
    );
}

#[tokio::test]
async fn a_peer_port_in_use_fails_startup_and_is_named() {
    let cluster = Cluster::new(&baton(), 1).expect("a directory");
    let port = cluster.members[0].peer_port();
    let _taken = TcpListener::bind(("127.0.0.1", port)).expect("the port is free");
    let text = startup_error(cluster.members[0].command()).await;
    assert!(
        text.contains(&format!("127.0.0.1:{port}")),
        "the error omits the address: {text}"
    );
}

#[tokio::test]
async fn an_unknown_flag_fails_startup_and_is_named() {
    let cluster = Cluster::new(&baton(), 1).expect("a directory");
    let text = startup_error(
        cluster.members[0].command_with(&["--listen-cleint-urls=http://127.0.0.1:1".to_owned()]),
    )
    .await;
    assert!(
        text.contains("listen-cleint-urls"),
        "the error omits the flag: {text}"
    );
}

#[tokio::test]
async fn a_rolling_restart_keeps_every_write() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let mut revision = 0;
    for index in 0..3 {
        revision = write(&cluster.members[(index + 1) % 3], &index.to_string()).await;
        cluster.members[index].terminate().await.expect("stop");
        start_member(&mut cluster, index).await;
    }
    for member in &cluster.members {
        assert_eq!(revision_at(member).await, revision, "{}", member.name());
    }
}

#[tokio::test]
async fn a_member_stops_at_an_entry_of_a_later_release_and_names_it() {
    let mut cluster = start_single().await;
    cluster.members[0].terminate().await.expect("stop");
    let disk = RealDisk::new(cluster.members[0].data_directory().join("member/log"));
    let log = Log::open(disk, LogOptions::default(), Driver::Thread).expect("its log");
    let last = log.state().last.expect("entries");
    let id = LogId {
        index: last.index + 1,
        ..last
    };
    // Protobuf field 99, which this release does not know.
    let unknown_kind = Payload::Command(Bytes::from_static(&[0x9a, 0x06, 0]));
    let entry = LogEntry {
        id,
        payload: unknown_kind,
    };
    log.append(vec![entry], Box::new(|written| written.expect("write")));
    drop(log);
    let text = startup_error(cluster.members[0].command_with(&[])).await;
    let names_it = text.contains(&format!("entry {} of the log", id.index));
    assert!(names_it && text.contains("later release"), "{text}");
}

#[tokio::test]
async fn peers_communicate_over_unix_sockets() {
    for scheme in ["unix", "unixs"] {
        let mut cluster = Cluster::new(&baton(), 3).expect("a directory");
        let directory = cluster.directory().to_owned();
        let peer = |name: &str| format!("{scheme}://{}/{name}.sock", directory.display());
        let names = cluster.members.iter().map(|member| member.name());
        let all = names.map(|name| format!("{name}={}", peer(name)));
        let all = all.collect::<Vec<_>>().join(",");
        for member in &mut cluster.members {
            let own = peer(member.name());
            let flags = [
                format!("--listen-peer-urls={own}"),
                format!("--initial-advertise-peer-urls={own}"),
                format!("--initial-cluster={all}"),
                "--peer-auto-tls".to_owned(),
            ];
            member.start_with(&flags).expect("start");
        }
        cluster.ready().await.expect("wait until ready");
        let client = cluster.members[0].client();
        client.put("k", "v").await.expect("put");
    }
}

#[tokio::test]
async fn slow_applies_are_logged() {
    let program = baton().flag("--warning-apply-duration=1ns");
    let cluster = start_cluster(&program, 1).await;
    cluster.members[0].client().put("k", "v").await.unwrap();
    until_logged(&cluster.members[0], "apply request took too long").await;
}
