//! etcd's election service, `v3electionpb.Election`.

use baton_proto::v3electionpb as pb;
use baton_test_cluster::client::Client;
use bytes::Bytes;
use tonic::{Code, Streaming};

use crate::support::{
    Fixture, assert_fails, campaign, grant, next_message, read_queue, requests, revoke, token,
    until_queue_is, until_queue_len,
};

fn text(bytes: &Bytes) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

async fn proclaim(
    client: &Client,
    leader: Option<pb::LeaderKey>,
    value: &str,
) -> Result<tonic::Response<pb::ProclaimResponse>, tonic::Status> {
    let request = pb::ProclaimRequest {
        leader,
        value: Bytes::from(value.to_owned()),
    };
    client.election().proclaim(request).await
}

async fn resign(
    client: &Client,
    leader: Option<pb::LeaderKey>,
) -> Result<tonic::Response<pb::ResignResponse>, tonic::Status> {
    client.election().resign(pb::ResignRequest { leader }).await
}

fn named(name: &str) -> pb::LeaderRequest {
    pb::LeaderRequest {
        name: Bytes::from(name.to_owned()),
    }
}

async fn observe(client: &Client, name: &str) -> Streaming<pb::LeaderResponse> {
    let stream = client.election().observe(named(name)).await;
    stream.expect("a stream").into_inner()
}

/// Returns the lease and value of the next observed leader.
async fn next(stream: &mut Streaming<pb::LeaderResponse>) -> (i64, String) {
    let kv = next_message(stream).await.kv.expect("a pair");
    (kv.lease, text(&kv.value))
}

/// Campaigns and waits until elected.
async fn lead(client: &Client, lease: i64, value: &str) -> tonic::Response<pb::CampaignResponse> {
    let response = campaign(client, "post", lease, value).response().await;
    response.expect("win the election")
}

/// Campaigns with a new lease in an election without a leader.
async fn win(client: &Client, value: &str) -> pb::LeaderKey {
    let response = lead(client, grant(client, 600).await, value).await;
    response.into_inner().leader.expect("a key")
}

#[tokio::test]
async fn campaigning_again_updates_the_value_and_keeps_the_position() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let lease = grant(client, 600).await;
    let first = lead(client, lease, "old").await;
    let again = lead(client, lease, "new").await;
    assert_eq!(token(&first), token(&again));
    let (entries, _) = read_queue(client, "post").await;
    assert_eq!(entries.len(), 1);
    assert_eq!(text(&entries[0].value), "new");
    assert_eq!(
        (entries[0].create_revision, entries[0].lease),
        (token(&first), lease)
    );
}

#[tokio::test]
async fn errors_match_etcd() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let unset = "\"leader\" field must be provided";
    assert_fails(proclaim(client, None, "v").await, Code::Unknown, unset);
    assert_fails(resign(client, None).await, Code::Unknown, unset);
    let result = campaign(client, "post", 4711, "v").response().await;
    let message = "etcdserver: requested lease not found";
    assert_fails(result, Code::Unknown, message);
    let leader = win(client, "v").await;
    let not_leader = "election: not leader";
    let stale = pb::LeaderKey {
        rev: leader.rev - 1,
        ..leader.clone()
    };
    let result = proclaim(client, Some(stale.clone()), "w").await;
    assert_fails(result, Code::Unknown, not_leader);
    resign(client, Some(stale)).await.expect("without effect");
    until_queue_is(client, "post", &[leader.lease]).await;
    resign(client, Some(leader.clone())).await.unwrap();
    for rev in [leader.rev, 0, -1] {
        let deposed = pb::LeaderKey {
            rev,
            ..leader.clone()
        };
        let result = proclaim(client, Some(deposed), "w").await;
        assert_fails(result, Code::Unknown, not_leader);
    }
    until_queue_len(client, "post", 0).await;
}

#[tokio::test]
async fn observe_reports_exactly_the_leaders_and_their_values() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let mut stream = observe(client, "post").await;
    let first = win(client, "a").await;
    assert_eq!(next(&mut stream).await, (first.lease, "a".into()));

    let lease = grant(client, 600).await;
    let second = campaign(client, "post", lease, "b");
    until_queue_len(client, "post", 2).await;
    // Neither a waiting candidate's new value nor a foreign key under the prefix is observed.
    let put = requests::leased_put(format!("post/{lease:x}"), "c", lease);
    client.kv().put(put).await.unwrap();
    client.put("post/zzz", "d").await.unwrap();
    proclaim(client, Some(first.clone()), "a2").await.unwrap();
    assert_eq!(next(&mut stream).await, (first.lease, "a2".into()));

    resign(client, Some(first)).await.unwrap();
    let second = second.response().await.unwrap();
    let second = second.into_inner().leader.unwrap();
    assert_eq!(next(&mut stream).await, (second.lease, "c".into()));
    // The foreign key has no lease, and becomes the leader next.
    revoke(client, second.lease).await;
    assert_eq!(next(&mut stream).await, (0, "d".into()));
    client.put("post/zzz", "e").await.unwrap();
    assert_eq!(next(&mut stream).await, (0, "e".into()));

    let mut late = observe(client, "post").await;
    assert_eq!(next(&mut late).await, (0, "e".into()));
}

#[tokio::test]
async fn observe_skips_no_leader_in_a_rapid_succession() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let first = win(client, "first").await;
    let mut stream = observe(client, "post").await;
    assert_eq!(next(&mut stream).await.1, "first");
    for number in 1..100 {
        let key = format!("post/{number}");
        client.put(key, number.to_string()).await.unwrap();
    }
    // Delete concurrently, so that the observer lags behind the store.
    let deletions = (1..100).map(|number| async move {
        let request = requests::delete(format!("post/{number}"));
        let deleted = client.kv().delete_range(request).await.unwrap();
        (deleted.into_inner().header.unwrap().revision, number)
    });
    let resignation = async {
        let resigned = resign(client, Some(first.clone())).await.unwrap();
        resigned.into_inner().header.unwrap().revision
    };
    let (resigned_at, mut deleted) =
        tokio::join!(resignation, futures_util::future::join_all(deletions));
    win(client, "last").await;
    deleted.sort_unstable();
    let mut remaining: Vec<i32> = (1..100).collect();
    let mut expected = Vec::new();
    for revision in resigned_at..=deleted.last().unwrap().0.max(resigned_at) {
        let gone: Vec<i32> = deleted
            .iter()
            .filter(|(at, _)| *at <= revision)
            .map(|(_, number)| *number)
            .collect();
        remaining.retain(|number| !gone.contains(number));
        expected.extend(remaining.first().map(i32::to_string));
    }
    expected.push("last".into());
    expected.dedup();
    for value in expected {
        assert_eq!(next(&mut stream).await.1, value);
    }
}
