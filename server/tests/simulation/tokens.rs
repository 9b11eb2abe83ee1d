//! Auth tokens that a member does not know.

use baton_proto::authpb::UserAddOptions;
use baton_proto::etcdserverpb::auth_client::AuthClient;
use baton_proto::etcdserverpb::{self as pb, kv_client::KvClient};
use tokio::time::timeout;
use tonic::{Code, Request};

use crate::sim_cluster::{ELECTION, put_request, services, with_cluster};

#[test]
fn a_token_from_the_longer_log_of_a_lost_cluster_is_rejected_without_a_timeout() {
    with_cluster(1, |cluster| async move {
        cluster.publish_all().await;
        let mut auth = AuthClient::new(services(&cluster, 1));
        let root = || "root".to_owned();
        let user = pb::AuthUserAddRequest {
            name: root(),
            options: Some(UserAddOptions { no_password: true }),
            ..Default::default()
        };
        auth.user_add(user).await.unwrap();
        let grant = pb::AuthUserGrantRoleRequest {
            user: root(),
            role: root(),
        };
        auth.user_grant_role(grant).await.unwrap();
        auth.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
        for (id, core) in cluster.cores() {
            core.read_barrier().await.unwrap();
            let mut request = Request::new(put_request("k"));
            request
                .metadata_mut()
                .insert("token", "old.1000000".parse().unwrap());
            let mut kv = KvClient::new(services(&cluster, id));
            let response = timeout(ELECTION, kv.put(request)).await.unwrap();
            assert_eq!(response.unwrap_err().code(), Code::Unauthenticated);
        }
    });
}
