//! The auth token of a live session keeps working without a login.

use baton_proto::etcdserverpb as etcd;
use baton_proto::v1 as pb;
use baton_proto::v1::error::Reason;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::fixture::reason;
use super::permissions::grant_sessions;
use crate::support::auth::{AuthServer, authenticate, session_holding, with_token};
use crate::support::{requests, until};

const JWT: &str = concat!(
    "--auth-token=jwt,sign-method=RS256,priv-key=",
    env!("CARGO_MANIFEST_DIR"),
    "/base/src/auth/testdata/rsa.pem"
);

/// Returns a server, and a session of the user `both` with a TTL of an hour.
async fn start(flags: &[&str]) -> (AuthServer, i64) {
    let mut server = AuthServer::start(flags).await;
    let channel = server.client.channel();
    for role in ["both", "writer"] {
        grant_sessions(&server, role, &[]).await;
        server.root = authenticate(&channel, "root").await;
    }
    server.user = authenticate(&channel, "both").await;
    let session = session_holding(&channel, Some(server.user.clone()), "k/a").await;
    (server, session)
}

async fn restart(server: &mut AuthServer) {
    let member = &mut server.cluster.members[0];
    // After a crash, replaying the WAL would restore all recent tokens.
    member.terminate().await.unwrap();
    member.start().unwrap();
    member.serves().await.unwrap();
    server.client = member.client();
}

/// Makes a change that expires every JWT.
async fn add_role(server: &AuthServer) {
    let role = etcd::AuthRoleAddRequest { name: "new".into() };
    server.as_root("/etcdserverpb.Auth/RoleAdd", role).await;
}

async fn renew(server: &AuthServer, token: &str, session: i64) -> Result<(), Status> {
    server
        .call(
            token,
            "/baton.v1.Baton/RenewSession",
            pb::RenewSessionRequest {
                session,
                ..Default::default()
            },
        )
        .await
}

async fn close(server: &AuthServer, token: &str, session: i64) -> Result<(), Status> {
    server
        .call(
            token,
            "/baton.v1.Baton/CloseSession",
            pb::CloseSessionRequest { session },
        )
        .await
}

async fn put(server: &AuthServer) -> Result<(), Status> {
    server
        .call(&server.user, "/etcdserverpb.KV/Put", requests::put("k/x"))
        .await
}

#[tokio::test]
async fn a_simple_token_renews_its_session_after_a_restart() {
    let (mut server, session) = start(&[]).await;
    restart(&mut server).await;
    renew(&server, &server.user, session).await.unwrap();
    assert!(
        put(&server).await.is_err(),
        "the token may have been idle for its TTL"
    );
}

#[tokio::test]
async fn a_simple_token_that_its_session_keeps_in_use_is_valid_until_the_session_ends() {
    let (mut server, session) = start(&["--auth-token-ttl=3600"]).await;
    restart(&mut server).await;
    put(&server).await.unwrap();
    close(&server, &server.user, session).await.unwrap();
    assert!(put(&server).await.is_err());
}

async fn revoke(server: &AuthServer) -> bool {
    let request = pb::RevokeTokenRequest {
        token: server.user.clone(),
    };
    let response = server.call(&server.user, "/baton.v1.Baton/RevokeToken", request);
    let response: pb::RevokeTokenResponse = response.await.unwrap();
    response.revoked
}

#[tokio::test]
async fn a_revoked_token_no_longer_renews_its_session() {
    let (server, session) = start(&[]).await;
    assert!(revoke(&server).await);
    assert!(renew(&server, &server.user, session).await.is_err());
}

#[tokio::test]
async fn a_revocation_covers_a_session_that_was_opened_with_another_index_in_the_token() {
    let (server, _) = start(&[]).await;
    let (letters, _) = server.user.split_once('.').unwrap();
    let altered = format!("{letters}.0");
    let session = session_holding(&server.client.channel(), Some(altered.clone()), "k/b").await;
    assert!(revoke(&server).await);
    assert_eq!(
        reason(renew(&server, &altered, session).await),
        Reason::Unauthenticated
    );
}

#[tokio::test]
async fn an_open_keepalive_stream_does_not_restore_a_revoked_token() {
    let (server, _) = start(&[]).await;
    let grant = async |id| {
        let grant = etcd::LeaseGrantRequest { id, ttl: 300 };
        server
            .as_root("/etcdserverpb.Lease/LeaseGrant", grant)
            .await;
    };
    grant(7).await;
    let (requests, receiver) = tokio::sync::mpsc::channel(1);
    let stream = with_token(&server.user, ReceiverStream::new(receiver));
    let responses = server.client.lease().lease_keep_alive(stream).await;
    let mut responses = responses.unwrap().into_inner();
    assert!(revoke(&server).await);
    let renewal = etcd::LeaseKeepAliveRequest {
        id: 7,
        ..Default::default()
    };
    requests.send(renewal).await.unwrap();
    responses.message().await.unwrap();
    // A binding would be committed before this write.
    grant(8).await;
    assert!(put(&server).await.is_err());
}

#[tokio::test]
async fn a_jwt_is_reported_as_not_revoked() {
    assert!(!revoke(&start(&[JWT]).await.0).await);
}

