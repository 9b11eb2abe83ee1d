//! The rate limiter and run-once RPCs. `ctl/tests/recipes/shared_with_rpcs.rs` combines them with the Rust library.

use std::time::Duration;

use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::hold_request::What;
use baton_proto::v1::hold_response::Event;
use baton_proto::v1::{self as pb, AcquireRateRequest, complete_once_request, once_result};
use baton_test_cluster::client::Client;
use futures_util::future::join_all;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::support::hold::{Call as Hold, request_for};
use crate::support::requests::get;
use crate::support::{Call, Fixture, code_and_message, stable_leader, until, until_queue_len};

const HOUR_MS: u64 = 3_600_000;

fn baton(client: &Client) -> BatonClient<Channel> {
    BatonClient::new(client.channel())
}

fn rate(limit: u32, period_ms: u64, permits: u32) -> AcquireRateRequest {
    AcquireRateRequest {
        limiter: "r".into(),
        limit,
        period_ms,
        permits,
        ..AcquireRateRequest::default()
    }
}

fn with_id<T>(id: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let id = id.parse().unwrap();
    request.metadata_mut().insert("baton-request-id", id);
    request
}

/// Returns the limiter's stored time and the number of writes to it.
async fn stored(client: &Client) -> (Vec<u8>, i64) {
    let found = client.kv().range(get("baton.recipes/rate/r")).await;
    let pair = found.unwrap().into_inner().kvs.remove(0);
    (pair.value.into(), pair.version)
}

#[tokio::test]
async fn concurrent_callers_on_all_members_share_the_rate_and_the_commits() {
    const CALLERS: usize = 600;
    let fixture = Fixture::with(&stable_leader(), 3).await;
    let entries = async || fixture.client().status().await.unwrap().raft_index;
    let (before, began) = (entries().await, Instant::now());
    let clients = fixture.clients.iter().cycle().take(CALLERS);
    let calls = clients.map(async |client| {
        let response = baton(client).acquire_rate(rate(100, 100, 1)).await;
        assert!(response.unwrap().into_inner().acquired);
        began.elapsed()
    });
    let mut times = join_all(calls).await;
    times.sort();
    for (earlier, time) in (0_u64..).zip(times) {
        let earliest = Duration::from_millis(earlier.saturating_sub(100));
        assert!(time >= earliest, "permit {earlier} after {time:?}");
    }
    // Each write can make at most one write of each other member fail.
    let (_, writes) = stored(fixture.client()).await;
    assert!(entries().await - before <= 3 * writes.cast_unsigned() + 5);
    assert!(writes < CALLERS as i64, "{writes}");
}

#[tokio::test]
async fn a_call_that_cannot_succeed_in_time_consumes_nothing() {
    let fixture = Fixture::of(1).await;
    let mut baton = baton(fixture.client());
    let mut acquire = async |wait_ms| {
        let request = AcquireRateRequest {
            wait_ms: Some(wait_ms),
            ..rate(1, HOUR_MS, 1)
        };
        baton.acquire_rate(request).await.unwrap().into_inner()
    };
    assert!(acquire(0).await.acquired);
    for wait_ms in [0, 3_000_000] {
        let refused = acquire(wait_ms).await;
        assert!(!refused.acquired);
        assert!((3_000_000..=HOUR_MS).contains(&refused.retry_after_ms));
    }
    assert_eq!(stored(fixture.client()).await.1, 1);
}

#[tokio::test]
async fn cancelling_a_call_refunds_its_reservation() {
    let fixture = Fixture::of(1).await;
    let (client, mut baton) = (fixture.client(), baton(fixture.client()));
    // One of eleven permits is left, and the next is valid in nine seconds.
    baton.acquire_rate(rate(11, 99_000, 10)).await.unwrap();
    let (before, _) = stored(client).await;
    let call = Call::start(async move { baton.acquire_rate(rate(11, 99_000, 2)).await });
    until("a reservation", async || stored(client).await.1 == 2).await;
    call.abort().await;
    until("a refund", async || stored(client).await.0 == before).await;
}

