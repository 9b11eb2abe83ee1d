//! etcd API behaviour that is too new for the differential test's etcd to check.

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::client::Client;
use baton_test_cluster::watcher::{Stream, create_request};
use batond_storage::volumes::Volumes;
use bytes::Bytes;
use pb::downgrade_request::DowngradeAction;
use pb::range_request::SortOrder;
use pb::request_op::Request as Op;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request};

use crate::baton;
use crate::support::requests::range;
use crate::support::{
    assert_fails, id_of, next_response, stable_leader, start_cluster, start_single, until,
};

async fn streamed(client: &Client, request: pb::RangeRequest) -> Vec<pb::RangeResponse> {
    let response = client.kv().range_stream(request).await;
    let mut stream = response.expect("a stream").into_inner();
    let mut parts = Vec::new();
    while let Some(part) = stream.message().await.expect("a working stream") {
        parts.push(part.range_response.expect("a response"));
    }
    parts
}

#[tokio::test]
async fn range_stream_returns_the_range_in_chunks_with_metadata_in_the_last() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    for number in 0..45 {
        client.put(format!("k{number:02}"), "v").await.expect("put");
    }
    for request in [
        range("k", "l"),
        pb::RangeRequest {
            limit: 30,
            revision: 40,
            ..range("k", "l")
        },
        pb::RangeRequest {
            count_only: true,
            ..range("k", "l")
        },
        range("nothing", ""),
    ] {
        let whole = client.kv().range(request.clone()).await;
        let whole = whole.expect("range").into_inner();
        let mut parts = streamed(&client, request.clone()).await;
        let last = parts.pop().expect("at least one part");
        assert!(!parts.is_empty() || whole.kvs.len() <= 10, "{request:?}");
        assert_eq!(
            (&last.header, last.more, last.count),
            (&whole.header, whole.more, whole.count)
        );
        for part in &parts {
            assert_eq!((&part.header, part.more, part.count), (&None, false, 0));
        }
        let kvs: Vec<_> = parts
            .into_iter()
            .chain([last])
            .flat_map(|part| part.kvs)
            .collect();
        assert_eq!(kvs, whole.kvs);
    }
}

#[tokio::test]
async fn range_stream_rejects_custom_orders_revision_filters_and_future_revisions() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    let cases = [
        (
            pb::RangeRequest {
                sort_order: SortOrder::Descend.into(),
                ..range("k", "l")
            },
            Code::Unimplemented,
            "RangeStream does not support custom sort orders",
        ),
        (
            pb::RangeRequest {
                min_mod_revision: 1,
                ..range("k", "l")
            },
            Code::Unimplemented,
            "RangeStream does not support revision filters",
        ),
        (
            pb::RangeRequest {
                revision: 99,
                ..range("k", "l")
            },
            Code::OutOfRange,
            "etcdserver: mvcc: required revision is a future revision",
        ),
    ];
    for (request, code, text) in cases {
        assert_fails(client.kv().range_stream(request).await, code, text);
    }
}

#[tokio::test]
async fn an_unknown_sort_order_is_rejected_in_a_transaction_too() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    let range = pb::RangeRequest {
        sort_order: 7,
        ..range("k", "l")
    };
    let txn = pb::TxnRequest {
        success: vec![pb::RequestOp {
            request: Some(Op::RequestRange(range)),
        }],
        ..pb::TxnRequest::default()
    };
    let result = client.kv().txn(txn).await;
    let message = "etcdserver: invalid sort option";
    assert_fails(result, Code::InvalidArgument, message);
}

#[tokio::test]
async fn a_downgrade_is_validated_as_by_etcd_and_never_enabled() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    let downgrade = async |action: DowngradeAction, version: &str| {
        let request = pb::DowngradeRequest {
            action: action as i32,
            version: version.to_owned(),
        };
        let response = client.maintenance().downgrade(request).await;
        response
            .map(|response| response.into_inner().version)
            .map_err(|status| status.message().to_owned())
    };
    use DowngradeAction::{Cancel, Enable, Validate};
    for version in ["3.6", "3.6.14"] {
        assert_eq!(downgrade(Validate, version).await, Ok("3.7".to_owned()));
    }
    for action in [Validate, Enable] {
        for (version, error) in [
            ("3.7", "etcdserver: invalid downgrade target version"),
            ("3.5.0", "etcdserver: invalid downgrade target version"),
            ("three", "etcdserver: wrong downgrade target version format"),
        ] {
            assert_eq!(downgrade(action, version).await, Err(error.to_owned()));
        }
    }
    let error = downgrade(Enable, "3.6").await.expect_err("not enabled");
    assert!(error.contains("restart the members one at a time"));
    assert_eq!(downgrade(Cancel, "").await, Ok("3.7".to_owned()));
}

#[tokio::test]
async fn status_member_list_and_defragment_responses_match_etcd() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    client.put("k", "v").await.expect("put");
    let status = client.status().await.expect("status");
    let header = status.header.expect("a header");
    assert_eq!(status.leader, header.member_id);
    assert_eq!(header.revision, 2);
    assert!(status.db_size > 0 && status.db_size_in_use <= status.db_size);
    let volumes = Volumes::of(&cluster.members[0].data_directory());
    let quota = volumes.quota_bytes().unwrap_or(u64::MAX).min(2 << 30);
    assert_eq!(status.db_size_quota, quota.cast_signed());
    assert_eq!(status.storage_version, "3.7.0");
    assert_eq!(status.errors, Vec::<String>::new());
    let request = pb::MemberListRequest { linearizable: true };
    let list = client.cluster().member_list(request).await;
    let list = list.expect("a list").into_inner();
    assert_eq!(list.header.expect("a header").revision, 0);
    assert_eq!(list.members.len(), 1);
    let request = pb::DefragmentRequest {};
    let defragmented = client.maintenance().defragment(request).await;
    assert_eq!(defragmented.expect("defragment").into_inner().header, None);
}

