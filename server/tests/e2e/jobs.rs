//! The unary job queue RPCs of `baton.v1`: batches and argument validation.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{job, job_result, new_job};
use baton_test_cluster::client::Client;
use serde_json::json;
use tonic::Code;
use tonic::transport::Channel;

use crate::baton;
use crate::idempotency::post_ok;
use crate::jobs_next::{call, try_call};
use crate::support::Fixture;

fn queue() -> String {
    "mails".to_owned()
}

fn new(text: &str) -> pb::NewJob {
    pb::NewJob {
        content: Some(new_job::Content::Text(text.to_owned())),
        ..pb::NewJob::default()
    }
}

async fn push(baton: &mut BatonClient<Channel>, jobs: &[pb::NewJob]) -> Vec<pb::PushJobResponse> {
    let request = pb::PushJobsRequest {
        queue: queue(),
        jobs: jobs.to_vec(),
        ..pb::PushJobsRequest::default()
    };
    let pushed = baton.push_jobs(request).await.expect("push");
    pushed.into_inner().jobs
}

fn take(most: u32) -> pb::TakeJobsRequest {
    pb::TakeJobsRequest {
        queue: queue(),
        most,
        attempts: 2,
        ..pb::TakeJobsRequest::default()
    }
}

async fn taken(
    baton: &mut BatonClient<Channel>,
    request: pb::TakeJobsRequest,
) -> pb::TakeJobsResponse {
    let taken = baton.take_jobs(request).await;
    taken.expect("a response").into_inner()
}

fn text(job: &pb::Job) -> &str {
    match &job.content {
        Some(job::Content::Text(text)) => text,
        other => panic!("not text: {other:?}"),
    }
}

fn texts(jobs: &[pb::Job]) -> Vec<&str> {
    jobs.iter().map(text).collect()
}

fn done(job: &pb::Job) -> pb::DoneJob {
    let result = pb::JobResult {
        key: format!("sent/{}", job.id),
        content: Some(job_result::Content::Text("yes".to_owned())),
        delete: false,
    };
    pb::DoneJob {
        id: job.id.clone(),
        fencing_token: job.fencing_token,
        results: vec![result],
        ..pb::DoneJob::default()
    }
}

async fn acknowledge(baton: &mut BatonClient<Channel>, jobs: &[pb::Job]) -> Vec<String> {
    let request = pb::AcknowledgeJobsRequest {
        queue: queue(),
        jobs: jobs.iter().map(done).collect(),
    };
    let response = baton.acknowledge_jobs(request).await.expect("a response");
    response.into_inner().lost
}

/// Counts the keys under `prefix`, which must end with a slash.
async fn count(client: &Client, prefix: &str) -> i64 {
    let request = RangeRequest {
        key: prefix.to_owned().into(),
        range_end: prefix.replace('/', "0").into(),
        count_only: true,
        ..RangeRequest::default()
    };
    let range = client.kv().range(request).await.expect("a count");
    range.into_inner().count
}

