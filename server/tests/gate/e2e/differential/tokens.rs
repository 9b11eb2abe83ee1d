//! Compares how each stream of etcd's API reports an expired token.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::v3electionpb::LeaderRequest;
use baton_test_cluster::process::Program;
use baton_test_cluster::programs::etcd;
use baton_test_cluster::watcher::create_request;
use batond_base::auth::{Jwt, JwtOptions};
use prost::Message;
use tonic::transport::Channel;

use super::intended::EXPIRED_TOKEN;
use super::subject;
use crate::support::auth::{call_rpc, enable_auth};
use crate::support::{requests, start_cluster};

/// Returns the code and text of the status with which a stream fails before its first response.
async fn status(
    channel: &Channel,
    token: &str,
    path: &'static str,
    request: impl Message + 'static,
) -> (&'static str, String) {
    let outcome = match call_rpc(channel.clone(), path, Some(token.to_owned()), request).await {
        Ok(()) => "Ok".to_owned(),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    };
    (path, outcome)
}

/// Opens every stream with an expired token of root, and returns the outcomes by path.
async fn outcomes(program: Program) -> [(&'static str, String); 5] {
    let directory = tempfile::tempdir().expect("a directory");
    let secret = directory.path().join("secret").display().to_string();
    std::fs::write(&secret, "secret").expect("a file");
    let flag = format!("--auth-token=jwt,sign-method=HS256,priv-key={secret}");
    let cluster = start_cluster(&program.flag(flag).flag("--bcrypt-cost=4"), 1).await;
    let channel = &cluster.members[0].client().channel();
    enable_auth(channel).await;
    let jwt = Jwt::new(&JwtOptions {
        sign_method: "HS256",
        public_key: None,
        private_key: Some(&secret),
        ttl: Duration::from_secs(60),
    });
    // With a future auth revision, the expiry is the token's only fault.
    let token = jwt.expect("a secret").sign("root", 1000, Duration::ZERO);
    let token = &token.expect("a token");

    let path = "/etcdserverpb.Watch/Watch";
    let create = create_request(pb::WatchCreateRequest {
        key: "k/a".into(),
        ..Default::default()
    });
    let watch =
        call_rpc::<_, pb::WatchResponse>(channel.clone(), path, Some(token.clone()), create);
    let watch = pb::WatchResponse {
        header: None,
        ..watch.await.expect("the stream opens")
    };
    assert!(watch.canceled, "{watch:?}");
    let renewal = pb::LeaseKeepAliveRequest {
        id: 1,
        ..Default::default()
    };
    let election = LeaderRequest { name: "k/e".into() };
    let range = requests::range("k/", "k0");
    [
        (path, format!("{watch:?}")),
        status(
            channel,
            token,
            "/etcdserverpb.Lease/LeaseKeepAlive",
            renewal,
        )
        .await,
        status(channel, token, "/v3electionpb.Election/Observe", election).await,
        status(channel, token, "/etcdserverpb.KV/RangeStream", range).await,
        status(channel, token, "/etcdserverpb.Maintenance/Snapshot", ()).await,
    ]
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn every_stream_reports_an_expired_token_like_etcd() {
    let (ours, theirs) = (outcomes(subject(0)).await, outcomes(etcd()).await);
    for ((path, ours), (_, theirs)) in ours.into_iter().zip(theirs) {
        let mut intended = EXPIRED_TOKEN.iter();
        let expected =
            match intended.any(|(rpc, etcd)| path.ends_with(rpc) && theirs.starts_with(etcd)) {
                true => "Unauthenticated: etcdserver: invalid auth token",
                false => theirs.as_str(),
            };
        assert_eq!(ours, expected, "{path}");
    }
}
