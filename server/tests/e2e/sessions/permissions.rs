//! Sessions of users with narrow roles.

use baton_proto::authpb::{Permission, permission};
use baton_proto::etcdserverpb as etcd;
use baton_proto::v1::ReleaseHoldRequest;
use baton_proto::v1::error::Reason;

use super::fixture::{
    LONG_TTL_MS, Session, inside, instance, lock, no_wait, permits, read_lock, reason,
};
use crate::support::auth::{AuthServer, authenticate};
use crate::support::requests::range;

/// Grants a role the key that `batonctl role grant-recipe` grants for sessions, and the keys under `prefixes`.
pub async fn grant_sessions(server: &AuthServer, role: &str, prefixes: &[&str]) {
    let directory = |prefix: &&str| (format!("{prefix}/"), format!("{prefix}0"));
    let own_sessions = ("baton.recipes/sessions".to_owned(), String::new());
    for (key, range_end) in prefixes.iter().map(directory).chain([own_sessions]) {
        let perm = Some(Permission {
            perm_type: permission::Type::Readwrite.into(),
            key: key.into(),
            range_end: range_end.into(),
        });
        let grant = etcd::AuthRoleGrantPermissionRequest {
            name: role.into(),
            perm,
        };
        server
            .as_root("/etcdserverpb.Auth/RoleGrantPermission", grant)
            .await;
    }
}

/// Opens a session of the user who may write the keys under `k/`.
async fn open(server: &AuthServer) -> Session {
    let session = Session::open_with(&server.client, Some(&server.user), LONG_TTL_MS);
    session.await.expect("a session")
}

#[tokio::test]
async fn a_narrow_role_can_use_every_kind_of_hold_on_its_own_names_only() {
    let server = AuthServer::start(&[]).await;
    grant_sessions(&server, "both", &["baton.recipes/semaphore/s"]).await;
    let session = open(&server).await;
    let mut watch = session.watch().await;
    session.holds(lock(1, "k/a")).await;
    session.waits(lock(2, "k/a")).await;
    session.holds(inside(1, read_lock(3, "k/b"))).await;
    session.holds(no_wait(permits(4, 1))).await;
    session.holds(instance(5)).await;
    assert_eq!(
        reason(session.acquire(inside(3, lock(6, "k/b"))).await),
        Reason::Deadlock
    );
    assert_eq!(
        reason(session.acquire(lock(7, "other")).await),
        Reason::PermissionDenied
    );
    session.renew().await.expect("a renewal");
    session.release(1).await;
    watch.granted(2).await;
    for id in 2..=7 {
        session.release(id).await;
    }
    session.close().await.expect("a close");
}

#[tokio::test]
async fn a_narrow_role_can_end_its_holds_out_of_order() {
    let server = AuthServer::start(&[]).await;
    grant_sessions(&server, "both", &[]).await;
    let session = open(&server).await;
    session.release(2).await;
    session.holds(no_wait(lock(1, "k/a"))).await;
    session.release(1).await;
    let delayed = session.acquire(lock(2, "k/a")).await;
    assert_eq!(reason(delayed), Reason::StaleHoldId);
}

#[tokio::test]
async fn the_error_for_a_missing_session_permission_explains_how_to_get_it() {
    let server = AuthServer::start(&[]).await;
    let opened = Session::open_with(&server.client, Some(&server.user), LONG_TTL_MS).await;
    let opened = opened.map(|session| session.id);
    assert!(
        opened
            .as_ref()
            .is_err_and(|it| it.message().contains("grant-recipe")),
        "{opened:?}"
    );
    assert_eq!(reason(opened), Reason::PermissionDenied);
}

#[tokio::test]
async fn another_team_cannot_use_a_session_that_holds_something() {
    let server = AuthServer::start(&[]).await;
    grant_sessions(&server, "both", &[]).await;
    grant_sessions(&server, "reader", &["theirs"]).await;
    let session = open(&server).await;
    session.holds(lock(1, "k/a")).await;
    let stranger = session.with_token(&authenticate(&server.client.channel(), "reader").await);
    let reasons = [
        reason(stranger.renew().await),
        reason(stranger.try_watch().await),
        reason(stranger.acquire(lock(1, "k/a")).await),
        reason(stranger.acquire(lock(2, "theirs/a")).await),
        reason(stranger.try_release(1).await),
        reason(stranger.try_release(9).await),
        reason(stranger.close().await),
    ];
    assert_eq!(reasons, [Reason::PermissionDenied; 7]);
    session.holds(lock(1, "k/a")).await;
    session.holds(lock(2, "k/b")).await;
}

#[tokio::test]
async fn a_revoked_permission_ends_the_stream_and_the_renewals_but_not_the_hold() {
    let server = AuthServer::start(&[]).await;
    grant_sessions(&server, "both", &[]).await;
    let session = open(&server).await;
    session.holds(lock(1, "k/a")).await;
    let watch = session.watch().await;
    server.revoke_role("both").await;
    assert_eq!(watch.failure().await, Reason::PermissionDenied);
    assert_eq!(reason(session.renew().await), Reason::PermissionDenied);
    // The client may rely on the hold until its deadline.
    assert_eq!(server.count(range("k/a/", "k/a0")).await, 1);
}

#[tokio::test]
async fn an_acquisition_ignores_the_listed_releases_of_another_team() {
    let server = AuthServer::start(&[]).await;
    grant_sessions(&server, "both", &[]).await;
    grant_sessions(&server, "reader", &["theirs"]).await;
    let session = open(&server).await;
    let token = authenticate(&server.client.channel(), "reader").await;
    let stranger = Session::open_with(&server.client, Some(&token), LONG_TTL_MS);
    let stranger = stranger.await.expect("a session");
    let mut request = no_wait(lock(1, "theirs/a"));
    request.releases.push(ReleaseHoldRequest {
        session: session.id,
        id: 0,
        ids: vec![1],
    });
    stranger.holds(request).await;
    session.holds(lock(1, "k/a")).await;
}
