//! Load shedding and the response budget.

use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};
use baton_recipes_core::txn;
use baton_test_cluster::process::Member;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rustix::process::Signal;
use tonic::transport::Channel;

use crate::baton;
use crate::support::http::until_metric;
use crate::support::{Call, requests, start_cluster, until_logged};

/// Leaves 4 MiB for responses, and as much for queued writes.
const LITTLE_MEMORY: &str = "--memory-limit-bytes=67108864";

/// Returns a client on a new connection.
fn kv(member: &Member) -> KvClient<Channel> {
    KvClient::new(member.client().channel()).max_decoding_message_size(usize::MAX)
}

fn large_put(number: usize) -> PutRequest {
    requests::leased_put(format!("big/{number}"), vec![7; 1 << 20], 0)
}

#[tokio::test]
#[ignore = "stress"]
async fn a_large_read_waits_for_an_unread_response_and_a_small_one_does_not() {
    const PAIRS: usize = 6;
    let cluster = start_cluster(&baton().flag(LITTLE_MEMORY), 1).await;
    let member = &cluster.members[0];
    let mut client = kv(member);
    for number in 0..PAIRS {
        client.put(large_put(number)).await.unwrap();
    }
    client.put(requests::put("small")).await.unwrap();
    let all = || requests::range("big/", "big0");
    // HTTP/2 flow control stops this stream after 2 MiB.
    let mut idle = kv(member);
    let unread = idle.range_stream(all()).await.unwrap();
    let mut lister = kv(member);
    let listing = Call::start(async move { lister.range(all()).await });
    let queued = "baton_requests_queued_total{priority=\"bulk\"}";
    until_metric(member, queued, |count| count >= 1.0).await;

    let small = client.range(requests::get("small")).await.unwrap();
    assert_eq!(small.get_ref().count, 1);
    drop(unread);
    assert_eq!(listing.response().await.unwrap().get_ref().kvs.len(), PAIRS);
}

#[tokio::test]
#[ignore = "stress"]
async fn a_large_deletion_waits_for_the_response_budget_only_if_it_returns_its_pairs() {
    const KEYS: usize = 4096;
    let program = baton().flag(LITTLE_MEMORY).flag("--max-txn-ops=4096");
    let cluster = start_cluster(&program, 1).await;
    let member = &cluster.members[0];
    let mut client = kv(member);
    for number in 0..6 {
        client.put(large_put(number)).await.unwrap();
    }
    for prefix in ["a", "b"] {
        let put = |number| txn::put(&format!("{prefix}/{number}").into(), "".into(), 0);
        let puts = TxnRequest {
            success: (0..KEYS).map(put).collect(),
            ..TxnRequest::default()
        };
        client.txn(puts).await.unwrap();
    }
    let delete = |prefix: &str, prev_kv| DeleteRangeRequest {
        key: format!("{prefix}/").into(),
        range_end: format!("{prefix}0").into(),
        prev_kv,
    };
    let mut idle = kv(member);
    let unread = idle.range_stream(requests::range("big/", "big0")).await;
    let unread = unread.unwrap();
    let silent = client.delete_range(delete("a", false)).await.unwrap();
    assert_eq!(silent.get_ref().deleted, KEYS as i64);
    let queued = "baton_requests_queued_total{priority=\"bulk\"}";
    until_metric(member, queued, |count| count < 1.0).await;

    let returning = delete("b", true);
    let deletion = Call::start(async move { client.delete_range(returning).await });
    let waiting = "baton_requests_waiting{priority=\"bulk\"}";
    until_metric(member, waiting, |count| count >= 1.0).await;
    drop(unread);
    let deleted = deletion.response().await.unwrap();
    assert_eq!(deleted.get_ref().prev_kvs.len(), KEYS);
}

#[tokio::test]
#[ignore = "stress"]
async fn bulk_writes_that_exceed_the_queue_are_shed_without_effect() {
    let cluster = start_cluster(&baton().flag(LITTLE_MEMORY), 2).await;
    let member = &cluster.members[0];
    // Without quorum, no write frees its share of the window.
    cluster.members[1].signal(Signal::STOP);
    let client = kv(member);
    let puts = (0..14).map(|number| {
        let mut client = client.clone();
        async move { (number, client.put(large_put(number)).await) }
    });
    let mut puts: FuturesUnordered<_> = puts.collect();
    let (number, outcome) = puts.next().await.unwrap();
    assert_eq!(
        outcome.unwrap_err().message(),
        "etcdserver: too many requests"
    );
    let shed = "baton_requests_shed_total{priority=\"bulk\"}";
    until_metric(member, shed, |count| count >= 1.0).await;
    until_logged(member, "is shedding requests").await;

    cluster.members[1].signal(Signal::CONT);
    puts.count().await;
    let stored = kv(member)
        .range(requests::get(format!("big/{number}")))
        .await;
    assert_eq!(stored.unwrap().get_ref().count, 0);
}

#[tokio::test]
#[ignore = "stress"]
async fn releases_that_exceed_the_queue_are_not_shed() {
    let cluster = start_cluster(&baton().flag(LITTLE_MEMORY), 2).await;
    cluster.members[1].signal(Signal::STOP);
    let client = kv(&cluster.members[0]);
    // The deletion of a single key is a release. These weigh as much as the puts of the previous test.
    let releases = (1..=14).map(|number| {
        let (mut client, release) = (client.clone(), requests::delete(vec![number; 1 << 20]));
        async move { client.delete_range(release).await }
    });
    let mut releases: FuturesUnordered<_> = releases.collect();
    // Without quorum all of them fail, and a shed one would be the first.
    let error = releases.next().await.unwrap().unwrap_err();
    assert_ne!(error.message(), "etcdserver: too many requests");
}
