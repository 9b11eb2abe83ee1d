//! `Hold` calls in long wait queues, and many at once.

use baton_proto::etcdserverpb::StatusRequest;
use baton_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{
    CheckFenceRequest, HoldRequest, Waiting, WhyRequest, check_fence_request, why_request,
};
use baton_test_cluster::client::Client;
use futures_util::future::join_all;
use tonic::Code;

use crate::support::hold::{Call, candidate, in_session, lock, semaphore, with_ttl};
use crate::support::{Fixture, stable_leader};

const TTL_MS: u32 = 600_000;

async fn raft_index(client: &Client) -> u64 {
    let mut maintenance = MaintenanceClient::new(client.channel());
    let status = maintenance.status(StatusRequest::default()).await;
    status.expect("a status").into_inner().raft_index
}

/// Starts a call, and returns it with its session and its first event.
async fn start(client: &Client, request: HoldRequest) -> Result<(Call, i64, Event), tonic::Status> {
    let mut call = Call::of(client, with_ttl(request, TTL_MS)).await;
    let response = call.response().await?;
    Ok((call, response.session, response.event.expect("an event")))
}

#[tokio::test]
#[ignore = "stress"]
async fn concurrent_tries_at_all_members_get_every_free_permit_in_few_log_entries() {
    const TRIES: usize = 75;
    let fixture = Fixture::with(&stable_leader(), 3).await;
    let request = HoldRequest {
        limit: 60,
        wait_ms: Some(0),
        ..semaphore("s")
    };
    let before = raft_index(fixture.client()).await;
    let clients = fixture.clients.iter().cycle().take(TRIES);
    let tries = join_all(clients.map(|client| start(client, request.clone()))).await;
    let entries = raft_index(fixture.client()).await - before;
    let is_held = |it: &&_| matches!(it, Ok((_, _, Event::Held(_))));
    assert_eq!(tries.iter().filter(is_held).count(), 60);
    // A lease and up to four attempts each, and the cleanup of the refused tries.
    assert!(entries <= 6 * TRIES as u64, "{entries}");
}

#[tokio::test]
#[ignore = "stress"]
async fn a_caller_that_names_another_limit_receives_the_stored_one() {
    let fixture = Fixture::of(1).await;
    let with_limit = |limit| HoldRequest {
        limit,
        ..semaphore("s")
    };
    let _first = start(fixture.client(), with_limit(2)).await.unwrap();
    let (_second, _, event) = start(fixture.client(), with_limit(5)).await.unwrap();
    assert!(matches!(event, Event::Held(held) if held.limit == 2));
}

#[tokio::test]
#[ignore = "stress"]
async fn a_deadlock_is_found_behind_many_semaphore_waiters() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let (_permit, a, _) = start(client, semaphore("s")).await.unwrap();
    let (_lock, b, _) = start(client, lock("l")).await.unwrap();
    let _others = join_all((0..160).map(|_| start(client, semaphore("s")))).await;
    let _waits = start(client, in_session(lock("l"), a)).await.unwrap();
    let closes = start(client, in_session(semaphore("s"), b)).await;
    let error = closes.err().expect("a deadlock");
    assert_eq!(error.code(), Code::Aborted);
    assert_eq!(error.message().matches("waits for").count(), 2, "{error}");
}

#[tokio::test]
#[ignore = "stress"]
async fn why_and_fence_checks_see_all_holders_of_a_long_queue() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let mut baton = BatonClient::new(client.channel());
    let read = HoldRequest {
        read: true,
        ..lock("l")
    };
    let _readers = join_all((0..210).map(|_| start(client, read.clone()))).await;
    let (_last, _, Event::Held(held)) = start(client, read).await.unwrap() else {
        panic!("a reader does not wait for readers");
    };
    let (_writer, _, event) = start(client, lock("l")).await.unwrap();
    assert_eq!(event, Event::Waiting(Waiting { ahead: 211 }));
    // The writer has the next revision.
    for (fencing_token, valid) in [(held.fencing_token, true), (held.fencing_token + 1, false)] {
        let of = Some(check_fence_request::Of::Lock("l".to_owned()));
        let checked = baton.check_fence(CheckFenceRequest { of, fencing_token });
        assert_eq!(checked.await.unwrap().into_inner().valid, valid);
    }
    let of = Some(why_request::Of::Lock("l".to_owned()));
    let why = baton.why(WhyRequest { of }).await.unwrap().into_inner();
    assert_eq!(why.places.iter().filter(|place| place.holds).count(), 100);
    assert!(!why.incomplete && why.deadlock.is_empty());
}

#[tokio::test]
#[ignore = "stress"]
async fn a_candidate_counts_better_priorities_and_older_candidates() {
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let mut calls = vec![start(client, candidate("e", 9)).await.unwrap()];
    for (priority, ahead) in [(5, 1), (7, 2), (5, 2), (3, 1), (7, 5)] {
        let call = start(client, candidate("e", priority)).await.unwrap();
        assert_eq!(call.2, Event::Waiting(Waiting { ahead }));
        calls.push(call);
    }
}
