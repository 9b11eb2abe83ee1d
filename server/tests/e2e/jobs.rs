//! Jobs by single calls of `baton.v1.Baton`, for workers that hold no connection.

use baton_proto::etcdserverpb::RangeRequest;
use baton_proto::v1 as pb;
use baton_proto::v1::baton_client::BatonClient;
use baton_proto::v1::{job, job_result, new_job};
use baton_test_cluster::client::Client;
use tonic::Code;
use tonic::transport::Channel;

use crate::support::{Site, revoke};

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
        capacity: 0,
    };
    let pushed = baton.push_jobs(request).await.expect("they are pushed");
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
    taken.expect("an answer").into_inner()
}

fn text(job: &pb::Job) -> &str {
    match &job.content {
        Some(job::Content::Text(text)) => text,
        other => panic!("no text: {other:?}"),
    }
}

fn texts(jobs: &[pb::Job]) -> Vec<&str> {
    jobs.iter().map(text).collect()
}

fn done(job: &pb::Job) -> pb::DoneJob {
    let result = pb::JobResult {
        key: format!("sent/{}", job.id),
        content: Some(job_result::Content::Text("yes".to_owned())),
    };
    pb::DoneJob {
        id: job.id.clone(),
        fencing_token: job.fencing_token,
        results: vec![result],
    }
}

async fn acknowledge(baton: &mut BatonClient<Channel>, jobs: &[pb::Job]) -> Vec<String> {
    let request = pb::AcknowledgeJobsRequest {
        queue: queue(),
        jobs: jobs.iter().map(done).collect(),
    };
    let answer = baton.acknowledge_jobs(request).await.expect("an answer");
    answer.into_inner().lost
}

/// Of a prefix that ends with a slash.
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
async fn jobs_are_pushed_taken_and_acknowledged_many_at_once() {
    let site = Site::of(1).await;
    let mut baton = BatonClient::new(site.client().channel());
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
    let second = taken(&mut baton, take(10)).await;
    assert_eq!(texts(&second.jobs), ["second"]);
    assert!(acknowledge(&mut baton, &second.jobs).await.is_empty());
    assert_eq!(count(site.client(), "sent/").await, 5);
    assert_eq!(count(site.client(), "baton.recipes/").await, 0);
}

#[tokio::test]
async fn what_comes_back_or_is_urgent_goes_before_what_waits() {
    let site = Site::of(1).await;
    let mut baton = BatonClient::new(site.client().channel());
    push(&mut baton, &["a", "b", "c", "d"].map(new)).await;
    let given_back = taken(&mut baton, take(1)).await.jobs.remove(0);
    let kept = taken(&mut baton, take(1)).await;
    let abandoned = taken(&mut baton, take(1)).await;
    let give_back = pb::ReturnJobRequest {
        queue: queue(),
        id: given_back.id,
        fencing_token: given_back.fencing_token,
    };
    baton.return_job(give_back).await.expect("it is held");
    revoke(site.client(), abandoned.session).await;
    let urgent = pb::NewJob {
        priority: Some(1),
        ..new("urgent")
    };
    push(&mut baton, &[urgent, new("e")]).await;
    let rest = taken(&mut baton, take(10)).await;
    assert_eq!(texts(&rest.jobs), ["urgent", "a", "c", "d", "e"]);
    assert!(acknowledge(&mut baton, &kept.jobs).await.is_empty());
}

#[tokio::test]
async fn a_time_limit_that_nobody_could_extend_is_refused_by_its_name() {
    let site = Site::of(1).await;
    let mut baton = BatonClient::new(site.client().channel());
    push(&mut baton, &[new("job")]).await;
    let short = pb::TakeJobsRequest {
        time_limit_ms: 10,
        ..take(1)
    };
    let refusal = baton.take_jobs(short).await.unwrap_err();
    assert!(refusal.message().contains("time_limit_ms"), "{refusal}");
}

