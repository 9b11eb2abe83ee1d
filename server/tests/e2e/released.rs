//! Data directories written by released versions still open. The fixtures are in `tests/released/`.

use std::path::Path;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};
use baton_proto::{etcdserverpb as pb, mvccpb};
use baton_test_cluster::client::Client;
use baton_test_cluster::process::Cluster;
use bytes::Bytes;

use crate::baton;
use crate::support::start_member;

/// Reads `key` at `revision`, or all keys if `key` is `"\0"`.
async fn read(client: &Client, key: &'static str, revision: i64) -> pb::RangeResponse {
    let everything = key == "\0";
    let request = pb::RangeRequest {
        key: Bytes::from_static(key.as_bytes()),
        range_end: Bytes::from_static(if everything { b"\0" } else { b"" }),
        revision,
        ..Default::default()
    };
    let response = client.kv().range(request).await.expect("a read");
    response.into_inner()
}

fn as_described(kv: &mvccpb::KeyValue) -> String {
    format!(
        "{} {} {} {} {} {}",
        BASE64_STANDARD.encode(&kv.key),
        kv.create_revision,
        kv.mod_revision,
        kv.version,
        BASE64_STANDARD.encode(&kv.value),
        kv.lease
    )
}

/// Starts a member from the data directory `name` in the archive, checks it against the expected contents, and writes to it.
async fn opens(name: &str) {
    let mut cluster = Cluster::new(&baton(), 1).expect("a directory");
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/format-1.tar.gz");
    let mut tar = Command::new("tar");
    tar.arg("-xzf")
        .arg(archive)
        .current_dir(cluster.directory());
    assert!(tar.status().expect("tar runs").success());
    let unpacked = |name: String| cluster.directory().join(name);
    let expected = std::fs::read_to_string(unpacked(format!("expected-{name}.txt")));
    let expected = expected.expect("the expected contents");
    std::fs::rename(
        unpacked(name.to_owned()),
        cluster.members[0].data_directory(),
    )
    .expect("a data directory");

    start_member(&mut cluster, 0).await;
    let client = cluster.members[0].client();
    let now = read(&client, "\0", 0).await;
    let revision = now.header.expect("a header").revision;
    let mut found = vec![format!("{revision} {}", now.kvs.len())];
    found.extend(now.kvs.iter().map(as_described));
    let then = read(&client, "cfg/050", 80).await;
    found.push("cfg/050".to_owned());
    found.push(String::from_utf8_lossy(&then.kvs[0].value).into_owned());
    assert_eq!(found, expected.lines().collect::<Vec<_>>());

    let leased: Vec<_> = now.kvs.iter().filter(|kv| kv.lease != 0).collect();
    assert!(!leased.is_empty());
    for kv in leased {
        let request = pb::LeaseTimeToLiveRequest {
            id: kv.lease,
            keys: true,
        };
        let lease = client.lease().lease_time_to_live(request).await;
        let lease = lease.expect("its lease").into_inner();
        assert!(lease.ttl > 0 && lease.keys.contains(&kv.key), "{lease:?}");
    }

    let next = client.put("cfg/001", "later").await.expect("a write");
    assert_eq!(next, revision + 1);
    cluster.members[0].kill();
    start_member(&mut cluster, 0).await;
    let again = read(&client, "cfg/001", 0).await;
    assert_eq!(
        (&*again.kvs[0].value, again.kvs[0].version),
        (&b"later"[..], 2)
    );
}

#[tokio::test]
async fn a_cleanly_stopped_data_directory_of_the_first_release_opens() {
    opens("stopped").await;
}

#[tokio::test]
async fn a_crashed_data_directory_of_the_first_release_opens() {
    opens("killed").await;
}
