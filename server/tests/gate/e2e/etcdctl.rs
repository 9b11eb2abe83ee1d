//! `etcdctl` with endpoints given as URLs and Unix socket paths.

use baton_test_cluster::etcdctl::Etcdctl;
use baton_test_cluster::process::Cluster;

use crate::baton;
use crate::support::{stable_leader, start_cluster};

/// Covers the commands that dial each endpoint separately.
#[tokio::test]
#[ignore = "needs etcdctl"]
async fn etcdctl_accepts_urls_as_endpoints() {
    let mut cluster = start_cluster(&stable_leader(), 3).await;
    let urls = cluster.urls();
    let etcdctl = Etcdctl::installed(&urls);
    let commands: [&[&str]; 7] = [
        &["endpoint", "status"],
        &["endpoint", "status", "--cluster"],
        &["endpoint", "hashkv"],
        &["endpoint", "hashkv", "--cluster"],
        &["endpoint", "health"],
        &["endpoint", "health", "--cluster"],
        &["defrag"],
    ];
    for command in commands {
        let text = etcdctl.run(command).await.expect("the command succeeds");
        for url in &urls {
            // Health is reported on standard error.
            assert!(
                command[1..].contains(&"health") || text.contains(url.as_str()),
                "{command:?} does not mention {url}: {text}"
            );
        }
    }
    let leader = cluster.leader().await.expect("a leader");
    let successor = &cluster.members[(leader + 1) % 3];
    let status = successor.client().status().await.expect("its status");
    let successor_id = status.header.expect("a header").member_id;
    let text = etcdctl
        .run(&["move-leader", &format!("{successor_id:x}")])
        .await
        .expect("the command succeeds");
    assert!(text.starts_with("Leadership transferred from "), "{text}");
    assert_eq!(cluster.leader().await.expect("a leader"), (leader + 1) % 3);
}

/// etcdctl sends the socket path as `:authority`, where it is not valid.
#[tokio::test]
#[ignore = "needs etcdctl"]
async fn etcdctl_accepts_a_unix_socket_as_an_endpoint() {
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let socket = format!("unix://{}/b.sock", cluster.directory().display());
    let etcdctl = Etcdctl::installed(&[&socket]);
    let listen = format!("--listen-client-urls={},{socket}", cluster.members[0].url());
    cluster.members[0].start_with(&[listen]).expect("start");
    cluster.ready().await.expect("wait until ready");
    etcdctl.run(&["put", "k", "v"]).await.expect("put");
    let text = etcdctl.run(&["get", "k"]).await.expect("get");
    assert_eq!(text, "k\nv\n");
    etcdctl
        .run(&["endpoint", "status"])
        .await
        .expect("the command succeeds");
}