async fn keep_alive(server: &AuthServer, token: &str, id: i64) -> Result<(), Status> {
    let path = "/etcdserverpb.Lease/LeaseKeepAlive";
    server
        .call(
            token,
            path,
            etcd::LeaseKeepAliveRequest {
                id,
                ..Default::default()
            },
        )
        .await
}

async fn applied_index(server: &AuthServer) -> u64 {
    let status = server.call(&server.root, "/etcdserverpb.Maintenance/Status", ());
    let status: etcd::StatusResponse = status.await.unwrap();
    status.raft_applied_index
}

#[tokio::test]
async fn a_simple_token_renews_an_etcd_lease_after_a_restart_until_the_password_changes() {
    let (mut server, _) = start(&[]).await;
    let grant = etcd::LeaseGrantRequest { id: 7, ttl: 300 };
    server
        .as_root("/etcdserverpb.Lease/LeaseGrant", grant)
        .await;
    let token = authenticate(&server.client.channel(), "both").await;
    let before = applied_index(&server).await;
    keep_alive(&server, &token, 7).await.unwrap();
    until("the token is bound", async || {
        applied_index(&server).await > before
    })
    .await;
    restart(&mut server).await;
    keep_alive(&server, &token, 7).await.unwrap();
    server.root = authenticate(&server.client.channel(), "root").await;
    server.change_password("both").await;
    assert!(keep_alive(&server, &token, 7).await.is_err());
}

#[tokio::test]
async fn an_expired_jwt_renews_its_own_session_and_nothing_else() {
    let (server, session) = start(&[JWT]).await;
    add_role(&server).await;
    renew(&server, &server.user, session).await.unwrap();
    assert_eq!(
        put(&server).await.unwrap_err().message(),
        "etcdserver: revision of auth store is old"
    );
    let open = server.call::<_, ()>(
        &server.user,
        "/baton.v1.Baton/OpenSession",
        pb::OpenSessionRequest::default(),
    );
    assert_eq!(reason(open.await), Reason::Unauthenticated);
    let channel = server.client.channel();
    let other = session_holding(&channel, Some(authenticate(&channel, "both").await), "k/b").await;
    assert_eq!(
        reason(renew(&server, &server.user, other).await),
        Reason::Unauthenticated
    );
}

#[tokio::test]
async fn a_renewal_with_a_new_token_replaces_the_old_one() {
    let (mut server, session) = start(&[]).await;
    restart(&mut server).await;
    let new = authenticate(&server.client.channel(), "both").await;
    renew(&server, &new, session).await.unwrap();
    until("the old token is unbound", async || {
        renew(&server, &server.user, session).await.is_err()
    })
    .await;
    restart(&mut server).await;
    renew(&server, &new, session).await.unwrap();
}

#[tokio::test]
async fn a_password_change_revokes_the_token_of_a_session() {
    let (mut server, session) = start(&[]).await;
    server.change_password("both").await;
    assert_eq!(
        reason(renew(&server, &server.user, session).await),
        Reason::Unauthenticated
    );
    restart(&mut server).await;
    assert_eq!(
        reason(renew(&server, &server.user, session).await),
        Reason::Unauthenticated
    );
}

#[tokio::test]
async fn an_expired_token_does_not_renew_a_hold_whose_permission_was_revoked() {
    let (server, session) = start(&[JWT]).await;
    server.revoke_role("both").await;
    assert_eq!(
        reason(renew(&server, &server.user, session).await),
        Reason::PermissionDenied
    );
}

#[tokio::test]
async fn another_user_cannot_acquire_in_a_session() {
    let (server, session) = start(&[]).await;
    let other = authenticate(&server.client.channel(), "writer").await;
    let request = pb::AcquireRequest {
        session,
        id: 2,
        what: Some(pb::acquire_request::What::Lock("k/b".to_owned())),
        ..pb::AcquireRequest::default()
    };
    let acquire = async |token: &str| {
        server
            .call::<_, ()>(token, "/baton.v1.Baton/Acquire", request.clone())
            .await
    };
    assert_eq!(reason(acquire(&other).await), Reason::PermissionDenied);
    acquire(&server.user).await.unwrap();
}

#[tokio::test]
async fn another_user_cannot_wait_for_a_lock_with_a_sessions_lease() {
    let (server, session) = start(&[]).await;
    let other = authenticate(&server.client.channel(), "writer").await;
    let request = pb::HoldRequest {
        session,
        what: Some(pb::hold_request::What::Lock("k/b".to_owned())),
        ..pb::HoldRequest::default()
    };
    let held = server.call::<_, ()>(&other, "/baton.v1.Baton/Hold", request);
    assert_eq!(reason(held.await), Reason::PermissionDenied);
}

#[tokio::test]
async fn only_its_owner_and_root_can_renew_or_close_a_session() {
    let (server, session) = start(&[]).await;
    let other = authenticate(&server.client.channel(), "writer").await;
    assert_eq!(
        reason(renew(&server, &other, session).await),
        Reason::PermissionDenied
    );
    assert_eq!(
        reason(close(&server, &other, session).await),
        Reason::PermissionDenied
    );
    close(&server, &server.root, session).await.unwrap();
}
