//! Malformed and abusive requests get an error and do not affect other clients.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::Cluster;
use baton_test_cluster::watcher::{Stream, create_request};
use bytes::{Buf, Bytes};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use pb::request_op::Request as Op;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::Endpoint;
use tonic::{Code, Status};
use tower::ServiceExt;

use crate::support::{TIMEOUT, next_response, requests, start_single};

/// Asserts that the server is still running and accepts a put.
async fn still_serves(cluster: &mut Cluster) {
    assert!(
        cluster.members[0].is_running(),
        "the server ended:\n{}",
        cluster.members[0].log_tail()
    );
    cluster.members[0]
        .client()
        .put("after", "all that")
        .await
        .expect("the server still accepts puts");
}

/// Sends raw bytes, half-closes the connection, and reads until the server closes it or 10 s have passed.
async fn raw(cluster: &Cluster, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(cluster.members[0].address())
        .await
        .expect("a connection");
    // The server may close before it has read everything.
    let _ = stream.write_all(bytes).await;
    let _ = stream.shutdown().await;
    let mut response = Vec::new();
    let _ = tokio::time::timeout(Duration::from_secs(10), stream.read_to_end(&mut response)).await;
    response
}

/// Posts a raw body. Returns the HTTP status and the gRPC status, if any.
async fn post(
    cluster: &Cluster,
    path: &str,
    content_type: &str,
    body: Vec<u8>,
) -> (u16, Option<String>) {
    let endpoint = Endpoint::from_shared(cluster.members[0].url()).expect("a URL");
    let channel = endpoint.connect().await.expect("a connection");
    let request = http::Request::post(path)
        .header("content-type", content_type)
        .header("te", "trailers")
        .body(tonic::body::Body::new(Full::new(Bytes::from(body))))
        .expect("a request");
    let response = tokio::time::timeout(TIMEOUT, channel.oneshot(request)).await;
    let response = response.expect("timed out").expect("a response");
    let http_status = response.status().as_u16();
    let in_headers = response
        .headers()
        .get("grpc-status")
        .map(|value| value.to_str().expect("text").to_owned());
    let body = response.into_body().collect().await;
    let trailers = body.ok().and_then(|body| body.trailers().cloned());
    let in_trailers = trailers.and_then(|map| {
        map.get("grpc-status")
            .map(|v| v.to_str().expect("text").to_owned())
    });
    (http_status, in_headers.or(in_trailers))
}

/// Wraps a message in a gRPC frame.
fn frame(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a small message");
    let mut frame = vec![0];
    frame.extend(length.to_be_bytes());
    frame.extend(message);
    frame
}

const PUT: &str = "/etcdserverpb.KV/Put";

