//! Retried `baton.v1` calls with the same request ID take effect once.

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::support::Fixture;
use crate::support::http::post;

/// Sends a call with a request ID.
pub async fn post_with_id(member: &Member, path: &str, name: &str, body: &Value) -> (u16, Value) {
    let header = format!("Grpc-Metadata-Baton-Request-Id: {name}\r\n");
    let page = post(member, path, &header, &body.to_string()).await;
    let response = serde_json::from_str(&page.body);
    let mut response: Value = response.unwrap_or_else(|_| panic!("{page:?}"));
    // This field decreases over time.
    response["safe_ms"].take();
    (page.status, response)
}

/// A completed call. A retry at any member, immediately or later, must return the original response.
struct CompletedCall {
    path: &'static str,
    body: Value,
    response: Value,
}

impl CompletedCall {
    async fn of(fixture: &Fixture, path: &'static str, body: Value) -> Self {
        let (status, response) = post_with_id(&fixture.cluster.members[0], path, path, &body).await;
        assert_eq!(status, 200, "{path}: {response}");
        let sent = Self {
            path,
            body,
            response,
        };
        sent.again(fixture).await;
        sent
    }

    async fn again(&self, fixture: &Fixture) {
        let Self {
            path,
            body,
            response,
        } = self;
        for member in fixture.cluster.members.iter().rev() {
            let again = post_with_id(member, path, path, body).await;
            assert_eq!(again, (200, response.clone()), "{path}");
        }
    }
}

pub async fn post_ok(fixture: &Fixture, path: &str, body: Value) -> Value {
    let page = post(&fixture.cluster.members[0], path, "", &body.to_string()).await;
    assert_eq!(page.status, 200, "{page:?}");
    serde_json::from_str(&page.body).expect("JSON")
}

#[tokio::test]
async fn retried_push_take_and_acknowledge_take_effect_once() {
    let fixture = Fixture::of(3).await;
    let queue = "mails";
    let push = json!({"queue": queue, "text": "welcome"});
    let pushed = CompletedCall::of(&fixture, "/v1/queue/push", push).await;
    let take = json!({"queue": queue, "most": 3, "attempts": 5});
    let taken = CompletedCall::of(&fixture, "/v1/queue/take", take).await;
    let job = &taken.response["jobs"][0];
    assert_eq!(job["id"], pushed.response["id"]);
    let results = json!([{"key": "sent", "text": "yes"}]);
    let done = json!({
        "queue": queue, "id": job["id"], "fencing_token": job["fencing_token"], "results": results,
    });
    let acknowledged = CompletedCall::of(&fixture, "/v1/queue/acknowledge", done).await;
    pushed.again(&fixture).await;
    let stats = post_ok(&fixture, "/v1/queue/stats", json!({"queue": queue})).await;
    assert_eq!(stats, json!({}), "there is no second job");

    let other = json!({"queue": queue, "text": "another"});
    let member = &fixture.cluster.members[1];
    let (status, refused) = post_with_id(member, pushed.path, pushed.path, &other).await;
    let text = refused["message"].as_str().expect("a message");
    assert!(status == 400 && text.contains("baton-request-id"), "{text}");
    // The rejected call had no effect, so it can be sent with another request ID.
    let (status, _) = post_with_id(member, pushed.path, "other", &other).await;
    assert_eq!(status, 200);
    acknowledged.again(&fixture).await;
}

