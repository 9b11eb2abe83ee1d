//! Requests, responses and watchers that do not fit into a member's memory limit.

use baton_proto::MEMORY_BUSY;
use baton_proto::etcdserverpb as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{FollowRequest, ListGroupRequest, TakeJobsRequest};
use baton_recipes_core::{discovery, txn};
use baton_test_cluster::client::Client;
use baton_test_cluster::process::{Cluster, Member};
use baton_test_cluster::watcher::{Stream, create_request};
use futures_util::future::{join_all, select_ok};
use futures_util::{SinkExt, StreamExt};
use http::uri::PathAndQuery;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_tungstenite::client_async;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::baton;
use crate::support::auth::AuthServer;
use crate::support::http::{base64, post, until_metric};
use crate::support::requests::{get, leased_put, range};
use crate::support::{
    TIMEOUT, acquire, assert_fails, grant, next_response, renew, start_cluster, unlock, until,
};

/// Leaves room for a response of 16 MiB over gRPC, or of 6 MiB over HTTP.
const LITTLE_MEMORY: &str = "--memory-limit-bytes=67108864";
const TOO_LARGE: &str = "baton: the response would not fit into this member's memory: read in \
    pages, omit `prev_kv`, or raise --memory-limit-bytes";
/// The length of a value whose upload may be refused.
const LARGE: usize = 100_000;
/// Number of values that a watcher replays, which exceed its flow control window.
const REPLAYED: usize = 6;

/// Starts a member with `count` values of 1 MiB, which [`all`] reads.
async fn start_with_values(count: usize) -> Cluster {
    let cluster = start_cluster(&baton().flag(LITTLE_MEMORY), 1).await;
    let client = cluster.members[0].client();
    for number in 0..count {
        let value = vec![7; 1 << 20];
        client.put(format!("k/{number}"), value).await.unwrap();
    }
    cluster
}

fn all() -> pb::RangeRequest {
    range("k/", "k0")
}

fn put_and_read() -> pb::TxnRequest {
    let put = txn::put(&"written".into(), "".into(), 0);
    txn::when(Vec::new(), vec![put, txn::range(get("k/0"))])
}

#[track_caller]
fn assert_too_large<T>(response: Result<Response<T>, Status>) {
    assert_fails(response, Code::ResourceExhausted, TOO_LARGE);
}

async fn call(member: &Member, path: &str, body: &Value) -> Value {
    let page = post(member, path, "", &body.to_string()).await;
    serde_json::from_str(&page.body).unwrap()
}

fn large_put() -> Value {
    json!({"key": base64("k/large"), "value": "A".repeat(LARGE)})
}

/// Announces uploads without a login until the member refuses them, and never sends their bodies.
async fn stall_uploads(member: &Member) -> Vec<TcpStream> {
    let mut uploads = Vec::new();
    for length in [1_000_000, 70_000] {
        let head = format!(
            "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n\
             Content-Length: {length}\r\n\r\n"
        );
        loop {
            let mut upload = TcpStream::connect(member.address()).await.unwrap();
            upload.write_all(head.as_bytes()).await.unwrap();
            let mut status = [0; 12];
            upload.read_exact(&mut status).await.unwrap();
            if &status == b"HTTP/1.1 429" {
                break;
            }
            assert_eq!(&status, b"HTTP/1.1 100");
            uploads.push(upload);
            assert!(uploads.len() < 64, "no upload was refused");
        }
    }
    uploads
}

async fn watch_all(client: &Client, start_revision: i64) -> Stream {
    let create = create_request(pb::WatchCreateRequest {
        key: all().key,
        range_end: all().range_end,
        start_revision,
        ..pb::WatchCreateRequest::default()
    });
    Stream::open(client, create).await.unwrap()
}

/// Opens more replaying watchers than the share of streams has batches, and reads none of them.
async fn stall_watchers(member: &Member) -> Vec<(Client, Stream)> {
    let mut watchers = Vec::new();
    for _ in 0..24 {
        let client = member.client();
        let stream = watch_all(&client, 1).await;
        watchers.push((client, stream));
    }
    watchers
}

