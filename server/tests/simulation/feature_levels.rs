//! Features that need a cluster feature level, during a rolling upgrade.

use baton_proto::v1::OpenSessionRequest;
use baton_proto::v1::baton_client::BatonClient;
use batond::base::feature_level::{LEVEL, WITH_SESSIONS};
use tonic::Code;

use crate::sim_cluster::{Cluster, MEMBERS, serve, with_cluster};

async fn publish_level(cluster: &Cluster, id: u64, level: u32) {
    let mut options = cluster.options(id, 1);
    options.version = format!("3.7.1+level.{level}");
    cluster.publish(&options).await;
}

#[test]
fn sessions_are_unsupported_until_the_last_member_is_upgraded() {
    with_cluster(1, async |cluster| {
        for id in 1..=MEMBERS {
            publish_level(&cluster, id, WITH_SESSIONS - 1).await;
        }
        for id in 1..=MEMBERS {
            publish_level(&cluster, id, LEVEL).await;
            let mut client = BatonClient::new(serve(&cluster, id));
            let opened = client.open_session(OpenSessionRequest::default()).await;
            let expected = (id < MEMBERS).then_some(Code::Unimplemented);
            assert_eq!(opened.err().map(|status| status.code()), expected);
        }
    });
}
