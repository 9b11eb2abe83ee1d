//! The queue management RPCs: retries, argument validation, permissions and dead-letter retention.

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::idempotency::post_with_id;
use crate::support::auth::enable_auth_over_http;
use crate::support::http::{base64, post};
use crate::support::{Fixture, until};

async fn send(member: &Member, path: &str, headers: &str, body: Value) -> (u16, Value) {
    let page = post(member, path, headers, &body.to_string()).await;
    (page.status, serde_json::from_str(&page.body).expect("JSON"))
}

/// Makes a call on the queue `q` that must succeed.
async fn call(member: &Member, method: &str, mut body: Value) -> Value {
    body["queue"] = "q".into();
    let (status, response) = send(member, &format!("/v1/queue/{method}"), "", body).await;
    assert_eq!(status, 200, "{method}: {response}");
    response
}

async fn push(member: &Member, count: usize, delay_ms: u64) -> Vec<Value> {
    let jobs = vec![json!({"text": "x", "delay_ms": delay_ms}); count];
    let pushed = call(member, "push-all", json!({"jobs": jobs})).await;
    let jobs = pushed["jobs"].as_array().expect("jobs").iter();
    jobs.map(|job| job["id"].clone()).collect()
}

async fn dead_letter_one(member: &Member) {
    push(member, 1, 0).await;
    let job = &call(member, "take", json!({})).await["jobs"][0];
    let fail = json!({"id": job["id"], "fencing_token": job["fencing_token"], "attempts": 1});
    assert_eq!(call(member, "fail", fail).await["dead"], true);
}

async fn count(member: &Member, state: &str) -> usize {
    let page = call(member, "jobs", json!({"state": state, "most": 1000})).await;
    page["jobs"].as_array().map_or(0, Vec::len)
}

#[tokio::test]
async fn a_retry_on_another_member_gets_the_first_response_and_changes_nothing() {
    let fixture = Fixture::of(3).await;
    let [first, second] = [0, 1].map(|at| &fixture.cluster.members[at]);
    let mut ids = push(first, 130, 3_600_000).await;
    ids[0] = "01000/missing".into();
    dead_letter_one(first).await;
    let calls = [
        ("run-now", json!({"ids": ids[..60]}), "promoted", json!(59)),
        (
            "cancel",
            json!({"ids": ids[..120]}),
            "cancelled",
            json!(119),
        ),
        ("revive", json!({"all": true}), "revived", json!(1)),
        ("purge", json!({}), "purged", json!("12")),
        (
            "policy",
            json!({"policy": {"attempts": 3}}),
            "policy",
            json!({"attempts": 3}),
        ),
        ("pause", json!({}), "", Value::Null),
    ];
    let mut completed = Vec::new();
    for (method, mut body, field, expected) in calls {
        body["queue"] = "q".into();
        let path = format!("/v1/queue/{method}");
        let response = post_with_id(first, &path, method, &body).await;
        assert_eq!(
            (response.0, &response.1[field]),
            (200, &expected),
            "{method}"
        );
        completed.push((path, method, body, response));
    }
    call(first, "resume", json!({})).await;
    call(first, "policy", json!({"reset": true})).await;
    dead_letter_one(first).await;
    push(first, 1, 0).await;
    let state = async || {
        let mut info = call(first, "get", json!({})).await;
        info["oldest_age_ms"].take();
        info
    };
    let before = state().await;
    for (path, method, body, response) in completed {
        assert_eq!(post_with_id(second, &path, method, &body).await, response);
    }
    assert_eq!(state().await, before);
}

