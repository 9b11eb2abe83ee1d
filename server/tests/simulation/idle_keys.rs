//! The leader deletes rate limiters and markers once they no longer affect any result.

use std::time::Duration;

use baton_proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest};
use baton_proto::v1::TakeJobsRequest;
use baton_proto::v1::baton_client::BatonClient;
use baton_recipes_core::rate_limiter::{self, IDLE};
use baton_recipes_core::wait_queue::keys::{TAKEN_OVER, release_request, taken_over};
use batond_replication::core::Core;
use batond_replication::core::proposal::INTERNAL_CALLER;
use bytes::Bytes;
use tokio::time::sleep;
use tonic::Request;

use crate::sim_cluster::{Cluster, MEMBERS, all_keys, put_request, serve, with_simulated_clock};

const LEASE: i64 = 7;
/// Long enough for a round of each sweep.
const ROUND: Duration = Duration::from_secs(3);

/// Starts the leader's sweeps, grants [`LEASE`], and returns the leader.
async fn start(cluster: &Cluster) -> Core {
    cluster.publish_all().await;
    drop(serve(cluster, cluster.leader()));
    let core = cluster.core(cluster.leader()).unwrap();
    let (id, ttl) = (LEASE, 600);
    let grant = core.propose(INTERNAL_CALLER, LeaseGrantRequest { id, ttl });
    grant.await.unwrap();
    core
}

async fn put(core: &Core, key: &Bytes, value: String, lease: i64) {
    let put = PutRequest {
        value: value.into(),
        lease,
        ..put_request(key.clone())
    };
    core.propose(INTERNAL_CALLER, put).await.unwrap();
}

fn exists(core: &Core, key: &Bytes) -> bool {
    core.stale_state().create_revision(key).is_some()
}

#[test]
fn a_limiter_is_deleted_once_it_has_been_full_for_a_while() {
    with_simulated_clock(1, async |cluster| {
        let (core, key) = (start(&cluster).await, rate_limiter::key("r"));
        let tat = core.clock().now() + 2 * ROUND;
        put(&core, &key, tat.as_nanos().to_string(), 0).await;
        let written = core.stale_state().revision();
        sleep(IDLE + ROUND).await;
        assert_eq!(core.stale_state().revision(), written);
        sleep(2 * ROUND).await;
        assert!(!exists(&core, &key));
    });
}

#[test]
fn a_limiter_stays_while_a_client_with_a_slow_clock_uses_it() {
    with_simulated_clock(1, async |cluster| {
        let (core, key) = (start(&cluster).await, rate_limiter::key("r"));
        for _ in 0..3 {
            put(&core, &key, "0".into(), 0).await;
            sleep(IDLE / 2).await;
            assert!(exists(&core, &key));
        }
    });
}

#[test]
fn markers_last_as_long_as_the_hold_that_they_refer_to() {
    with_simulated_clock(1, async |cluster| {
        let (core, key) = (start(&cluster).await, Bytes::from("a/7"));
        let markers = [taken_over(&key), release_request("a", LEASE)];
        for key in [&key].into_iter().chain(&markers) {
            put(&core, key, String::new(), LEASE).await;
        }
        sleep(ROUND).await;
        assert!(markers.iter().all(|marker| exists(&core, marker)));
        let release = DeleteRangeRequest {
            key: key.clone(),
            ..DeleteRangeRequest::default()
        };
        core.propose(INTERNAL_CALLER, release).await.unwrap();
        put(&core, &key, "the next hold".into(), LEASE).await;
        sleep(ROUND).await;
        assert!(!markers.iter().any(|marker| exists(&core, marker)));
    });
}

#[test]
fn a_poll_is_superseded_even_if_its_member_catches_up_after_the_marker_is_deleted() {
    with_simulated_clock(1, async |cluster| {
        let core = start(&cluster).await;
        let follower = cluster.leader() % MEMBERS + 1;
        let poll = |member| {
            let mut request = Request::new(TakeJobsRequest {
                queue: "q".into(),
                wait_ms: 30_000,
                ..TakeJobsRequest::default()
            });
            let id = "poll".parse().unwrap();
            request.metadata_mut().insert("baton-request-id", id);
            let mut client = BatonClient::new(serve(&cluster, member));
            tokio::spawn(async move { client.take_jobs(request).await.map(drop) })
        };
        let first = poll(follower);
        sleep(ROUND).await;
        cluster.isolate(follower);
        let retry = poll(cluster.leader());
        sleep(ROUND).await;
        let calls = format!("{TAKEN_OVER}calls/");
        assert!(!all_keys(&core).keys().any(|key| key.starts_with(&calls)));
        cluster.heal();
        let refusal = first.await.unwrap().unwrap_err();
        assert!(refusal.message().contains("superseded"), "{refusal}");
        assert!(!retry.is_finished());
    });
}