#[tokio::test]
async fn a_job_that_fails_is_tried_again_and_then_dead_until_it_is_put_back() {
    let site = Site::of(1).await;
    let mut baton = BatonClient::new(site.client().channel());
    push(&mut baton, &[new("job")]).await;
    for (attempt, is_dead) in [(1, false), (2, true)] {
        let waiting = pb::TakeJobsRequest {
            wait_ms: 60_000,
            ..take(1)
        };
        let job = taken(&mut baton, waiting).await.jobs.remove(0);
        assert_eq!(job.attempt, attempt);
        let request = pb::FailJobRequest {
            queue: queue(),
            id: job.id,
            fencing_token: job.fencing_token,
            reason: format!("no route, {attempt}"),
            attempts: 2,
            retry_ms: Some(10),
        };
        let failed = baton.fail_job(request).await.expect("it is noted");
        assert_eq!(failed.into_inner().dead, is_dead);
    }
    let request = pb::DeadJobsRequest {
        queue: queue(),
        ..pb::DeadJobsRequest::default()
    };
    let dead = baton.dead_jobs(request).await.expect("a list");
    let dead = dead.into_inner().jobs.remove(0).job.expect("a job");
    assert_eq!((text(&dead), &dead.last_error[..]), ("job", "no route, 2"));
    let request = pb::ReviveJobsRequest {
        queue: queue(),
        ids: vec![dead.id],
    };
    let revived = baton.revive_jobs(request).await.expect("it is back");
    assert_eq!(revived.into_inner().revived, 1);
    let job = taken(&mut baton, take(1)).await.jobs.remove(0);
    assert_eq!((job.attempt, text(&job)), (1, "job"));
}

#[tokio::test]
async fn a_dead_job_comes_back_only_while_no_other_has_its_key() {
    let site = Site::of(1).await;
    let mut baton = BatonClient::new(site.client().channel());
    let named = [pb::NewJob {
        key: "user-7".to_owned(),
        ..new("welcome")
    }];
    let dead = push(&mut baton, &named).await.remove(0).id;
    let job = taken(&mut baton, take(1)).await.jobs.remove(0);
    let failed = pb::FailJobRequest {
        queue: queue(),
        id: job.id,
        fencing_token: job.fencing_token,
        attempts: 1,
        ..pb::FailJobRequest::default()
    };
    baton.fail_job(failed).await.expect("it is dead");
    let other = push(&mut baton, &named).await.remove(0);
    assert!(!other.existed);
    let request = pb::ReviveJobsRequest {
        queue: queue(),
        ids: vec![dead.clone()],
    };
    let revived = baton.revive_jobs(request.clone()).await;
    assert_eq!(revived.expect("an answer").into_inner().revived, 0);

    let job = taken(&mut baton, take(2)).await.jobs.remove(0);
    let done = pb::AcknowledgeJobRequest {
        queue: queue(),
        id: job.id,
        fencing_token: job.fencing_token,
        results: Vec::new(),
    };
    baton.acknowledge_job(done).await.expect("it is done");
    let revived = baton.revive_jobs(request).await;
    assert_eq!(revived.expect("an answer").into_inner().revived, 1);
    let again = push(&mut baton, &named).await.remove(0);
    assert_eq!((again.id, again.existed), (dead, true));
}

#[tokio::test]
async fn a_job_whose_workers_die_goes_to_whoever_waits_and_is_dead_in_the_end() {
    let site = Site::of(1).await;
    let mut baton = BatonClient::new(site.client().channel());
    push(&mut baton, &[new("job")]).await;
    let first = taken(&mut baton, take(1)).await;
    let mut other = baton.clone();
    let waiting = pb::TakeJobsRequest {
        wait_ms: 60_000,
        ..take(1)
    };
    let second = tokio::spawn(async move { taken(&mut other, waiting).await });
    revoke(site.client(), first.session).await;
    let second = second.await.expect("no panic");
    assert_eq!(second.jobs[0].attempt, 2);
    assert_eq!(acknowledge(&mut baton, &first.jobs).await.len(), 1);

    revoke(site.client(), second.session).await;
    assert!(taken(&mut baton, take(1)).await.jobs.is_empty());
    let full = pb::PushJobRequest {
        queue: queue(),
        capacity: 1,
        ..pb::PushJobRequest::default()
    };
    baton.push_job(full.clone()).await.expect("there is room");
    let refused = baton.push_job(full).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let request = pb::QueueStatsRequest { queue: queue() };
    let stats = baton.queue_stats(request).await.expect("stats");
    assert_eq!(stats.into_inner().dead, 1);
}
