//! Differential test of the reference model against an installed etcd.

use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_test_cluster::process::Cluster;
use baton_test_cluster::programs::etcd;
use chaos_tests::check::{effects, response_match};
use chaos_tests::client::{Client, Dial, tcp};
use chaos_tests::history::{Outcome, Recorder, Request};
use chaos_tests::model::{Model, Refusal};
use chaos_tests::seed;
use chaos_tests::workload::generator::Draw;
use pb::request_op::Request as Op;
use rand::RngExt;
use rand::rngs::SmallRng;

/// Default number of requests. `BATON_MODEL_REQUESTS` overrides it.
const REQUESTS: u64 = 1_500;

/// Leases that keys are attached to. They outlive the test.
const LEASES: [i64; 2] = [0x71, 0x72];

fn from_environment(name: &str, default: u64) -> u64 {
    let value = std::env::var(name).ok();
    value.map_or(default, |value| value.parse().expect("a number"))
}

/// Attaches some puts of a request to a lease.
fn attach(request: &mut Request, rng: &mut SmallRng) {
    let mut lease = |put: &mut pb::PutRequest| {
        if !put.ignore_lease && rng.random_bool(0.3) {
            put.lease = LEASES[rng.random_range(0..LEASES.len())];
        }
    };
    match request {
        Request::Put(put) => lease(put),
        Request::Txn(request) => {
            for op in request.success.iter_mut().chain(&mut request.failure) {
                if let Some(Op::RequestPut(put)) = &mut op.request {
                    lease(put);
                }
            }
        }
        _ => {}
    }
}

/// Returns the server's error text for a request that the model rejects.
fn refusal(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::KeyNotFound => "etcdserver: key not found",
        Refusal::FutureRevision => "etcdserver: mvcc: required revision is a future revision",
    }
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn an_installed_etcd_responds_as_the_model_says() {
    let etcd = etcd();
    let requests = from_environment("BATON_MODEL_REQUESTS", REQUESTS);
    let seed = from_environment("BATON_MODEL_SEED", 1);
    let cluster = Cluster::start(&etcd, 1).await.expect("a cluster");
    let address = cluster.members[0].address();
    let dial = Dial::new(move |_, _| tcp(address.clone()));
    let call_timeout = Duration::from_secs(30);
    let mut client = Client::new(&dial, &Recorder::begin(), "model", 1, call_timeout);
    for id in LEASES {
        let grant = pb::LeaseGrantRequest { ttl: 100_000, id };
        assert!(matches!(client.call(grant).await, Outcome::Ok(_)));
    }

    let mut rng = seed::stream(seed, "model");
    let mut model = Model::new();
    let mut draw = Draw::new("model".into());
    let (mut succeeded, mut refused) = (0, 0);
    for number in 0..requests {
        draw.on(&format!("model/{}/", number / 300), 5);
        let mut request = draw.next(&mut rng);
        attach(&mut request, &mut rng);
        let outcome = client.call(request.clone()).await;
        draw.learn(&request, &outcome);
        let mut draft = model.draft(model.revision());
        let evaluated = effects::evaluate(&request, &mut draft).expect("a request on keys");
        match (evaluated, outcome) {
            (Ok(expected), Outcome::Ok(response)) => {
                let changes = draft.into_changes();
                if !changes.is_empty() {
                    model.push(changes);
                }
                assert_eq!(
                    (
                        response_match::compare_response(&request, &expected, &response),
                        response.header().revision
                    ),
                    (Ok(()), model.revision()),
                    "request {number} of seed {seed}: {request:?}"
                );
                succeeded += 1;
            }
            (Err(expected), Outcome::Failed(error)) if error.message == refusal(expected) => {
                refused += 1;
            }
            (expected, outcome) => panic!(
                "request {number} of seed {seed}: {request:?}: {expected:?} by the model, {outcome:?} by etcd"
            ),
        }
    }
    assert!(
        succeeded > requests / 2 && refused > 0,
        "{succeeded} requests answered and {refused} refused"
    );
}