async fn until_aborted(member: &Member) {
    until_metric(member, "baton_responses_aborted_total", |count| count > 0.0).await;
}

/// Reads a replay to its end, and resumes an aborted stream as etcd's client does.
async fn assert_replays((client, mut stream): (Client, Stream)) {
    let (mut keys, mut revision) = (Vec::new(), 0);
    while keys.len() < REPLAYED {
        match timeout(TIMEOUT, stream.responses.message()).await.unwrap() {
            Ok(response) => {
                for event in response.unwrap().events {
                    let kv = event.kv.unwrap();
                    revision = kv.mod_revision;
                    keys.push(kv.key);
                }
            }
            Err(status) => {
                assert_eq!(status.code(), Code::Internal, "{status:?}");
                stream = watch_all(&client, revision + 1).await;
            }
        }
    }
    let expected: Vec<_> = (0..REPLAYED).map(|number| format!("k/{number}")).collect();
    assert_eq!(keys, expected);
}

/// Repeats a unary call that returns 1 MiB until it is refused for lack of memory. Returns the
/// connection and its unread responses.
async fn stall_responses<T: prost::Message + Clone + 'static>(
    member: &Member,
    path: &'static str,
    request: T,
) -> (Grpc<Channel>, Vec<Response<Streaming<()>>>) {
    let endpoint = Endpoint::from_shared(format!("http://{}", member.address())).unwrap();
    let channel = endpoint
        .initial_stream_window_size(1_u32 << 16)
        .connect_lazy();
    let (mut grpc, mut unread) = (Grpc::new(channel), Vec::new());
    loop {
        grpc.ready().await.unwrap();
        let (request, path) = (
            Request::new(request.clone()),
            PathAndQuery::from_static(path),
        );
        let codec = ProstCodec::<T, ()>::default();
        match grpc.server_streaming(request, path, codec).await {
            Ok(response) => unread.push(response),
            Err(refusal) => {
                assert_eq!(refusal.message(), MEMORY_BUSY);
                return (grpc, unread);
            }
        }
        assert!(unread.len() < 20, "no call was refused");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_range_that_cannot_fit_is_refused_and_a_page_of_it_is_not() {
    let cluster = start_with_values(20).await;
    let kv = cluster.members[0].client().kv();
    let mut kv = kv.max_decoding_message_size(usize::MAX);
    assert_too_large(kv.range(all()).await);
    let page = kv.range(pb::RangeRequest { limit: 10, ..all() }).await;
    assert_eq!(page.unwrap().get_ref().kvs.len(), 10);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_range_over_http_needs_room_for_its_json() {
    let cluster = start_with_values(8).await;
    let request = json!({"key": base64("k/"), "range_end": base64("k0")});
    let refusal = call(&cluster.members[0], "/v3/kv/range", &request).await;
    // No SDK retries this reason.
    assert_eq!(refusal["reason"], "QUOTA_EXCEEDED");
    assert_eq!(refusal["message"], TOO_LARGE);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_reads_of_a_transaction_count_together() {
    let cluster = start_with_values(1).await;
    let mut kv = cluster.members[0].client().kv();
    for read in [all(), get("k/0")] {
        let reads = txn::when(Vec::new(), vec![txn::range(read); 128]);
        assert_too_large(kv.txn(reads).await);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_transaction_whose_reads_cannot_fit_writes_nothing() {
    let cluster = start_with_values(1).await;
    let client = cluster.members[0].client();
    let revision = client.revision().await.unwrap();
    let mut ops = vec![txn::range(get("k/0")); 100];
    ops.push(txn::put(&"written".into(), "".into(), 0));
    assert_too_large(client.kv().txn(txn::when(Vec::new(), ops)).await);
    assert_eq!(client.revision().await.unwrap(), revision);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_write_that_reads_deleted_values_at_a_past_revision_is_refused() {
    let cluster = start_with_values(20).await;
    let client = cluster.members[0].client();
    let revision = client.revision().await.unwrap();
    let delete = pb::DeleteRangeRequest {
        key: all().key,
        range_end: all().range_end,
        prev_kv: false,
    };
    client.kv().delete_range(delete).await.unwrap();
    let past = txn::range(pb::RangeRequest { revision, ..all() });
    let ops = vec![past, txn::put(&"written".into(), "".into(), 0)];
    assert_too_large(client.kv().txn(txn::when(Vec::new(), ops)).await);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_transaction_that_reads_its_own_value_too_often_is_refused() {
    let cluster = start_with_values(0).await;
    let mut ops = vec![txn::put(&"new".into(), vec![7; 1 << 20].into(), 0)];
    ops.extend(vec![txn::range(get("new")); 100]);
    let mut kv = cluster.members[0].client().kv();
    assert_too_large(kv.txn(txn::when(Vec::new(), ops)).await);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_keys_of_a_lease_that_cannot_fit_are_refused() {
    let cluster = start_with_values(0).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    let lease = grant(&client, 600).await;
    for number in 0..7 {
        let key = format!("{number}{}", "k".repeat(1 << 20));
        let put = txn::put(&key.into(), "".into(), lease);
        let written = client.kv().txn(txn::when(Vec::new(), vec![put])).await;
        written.unwrap();
    }
    let request = json!({"ID": lease.to_string(), "keys": true});
    let refusal = call(member, "/v3/lease/timetolive", &request).await;
    assert_eq!(refusal["message"], TOO_LARGE);
}

#[tokio::test]
#[ignore = "slow"]
async fn watchers_that_take_turns_for_memory_get_every_event() {
    let cluster = start_with_values(REPLAYED).await;
    let watchers = stall_watchers(&cluster.members[0]).await;
    join_all(watchers.into_iter().map(assert_replays)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn watchers_that_never_read_lose_their_memory_to_another() {
    let cluster = start_with_values(REPLAYED).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    let _watchers = stall_watchers(member).await;
    until_aborted(member).await;
    let stream = watch_all(&client, 1).await;
    assert_replays((client, stream)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn stalled_watchers_leave_room_for_a_moderate_message() {
    let cluster = start_with_values(REPLAYED).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    client.put("c/k", vec![b'a'; LARGE]).await.unwrap();
    let _watchers = stall_watchers(member).await;
    let request = FollowRequest {
        prefix: "c/".into(),
    };
    let mut baton = BatonClient::new(client.channel());
    let mut stream = baton.follow(request).await.unwrap().into_inner();
    assert!(stream.message().await.unwrap().is_some());
}

#[tokio::test]
#[ignore = "slow"]
async fn an_aborted_watcher_resumes_without_losing_events() {
    let cluster = start_with_values(REPLAYED).await;
    let watchers = stall_watchers(&cluster.members[0]).await;
    until_aborted(&cluster.members[0]).await;
    join_all(watchers.into_iter().map(assert_replays)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_without_room_for_its_snapshot_is_refused() {
    let cluster = start_with_values(0).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    let mut followers = Vec::new();
    for _ in 0..24 {
        let mut baton = BatonClient::new(member.client().channel());
        let request = FollowRequest {
            prefix: "c/".into(),
        };
        let stream = baton.follow(request).await.unwrap().into_inner();
        followers.push((baton, stream));
    }
    for _ in 0..6 {
        client.put("c/k", vec![b'a'; 900_000]).await.unwrap();
    }
    until_metric(member, "baton_payloads_refused_total", |count| count > 0.0).await;
    let refusals = followers.iter_mut().map(|(_, stream)| {
        Box::pin(async move {
            loop {
                match stream.message().await {
                    Ok(Some(_)) => {}
                    Err(status) if status.message() == MEMORY_BUSY => return Ok(()),
                    end => return Err(end),
                }
            }
        })
    });
    assert!(timeout(TIMEOUT, select_ok(refusals)).await.unwrap().is_ok());
}

#[tokio::test]
#[ignore = "slow"]
async fn large_claims_without_room_are_refused_and_small_ones_are_not() {
    let cluster = start_with_values(0).await;
    let member = &cluster.members[0];
    let large = json!({"queue": "large", "text": "a".repeat(1 << 20)});
    for _ in 0..20 {
        call(member, "/v1/queue/push", &large).await;
    }
    call(
        member,
        "/v1/queue/push",
        &json!({"queue": "small", "text": "a"}),
    )
    .await;
    let take = TakeJobsRequest {
        queue: "large".into(),
        ..TakeJobsRequest::default()
    };
    let _unread = stall_responses(member, "/baton.v1.Baton/TakeJobs", take).await;
    let taken = call(member, "/v1/queue/take", &json!({"queue": "small"})).await;
    assert!(taken["jobs"][0].is_object(), "{taken}");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_acknowledgement_without_room_for_the_next_job_succeeds_alone() {
    let cluster = start_with_values(1).await;
    let member = &cluster.members[0];
    for text in ["a".to_owned(), "a".repeat(1 << 20)] {
        call(
            member,
            "/v1/queue/push",
            &json!({"queue": "q", "text": text}),
        )
        .await;
    }
    let job = call(member, "/v1/queue/take", &json!({"queue": "q"})).await["jobs"][0].take();
    let _unread = stall_responses(member, "/etcdserverpb.KV/Txn", put_and_read()).await;
    let done = json!({"id": job["id"], "fencing_token": job["fencing_token"]});
    let request = json!({"queue": "q", "acknowledge": [done]});
    let next = call(member, "/v1/queue/next", &request).await;
    assert!(next["revision"].is_string(), "{next}");
    assert!(next["jobs"][0].is_null(), "a job was claimed");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_put_is_refused_without_room_for_the_previous_value() {
    let cluster = start_with_values(0).await;
    let member = &cluster.members[0];
    member.client().put("k", vec![7; 1 << 20]).await.unwrap();
    let put = pb::PutRequest {
        key: "k".into(),
        ignore_value: true,
        prev_kv: true,
        ..pb::PutRequest::default()
    };
    stall_responses(member, "/etcdserverpb.KV/Put", put).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn watchers_of_a_large_group_are_refused_before_sessions() {
    let cluster = start_cluster(&baton().flag("--memory-limit-bytes=134217728"), 1).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    for number in 0..2 {
        let key = discovery::key("g", &number.to_string());
        client.put(key, vec![b'a'; 1 << 20]).await.unwrap();
    }
    let mut baton = BatonClient::new(client.channel());
    let mut watchers = Vec::new();
    let refusal = loop {
        let request = ListGroupRequest { group: "g".into() };
        let mut stream = baton
            .watch_group_changes(request)
            .await
            .unwrap()
            .into_inner();
        match stream.message().await {
            Ok(_) => watchers.push(stream),
            Err(refusal) => break refusal,
        }
        assert!(watchers.len() < 64, "no watcher was refused");
    };
    assert_eq!(refusal.code(), Code::Unavailable, "{refusal:?}");
    let opened = call(member, "/v1/session/open", &json!({})).await;
    assert!(opened["session"].is_string(), "{opened}");
}

#[tokio::test]
#[ignore = "slow"]
async fn writes_that_read_a_large_value_are_refused_without_room_and_locks_are_not() {
    let cluster = start_with_values(1).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    let _unread = stall_responses(member, "/etcdserverpb.KV/Txn", put_and_read()).await;
    let lease = grant(&client, 600).await;
    let lock = acquire(&client, "lock", lease).await;
    unlock(&client, &lock.get_ref().key).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn unread_responses_lose_their_memory_after_a_refusal() {
    let cluster = start_with_values(1).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    let _unread = stall_responses(member, "/etcdserverpb.KV/Txn", put_and_read()).await;
    let is_served = async || client.kv().txn(put_and_read()).await.is_ok();
    until("room for a response", is_served).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_deletion_whose_pairs_cannot_fit_deletes_nothing() {
    let cluster = start_with_values(20).await;
    let mut kv = cluster.members[0].client().kv();
    let delete = |prev_kv| pb::DeleteRangeRequest {
        key: all().key,
        range_end: all().range_end,
        prev_kv,
    };
    assert_too_large(kv.delete_range(delete(true)).await);
    let deleted = kv.delete_range(delete(false)).await.unwrap();
    assert_eq!(deleted.get_ref().deleted, 20);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_listing_that_cannot_fit_is_refused() {
    let cluster = start_with_values(0).await;
    let member = &cluster.members[0];
    let (queue, text) = (json!({"queue": "q"}), "a".repeat(1 << 20));
    for _ in 0..8 {
        call(
            member,
            "/v1/queue/push",
            &json!({"queue": "q", "text": text}),
        )
        .await;
        let job = call(member, "/v1/queue/take", &queue).await["jobs"][0].take();
        let (id, token) = (&job["id"], &job["fencing_token"]);
        let failure = json!({"queue": "q", "id": id, "fencing_token": token, "attempts": 1});
        assert_eq!(call(member, "/v1/queue/fail", &failure).await["dead"], true);
    }
    let listing = call(member, "/v1/queue/dead", &queue).await;
    assert_eq!(listing["reason"], "QUOTA_EXCEEDED");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_upload_without_room_is_refused_over_every_protocol() {
    let cluster = start_with_values(0).await;
    let member = &cluster.members[0];
    let _uploads = stall_uploads(member).await;
    let put = leased_put("k/large", vec![7; LARGE], 0);
    let refused = member.client().kv().put(put).await;
    assert_fails(refused, Code::ResourceExhausted, MEMORY_BUSY);

    let refusal = call(member, "/v3/kv/put", &large_put()).await;
    // The SDKs back off, and stay with this member.
    assert_eq!(refusal["reason"], "OVERLOADED");
    assert_eq!(refusal["message"], MEMORY_BUSY);

    let stream = TcpStream::connect(member.address()).await.unwrap();
    let url = format!("ws://{}/v3/kv/put", member.address());
    let (mut socket, _) = client_async(url, stream).await.unwrap();
    socket.send(large_put().to_string().into()).await.unwrap();
    let text = socket.next().await.unwrap().unwrap().into_text().unwrap();
    assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), refusal);
}

#[tokio::test]
#[ignore = "slow"]
async fn locks_work_while_uploads_fill_their_share() {
    let cluster = start_with_values(0).await;
    let _uploads = stall_uploads(&cluster.members[0]).await;
    let client = cluster.members[0].client();
    let lease = grant(&client, 600).await;
    let lock = acquire(&client, "lock", lease).await;
    renew(&client, lease).await;
    unlock(&client, &lock.get_ref().key).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn abandoned_uploads_free_their_memory() {
    let cluster = start_with_values(0).await;
    drop(stall_uploads(&cluster.members[0]).await);
    let client = cluster.members[0].client();
    let is_accepted = async || client.put("k", vec![7; 1 << 20]).await.is_ok();
    until("room for an upload", is_accepted).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn uploads_without_a_login_leave_room_for_users() {
    let server = AuthServer::start(&[LITTLE_MEMORY]).await;
    let member = &server.cluster.members[0];
    let _uploads = stall_uploads(member).await;
    let put = leased_put("k/large", vec![7; LARGE], 0);
    server.as_root("/etcdserverpb.KV/Put", put).await;
    for (token, status) in [(&*server.user, 200), ("forged.1", 429)] {
        let header = format!("Authorization: {token}\r\n");
        let page = post(member, "/v3/kv/put", &header, &large_put().to_string()).await;
        assert_eq!(page.status, status, "{page:?}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn leaked_watchers_are_refused_before_sessions_and_other_watchers() {
    let cluster = start_cluster(&baton().flag("--memory-limit-bytes=134217728"), 1).await;
    let (member, client) = (&cluster.members[0], cluster.members[0].client());
    let create = || {
        create_request(pb::WatchCreateRequest {
            key: vec![b'k'; 60_000].into(),
            ..pb::WatchCreateRequest::default()
        })
    };
    let mut leaking = Stream::open(&client, create()).await.unwrap();
    let refusal = loop {
        let response = next_response(&mut leaking).await;
        if response.canceled {
            break response.cancel_reason;
        }
        assert!(response.watch_id < 1000, "no watcher was refused");
        leaking.requests.send(create()).await.unwrap();
    };
    assert!(refusal.contains("cancel unused watchers"), "{refusal}");

    let mut other = Stream::open(&client, create()).await.unwrap();
    assert!(!next_response(&mut other).await.canceled);
    let opened = call(member, "/v1/session/open", &json!({})).await;
    assert!(opened["session"].is_string(), "{opened}");
}
