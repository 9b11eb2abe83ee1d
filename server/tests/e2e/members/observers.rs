//! Observers: members that serve clients and never vote.

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::{Cluster, Program};
use serde_json::json;
use tokio::time::timeout;
use tonic::Request;
use tonic::metadata::MetadataValue;

use super::{promote, remove};
use crate::baton;
use crate::support::http::{http1, post};
use crate::support::{
    TIMEOUT, acquire, grant, id_of, lock, renew, start_cluster, start_member, unlock, until_logged,
    until_queue_is,
};

/// Starts `voters` voters, and adds an observer that is not started yet.
async fn with_added_observer(program: &Program, voters: usize) -> Cluster {
    let mut cluster = start_cluster(program, voters).await;
    let request = json!({"peerURLs": [cluster.another().peer_url()], "isObserver": true});
    let path = "/v3/cluster/member/add";
    let page = post(&cluster.members[0], path, "", &request.to_string()).await;
    assert_eq!(page.status, 200, "{page:?}");
    cluster
}

async fn with_observer(voters: usize) -> Cluster {
    let mut cluster = with_added_observer(&baton(), voters).await;
    start_member(&mut cluster, voters).await;
    cluster
}

#[tokio::test]
async fn a_holder_and_a_waiter_on_an_observer_survive_a_leader_kill() {
    let mut cluster = with_observer(3).await;
    let observer = cluster.members[3].client();
    let leases = [grant(&observer, 600).await, grant(&observer, 600).await];
    let held = acquire(&observer, "l", leases[0]).await.into_inner();
    let waiter = lock(&observer, "l", leases[1]);
    until_queue_is(&observer, "l", &leases).await;

    let leader = cluster.leader().await.expect("a leader");
    cluster.members[leader].kill();
    cluster.leader().await.expect("a new leader");
    renew(&observer, leases[0]).await;
    assert!(!waiter.is_finished());
    unlock(&observer, &held.key).await;
    waiter.response().await.expect("the lock");
}

#[tokio::test]
#[ignore = "slow"]
async fn an_observer_that_reaches_only_a_leader_without_quorum_ends_its_streams() {
    let mut cluster = with_observer(2).await;
    let leader = cluster.leader().await.expect("a leader");
    let mut request = Request::new(tokio_stream::pending::<pb::WatchRequest>());
    request
        .metadata_mut()
        .insert("hasleader", MetadataValue::from_static("true"));
    let watch = cluster.members[2].client().watch().watch(request).await;
    let mut watch = watch.expect("a stream").into_inner();

    cluster.members[1 - leader].kill();
    let ended = timeout(TIMEOUT, watch.message())
        .await
        .expect("the stream ends");
    assert_eq!(ended.unwrap_err().message(), "etcdserver: no leader");
}

#[tokio::test]
async fn an_observer_keeps_its_role_through_a_snapshot_an_update_and_a_restart() {
    let program = baton()
        .flag("--snapshot-count=10")
        .flag("--snapshot-catchup-entries=1");
    let mut cluster = with_added_observer(&program, 1).await;
    let voter = cluster.members[0].client();
    for _ in 0..200 {
        voter.put("k", "v").await.expect("a write");
    }
    start_member(&mut cluster, 1).await;
    until_logged(&cluster.members[0], "sent database snapshot").await;
    let id = id_of(&cluster.members[1].client()).await;
    let peer_ur_ls = vec![cluster.members[1].peer_url()];
    let update = pb::MemberUpdateRequest { id, peer_ur_ls };
    voter
        .cluster()
        .member_update(update)
        .await
        .expect("an update");

    for member in &mut cluster.members {
        member.kill();
        member.start().expect("start");
    }
    cluster.ready().await.expect("wait until ready");
    let observer = &cluster.members[1];
    assert_eq!(http1(observer, "GET", "/readyz").await.status, 200);
    let refused = promote(&observer.client(), id).await.unwrap_err();
    assert!(refused.message().contains("an observer cannot be promoted"));
}

#[tokio::test]
async fn a_removed_observer_exits() {
    let mut cluster = with_observer(1).await;
    let id = id_of(&cluster.members[1].client()).await;
    let removed = remove(&cluster.members[0].client(), id).await;
    removed.expect("remove the observer");
    let status = cluster.members[1].ended(TIMEOUT).await;
    assert!(status.expect("stop").success());
}
