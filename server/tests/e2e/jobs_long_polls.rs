//! SelectQueue, WaitForJob, and the long polls of idle workers.

use baton_proto::authpb::Permission;
use baton_proto::authpb::permission::Type;
use baton_proto::etcdserverpb::AuthRoleGrantPermissionRequest;
use baton_proto::v1 as pb;
use baton_test_cluster::process::Member;
use futures_util::future::select_all;
use serde_json::{Value, json};
use tonic::Code;

use crate::idempotency::{post_ok, post_with_id};
use crate::jobs_next::{HOUR_MS, WORKERS, call, claim, push, raft_index, texts, try_call};
use crate::support::auth::AuthServer;
use crate::support::http::post;
use crate::support::{Fixture, grant, until, until_queue_len};

const SELECT: &str = "/v1/queue/select";
const NEXT: &str = "/v1/queue/next";

fn selection(queues: &[&str], wait_ms: u32) -> Value {
    let queues: Vec<_> = queues.iter().map(|it| json!({"queue": it})).collect();
    json!({"queues": queues, "wait_ms": wait_ms})
}

async fn select(fixture: &Fixture, queues: &[&str], wait_ms: u32) -> Value {
    post_ok(fixture, SELECT, selection(queues, wait_ms)).await["queue"].take()
}

async fn push_to(fixture: &Fixture, queue: &str, delay_ms: u32) {
    let job = json!({"queue": queue, "text": "a", "delay_ms": delay_ms});
    post_ok(fixture, "/v1/queue/push", job).await;
}

#[tokio::test]
async fn queues_are_selected_by_weight_and_without_a_write() {
    let fixture = Fixture::of(1).await;
    push_to(&fixture, "light", 0).await;
    push_to(&fixture, "heavy", 0).await;
    let queues = json!([{"queue": "light"}, {"queue": "empty", "weight": 100}, {"queue": "heavy", "weight": 4}]);
    let (before, mut heavy) = (raft_index(&fixture).await, 0);
    for wait_ms in [0, HOUR_MS].repeat(150) {
        let request = json!({"queues": queues, "wait_ms": wait_ms});
        let selected = post_ok(&fixture, SELECT, request).await;
        assert_ne!(selected["queue"], "empty");
        heavy += i32::from(selected["queue"] == "heavy");
    }
    // Six standard deviations.
    assert!((heavy - 240).abs() <= 42, "{heavy} of 300");
    assert_eq!(raft_index(&fixture).await, before);
}

#[tokio::test]
async fn a_queue_that_allows_no_claim_is_not_selected() {
    let fixture = Fixture::of(1).await;
    for (queue, policy) in [
        ("saturated", json!({"concurrency": 1})),
        (
            "limited",
            json!({"rate_limit": 1, "rate_period_ms": HOUR_MS}),
        ),
        ("paused", json!({"attempts": 1})),
    ] {
        let policy = json!({"queue": queue, "policy": policy});
        post_ok(&fixture, "/v1/queue/policy", policy).await;
        push_to(&fixture, queue, 0).await;
        push_to(&fixture, queue, 0).await;
        let next = json!({"queue": queue, "time_limit_ms": HOUR_MS});
        post_ok(&fixture, NEXT, next).await;
    }
    let paused = json!({"queue": "paused"});
    post_ok(&fixture, "/v1/queue/pause", paused.clone()).await;
    push_to(&fixture, "delayed", HOUR_MS).await;
    let queues = ["saturated", "limited", "delayed", "paused"];
    let resuming = async {
        for wait_ms in [0, 50] {
            assert_eq!(select(&fixture, &queues, wait_ms).await, Value::Null);
        }
        post_ok(&fixture, "/v1/queue/resume", paused).await;
    };
    let waiting = post_ok(&fixture, SELECT, selection(&queues, HOUR_MS));
    let (selected, ()) = tokio::join!(waiting, resuming);
    assert_eq!(
        selected,
        json!({"queue": "paused", "policy": {"attempts": 1}, "has_job_options": true})
    );
}