#[tokio::test]
async fn garbage_on_a_connection_does_not_affect_other_clients() {
    let mut cluster = start_single().await;
    for bytes in [
        &b""[..],
        b"\0",
        b"\xff\xfe\xfd\xfc\xfb\xfa",
        b"GET",
        b"GET / HTTP/9.9\r\n\r\n",
        b"GET /health HTTP/1.1\r\nHost: x\r\nContent-Length: -5\r\n\r\n",
        b"POST /health HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nZZZ\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x05\x01\x04\0\0\0\x01\xff\xff\xff\xff\xff",
    ] {
        raw(&cluster, bytes).await;
    }
    raw(&cluster, &vec![b'A'; 1 << 20]).await;
    let header_bomb = format!(
        "GET /health HTTP/1.1\r\nHost: x\r\nX: {}\r\n\r\n",
        "y".repeat(1 << 20)
    );
    raw(&cluster, header_bomb.as_bytes()).await;
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn invalid_protobuf_is_rejected() {
    let mut cluster = start_single().await;
    for message in [
        &b"\xff\xff\xff\xff"[..],
        b"\x0a\xff\xff\xff\xff\x0f",
        b"\x0a\x05ab",
        b"\x08\x01",
        b"\x07",
    ] {
        let (_, status) = post(&cluster, PUT, "application/grpc", frame(message)).await;
        assert!(
            status.as_deref().is_some_and(|status| status != "0"),
            "{message:?} got {status:?}"
        );
    }
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn a_truncated_or_invalid_grpc_frame_is_rejected() {
    let mut cluster = start_single().await;
    let cases: [&[u8]; 5] = [
        b"",
        b"\0\0",
        b"\0\0\0\0\x09abc",
        b"\0\xff\xff\xff\xff",
        b"\x01\0\0\0\x03abc",
    ];
    for body in cases {
        let (_, status) = post(&cluster, PUT, "application/grpc", body.to_vec()).await;
        assert!(
            status.as_deref().is_some_and(|status| status != "0"),
            "{body:?} got {status:?}"
        );
    }
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn another_content_type_or_an_unknown_method_is_rejected() {
    let mut cluster = start_single().await;
    let good = frame(b"\x0a\x01k\x12\x01v");
    let (http_status, status) = post(&cluster, PUT, "text/plain", good.clone()).await;
    assert!(http_status >= 400 || status.is_some_and(|status| status != "0"));
    let (_, status) = post(
        &cluster,
        "/etcdserverpb.KV/Nothing",
        "application/grpc",
        good.clone(),
    )
    .await;
    assert_eq!(status.as_deref(), Some("12"));
    let (_, status) = post(&cluster, "/no.such.Service/Put", "application/grpc", good).await;
    assert_eq!(status.as_deref(), Some("12"));
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn an_oversized_request_is_rejected_with_etcds_error() {
    let mut cluster = start_single().await;
    let client = cluster.members[0].client();
    let put = |length| pb::PutRequest {
        key: Bytes::from_static(b"k"),
        value: Bytes::from(vec![b'v'; length]),
        ..Default::default()
    };
    let large = client
        .kv()
        .put(put(1_600_000))
        .await
        .expect_err("above the limit for requests");
    assert_eq!(
        (large.code(), large.message()),
        (Code::InvalidArgument, "etcdserver: request is too large")
    );
    let larger = client
        .kv()
        .put(put(2_200_000))
        .await
        .expect_err("above the limit for messages");
    assert_eq!(larger.code(), Code::ResourceExhausted);
    let expected = "grpc: received message larger than max (2200008 vs. 2097152)";
    assert_eq!(larger.message(), expected);
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn extreme_integers_get_a_response() {
    let mut cluster = start_single().await;
    let client = cluster.members[0].client();
    client.put("k", "v").await.expect("put");
    let key = Bytes::from_static(b"k");
    let end = Bytes::from_static(b"\0");
    for extreme in [i64::MIN, -1, i64::MAX] {
        let range = pb::RangeRequest {
            key: key.clone(),
            range_end: end.clone(),
            limit: extreme,
            max_mod_revision: extreme,
            min_create_revision: extreme,
            ..Default::default()
        };
        client.kv().range(range).await.expect("a range");
        // These calls may succeed or fail, but must return.
        let range = pb::RangeRequest {
            key: key.clone(),
            revision: extreme,
            ..Default::default()
        };
        let _ = client.kv().range(range).await;
        let _ = client
            .kv()
            .compact(pb::CompactionRequest {
                revision: extreme,
                physical: true,
            })
            .await;
        let _ = client.hash_kv(extreme).await;
        let _ = client
            .lease()
            .lease_grant(pb::LeaseGrantRequest {
                ttl: extreme,
                id: extreme,
            })
            .await;
        let _ = client
            .lease()
            .lease_time_to_live(pb::LeaseTimeToLiveRequest {
                id: extreme,
                keys: true,
            })
            .await;
        let _ = client
            .lease()
            .lease_revoke(pb::LeaseRevokeRequest { id: extreme })
            .await;
        let put = requests::leased_put(key.clone(), "", extreme);
        assert_eq!(
            client
                .kv()
                .put(put)
                .await
                .expect_err("no such lease")
                .code(),
            Code::NotFound
        );
        let create = pb::WatchCreateRequest {
            key: key.clone(),
            start_revision: extreme,
            watch_id: extreme,
            ..Default::default()
        };
        let mut stream = Stream::open(&client, create_request(create))
            .await
            .expect("a stream");
        assert!(next_response(&mut stream).await.created);
    }
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn unknown_enum_values_get_a_response() {
    let mut cluster = start_single().await;
    let client = cluster.members[0].client();
    client.put("a", "1").await.expect("put");
    client.put("b", "2").await.expect("put");
    let everything = || pb::RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..Default::default()
    };
    let invalid = |status: Status| (status.code(), status.message().to_owned());
    for range in [
        pb::RangeRequest {
            sort_target: 77,
            ..everything()
        },
        pb::RangeRequest {
            sort_order: -1,
            ..everything()
        },
        pb::RangeRequest {
            sort_order: 1,
            sort_target: i32::MIN,
            ..everything()
        },
    ] {
        let refused = client.kv().range(range).await.expect_err("an unknown sort");
        assert_eq!(
            invalid(refused),
            (
                Code::InvalidArgument,
                "etcdserver: invalid sort option".to_owned()
            )
        );
    }
    let compare = pb::Compare {
        result: 99,
        target: 99,
        key: Bytes::from_static(b"a"),
        ..Default::default()
    };
    let txn = pb::TxnRequest {
        compare: vec![compare],
        ..Default::default()
    };
    let _ = client.kv().txn(txn).await;
    let _ = client
        .maintenance()
        .alarm(pb::AlarmRequest {
            action: 99,
            member_id: 1,
            alarm: 99,
        })
        .await;
    let create = pb::WatchCreateRequest {
        key: Bytes::from_static(b"a"),
        filters: vec![99, -1],
        ..Default::default()
    };
    let mut stream = Stream::open(&client, create_request(create))
        .await
        .expect("a stream");
    assert!(next_response(&mut stream).await.created);
    still_serves(&mut cluster).await;
}

/// Returns a put inside `depth` nested transactions.
fn nested(depth: usize) -> pb::TxnRequest {
    let put = requests::put("deep");
    let mut txn = pb::TxnRequest {
        success: vec![pb::RequestOp {
            request: Some(Op::RequestPut(put)),
        }],
        ..Default::default()
    };
    for _ in 0..depth {
        txn = pb::TxnRequest {
            success: vec![pb::RequestOp {
                request: Some(Op::RequestTxn(txn)),
            }],
            ..Default::default()
        };
    }
    txn
}

#[tokio::test]
async fn deeply_nested_transactions_get_a_response() {
    let mut cluster = start_single().await;
    let client = cluster.members[0].client();
    client
        .kv()
        .txn(nested(10))
        .await
        .expect("ten levels are accepted");
    for depth in [60, 126, 127, 128, 400] {
        let _ = client.kv().txn(nested(depth)).await;
        still_serves(&mut cluster).await;
    }
}

#[tokio::test]
async fn a_transaction_with_too_many_operations_is_rejected() {
    let mut cluster = start_single().await;
    let client = cluster.members[0].client();
    let put = |number: usize| {
        let key = Bytes::from(number.to_string());
        pb::RequestOp {
            request: Some(Op::RequestPut(requests::put(key))),
        }
    };
    let txn = pb::TxnRequest {
        success: (0..100_000).map(put).collect(),
        ..Default::default()
    };
    let refused = client.kv().txn(txn).await.expect_err("too many");
    assert_eq!(
        refused.message(),
        "etcdserver: too many operations in txn request"
    );
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn ten_thousand_watchers_on_one_stream_each_get_their_event() {
    const WATCHERS: usize = 10_000;
    let mut cluster = start_single().await;
    let client = cluster.members[0].client();
    let create = || pb::WatchCreateRequest {
        key: Bytes::from_static(b"watched"),
        ..Default::default()
    };
    let mut stream = Stream::open(&client, create_request(create()))
        .await
        .expect("a stream");
    let requests = stream.requests.clone();
    let request_task = tokio::spawn(async move {
        for _ in 1..WATCHERS {
            requests
                .send(create_request(create()))
                .await
                .expect("an open stream");
        }
    });
    for _ in 0..WATCHERS {
        assert!(next_response(&mut stream).await.created);
    }
    request_task.await.expect("all requests are sent");
    let put = requests::put("watched");
    client.kv().put(put).await.expect("put");
    let mut reached = BTreeSet::new();
    while reached.len() < WATCHERS {
        let response = next_response(&mut stream).await;
        assert_eq!(response.events.len(), 1);
        assert!(
            reached.insert(response.watch_id),
            "watcher {} got the event twice",
            response.watch_id
        );
    }
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn a_hundred_thousand_pipelined_keepalives_all_get_a_response() {
    const MESSAGES: usize = 100_000;
    let cluster = start_single().await;
    let endpoint = Endpoint::from_shared(cluster.members[0].url()).expect("a URL");
    let channel = endpoint.connect().await.expect("a connection");
    // One HTTP/2 frame per message, as the Go client sends them.
    let messages = (0..MESSAGES).map(|n| {
        let id = i64::try_from(n).expect("a small number") + 1;
        let message = pb::LeaseKeepAliveRequest {
            id,
            ..Default::default()
        }
        .encode_to_vec();
        Ok::<_, Infallible>(Frame::data(Bytes::from(frame(&message))))
    });
    let request = http::Request::post("/etcdserverpb.Lease/LeaseKeepAlive")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(tonic::body::Body::new(StreamBody::new(tokio_stream::iter(
            messages,
        ))))
        .expect("a request");
    let response = channel.oneshot(request).await.expect("a response");
    let responses = response.into_body().collect().await;
    let responses = responses.expect("the connection stays");
    let status = responses.trailers().and_then(|map| map.get("grpc-status"));
    assert_eq!(status.expect("a status"), "0");
    let mut bytes = responses.to_bytes();
    let mut responded = 0;
    while bytes.has_remaining() {
        assert_eq!(bytes.get_u8(), 0, "not compressed");
        let length = bytes.get_u32() as usize;
        bytes.advance(length);
        responded += 1;
    }
    assert_eq!(responded, MESSAGES);
}

#[tokio::test]
async fn invalid_requests_do_not_break_a_watch_stream() {
    use pb::watch_request::RequestUnion;
    let mut cluster = start_single().await;
    let client = cluster.members[0].client();
    let request = |union| pb::WatchRequest {
        request_union: union,
    };
    let create = pb::WatchCreateRequest {
        key: Bytes::from_static(b"k"),
        ..Default::default()
    };
    let mut stream = Stream::open(&client, create_request(create))
        .await
        .expect("a stream");
    assert!(next_response(&mut stream).await.created);
    let cancel = |watch_id| {
        Some(RequestUnion::CancelRequest(pb::WatchCancelRequest {
            watch_id,
        }))
    };
    for union in [
        None,
        cancel(7),
        cancel(-1),
        cancel(i64::MAX),
        cancel(i64::MIN),
    ] {
        stream
            .requests
            .send(request(union))
            .await
            .expect("an open stream");
    }
    client.put("k", "v").await.expect("put");
    assert_eq!(next_response(&mut stream).await.events.len(), 1);
    still_serves(&mut cluster).await;
}

#[tokio::test]
async fn silent_connections_do_not_block_other_clients() {
    let mut cluster = start_single().await;
    let mut silent = Vec::new();
    for _ in 0..500 {
        silent.push(
            TcpStream::connect(cluster.members[0].address())
                .await
                .expect("a connection"),
        );
    }
    still_serves(&mut cluster).await;
}
