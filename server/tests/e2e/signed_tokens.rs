//! JWT authentication tokens (`--auth-token=jwt,…`).

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::Member;
use pb::auth_client::AuthClient;
use tonic::Status;

use crate::baton;
use crate::support::auth::{add_user, authenticate, with_token};
use crate::support::{requests, start_cluster};

const KEY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/base/src/auth/testdata/rsa.pem"
);

async fn put(member: &Member, token: &str) -> Result<(), Status> {
    let request = requests::put("k");
    let put = member.client().kv().put(with_token(token, request)).await;
    put.map(|_| ())
}

#[tokio::test]
async fn a_jwt_is_valid_at_all_members_until_the_auth_revision_changes() {
    let program = baton()
        .flag("--bcrypt-cost=4")
        .flag(format!("--auth-token=jwt,sign-method=RS256,priv-key={KEY}"));
    let cluster = start_cluster(&program, 3).await;
    let [first, second, third] = &cluster.members[..] else {
        panic!("a cluster of three")
    };
    let mut auth = AuthClient::new(first.client().channel());
    add_user(&mut auth, "root", Some("root")).await;
    let enable = pb::AuthEnableRequest::default();
    auth.auth_enable(enable)
        .await
        .expect("enable authentication");

    let token = authenticate(&first.client().channel(), "root").await;
    for member in [first, second, third] {
        put(member, &token).await.expect("put");
    }

    let role = pb::AuthRoleAddRequest {
        name: "new".to_owned(),
    };
    auth.role_add(with_token(&token, role))
        .await
        .expect("a role");
    let refused = put(first, &token).await.expect_err("the token is old");
    let reason = "etcdserver: revision of auth store is old";
    assert_eq!(refused.message(), reason);
    let token = authenticate(&first.client().channel(), "root").await;
    put(third, &token).await.expect("put");

    let forged = format!("{token}x");
    let refused = put(first, &forged).await.expect_err("an invalid signature");
    assert_eq!(refused.message(), "etcdserver: invalid auth token");
}

#[tokio::test]
async fn a_jwt_of_another_cluster_with_the_same_key_and_users_is_rejected() {
    let program = baton()
        .flag("--bcrypt-cost=4")
        .flag(format!("--auth-token=jwt,sign-method=RS256,priv-key={KEY}"));
    let (old, new) = tokio::join!(start_cluster(&program, 1), start_cluster(&program, 1));
    for cluster in [&old, &new] {
        let mut auth = AuthClient::new(cluster.members[0].client().channel());
        add_user(&mut auth, "root", Some("root")).await;
        let enable = pb::AuthEnableRequest::default();
        auth.auth_enable(enable).await.unwrap();
    }
    let token = authenticate(&old.members[0].client().channel(), "root").await;
    let refused = put(&new.members[0], &token).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: invalid auth token");
}
