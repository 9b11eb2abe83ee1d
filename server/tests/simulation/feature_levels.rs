//! Features that need a cluster feature level, during a rolling upgrade.

use baton_proto::v1::acquire_request::What;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{AcquireRequest, OpenSessionRequest, ReleaseHoldRequest};
use batond_base::feature_level::{LEVEL, WITH_HOLD_TOMBSTONES, WITH_SESSIONS};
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

#[test]
fn a_release_retires_all_lower_ids_while_a_member_would_ignore_its_tombstone() {
    with_cluster(1, async |cluster| {
        publish_level(&cluster, 1, WITH_HOLD_TOMBSTONES - 1).await;
        let mut client = BatonClient::new(serve(&cluster, 1));
        let opened = client.open_session(OpenSessionRequest::default()).await;
        let session = opened.unwrap().into_inner().session;
        let release = ReleaseHoldRequest { session, id: 2 };
        client.release_hold(release).await.unwrap();
        let acquire = AcquireRequest {
            session,
            id: 1,
            what: Some(What::Lock("a".into())),
            ..AcquireRequest::default()
        };
        assert_eq!(
            client.acquire(acquire).await.unwrap_err().code(),
            Code::Aborted
        );
    });
}
