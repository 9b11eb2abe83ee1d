//! Tests of the mutants in the gRPC services, through their clients.

use std::time::Duration;

use baton_mutants::Mutant;
use baton_proto::authpb::UserAddOptions;
use baton_proto::etcdserverpb as pb;
use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_proto::etcdserverpb::kv_client::KvClient;
use baton_proto::etcdserverpb::watch_client::WatchClient;
use baton_proto::etcdserverpb::watch_request::RequestUnion;
use baton_proto::v3electionpb::LeaderRequest;
use baton_proto::v3electionpb::election_client::ElectionClient;
use batond::api::grpc::AuthInterceptor;
use tonic::Streaming;

use crate::is_broken_by;
use crate::sim_cluster::{MEMBERS, services, with_cluster};

fn put(key: &str, value: Vec<u8>) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: value.into(),
        ..Default::default()
    }
}

#[test]
fn a_partitioned_member_serves_no_linearizable_read() {
    is_broken_by(Mutant::LocalReads, || {
        with_cluster(1, |cluster| async move {
            let cut_off = cluster.leader() % MEMBERS + 1;
            cluster.isolate(cut_off);
            let request = pb::RangeRequest {
                key: "k".into(),
                ..Default::default()
            };
            // The transaction with which a holder checks that it still holds its lock.
            let only_condition = pb::TxnRequest {
                compare: vec![pb::Compare {
                    key: "k".into(),
                    target: pb::compare::CompareTarget::Create.into(),
                    ..Default::default()
                }],
                ..Default::default()
            };
            let timeout = Duration::from_millis(500);
            let mut kv = KvClient::new(services(&cluster, cut_off));
            let read = tokio::time::timeout(timeout, kv.range(request)).await;
            let compared = tokio::time::timeout(timeout, kv.txn(only_condition)).await;
            !matches!(read, Ok(Ok(_))) && !matches!(compared, Ok(Ok(_)))
        })
    });
}

/// Opens a watch of all keys from revision 1, and then sends the request `then`.
async fn watch(
    routes: AuthInterceptor,
    then: Option<RequestUnion>,
) -> Streaming<pb::WatchResponse> {
    let create = pb::WatchCreateRequest {
        key: [0].to_vec().into(),
        range_end: [0].to_vec().into(),
        start_revision: 1,
        ..Default::default()
    };
    let requests = [Some(RequestUnion::CreateRequest(create)), then];
    let requests: Vec<_> = requests
        .into_iter()
        .flatten()
        .map(|request| pb::WatchRequest {
            request_union: Some(request),
        })
        .collect();
    let mut client = WatchClient::new(routes);
    let opened = client.watch(tokio_stream::iter(requests)).await;
    opened.expect("a watch").into_inner()
}

#[test]
fn the_events_of_one_revision_arrive_in_one_response() {
    is_broken_by(Mutant::SplitEvents, || {
        with_cluster(1, |cluster| async move {
            let routes = services(&cluster, cluster.leader());
            let puts = ["a", "b"].map(|key| pb::RequestOp {
                request: Some(pb::request_op::Request::RequestPut(put(key, vec![]))),
            });
            let both = pb::TxnRequest {
                success: puts.to_vec(),
                ..Default::default()
            };
            let mut kv = KvClient::new(routes.clone());
            kv.txn(both).await.expect("a transaction");
            let mut watch = watch(routes, None).await;
            loop {
                let response = watch
                    .message()
                    .await
                    .expect("a message")
                    .expect("a message");
                if !response.created {
                    return response.events.len() == 2;
                }
            }
        })
    });
}

#[test]
fn a_progress_notification_does_not_overtake_events() {
    is_broken_by(Mutant::ProgressAhead, || {
        with_cluster(1, |cluster| async move {
            let routes = services(&cluster, cluster.leader());
            let mut kv = KvClient::new(routes.clone());
            // Too much for one response.
            for number in 0..40 {
                let put = put(&format!("{number}"), vec![7; 100_000]);
                kv.put(put).await.expect("a put");
            }
            let progress = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});
            let mut watch = watch(routes, Some(progress)).await;
            let mut seen = 0;
            loop {
                let response = watch
                    .message()
                    .await
                    .expect("a message")
                    .expect("a message");
                seen += response.events.len();
                if !response.created && response.events.is_empty() {
                    return seen == 40;
                }
            }
        })
    });
}

#[test]
fn an_observer_sees_every_leader() {
    is_broken_by(Mutant::ObserveSkips, || {
        with_cluster(1, |cluster| async move {
            let routes = services(&cluster, cluster.leader());
            let mut kv = KvClient::new(routes.clone());
            kv.put(put("e/1", vec![1])).await.expect("a put");
            let request = LeaderRequest { name: "e".into() };
            let mut observed = ElectionClient::new(routes)
                .observe(request)
                .await
                .expect("an observer")
                .into_inner();
            let first = observed.message().await.expect("a leader");
            assert!(first.is_some());
            for next in [2, 3] {
                let key = format!("e/{next}");
                kv.put(put(&key, vec![next])).await.expect("a put");
                let before = pb::DeleteRangeRequest {
                    key: format!("e/{}", next - 1).into(),
                    ..Default::default()
                };
                kv.delete_range(before).await.expect("a delete");
            }
            let second = observed.message().await.expect("a leader");
            let second = second.and_then(|response| response.kv).expect("a leader");
            second.value[..] == [2]
        })
    });
}

#[test]
fn a_watch_is_cancelled_when_its_permission_is_revoked() {
    is_broken_by(Mutant::WatchOutlivesRight, || {
        with_cluster(1, |cluster| async move {
            cluster.publish_all().await;
            let routes = services(&cluster, cluster.leader());
            let mut auth = AuthClient::new(routes.clone());
            let (user, role) = ("root".to_owned(), "root".to_owned());
            let root = pb::AuthUserAddRequest {
                name: user.clone(),
                options: Some(UserAddOptions { no_password: true }),
                ..Default::default()
            };
            auth.user_add(root).await.expect("a user");
            let grant = pb::AuthUserGrantRoleRequest { user, role };
            auth.user_grant_role(grant).await.expect("its role");
            let mut watch = watch(routes.clone(), None).await;
            let created = watch.message().await.expect("a message");
            assert!(created.is_some_and(|response| response.created));
            // The watcher is anonymous, so it loses all permissions here.
            let enable = pb::AuthEnableRequest {};
            auth.auth_enable(enable)
                .await
                .expect("authentication is enabled");
            let timeout = Duration::from_secs(1);
            let ended = tokio::time::timeout(timeout, watch.message()).await;
            matches!(ended, Ok(Ok(Some(response))) if response.canceled)
        })
    });
}