#[tokio::test]
async fn move_leader_must_be_sent_to_the_leader_and_name_a_voter() {
    let mut cluster = start_cluster(&stable_leader(), 3).await;
    let leader = cluster.leader().await.expect("a leader");
    let (at_leader, at_follower) = (
        cluster.members[leader].client(),
        cluster.members[(leader + 1) % 3].client(),
    );
    let follower = id_of(&at_follower).await;
    let to = |target_id| pb::MoveLeaderRequest { target_id };
    let result = at_follower.maintenance().move_leader(to(follower)).await;
    assert_fails(result, Code::FailedPrecondition, "etcdserver: not leader");
    let result = at_leader.maintenance().move_leader(to(1)).await;
    let message = "etcdserver: bad leader transferee";
    assert_fails(result, Code::FailedPrecondition, message);
    let moved = at_leader.maintenance().move_leader(to(follower)).await;
    assert_eq!(moved.expect("a move").into_inner().header, None);
    let leader = at_leader.status().await.expect("status").leader;
    assert_eq!(leader, follower);
}

#[tokio::test]
async fn a_watch_from_a_negative_revision_is_cancelled_on_creation() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    let create = create_request(pb::WatchCreateRequest {
        key: "k".into(),
        start_revision: -1,
        ..pb::WatchCreateRequest::default()
    });
    let mut stream = Stream::open(&client, create).await.expect("a stream");
    let response = next_response(&mut stream).await;
    assert!(response.created && response.canceled);
    assert_eq!(response.watch_id, -1);
    assert_eq!(
        response.cancel_reason,
        "etcdserver: mvcc: required revision has been compacted"
    );
}

#[tokio::test]
async fn only_watchers_that_request_it_get_periodic_progress_notifications() {
    let program = baton().flag("--watch-progress-notify-interval=100ms");
    let cluster = start_cluster(&program, 1).await;
    let client = cluster.members[0].client();
    let create = |progress_notify, watch_id| {
        create_request(pb::WatchCreateRequest {
            key: "quiet".into(),
            progress_notify,
            watch_id,
            ..pb::WatchCreateRequest::default()
        })
    };
    let mut stream = Stream::open(&client, create(false, 5))
        .await
        .expect("a stream");
    let wanted = stream.requests.try_send(create(true, 6));
    wanted.expect("the stream takes requests");
    for _ in 0..2 {
        assert!(next_response(&mut stream).await.created);
    }
    let revision = client.put("elsewhere", "v").await.expect("put");
    loop {
        let response = next_response(&mut stream).await;
        assert_eq!((response.watch_id, response.events.len()), (6, 0));
        if response.header.expect("a header").revision == revision {
            break;
        }
    }
}

#[tokio::test]
async fn a_request_that_requires_a_leader_fails_without_one() {
    let mut cluster = start_cluster(&baton(), 3).await;
    let client = cluster.members[0].client();
    let with_leader = || {
        let mut request = Request::new(pb::RangeRequest {
            key: Bytes::from_static(b"k"),
            serializable: true,
            ..pb::RangeRequest::default()
        });
        let value = MetadataValue::from_static("true");
        request.metadata_mut().insert("hasleader", value);
        request
    };
    client.kv().range(with_leader()).await.expect("a leader");
    cluster.members[1].kill();
    cluster.members[2].kill();
    let is_leaderless = async || client.status().await.is_ok_and(|status| status.leader == 0);
    until("the loss of the leader", is_leaderless).await;
    let result = client.kv().range(with_leader()).await;
    assert_fails(result, Code::Unavailable, "etcdserver: no leader");
    let errors = client.status().await.expect("status").errors;
    assert_eq!(errors, ["etcdserver: no leader"]);
}

#[tokio::test]
async fn a_client_api_version_that_is_not_utf8_is_rejected() {
    let cluster = start_single().await;
    let client = cluster.members[0].client();
    let mut request = Request::new(range("k", "l"));
    let version = MetadataValue::try_from(&b"3.\xff"[..]).expect("opaque bytes");
    request.metadata_mut().insert("client-api-version", version);
    let result = client.kv().range(request).await;
    let message = "etcdserver: invalid client api version";
    assert_fails(result, Code::InvalidArgument, message);
}

#[tokio::test]
async fn hash_kv_at_the_last_compactions_returns_the_hashes_from_before_them() {
    let cluster = crate::support::start_single().await;
    let client = cluster.members[0].client();
    for n in 0..20 {
        client.put(format!("{}", n % 3), "v").await.expect("a put");
    }
    let hash = async |revision| {
        let found = client.hash_kv(revision).await;
        found.map(|it| (it.hash, it.compact_revision, it.hash_revision))
    };
    let mut before = Vec::new();
    for revision in 5..16 {
        before.push((revision, hash(revision).await.expect("a hash")));
        client.compact(revision).await.expect("a compaction");
    }
    for (revision, expected) in before.drain(1..).rev() {
        assert_eq!(hash(revision).await.expect("a hash"), expected);
    }
    let forgotten = hash(5).await.expect_err("only ten hashes are kept");
    assert!(forgotten.message().ends_with("has been compacted"));
}