#[tokio::test]
async fn an_invalid_request_is_rejected_with_its_cause() {
    let fixture = Fixture::of(1).await;
    let cases = [
        ("cancel", json!({"id": "01000/a"}), "`ids` is empty"),
        ("cancel", json!({"ids": ["a"]}), "invalid job ID \"a\""),
        ("job", json!({}), "invalid job ID \"\""),
        (
            "jobs",
            json!({"state": "DEAD", "after": "DELAYED:x"}),
            "invalid cursor",
        ),
        ("list", json!({"after": "a/b"}), "invalid cursor"),
        ("purge", json!({"states": [0]}), "invalid job state 0"),
        (
            "discard",
            json!({"all": true, "ids": ["01000/a"]}),
            "cannot be combined",
        ),
        ("policy", json!({"attempts": 3}), "changes nothing"),
        (
            "policy",
            json!({"policy": {"capacity": 0}}),
            "capacity is 0",
        ),
        (
            "policy",
            json!({"policy": {"time_limit_ms": 1}}),
            "time_limit_ms",
        ),
        ("policy", json!({"unset": ["atempts"]}), "\"atempts\""),
    ];
    for (method, mut body, cause) in cases {
        body["queue"] = "q".into();
        let (status, error) = send(
            &fixture.cluster.members[0],
            &format!("/v1/queue/{method}"),
            "",
            body,
        )
        .await;
        let message = error["message"].as_str().unwrap_or_default();
        assert!(
            status == 400 && message.contains(cause),
            "{method}: {status} {error}"
        );
    }
}

#[tokio::test]
async fn the_pages_of_queues_omit_those_that_the_caller_may_not_read() {
    let fixture = Fixture::with(&crate::baton().flag("--bcrypt-cost=4"), 1).await;
    let member = &fixture.cluster.members[0];
    let [key, range_end] = ["my", "mz"].map(|name| base64(&format!("baton.recipes/queue/{name}")));
    let permission = json!({"permType": "READ", "key": key, "range_end": range_end});
    let pushes = ["a", "my-1", "my-2", "my-3", "z"]
        .map(|queue| ("/v1/queue/push", json!({"queue": queue, "text": "x"})));
    let grants = [
        ("/v3/auth/user/add", json!({"name": "ada", "password": "1"})),
        ("/v3/auth/role/add", json!({"name": "mine"})),
        (
            "/v3/auth/role/grant",
            json!({"name": "mine", "perm": permission}),
        ),
        (
            "/v3/auth/user/grant",
            json!({"user": "ada", "role": "mine"}),
        ),
    ];
    for (path, body) in pushes.into_iter().chain(grants) {
        assert_eq!(send(member, path, "", body).await.0, 200, "{path}");
    }
    enable_auth_over_http(member).await;
    let (_, login) = send(
        member,
        "/v3/auth/authenticate",
        "",
        json!({"name": "ada", "password": "1"}),
    )
    .await;
    let header = format!(
        "Authorization: {}\r\n",
        login["token"].as_str().expect("a token")
    );

    let (_, first) = send(member, "/v1/queue/list", &header, json!({"most": 2})).await;
    let (_, last) = send(
        member,
        "/v1/queue/list",
        &header,
        json!({"most": 2, "after": first["next"]}),
    )
    .await;
    let queues = [&first, &last]
        .into_iter()
        .flat_map(|page| page["queues"].as_array().expect("queues"));
    assert_eq!(
        queues.map(|it| &it["queue"]).collect::<Vec<_>>(),
        ["my-1", "my-2", "my-3"]
    );
    assert_eq!(last["next"].as_str().unwrap_or_default(), "");
}

#[tokio::test]
async fn a_new_leader_deletes_dead_jobs_after_their_retention() {
    let mut fixture = Fixture::of(3).await;
    let leader = fixture.cluster.leader().await.expect("a leader");
    let follower = (leader + 1) % 3;
    dead_letter_one(&fixture.cluster.members[follower]).await;
    fixture.cluster.members[leader]
        .terminate()
        .await
        .expect("a shutdown");
    let member = &fixture.cluster.members[follower];
    assert_eq!(count(member, "DEAD").await, 1);
    call(
        member,
        "policy",
        json!({"policy": {"dead_retention_ms": 1}}),
    )
    .await;
    until("the dead job is deleted", async || {
        count(member, "DEAD").await == 0
    })
    .await;
}
