//! Watch streams: compaction, progress notifications and fragmentation.

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::Event;
use baton_test_cluster::watcher::{Stream, create_request};
use bytes::Bytes;

use crate::support::{next_response, requests, start_single};

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// etcd lost this event until 3.5.17 (its issue 18089).
#[tokio::test]
async fn a_delete_at_the_compacted_revision_is_still_delivered() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    for value in ["1", "2", "3"] {
        client.put("k", value).await.expect("put");
    }
    let deleted = client.kv().delete_range(requests::delete("k")).await;
    let deleted = deleted.expect("delete").into_inner();
    let deleted_at = deleted.header.expect("a header").revision;
    client.put("k", "4").await.expect("put");
    let compact = pb::CompactionRequest {
        revision: deleted_at,
        physical: true,
    };
    client.kv().compact(compact).await.expect("compact");

    let mut stream = Stream::of_everything(&client, deleted_at)
        .await
        .expect("a stream");
    assert!(next_response(&mut stream).await.created);
    let mut seen = Vec::new();
    while seen.len() < 2 {
        let events = next_response(&mut stream).await.events;
        seen.extend(events.iter().map(|it| (it.r#type(), revision_of(it))));
    }
    use baton_proto::mvccpb::event::EventType;
    assert_eq!(
        seen,
        [
            (EventType::Delete, deleted_at),
            (EventType::Put, deleted_at + 1)
        ]
    );
}

#[tokio::test]
async fn a_progress_response_follows_the_events_that_it_covers() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    let mut last = 0;
    for number in 0..500 {
        last = client.put(format!("k{number}"), "v").await.expect("put");
    }
    let mut stream = Stream::of_everything(&client, 2).await.expect("a stream");
    let mut delivered = 0;
    let progress_request = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::ProgressRequest(
            pb::WatchProgressRequest {},
        )),
    };
    loop {
        // Keep requesting progress, because the server ignores the request while the watcher is behind.
        stream
            .requests
            .try_send(progress_request.clone())
            .expect("the stream takes requests");
        let response = next_response(&mut stream).await;
        if let Some(event) = response.events.last() {
            delivered = revision_of(event);
        } else if !response.created {
            let progress = response.header.expect("a header").revision;
            assert_eq!(response.watch_id, -1);
            assert!(
                progress <= delivered,
                "progress {progress} was promised after events up to {delivered}"
            );
            if progress == last {
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_response_too_large_for_clients_is_sent_in_fragments_if_requested() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    for number in 0..8 {
        client
            .put(format!("k{number}"), vec![b'v'; 900_000])
            .await
            .expect("put");
    }
    let create = pb::WatchCreateRequest {
        key: Bytes::from_static(b"k"),
        range_end: Bytes::from_static(b"l"),
        start_revision: 2,
        fragment: true,
        ..Default::default()
    };
    let mut stream = Stream::open(&client, create_request(create))
        .await
        .expect("a stream");
    assert!(next_response(&mut stream).await.created);
    let mut revisions = Vec::new();
    while revisions.len() < 8 {
        let response = next_response(&mut stream).await;
        let kvs = response.events.iter().filter_map(|event| event.kv.as_ref());
        let size: usize = kvs.clone().map(|kv| kv.value.len()).sum();
        assert!(size < 2_097_152, "a part of {size} bytes");
        revisions.extend(kvs.map(|kv| kv.mod_revision));
    }
    assert_eq!(revisions, (2..10).collect::<Vec<i64>>());
}

fn progress_request() -> pb::WatchRequest {
    let request = pb::watch_request::RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
    pb::WatchRequest {
        request_union: Some(request),
    }
}

#[tokio::test]
async fn a_lagging_client_that_keeps_requesting_progress_gets_a_response() {
    const LAG: usize = 30;
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    let put = async |count| {
        for _ in 0..count {
            client.put("a", "x".repeat(1_000_000)).await.expect("put");
        }
    };
    put(LAG).await;
    let mut stream = Stream::of_everything(&client, 2).await.expect("a stream");
    let mut received = 0;
    loop {
        let request = stream.requests.send(progress_request());
        request.await.expect("a request");
        let response = next_response(&mut stream).await;
        if response.watch_id == -1 {
            break;
        }
        received += response.events.len();
        assert!(received < 5 * LAG, "no response after {received} events");
        put(response.events.len()).await;
    }
}

#[tokio::test]
async fn progress_is_never_behind_an_event_of_another_watcher() {
    const REPLAYED: usize = 20;
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    let large = "x".repeat(1_000_000);
    for _ in 0..REPLAYED {
        client.put("a", large.clone()).await.expect("put");
    }
    let watch = |key: &'static str, start_revision| {
        create_request(pb::WatchCreateRequest {
            key: key.into(),
            start_revision,
            ..Default::default()
        })
    };
    let mut stream = Stream::of_everything(&client, 2).await.expect("a stream");
    for request in [watch("b", 0), progress_request()] {
        stream.requests.send(request).await.expect("a request");
    }
    while next_response(&mut stream).await.watch_id != 1 {}
    let mut delivered = 0;
    let revision = loop {
        // Keeps both watchers behind, and the second ahead of the first.
        client.put("a", large.clone()).await.expect("put");
        client.put("b", "v").await.expect("put");
        let response = next_response(&mut stream).await;
        match response.events.last() {
            Some(event) => delivered = delivered.max(revision_of(event)),
            None => break response.header.expect("a header").revision,
        }
    };
    assert!(revision >= delivered, "{revision} after {delivered}");
}
