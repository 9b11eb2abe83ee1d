//! The cost of calls beside the many holders of a semaphore.

use std::ops::Range;

use baton_proto::v1 as pb;
use baton_proto::v1::acquire_request::What;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_status::State;
use batond::api::grpc::AuthInterceptor;
use batond::node::sim::runtime;

use super::{SEED, at_leader, cost, open_session, run};
use crate::sim_cluster::Cluster;

/// Takes a permit in a new session, and returns the session.
async fn permit(member: &BatonClient<AuthInterceptor>) -> i64 {
    let session = open_session(member.clone()).await;
    let permit = pb::AcquireRequest {
        session,
        id: 1,
        what: Some(What::Semaphore("pool".into())),
        limit: 1000,
        ..Default::default()
    };
    let status = member.clone().acquire(permit).await.expect("a permit");
    assert_eq!(status.into_inner().state(), State::Held);
    session
}

#[test]
fn a_lock_inside_a_permit_costs_the_same_beside_many_holders() {
    let allocations = |holders: usize| {
        let runtime = runtime(SEED);
        let cluster = run(&runtime, Cluster::start(SEED));
        let member = run(&runtime, at_leader(&cluster));
        let holder = |_| run(&runtime, permit(&member));
        let sessions: Vec<_> = (0..holders).map(holder).collect();
        let wait = async |range: Range<usize>| {
            for &session in &sessions[range] {
                let lock = pb::AcquireRequest {
                    session,
                    id: 2,
                    parent: 1,
                    what: Some(What::Lock("lock".into())),
                    ..Default::default()
                };
                member.clone().acquire(lock).await.expect("a waiter");
            }
        };
        run(&runtime, wait(10..holders));
        // The oldest permits have the most holders behind them.
        let [allocations, _] = cost(&runtime, 10, wait(0..10));
        run(&runtime, async { drop((cluster, member)) });
        allocations
    };
    let (few, many) = (allocations(20), allocations(200));
    assert!(many < 1.5 * few, "{few} and {many} allocations");
}

#[test]
fn why_costs_the_same_beside_many_holders() {
    let allocations = |holders: usize| {
        let runtime = runtime(SEED);
        let cluster = run(&runtime, Cluster::start(SEED));
        let mut member = run(&runtime, at_leader(&cluster));
        for _ in 0..holders {
            run(&runtime, permit(&member));
        }
        let [allocations, _] = cost(&runtime, 1, async {
            let of = Some(pb::why_request::Of::Semaphore("pool".into()));
            let why = member.why(pb::WhyRequest { of }).await.expect("a response");
            assert_eq!(why.into_inner().places.len(), 100);
        });
        run(&runtime, async { drop((cluster, member)) });
        allocations
    };
    let (few, many) = (allocations(210), allocations(840));
    assert!(many < 1.2 * few, "{few} and {many} allocations");
}