#[tokio::test]
async fn a_due_job_that_no_worker_claims_is_offered_to_each_of_them() {
    let fixture = Fixture::of(1).await;
    push_to(&fixture, "q", 200).await;
    let selecting = || select(&fixture, &["other", "q"], HOUR_MS);
    let (first, second) = tokio::join!(selecting(), selecting());
    assert_eq!([first, second], ["q", "q"]);
}

#[tokio::test]
async fn waiting_workers_wake_when_the_rate_limit_allows_a_claim() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let policy = json!({"policy": {"rate_limit": 1, "rate_period_ms": 200}});
    call(member, "policy", policy).await;
    push(member, &["a", "b", "c"]).await;
    for text in ["a", "b"] {
        let next = json!({"wait_ms": HOUR_MS, "time_limit_ms": HOUR_MS});
        assert_eq!(texts(&call(member, "next", next).await), [text]);
    }
    assert_eq!(select(&fixture, &["q"], HOUR_MS).await, "q");
}

#[tokio::test]
async fn a_selection_has_up_to_4096_distinct_and_valid_names() {
    let fixture = Fixture::of(1).await;
    let names: Vec<_> = (0..4097).map(|number| format!("q{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    for (queues, error) in [
        (&[][..], "has 0 entries"),
        (&names, "has 4097 entries"),
        (&["a", "b", "a"], "repeats the queue"),
        (&["a", "b/c"], "b/c"),
    ] {
        let body = selection(queues, 0).to_string();
        let page = post(&fixture.cluster.members[0], SELECT, "", &body).await;
        assert!(page.status == 400 && page.body.contains(error), "{page:?}");
    }
    push_to(&fixture, "q4095", 200).await;
    assert_eq!(select(&fixture, &names[..4096], HOUR_MS).await, "q4095");
}

#[tokio::test]
async fn selecting_needs_the_permission_for_every_queue_while_it_waits() {
    let server = AuthServer::start(&[]).await;
    let grant = AuthRoleGrantPermissionRequest {
        name: "both".into(),
        perm: Some(Permission {
            perm_type: Type::Readwrite.into(),
            key: "baton.recipes/queue/mine/".into(),
            range_end: "baton.recipes/queue/mine0".into(),
        }),
    };
    let path = "/etcdserverpb.Auth/RoleGrantPermission";
    server.as_root(path, grant).await;
    let select = async |queues: &[&str], wait_ms| {
        let request: pb::SelectQueueRequest =
            serde_json::from_value(selection(queues, wait_ms)).expect("a request");
        let selected = server.call::<_, ()>(&server.user, "/baton.v1.Baton/SelectQueue", request);
        selected.await.map_err(|status| status.code())
    };
    let denied = Err(Code::PermissionDenied);
    assert_eq!(select(&["mine", "other"], 0).await, denied);
    let revoking = async {
        assert_eq!(select(&["mine"], 50).await, Ok(()));
        server.revoke_role("both").await;
    };
    assert_eq!(tokio::join!(select(&["mine"], HOUR_MS), revoking).0, denied);
}

/// Claims a new job, and waits for it while the call `end` is made with the claim and `fields`.
async fn wait_during(member: &Member, end: &str, fields: Value) -> (u16, Value) {
    push(member, &["a"]).await;
    let taken = call(member, "next", json!({"time_limit_ms": HOUR_MS})).await;
    let mut request = claim(&taken, 0);
    let id = request["id"].clone();
    let wait = |wait_ms| try_call(member, "wait", json!({"id": id, "wait_ms": wait_ms}));
    match (end, fields) {
        ("cancel", _) => request = json!({"ids": [id]}),
        (_, Value::Object(fields)) => request.as_object_mut().expect("a claim").extend(fields),
        _ => {}
    }
    let ending = async {
        assert_eq!(wait(50).await.1["state"], "CLAIMED");
        call(member, end, request).await;
    };
    tokio::join!(wait(HOUR_MS), ending).0
}

#[tokio::test]
async fn a_wait_for_a_job_ends_with_its_outcome() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    for end in ["acknowledge", "cancel"] {
        assert_eq!(wait_during(member, end, Value::Null).await.0, 404, "{end}");
    }
    let (_, dead) = wait_during(member, "fail", json!({"attempts": 1})).await;
    assert_eq!(dead["state"], "DEAD");
    let policy = json!({"policy": {"completed_retention_ms": HOUR_MS}});
    call(member, "policy", policy).await;
    let (_, done) = wait_during(member, "acknowledge", json!({"output": {"text": "b"}})).await;
    assert_eq!(
        [&done["state"], &done["output"]["text"]],
        ["COMPLETED", "b"]
    );
}

