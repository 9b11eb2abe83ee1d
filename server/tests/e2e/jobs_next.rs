//! NextJobs: acknowledging and claiming in one commit, handoff to waiting workers, retries and abandoned calls.

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::idempotency::post_with_id;
use crate::support::http::post;
use crate::support::{Fixture, grant, requests, revoke, until_queue_len};

pub const WORKERS: &str = "baton.recipes/queue/q/line";
/// A visibility timeout or wait that does not end during a test.
pub const HOUR_MS: u32 = 3_600_000;
const NEXT: &str = "/v1/queue/next";

/// Makes a call on the queue `q`, and returns its HTTP status and response.
pub async fn try_call(member: &Member, call: &str, mut body: Value) -> (u16, Value) {
    body["queue"] = "q".into();
    let page = post(member, &format!("/v1/queue/{call}"), "", &body.to_string()).await;
    (page.status, serde_json::from_str(&page.body).expect("JSON"))
}

pub async fn call(member: &Member, name: &str, body: Value) -> Value {
    let (status, response) = try_call(member, name, body).await;
    assert_eq!(status, 200, "{name}: {response}");
    response
}

pub async fn push(member: &Member, texts: &[&str]) {
    let jobs: Vec<_> = texts.iter().map(|text| json!({"text": text})).collect();
    call(member, "push-all", json!({"jobs": jobs})).await;
}

pub fn texts(response: &Value) -> Vec<&str> {
    let jobs = response["jobs"].as_array().into_iter().flatten();
    jobs.map(|job| job["text"].as_str().expect("a text"))
        .collect()
}

/// Returns the fields that identify the claim on a response's job.
pub fn claim(response: &Value, index: usize) -> Value {
    let job = &response["jobs"][index];
    json!({"id": job["id"], "fencing_token": job["fencing_token"]})
}

pub async fn raft_index(fixture: &Fixture) -> u64 {
    fixture
        .client()
        .status()
        .await
        .expect("a status")
        .raft_index
}

#[tokio::test]
async fn acknowledging_and_claiming_is_one_commit_even_with_a_request_id() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a", "b"]).await;
    let first = call(member, "next", json!({"time_limit_ms": HOUR_MS})).await;
    let before = raft_index(&fixture).await;
    let stale = json!({"id": "01000/stale", "fencing_token": 1});
    let next = json!({"queue": "q", "session": first["session"], "acknowledge": [claim(&first, 0), stale]});
    let (_, second) = post_with_id(member, NEXT, "next", &next).await;
    assert_eq!(raft_index(&fixture).await, before + 1);
    assert_eq!(texts(&second), ["b"]);
    assert_eq!(second["lost"], json!(["01000/stale"]));
    assert_eq!(post_with_id(member, NEXT, "next", &next).await.1, second);
    assert_eq!(
        call(member, "stats", json!({})).await,
        json!({"taken": "1"})
    );
}

#[tokio::test]
async fn a_push_hands_its_job_to_a_waiting_worker_in_the_same_commit() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let next = json!({"queue": "q", "wait_ms": HOUR_MS, "time_limit_ms": HOUR_MS});
    let pushing = async {
        until_queue_len(fixture.client(), WORKERS, 1).await;
        let before = raft_index(&fixture).await;
        push(member, &["a"]).await;
        before
    };
    let ((_, first), before) = tokio::join!(post_with_id(member, NEXT, "next", &next), pushing);
    assert_eq!(texts(&first), ["a"]);
    assert_eq!(raft_index(&fixture).await, before + 1);
    assert_eq!(post_with_id(member, NEXT, "next", &next).await.1, first);
}

#[tokio::test]
async fn one_push_serves_the_waiting_workers_of_all_members() {
    let fixture = Fixture::of(3).await;
    let members = &fixture.cluster.members;
    let workers = members.iter().cycle().take(6);
    let waiting = workers.map(|member| call(member, "next", json!({"wait_ms": HOUR_MS})));
    let pushing = async {
        until_queue_len(fixture.client(), WORKERS, 6).await;
        push(&members[0], &["a", "b", "c", "d", "e", "f"]).await;
    };
    let (responses, ()) = tokio::join!(futures_util::future::join_all(waiting), pushing);
    let mut received: Vec<_> = responses.iter().flat_map(texts).collect();
    received.sort_unstable();
    assert_eq!(received, ["a", "b", "c", "d", "e", "f"]);
}

#[tokio::test]
async fn a_retry_gets_only_its_own_claims_of_a_shared_lease() {
    let fixture = Fixture::of(3).await;
    let members = &fixture.cluster.members;
    push(&members[0], &["a", "b", "c"]).await;
    let lease = grant(fixture.client(), 3600).await.to_string();
    let next = json!({"queue": "q", "session": lease, "client_renews": true});
    for member in members {
        for (id, text) in [("first", "a"), ("second", "b")] {
            assert_eq!(
                texts(&post_with_id(member, NEXT, id, &next).await.1),
                [text]
            );
        }
    }
}

