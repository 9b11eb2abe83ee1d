//! Long-polling job queue workers that disconnect, resume or retry.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::job;
use baton_test_cluster::client::Client;
use serde_json::json;

use crate::idempotency::{ask, named};
use crate::support::{Call, Site, until_line_has};

const LINE: &str = "baton.recipes/queue/mails/line";
/// Longer than any test takes: nothing is free because a time limit is over.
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
    let answer = taking(client, request).answer().await.expect("an answer");
    let answer = answer.into_inner();
    let jobs = answer.jobs.into_iter().filter_map(|job| job.content);
    (answer.session, jobs.collect())
}

async fn push(client: &Client, text: &str) {
    let request = pb::PushJobRequest {
        queue: "mails".to_owned(),
        content: Some(pb::push_job_request::Content::Text(text.to_owned())),
        ..pb::PushJobRequest::default()
    };
    let pushed = BatonClient::new(client.channel()).push_job(request).await;
    pushed.expect("it is pushed");
}

async fn restart(site: &mut Site) {
    site.cluster.members[0].terminate().await.expect("it stops");
    site.cluster.members[0].start().expect("it starts");
    site.cluster.ready().await.expect("it serves");
}

#[tokio::test]
async fn a_worker_that_was_cut_off_while_it_waited_keeps_no_job_from_the_others() {
    let mut site = Site::of(1).await;
    let client = site.client().clone();
    let cut_off = taking(&client, take(0, HOUR));
    until_line_has(&client, LINE, 1).await;
    restart(&mut site).await;
    cut_off.answer().await.expect_err("the member has stopped");
    let waiting = taking(&client, take(0, HOUR));
    until_line_has(&client, LINE, 2).await;
    push(&client, "hello").await;
    let taken = waiting.answer().await.expect("a job");
    assert_eq!(taken.into_inner().jobs.len(), 1);
}

#[tokio::test]
async fn a_worker_that_goes_on_with_its_session_leaves_no_place_in_line_behind() {
    let mut site = Site::of(1).await;
    let client = site.client().clone();
    push(&client, "first").await;
    let (session, jobs) = taken(&client, take(0, HOUR)).await;
    assert_eq!(jobs, [job::Content::Text("first".to_owned())]);
    let cut_off = taking(&client, take(session, HOUR));
    until_line_has(&client, LINE, 1).await;
    restart(&mut site).await;
    cut_off.answer().await.expect_err("the member has stopped");
    let again = taken(&client, take(session, Duration::from_millis(1))).await;
    assert_eq!(again, (session, Vec::new()));
    until_line_has(&client, LINE, 0).await;
}

/// Its client has heard nothing, and its connection is gone without a word.
#[tokio::test]
async fn a_call_that_waits_for_a_job_gives_way_to_its_next_copy() {
    let site = Site::of(3).await;
    let [one, other, _] = &site.cluster.members[..] else {
        panic!("there are three members");
    };
    let (path, body) = (
        "/v1/queue/take",
        json!({"queue": "mails", "wait_ms": 20_000}),
    );
    let first = async {
        let answer = named(one, path, "take", &body).await;
        push(site.client(), "hello").await;
        answer
    };
    let second = async {
        until_line_has(site.client(), LINE, 1).await;
        named(other, path, "take", &body).await
    };
    let ((status, refused), (_, taken)) = tokio::join!(first, second);
    let text = refused["message"].as_str();
    let gave_way = text.is_some_and(|text| text.contains("sent again"));
    assert!(status == 409 && gave_way, "{status} {refused}");
    assert_eq!(taken["jobs"][0]["text"], "hello");
    let stats = ask(&site, "/v1/queue/stats", json!({"queue": "mails"})).await;
    assert_eq!(
        (&stats["taken"], &stats["free"]),
        (&json!("1"), &json!(null))
    );
}
