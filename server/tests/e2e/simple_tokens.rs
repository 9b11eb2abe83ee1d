//! Simple authentication tokens, which the members store (`--auth-token=simple`).

use baton_proto::etcdserverpb as pb;
use baton_proto::v1;
use baton_test_cluster::watcher::create_request;

use crate::baton;
use crate::support::auth::{AuthServer, authenticate, call_rpc, enable_auth};
use crate::support::http::post;
use crate::support::{requests, start_cluster, until};

/// A client may authenticate at one member and fail over to another that has not applied the token yet.
#[tokio::test]
async fn a_new_token_is_immediately_valid_at_all_members() {
    let program = baton().flag("--bcrypt-cost=4");
    let cluster = start_cluster(&program, 3).await;
    let members = cluster.members.iter();
    let channels: Vec<_> = members.map(|member| member.client().channel()).collect();
    enable_auth(&channels[0]).await;
    for turn in 0..150 {
        let token = authenticate(&channels[turn % 3], "both").await;
        let range = || pb::RangeRequest {
            key: "k/a".into(),
            serializable: true,
            ..pb::RangeRequest::default()
        };
        for other in [turn + 1, turn + 2] {
            let channel = channels[other % 3].clone();
            let path = "/etcdserverpb.KV/Range";
            let result =
                call_rpc::<_, pb::RangeResponse>(channel, path, Some(token.clone()), range());
            result.await.expect("the token is known");
        }
    }
}

#[tokio::test]
async fn a_revoked_token_is_refused_at_all_members_and_the_users_other_token_is_not() {
    let cluster = start_cluster(&baton().flag("--bcrypt-cost=4"), 3).await;
    let first = cluster.members[0].client().channel();
    enable_auth(&first).await;
    let (token, other) = (
        authenticate(&first, "both").await,
        authenticate(&first, "both").await,
    );
    let request = v1::RevokeTokenRequest {
        token: token.clone(),
    };
    let revoke = call_rpc(
        first,
        "/baton.v1.Baton/RevokeToken",
        Some(token.clone()),
        request,
    );
    let response: v1::RevokeTokenResponse = revoke.await.expect("a response");
    assert!(response.revoked);
    for member in &cluster.members {
        let put = async |token: &str| {
            let (channel, token) = (member.client().channel(), Some(token.to_owned()));
            call_rpc::<_, ()>(channel, "/etcdserverpb.KV/Put", token, requests::put("k/a")).await
        };
        until("the token is refused", async || put(&token).await.is_err()).await;
        put(&other).await.expect("a write");
    }
}

/// An entry that was authenticated before an auth change is rejected when applied, and proposed again if the caller is
/// unchanged.
#[tokio::test]
async fn unrelated_auth_changes_do_not_fail_concurrent_writes() {
    let program = baton().flag("--bcrypt-cost=4");
    let cluster = start_cluster(&program, 3).await;
    let members = cluster.members.iter();
    let channels: Vec<_> = members.map(|member| member.client().channel()).collect();
    enable_auth(&channels[0]).await;
    let root = authenticate(&channels[0], "root").await;
    let changes = async {
        for turn in 0..100 {
            let add = pb::AuthRoleAddRequest {
                name: format!("role{turn}"),
            };
            let path = "/etcdserverpb.Auth/RoleAdd";
            let channel = channels[turn % 3].clone();
            let added =
                call_rpc::<_, pb::AuthRoleAddResponse>(channel, path, Some(root.clone()), add);
            added.await.expect("a role");
        }
    };
    let writes = channels.iter().map(|channel| async {
        let token = authenticate(channel, "both").await;
        loop {
            let put = requests::put("k/a");
            let path = "/etcdserverpb.KV/Put";
            let result =
                call_rpc::<_, pb::PutResponse>(channel.clone(), path, Some(token.clone()), put);
            result.await.expect("a write");
        }
    });
    tokio::select! {
        () = changes => {}
        never = futures_util::future::join_all(writes) => drop::<Vec<()>>(never),
    }
}

/// jetcd logs in again only at this response.
#[tokio::test]
async fn a_grpc_watch_with_an_invalid_token_is_canceled_in_a_response() {
    let server = AuthServer::start(&[]).await;
    server.change_password("both").await;
    let create = create_request(pb::WatchCreateRequest {
        key: "k/a".into(),
        ..Default::default()
    });
    let response = server.call(&server.user, "/etcdserverpb.Watch/Watch", create);
    let response: pb::WatchResponse = response.await.expect("the stream opens");
    assert!(response.created && response.canceled, "{response:?}");
    assert_eq!(
        response.cancel_reason,
        "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"
    );
}

/// The SDKs log in again at this status.
#[tokio::test]
async fn an_http_watch_with_an_invalid_token_fails_with_status_401() {
    let server = AuthServer::start(&[]).await;
    let (member, create) = (
        &server.cluster.members[0],
        r#"{"create_request":{"key":"aw=="}}"#,
    );
    let page = post(member, "/v3/watch", "Authorization: x\r\n", create).await;
    assert_eq!(page.status, 401, "{page:?}");
}