#[tokio::test]
async fn an_expired_session_is_replaced_unless_the_client_renews_it() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a", "b"]).await;
    let first = call(member, "next", json!({"time_limit_ms": HOUR_MS})).await;
    let lease = grant(fixture.client(), 3600).await;
    revoke(fixture.client(), lease).await;
    let mut next = json!({"session": lease.to_string(), "acknowledge": [claim(&first, 0)], "client_renews": true});
    assert_eq!(try_call(member, "next", next.clone()).await.0, 404);
    next["client_renews"] = false.into();
    let second = call(member, "next", next).await;
    assert_eq!((texts(&second), &second["lost"]), (vec!["b"], &Value::Null));
    assert_ne!(second["session"], lease.to_string());
}

#[tokio::test]
async fn an_abandoned_call_reports_its_claims_and_makes_no_more() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let lease = grant(fixture.client(), 3600).await.to_string();
    let next = json!({"queue": "q", "session": lease, "client_renews": true, "wait_ms": HOUR_MS});
    let mut abandon = next.clone();
    abandon["abandon"] = true.into();

    let abandoning = async {
        until_queue_len(fixture.client(), WORKERS, 1).await;
        post_with_id(member, NEXT, "waiting", &abandon).await
    };
    let (waiting, abandoned) =
        tokio::join!(post_with_id(member, NEXT, "waiting", &next), abandoning);
    assert_eq!((waiting.0, abandoned.0), (409, 200));

    push(member, &["a", "b"]).await;
    assert!(texts(&post_with_id(member, NEXT, "late", &abandon).await.1).is_empty());
    assert_eq!(post_with_id(member, NEXT, "late", &next).await.0, 409);

    let (_, served) = post_with_id(member, NEXT, "served", &next).await;
    assert_eq!(texts(&served), ["a"]);
    assert_eq!(
        post_with_id(member, NEXT, "served", &abandon).await.1,
        served
    );
}

#[tokio::test]
async fn an_abandoned_call_reports_acknowledgements_of_several_steps_only_if_they_committed() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a"]).await;
    let first = call(member, "next", json!({"time_limit_ms": HOUR_MS})).await;
    let stale = (0..200).map(|n| json!({"id": format!("01000/{n}"), "fencing_token": 1}));
    let acks: Vec<_> = stale.chain([claim(&first, 0)]).collect();
    let next = json!({"queue": "q", "session": first["session"], "client_renews": true, "acknowledge": acks});
    let mut abandon = next.clone();
    abandon["abandon"] = true.into();

    let (status, abandoned) = post_with_id(member, NEXT, "late", &abandon).await;
    assert_eq!((status, &abandoned["revision"]), (200, &Value::Null));
    assert_ne!(post_with_id(member, NEXT, "late", &next).await.0, 200);
    assert_eq!(call(member, "stats", json!({})).await["taken"], "1");

    let served = post_with_id(member, NEXT, "served", &next).await;
    assert_ne!(served.1["revision"], Value::Null);
    let (_, abandoned) = post_with_id(member, NEXT, "served", &abandon).await;
    assert_eq!(abandoned["revision"], served.1["revision"]);
}

#[tokio::test]
async fn an_extended_job_outlives_the_session_that_claimed_it() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a", "b"]).await;
    let lease = grant(fixture.client(), 3600).await;
    let taken = call(
        member,
        "take",
        json!({"most": 2, "session": lease.to_string()}),
    )
    .await;
    call(member, "extend-job", claim(&taken, 0)).await;
    revoke(fixture.client(), lease).await;
    assert_eq!(
        try_call(member, "extend-job", claim(&taken, 1)).await.0,
        400
    );
    let done = json!({"jobs": [claim(&taken, 0), claim(&taken, 1)]});
    let done = call(member, "acknowledge-all", done).await;
    assert_eq!(done["lost"], json!([taken["jobs"][1]["id"]]));
}

#[tokio::test]
async fn a_result_can_delete_a_key() {
    let fixture = Fixture::of(1).await;
    let (member, client) = (&fixture.cluster.members[0], fixture.client());
    client.put("pending", "1").await.expect("a put");
    push(member, &["a"]).await;
    let mut done = claim(&call(member, "take", json!({})).await, 0);
    done["results"] = json!([{"key": "pending", "delete": true, "text": "2"}]);
    assert_eq!(try_call(member, "acknowledge", done.clone()).await.0, 400);
    done["results"] = json!([{"key": "pending", "delete": true}]);
    call(member, "acknowledge", done).await;
    let found = client.kv().range(requests::get("pending")).await;
    assert_eq!(found.expect("a response").into_inner().kvs, []);
}