#[tokio::test]
async fn retried_batch_fail_return_and_revive_calls_take_effect_once() {
    let fixture = Fixture::of(3).await;
    // More jobs than fit in one transaction, including a duplicate.
    let mut jobs: Vec<Value> = (0..70)
        .map(|job| json!({"text": job.to_string(), "group": (job % 7).to_string()}))
        .collect();
    jobs[5] = json!({"text": "unique", "key": "a"});
    jobs[65] = jobs[5].clone();
    let push = json!({"queue": "q", "jobs": jobs, "capacity": 70});
    let pushed = CompletedCall::of(&fixture, "/v1/queue/push-all", push).await;
    assert_eq!(pushed.response["jobs"][65]["existed"], true);
    let take = json!({"queue": "q", "most": 3});
    let taken = CompletedCall::of(&fixture, "/v1/queue/take", take).await;
    let of = |at: usize, more: Value| {
        let job = &taken.response["jobs"][at];
        let mut body =
            json!({"queue": "q", "id": job["id"], "fencing_token": job["fencing_token"]});
        body.as_object_mut()
            .expect("an object")
            .extend(more.as_object().expect("an object").clone());
        body
    };
    let fail = of(0, json!({"reason": "no route"}));
    let failed = CompletedCall::of(&fixture, "/v1/queue/fail", fail).await;
    assert!(failed.response["retry_ms"].is_string());
    CompletedCall::of(&fixture, "/v1/queue/return", of(1, json!({}))).await;
    let lost = json!({"id": "01000/gone", "fencing_token": 3});
    let done = json!({"queue": "q", "jobs": [lost, of(2, json!({}))]});
    let done = CompletedCall::of(&fixture, "/v1/queue/acknowledge-all", done).await;
    assert_eq!(done.response["lost"], json!(["01000/gone"]));

    let taken = post_ok(&fixture, "/v1/queue/take", json!({"queue": "q", "most": 2})).await;
    let mut ids = Vec::new();
    for job in taken["jobs"].as_array().expect("jobs") {
        let dead = json!({"queue": "q", "id": job["id"], "fencing_token": job["fencing_token"], "attempts": 1});
        assert_eq!(
            post_ok(&fixture, "/v1/queue/fail", dead).await["dead"],
            true
        );
        ids.push(job["id"].clone());
    }
    let revive = json!({"queue": "q", "ids": ids});
    let revived = CompletedCall::of(&fixture, "/v1/queue/revive", revive).await;
    assert_eq!(revived.response["revived"], 2);
    let stats = post_ok(&fixture, "/v1/queue/stats", json!({"queue": "q"})).await;
    let count = ["free", "behind", "delayed"].map(|kind| {
        let count = stats[kind].as_str().unwrap_or("0");
        count.parse::<u32>().expect("a number")
    });
    assert_eq!(count.iter().sum::<u32>(), 68, "{stats}");
}

#[tokio::test]
async fn a_retry_of_a_push_to_a_full_queue_fails_even_after_it_drains() {
    let fixture = Fixture::of(3).await;
    let push = json!({"queue": "q", "text": "a", "capacity": 1});
    let pushed = post_ok(&fixture, "/v1/queue/push", push.clone()).await;
    let (path, name) = ("/v1/queue/push", "late");
    let refused = post_with_id(&fixture.cluster.members[0], path, name, &push).await;
    assert_eq!(refused.0, 429, "{refused:?}");
    let taken = post_ok(&fixture, "/v1/queue/take", json!({"queue": "q"})).await;
    let token = &taken["jobs"][0]["fencing_token"];
    let done = json!({"queue": "q", "id": pushed["id"], "fencing_token": token});
    post_ok(&fixture, "/v1/queue/acknowledge", done).await;
    for member in &fixture.cluster.members {
        assert_eq!(post_with_id(member, path, name, &push).await, refused);
    }
    let stats = post_ok(&fixture, "/v1/queue/stats", json!({"queue": "q"})).await;
    assert_eq!(stats, json!({}));
    post_ok(&fixture, path, push).await;
}

#[tokio::test]
async fn retried_counter_latch_barrier_and_guard_calls_take_effect_once() {
    let fixture = Fixture::of(3).await;
    let count = json!({"counter": "invoices", "add": 1});
    CompletedCall::of(&fixture, "/v1/counter", count).await;
    let counted = post_ok(&fixture, "/v1/counter", json!({"counter": "invoices"})).await;
    assert_eq!(counted["value"], "1");

    let arrive = json!({"latch": "migrated", "count": 3});
    let arrived = CompletedCall::of(&fixture, "/v1/latch/arrive", arrive.clone()).await;
    assert_eq!(arrived.response["missing"], 2);
    assert_eq!(
        post_ok(&fixture, "/v1/latch/arrive", arrive).await["missing"],
        1
    );
    arrived.again(&fixture).await;

    // A retry does not redo what a later call has undone.
    let barrier = json!({"barrier": "release"});
    let closed = CompletedCall::of(&fixture, "/v1/barrier/close", barrier.clone()).await;
    CompletedCall::of(&fixture, "/v1/barrier/open", barrier.clone()).await;
    closed.again(&fixture).await;
    let open = post_ok(&fixture, "/v1/barrier/wait", barrier).await;
    assert_eq!(open["result"]["open"], true);
    let guard = json!({"prefix": "state/", "lock": "locks/state"});
    let guarded = CompletedCall::of(&fixture, "/v1/guard/add", guard).await;
    CompletedCall::of(&fixture, "/v1/guard/remove", json!({"prefix": "state/"})).await;
    guarded.again(&fixture).await;
    assert_eq!(
        post_ok(&fixture, "/v1/guard/list", json!({})).await,
        json!({})
    );
}