/// A worker that polls with one session, and with a new request ID each time.
struct Worker<'a> {
    fixture: &'a Fixture,
    request: Value,
    polls: u32,
}

impl<'a> Worker<'a> {
    async fn new(fixture: &'a Fixture, client_renews: bool) -> Self {
        let session = grant(fixture.client(), 3600).await.to_string();
        Self {
            fixture,
            request: json!({"queue": "q", "session": session, "client_renews": client_renews}),
            polls: 0,
        }
    }

    async fn poll(&mut self, wait_ms: u32) -> (u16, Value) {
        self.polls += 1;
        self.request["wait_ms"] = wait_ms.into();
        let id = format!(
            "{}-{}",
            self.request["session"].as_str().expect("an ID"),
            self.polls
        );
        post_with_id(&self.fixture.cluster.members[0], NEXT, &id, &self.request).await
    }
}

#[tokio::test]
async fn the_polls_of_an_idle_worker_write_nothing() {
    let fixture = Fixture::of(1).await;
    for client_renews in [true, false] {
        let mut worker = Worker::new(&fixture, client_renews).await;
        // The first poll joins the wait queue, and so does one that a stalled machine has delayed.
        until("three polls without a write", async || {
            let before = raft_index(&fixture).await;
            for _ in 0..3 {
                assert_eq!(worker.poll(20).await.0, 200);
            }
            raft_index(&fixture).await == before
        })
        .await;
    }
    until_queue_len(fixture.client(), WORKERS, 0).await;
}

#[tokio::test]
async fn a_worker_that_stops_polling_leaves_jobs_to_the_workers_behind_it() {
    let fixture = Fixture::of(1).await;
    Worker::new(&fixture, true).await.poll(20).await;
    let mut behind = Worker::new(&fixture, true).await;
    assert_eq!(
        texts(&tokio::join!(behind.poll(HOUR_MS), push_later(&fixture)).0.1),
        ["a"]
    );
    until_queue_len(fixture.client(), WORKERS, 0).await;
}

/// Pushes a job after an empty long poll. A concurrent poll is then very likely to be waiting, which no call can observe.
async fn push_later(fixture: &Fixture) {
    select(fixture, &["q"], 50).await;
    push_to(fixture, "q", 0).await;
}

#[tokio::test]
async fn a_poll_that_resumes_its_position_is_deduplicated() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let mut worker = Worker::new(&fixture, true).await;
    let mut request = worker.request.clone();
    request["wait_ms"] = HOUR_MS.into();
    let poll = |id| post_with_id(member, NEXT, id, &request);

    worker.poll(20).await;
    let (served, ()) = tokio::join!(poll("served"), push_later(&fixture));
    assert_eq!(texts(&served.1), ["a"]);
    assert_eq!(poll("served").await, served);

    worker.poll(20).await;
    let attempts = [poll("retried"), poll("retried")].map(Box::pin);
    let ((status, _), _, mut others) = select_all(attempts).await;
    assert_eq!(status, 409, "one attempt supersedes the other");
    push(member, &["b"]).await;
    assert_eq!(texts(&others.remove(0).await.1), ["b"]);
}
