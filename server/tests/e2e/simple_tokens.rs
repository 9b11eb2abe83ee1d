//! Simple authentication tokens, which the members store (`--auth-token=simple`).

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::Cluster;

use crate::baton;
use crate::support::auth::{ask, guard, log_in};

/// Clients log in at one member and go on at another, which may hear of the token later than of the request.
#[tokio::test]
async fn a_new_token_is_good_for_all_members_at_once() {
    let program = baton().flag("--bcrypt-cost=4");
    let cluster = Cluster::start(&program, 3).await.expect("a cluster");
    let members = cluster.members.iter();
    let channels: Vec<_> = members.map(|member| member.client().channel()).collect();
    guard(&channels[0]).await;
    for turn in 0..150 {
        let token = log_in(&channels[turn % 3], "both").await;
        let range = || pb::RangeRequest {
            key: "k/a".into(),
            serializable: true,
            ..pb::RangeRequest::default()
        };
        for other in [turn + 1, turn + 2] {
            let channel = channels[other % 3].clone();
            let path = "/etcdserverpb.KV/Range";
            let asked = ask::<_, pb::RangeResponse>(channel, path, Some(token.clone()), range());
            asked.await.expect("the token is known");
        }
    }
}

/// An entry of a caller who was identified before users changed is refused, and proposed again if it is still the same.
#[tokio::test]
async fn whoever_writes_hears_nothing_of_changes_to_others() {
    let program = baton().flag("--bcrypt-cost=4");
    let cluster = Cluster::start(&program, 3).await.expect("a cluster");
    let members = cluster.members.iter();
    let channels: Vec<_> = members.map(|member| member.client().channel()).collect();
    guard(&channels[0]).await;
    let root = log_in(&channels[0], "root").await;
    let changes = async {
        for turn in 0..100 {
            let add = pb::AuthRoleAddRequest {
                name: format!("role{turn}"),
            };
            let path = "/etcdserverpb.Auth/RoleAdd";
            let channel = channels[turn % 3].clone();
            let added = ask::<_, pb::AuthRoleAddResponse>(channel, path, Some(root.clone()), add);
            added.await.expect("a role");
        }
    };
    let writes = channels.iter().map(|channel| async {
        let token = log_in(channel, "both").await;
        loop {
            let put = pb::PutRequest {
                key: "k/a".into(),
                ..pb::PutRequest::default()
            };
            let path = "/etcdserverpb.KV/Put";
            let asked = ask::<_, pb::PutResponse>(channel.clone(), path, Some(token.clone()), put);
            asked.await.expect("a write");
        }
    });
    tokio::select! {
        () = changes => {}
        never = futures_util::future::join_all(writes) => drop::<Vec<()>>(never),
    }
}
