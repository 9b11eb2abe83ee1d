//! Stress test: `Hold` calls are cancelled at random. `BATON_STORM_CALLS` sets the number of calls.

use std::time::Duration;

use baton_proto::v1::hold_request::What;
use baton_proto::v1::{HoldRequest, Instance};
use baton_test_cluster::client::Client;
use futures_util::StreamExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::support::Fixture;
use crate::support::hold::{Call, push, request_for, until_leases_are, with_ttl};
use crate::wait_queue_stress::calls;

const JOBS: usize = 20;
const PERMITS: u32 = 3;

/// Returns a request whose lease outlives the test, so that expiry cannot hide a leaked key.
fn request(what: What) -> HoldRequest {
    with_ttl(request_for(what), 600_000)
}

fn any(rng: &mut StdRng) -> HoldRequest {
    let name = *["a", "b", "c"].choose(rng).expect("names");
    match rng.random_range(0..7) {
        0 => HoldRequest {
            limit: PERMITS,
            permits: rng.random_range(1..=PERMITS),
            ..request(What::Semaphore("permits".to_owned()))
        },
        1 => request(What::Lock(name.to_owned())),
        2 => HoldRequest {
            read: true,
            ..request(What::Lock(name.to_owned()))
        },
        3 => HoldRequest {
            also: vec!["d".to_owned()],
            ..request(What::Lock(name.to_owned()))
        },
        4 => HoldRequest {
            priority: Some(rng.random_range(0..3)),
            ..request(What::Election("main".to_owned()))
        },
        5 => HoldRequest {
            instance: Some(Instance {
                // Addresses are random because a second registration of an address replaces the first.
                address: format!("10.0.0.1:{}", rng.random::<u32>()),
                ..Instance::default()
            }),
            ..request(What::Service("web".to_owned()))
        },
        _ => request(What::Queue("jobs".to_owned())),
    }
}

/// Acquires all of `requests` at the same time.
async fn can_hold(client: &Client, requests: impl Iterator<Item = HoldRequest>) {
    let mut held = Vec::new();
    for request in requests {
        let mut call = Call::of(client, request).await;
        // A cancelled call may not have been cleaned up yet.
        call.eventually_held().await;
        held.push(call);
    }
}

#[tokio::test]
#[ignore = "stress"]
async fn cancelled_holds_leak_no_leases_locks_permits_or_jobs() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    for _ in 0..JOBS {
        push(client, "jobs").await;
    }
    let mut rng = StdRng::seed_from_u64(41);
    let storm = (0..calls(1_000)).map(|_| {
        let request = any(&mut rng);
        let timeout = 10_u64.pow(rng.random_range(1..6)) * rng.random_range(1..10);
        async move {
            let hold = async {
                let mut call = Call::of(client, request).await;
                loop {
                    let response = call.next().await;
                    assert!(
                        matches!(response, Ok(Some(_))),
                        "the stream ended: {response:?}"
                    );
                }
            };
            let _: Result<(), _> = tokio::time::timeout(Duration::from_micros(timeout), hold).await;
        }
    });
    let storm = futures_util::stream::iter(storm).buffer_unordered(64);
    storm.collect::<()>().await;
    until_leases_are(client, &[]).await;

    let all_permits = HoldRequest {
        permits: PERMITS,
        // On a loaded machine, every call of the storm may have been dropped before it set the limit.
        limit: PERMITS,
        ..request(What::Semaphore("permits".to_owned()))
    };
    let locks = ["a", "b", "c", "d"].map(|name| request(What::Lock(name.to_owned())));
    let jobs = std::iter::repeat_n(request(What::Queue("jobs".to_owned())), JOBS);
    can_hold(client, locks.into_iter().chain([all_permits]).chain(jobs)).await;
}