#[tokio::test]
async fn jobs_are_pushed_claimed_and_acknowledged_in_batches() {
    let fixture = Fixture::of(1).await;
    let mut baton = BatonClient::new(fixture.client().channel());
    let of_group = |text| pb::NewJob {
        group: "42".to_owned(),
        ..new(text)
    };
    let unique = |text| pb::NewJob {
        key: "invoice".to_owned(),
        ..new(text)
    };
    let urgent = pb::NewJob {
        priority: Some(1),
        ..new("urgent")
    };
    let jobs = [
        of_group("first"),
        of_group("second"),
        unique("invoice"),
        unique("the same invoice"),
        new("plain"),
        urgent,
    ];
    let pushed = push(&mut baton, &jobs).await;
    assert_eq!(pushed[3].id, pushed[2].id);
    assert!(pushed[3].existed && !pushed[2].existed);

    let first = taken(&mut baton, take(10)).await;
    let expected = ["urgent", "first", "invoice", "plain"];
    assert_eq!(texts(&first.jobs), expected);
    assert!(taken(&mut baton, take(10)).await.jobs.is_empty());
    let request = pb::QueueStatsRequest { queue: queue() };
    let stats = baton.queue_stats(request).await.expect("stats");
    let expected = pb::QueueStatsResponse {
        taken: 4,
        behind: 1,
        ..pb::QueueStatsResponse::default()
    };
    assert_eq!(stats.into_inner(), expected);

    assert!(acknowledge(&mut baton, &first.jobs).await.is_empty());
    assert_eq!(acknowledge(&mut baton, &first.jobs[..1]).await.len(), 1);
    let again = pb::AcknowledgeJobRequest {
        queue: queue(),
        id: first.jobs[0].id.clone(),
        fencing_token: first.jobs[0].fencing_token,
        results: Vec::new(),
        ..pb::AcknowledgeJobRequest::default()
    };
    let error = baton.acknowledge_job(again).await.unwrap_err();
    assert_eq!(error.code(), Code::FailedPrecondition);
    let second = taken(&mut baton, take(10)).await;
    assert_eq!(texts(&second.jobs), ["second"]);
    assert!(acknowledge(&mut baton, &second.jobs).await.is_empty());
    assert_eq!(count(fixture.client(), "sent/").await, 5);
    assert_eq!(count(fixture.client(), "baton.recipes/").await, 0);
}

#[tokio::test]
async fn a_visibility_timeout_that_is_too_short_is_rejected() {
    let fixture = Fixture::of(1).await;
    let mut baton = BatonClient::new(fixture.client().channel());
    push(&mut baton, &[new("job")]).await;
    let short = pb::TakeJobsRequest {
        time_limit_ms: 10,
        ..take(1)
    };
    let error = baton.take_jobs(short).await.unwrap_err();
    assert!(error.message().contains("time_limit_ms"), "{error}");
}

#[tokio::test]
async fn a_full_take_is_acknowledged_with_its_results_in_one_call() {
    let fixture = Fixture::of(1).await;
    let mut baton = BatonClient::new(fixture.client().channel());
    let job = |number: u32| pb::NewJob {
        group: number.to_string(),
        key: number.to_string(),
        ..new("job")
    };
    push(&mut baton, &(0..60).map(job).collect::<Vec<_>>()).await;
    let jobs = taken(&mut baton, take(60)).await.jobs;
    assert!(acknowledge(&mut baton, &jobs).await.is_empty());
    assert_eq!(count(fixture.client(), "sent/").await, 60);
}

#[tokio::test]
async fn a_batch_that_needs_several_entries_is_validated_first_and_reports_its_progress() {
    let fixture = Fixture::with(&baton().flag("--max-request-bytes=10000"), 1).await;
    let member = &fixture.cluster.members[0];
    let jobs =
        |sizes: [usize; 3]| json!({"jobs": sizes.map(|size| json!({"text": "x".repeat(size)}))});
    assert_eq!(
        try_call(member, "push-all", jobs([6000, 6000, 11_000]))
            .await
            .0,
        400
    );
    assert_eq!(call(member, "stats", json!({})).await, json!({}));

    call(member, "push-all", jobs([6000; 3])).await;
    post_ok(
        &fixture,
        "/v1/quota/set",
        json!({"queue": "q", "max_keys": 5}),
    )
    .await;
    assert_eq!(try_call(member, "push-all", jobs([6000; 3])).await.0, 429);
    assert_eq!(call(member, "stats", json!({})).await, json!({"free": "3"}));

    // A later request of a list is not checked as a whole, but ten times a quota still applies.
    let admitted = json!({"jobs": vec![json!({}); 45], "admitted": true});
    call(member, "push-all", admitted).await;
    let mut later = jobs([6000; 3]);
    later["admitted"] = true.into();
    let (_, refused) = try_call(member, "push-all", later).await;
    let message = refused["message"].as_str().expect("an error");
    assert!(
        message.contains("the first 2 of 3 jobs were pushed, and the rest were not"),
        "{message}"
    );
    assert_eq!(
        call(member, "stats", json!({})).await,
        json!({"free": "50"})
    );
}
