//! Crashes a member at each failpoint and checks that it recovers every acknowledged write and the same state hashes.

use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::{Cluster, Member, poll_again};
use baton_test_cluster::programs::baton;
use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

const SIGKILL: i32 = 9;
/// Timeout for reaching a failpoint. Background threads reach some of them, so no number of writes is certain to be enough.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Sends an HTTP request and returns the raw response.
async fn http(member: &Member, method: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(member.address())
        .await
        .expect("a connection");
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n",
        member.address()
    );
    let written = stream.write_all(request.as_bytes()).await;
    written.expect("the request goes out");
    let mut response = String::new();
    let read = stream.read_to_string(&mut response).await;
    read.expect("a response");
    response
}

/// Returns the member's recent state hashes, by log index.
async fn hashes(member: &Member) -> serde_json::Value {
    let response = http(member, "GET", "/debug/state-hashes").await;
    let body = response.lines().find(|line| line.starts_with('{'));
    let page: serde_json::Value = serde_json::from_str(body.expect("a page")).expect("JSON");
    page["hashes"].clone()
}

/// Writes until the member crashes. Returns the keys of the acknowledged writes.
async fn write_until_killed(member: &mut Member, value_bytes: usize) -> BTreeSet<Bytes> {
    let client = member.client();
    let mut acknowledged = BTreeSet::new();
    let deadline = Instant::now() + TIMEOUT;
    for number in (0..).take_while(|_| Instant::now() < deadline) {
        let key = Bytes::from(format!("{number}"));
        let value = vec![b'v'; value_bytes];
        if client.put(key.clone(), value).await.is_ok() {
            acknowledged.insert(key);
        } else {
            poll_again().await;
        }
        if !member.is_running() {
            return acknowledged;
        }
        if number % 10 == 9 {
            let _ = client.compact(number).await;
        }
    }
    panic!("the member did not crash within {TIMEOUT:?}");
}

async fn assert_recovers(point: &str, value_bytes: usize) {
    let program = baton()
        .flag("--snapshot-count=20")
        .flag("--snapshot-catchup-entries=5");
    let mut cluster = Cluster::start(&program, 1)
        .await
        .expect("the member starts");
    let before = hashes(&cluster.members[0]).await;
    let arm = format!("/debug/chaos/points?arm={point}=crash:2");
    let response = http(&cluster.members[0], "PUT", &arm).await;
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");

    let member = &mut cluster.members[0];
    let acknowledged = write_until_killed(member, value_bytes).await;
    let ended = member.ended(TIMEOUT).await.expect("the process exits");
    assert_eq!(ended.signal(), Some(SIGKILL), "{point}");
    member.start().expect("the member starts");
    cluster.ready().await.expect("the member serves");
    let member = &cluster.members[0];
    let all = pb::RangeRequest {
        key: [0].to_vec().into(),
        range_end: [0].to_vec().into(),
        keys_only: true,
        ..Default::default()
    };
    let found = member.client().kv().range(all).await.expect("a read");
    let found: BTreeSet<Bytes> = found
        .into_inner()
        .kvs
        .into_iter()
        .map(|kv| kv.key)
        .collect();
    assert!(acknowledged.is_subset(&found), "{point}");
    let after = hashes(member).await;
    for hash in after.as_array().expect("a list") {
        let known = before.as_array().expect("a list");
        let known = known.iter().find(|known| known["index"] == hash["index"]);
        assert!(known.is_none_or(|known| known == hash), "{point}: {hash}");
    }
}

#[tokio::test]
async fn a_crash_during_a_wal_write_loses_nothing() {
    for point in ["log.before_write", "log.before_sync", "log.after_sync"] {
        assert_recovers(point, 100).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_crash_during_segment_rotation_or_purge_loses_nothing() {
    for point in [
        "segment.before_rename",
        "segment.after_rename",
        "purge.before_remove",
        "purge.after_remove",
    ] {
        assert_recovers(point, 500_000).await;
    }
}

#[tokio::test]
async fn a_crash_during_apply_loses_nothing() {
    for point in [
        "apply.before",
        "apply.before_rows",
        "apply.after_rows",
        "apply.before_answer",
    ] {
        assert_recovers(point, 100).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_crash_during_a_state_store_write_loses_nothing() {
    for point in [
        "flush.before_write",
        "flush.after_write",
        "flush.before_sync",
        "flush.after_sync",
        "snapshot.build",
        "compact.batch",
    ] {
        assert_recovers(point, 100).await;
    }
}