#[tokio::test]
async fn a_retry_with_a_request_id_gets_the_same_permit() {
    let fixture = Fixture::of(1).await;
    for _ in 0..2 {
        let request = with_id("a", rate(2, HOUR_MS, 1));
        let response = baton(fixture.client()).acquire_rate(request).await;
        assert!(response.unwrap().into_inner().acquired);
    }
    assert_eq!(stored(fixture.client()).await.1, 1);
}

#[tokio::test]
async fn an_invalid_rate_is_rejected_with_its_rule() {
    let fixture = Fixture::of(1).await;
    for (request, rule) in [
        (AcquireRateRequest::default(), "`limiter` must not be empty"),
        (rate(0, 0, 1), "at least 1 permit"),
        (rate(u32::MAX, 1, 1), "1ns per permit"),
        (rate(1, u64::MAX, 1), "100 years"),
        (rate(5, 0, 6), "the burst is 5"),
    ] {
        let (code, text) = code_and_message(baton(fixture.client()).acquire_rate(request).await);
        assert!(
            code == Code::InvalidArgument && text.contains(rule),
            "{text}"
        );
    }
}

const LOCK: &str = "baton.recipes/once/t/line";

async fn hold_task(client: &Client) -> Hold {
    Hold::of(client, request_for(What::Once("t".into()))).await
}

fn completion(fencing_token: i64) -> pb::CompleteOnceRequest {
    pb::CompleteOnceRequest {
        once: "t".into(),
        fencing_token,
        content: Some(complete_once_request::Content::Text("done".into())),
    }
}

async fn assert_completed(mut call: Hold) {
    loop {
        match call.response().await.unwrap().event {
            Some(Event::Waiting(_)) => {}
            Some(Event::Completed(result)) => {
                let done = once_result::Content::Text("done".into());
                assert_eq!(result.content, Some(done));
                return assert_eq!(call.next().await.unwrap(), None);
            }
            other => panic!("not completed: {other:?}"),
        }
    }
}

#[tokio::test]
async fn all_waiters_get_the_result_even_if_it_is_forgotten_at_once() {
    let fixture = Fixture::with(&stable_leader(), 3).await;
    let (client, mut baton) = (fixture.client(), baton(fixture.client()));
    let mut holder = hold_task(client).await;
    let token = holder.held().await.fencing_token;
    let waiters = join_all(fixture.clients.iter().map(hold_task)).await;
    until_queue_len(client, LOCK, 4).await;
    baton.complete_once(completion(token)).await.unwrap();
    for _ in 0..2 {
        let forget = with_id("a", pb::ForgetOnceRequest { once: "t".into() });
        assert!(baton.forget_once(forget).await.unwrap().get_ref().forgotten);
    }
    join_all(waiters.into_iter().chain([holder]).map(assert_completed)).await;
    hold_task(client).await.eventually_held().await;
}

#[tokio::test]
async fn only_the_current_holder_completes_a_task() {
    let fixture = Fixture::of(1).await;
    let (client, mut baton) = (fixture.client(), baton(fixture.client()));
    let mut first = hold_task(client).await;
    let stale = first.held().await.fencing_token;
    let mut second = hold_task(client).await;
    let token = second.response().await.unwrap().fencing_token;
    let early = baton.complete_once(completion(token)).await;
    assert_eq!(early.unwrap_err().code(), Code::FailedPrecondition);
    drop(first);
    second.eventually_held().await;
    let late = baton.complete_once(completion(stale)).await;
    assert_eq!(late.unwrap_err().code(), Code::FailedPrecondition);
    for _ in 0..2 {
        let request = with_id("a", completion(token));
        baton.complete_once(request).await.unwrap();
    }
    assert_completed(hold_task(client).await).await;
}
