//! Tests of the mutants in server-side recipes.

use std::time::Duration;

use baton_mutants::Mutant;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{HoldRequest, HoldResponse, PushJobRequest};
use tokio::time::timeout;
use tonic::{Request, Streaming};

use crate::is_broken_by;
use crate::sim_cluster::{serve, with_cluster, with_simulated_clock};

async fn until_held(stream: &mut Streaming<HoldResponse>) {
    loop {
        let response = stream.message().await.unwrap().expect("an open stream");
        if matches!(response.event, Some(Event::Held(_))) {
            return;
        }
    }
}

#[test]
fn an_open_hold_stream_excludes_a_rival_beyond_its_ttl() {
    is_broken_by(Mutant::HoldUnrenewed, || {
        with_simulated_clock(1, async |cluster| {
            let mut baton = BatonClient::new(serve(&cluster, cluster.leader()));
            let lock = |ttl_ms| HoldRequest {
                what: Some(What::Lock("lock".into())),
                ttl_ms,
                ..Default::default()
            };
            let mut holder = baton.hold(lock(2000)).await.unwrap().into_inner();
            until_held(&mut holder).await;
            tokio::spawn(async move { while let Ok(Some(_)) = holder.message().await {} });
            let mut rival = baton.hold(lock(60_000)).await.unwrap().into_inner();
            timeout(Duration::from_secs(6), until_held(&mut rival))
                .await
                .is_err()
        })
    });
}

#[test]
fn a_retried_push_adds_one_job() {
    is_broken_by(Mutant::CallRepeated, || {
        with_cluster(1, async |cluster| {
            cluster.publish_all().await;
            let mut baton = BatonClient::new(serve(&cluster, cluster.leader()));
            let mut push = async || {
                let mut request = Request::new(PushJobRequest {
                    queue: "q".into(),
                    ..Default::default()
                });
                request
                    .metadata_mut()
                    .insert("baton-request-id", "push-1".parse().unwrap());
                baton.push_job(request).await.unwrap().into_inner().id
            };
            push().await == push().await
        })
    });
}
