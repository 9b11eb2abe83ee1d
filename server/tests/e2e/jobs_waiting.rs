//! Long-polling job queue workers that disconnect, resume or retry.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::job;
use baton_test_cluster::client::Client;
use serde_json::json;

use crate::idempotency::{post_ok, post_with_id};
use crate::support::hold;
use crate::support::{Call, Fixture, revoke, start_member, until_queue_len};

const WORKER_QUEUE: &str = "baton.recipes/queue/mails/line";
/// A visibility timeout or wait that does not end during a test.
const HOUR: Duration = Duration::from_secs(3600);

fn take(session: i64, wait: Duration) -> pb::TakeJobsRequest {
    pb::TakeJobsRequest {
        queue: "mails".to_owned(),
        wait_ms: wait.as_millis() as u32,
        time_limit_ms: HOUR.as_millis() as u32,
        session,
        ..pb::TakeJobsRequest::default()
    }
}

fn taking(client: &Client, request: pb::TakeJobsRequest) -> Call<pb::TakeJobsResponse> {
    let mut baton = BatonClient::new(client.channel());
    Call::start(async move { baton.take_jobs(request).await })
}

async fn taken(client: &Client, request: pb::TakeJobsRequest) -> (i64, Vec<job::Content>) {
    let response = taking(client, request)
        .response()
        .await
        .expect("a response");
    let response = response.into_inner();
    let jobs = response.jobs.into_iter().filter_map(|job| job.content);
    (response.session, jobs.collect())
}

async fn push(client: &Client, text: &str) {
    let request = pb::PushJobRequest {
        queue: "mails".to_owned(),
        content: Some(pb::push_job_request::Content::Text(text.to_owned())),
        ..pb::PushJobRequest::default()
    };
    let pushed = BatonClient::new(client.channel()).push_job(request).await;
    pushed.expect("push");
}

async fn restart(fixture: &mut Fixture) {
    fixture.cluster.members[0].terminate().await.expect("stop");
    start_member(&mut fixture.cluster, 0).await;
}

#[tokio::test]
async fn a_disconnected_waiting_worker_does_not_block_other_workers() {
    let mut fixture = Fixture::of(1).await;
    let client = fixture.client().clone();
    let disconnected = taking(&client, take(0, HOUR));
    until_queue_len(&client, WORKER_QUEUE, 1).await;
    restart(&mut fixture).await;
    disconnected
        .response()
        .await
        .expect_err("the member has stopped");
    let waiting = taking(&client, take(0, HOUR));
    until_queue_len(&client, WORKER_QUEUE, 2).await;
    push(&client, "hello").await;
    let taken = waiting.response().await.expect("a job");
    assert_eq!(taken.into_inner().jobs.len(), 1);
}

#[tokio::test]
async fn a_worker_that_resumes_its_session_leaves_no_stale_waiter() {
    let mut fixture = Fixture::of(1).await;
    let client = fixture.client().clone();
    push(&client, "first").await;
    let (session, jobs) = taken(&client, take(0, HOUR)).await;
    assert_eq!(jobs, [job::Content::Text("first".to_owned())]);
    let disconnected = taking(&client, take(session, HOUR));
    until_queue_len(&client, WORKER_QUEUE, 1).await;
    restart(&mut fixture).await;
    disconnected
        .response()
        .await
        .expect_err("the member has stopped");
    let again = taken(&client, take(session, Duration::from_millis(1))).await;
    assert_eq!(again, (session, Vec::new()));
    until_queue_len(&client, WORKER_QUEUE, 0).await;
}

/// A client retries when its connection dies silently, so the server may still be serving the first attempt.
#[tokio::test]
async fn a_retry_supersedes_a_waiting_take() {
    let fixture = Fixture::of(3).await;
    let [one, other, _] = &fixture.cluster.members[..] else {
        panic!("there are three members");
    };
    let (path, body) = (
        "/v1/queue/take",
        json!({"queue": "mails", "wait_ms": 20_000}),
    );
    let first = async {
        let response = post_with_id(one, path, "take", &body).await;
        push(fixture.client(), "hello").await;
        response
    };
    let second = async {
        until_queue_len(fixture.client(), WORKER_QUEUE, 1).await;
        post_with_id(other, path, "take", &body).await
    };
    let ((status, refused), (_, taken)) = tokio::join!(first, second);
    let text = refused["message"].as_str();
    let is_superseded = text.is_some_and(|text| text.contains("superseded by a retry"));
    assert!(status == 409 && is_superseded, "{status} {refused}");
    assert_eq!(taken["jobs"][0]["text"], "hello");
    let stats = post_ok(&fixture, "/v1/queue/stats", json!({"queue": "mails"})).await;
    assert_eq!(
        (&stats["taken"], &stats["free"]),
        (&json!("1"), &json!(null))
    );
}

#[tokio::test]
async fn a_hold_that_ends_with_its_member_is_not_an_attempt() {
    let mut fixture = Fixture::of(1).await;
    let client = fixture.client().clone();
    push(&client, "hello").await;
    let request = hold::with_ttl(hold::job("mails"), HOUR.as_millis() as u32);
    let mut worker = hold::Call::of(&client, request).await;
    let (session, _) = worker.held_with_session().await;
    restart(&mut fixture).await;
    revoke(&client, session).await;
    let taken = taking(&client, take(0, HOUR)).response().await;
    assert_eq!(taken.expect("a job").into_inner().jobs[0].attempt, 1);
}
