//! Restarts of a member. With much history, it starts from a checkpoint, and loads the history afterwards.

use std::net::TcpStream;
use std::path::PathBuf;

use baton_proto::etcdserverpb as pb;
use baton_recipes_core::txn;
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Member};
use baton_test_cluster::watcher::{Stream, create_request};

use crate::baton;
use crate::support::http::{http1, post};
use crate::support::requests::{delete, range};
use crate::support::{next_response, start_cluster, start_member, until, until_logged};

const KEYS: usize = 100;
const ROUNDS: usize = 150;

fn checkpoint(member: &Member) -> PathBuf {
    member.data_directory().join("member/state-1/checkpoint")
}

/// Starts a cluster and overwrites the same keys until the last member has saved a checkpoint. Returns the first revision too.
async fn with_history(members: usize) -> (Cluster, i64) {
    let cluster = start_cluster(&baton(), members).await;
    let (client, mut revisions) = (cluster.members[0].client(), Vec::new());
    for round in 0..ROUNDS {
        let value = format!("{round:0100}");
        let put = |key| txn::put(&format!("key/{key}").into(), value.clone().into(), 0);
        let puts = txn::when(Vec::new(), (0..KEYS).map(put).collect());
        let response = client.kv().txn(puts).await.unwrap().into_inner();
        revisions.push(response.header.unwrap().revision);
    }
    let file = checkpoint(&cluster.members[members - 1]);
    until("a checkpoint", async || file.exists()).await;
    client.kv().delete_range(delete("key/1")).await.unwrap();
    (cluster, revisions[0])
}

async fn pairs_at(client: &Client, revision: i64) -> Vec<baton_proto::mvccpb::KeyValue> {
    let request = pb::RangeRequest {
        revision,
        ..range("key/", "key0")
    };
    client.kv().range(request).await.unwrap().into_inner().kvs
}

async fn hash(client: &Client, revision: i64) -> u32 {
    let hashed = client
        .maintenance()
        .hash_kv(pb::HashKvRequest { revision })
        .await;
    hashed.unwrap().into_inner().hash
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_starts_from_a_checkpoint_serves_its_whole_history() {
    for members in [1, 3] {
        let (mut cluster, first) = with_history(members).await;
        let (at, last) = (members - 1, first + ROUNDS as i64);
        let client = cluster.members[at].client();
        let expected = [pairs_at(&client, 0).await, pairs_at(&client, first).await];
        let expected_hash = hash(&client, last).await;
        cluster.members[at].kill();
        start_member(&mut cluster, at).await;

        let client = cluster.members[at].client();
        let found = [pairs_at(&client, 0).await, pairs_at(&client, first).await];
        assert_eq!(found, expected);
        assert_eq!(hash(&client, last).await, expected_hash);
        until_logged(&cluster.members[at], "loaded the history").await;
    }
}

#[tokio::test]
async fn a_watch_from_before_the_checkpoint_misses_no_event() {
    let (mut cluster, first) = with_history(1).await;
    cluster.members[0].kill();
    start_member(&mut cluster, 0).await;
    let create = create_request(pb::WatchCreateRequest {
        key: "key/2".into(),
        start_revision: first,
        ..Default::default()
    });
    let client = cluster.members[0].client();
    let mut stream = Stream::open(&client, create).await.unwrap();
    let mut versions = Vec::new();
    while versions.len() < ROUNDS {
        let events = next_response(&mut stream).await.events.into_iter();
        versions.extend(events.map(|event| event.kv.unwrap().version));
    }
    assert_eq!(versions, Vec::from_iter(1..=ROUNDS as i64));
}

#[tokio::test]
async fn a_damaged_checkpoint_is_ignored() {
    let (mut cluster, _) = with_history(1).await;
    let expected = pairs_at(&cluster.members[0].client(), 0).await;
    cluster.members[0].kill();
    let file = checkpoint(&cluster.members[0]);
    let bytes = std::fs::read(&file).unwrap();
    std::fs::write(&file, &bytes[..bytes.len() - 12]).unwrap();
    start_member(&mut cluster, 0).await;
    assert_eq!(pairs_at(&cluster.members[0].client(), 0).await, expected);
}

/// Kills all members, restarts the first with `flags`, and waits until it listens for its peers.
async fn restarted_without_quorum(flags: &[String]) -> Cluster {
    let mut cluster = start_cluster(&baton(), 3).await;
    for member in &mut cluster.members {
        member.kill();
    }
    cluster.members[0].start_with(flags).unwrap();
    until_listening(&cluster.members[0].peer_address()).await;
    cluster
}

async fn until_listening(address: &str) {
    until("an open port", async || TcpStream::connect(address).is_ok()).await;
}

#[tokio::test]
async fn a_restarted_member_refuses_clients_before_it_is_ready() {
    let cluster = restarted_without_quorum(&["--election-timeout=50000".to_owned()]).await;
    let error = TcpStream::connect(cluster.members[0].address()).unwrap_err();
    assert_eq!(error.kind(), std::io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn a_restarted_member_that_finds_no_leader_opens_its_client_port() {
    let cluster = restarted_without_quorum(&[]).await;
    until_listening(&cluster.members[0].address()).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_restarts_without_quorum_reports_the_outage_until_it_serves() {
    let mut cluster = restarted_without_quorum(&["--enable-v2".to_owned()]).await;
    let member = &cluster.members[0];
    until_listening(&member.address()).await;
    let client = member.client();
    let refusal = client.put("k", "v").await.unwrap_err();
    assert_eq!(refusal.message(), "etcdserver: no leader");
    for page in [
        post(
            member,
            "/v3/kv/range",
            "",
            r#"{"key":"aw==","serializable":true}"#,
        )
        .await,
        http1(member, "GET", "/v2/keys").await,
        http1(member, "OPTIONS", "/readyz").await,
    ] {
        assert!(
            page.status == 503 && page.body.contains("no leader"),
            "{page:?}"
        );
    }
    let batch = r#"{"calls":[{"request":{"counter":"c"}}]}"#;
    let page = post(member, "/v1/counter/batch", "", batch).await;
    assert!(page.body.contains("no leader"), "{page:?}");
    for path in ["/v1/quorum", "/v1/overview"] {
        let page = post(member, path, "", "{}").await;
        assert!(page.body.contains("reaches 1 of 3"), "{page:?}");
    }

    start_member(&mut cluster, 1).await;
    client.put("k", "v").await.unwrap();
    assert_eq!(
        http1(&cluster.members[0], "OPTIONS", "/readyz")
            .await
            .status,
        200
    );
}

#[tokio::test]
async fn a_founder_opens_its_client_port_before_the_others_start() {
    let mut cluster = Cluster::new(&baton(), 3).unwrap();
    let founder = &mut cluster.members[0];
    founder
        .start_with(&["--election-timeout=50000".to_owned()])
        .unwrap();
    until_listening(&founder.address()).await;
}
