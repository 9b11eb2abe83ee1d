//! Several calls in one HTTP request.

use baton_test_cluster::process::Member;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

use crate::support::http::{metrics, post};
use crate::support::start_single;

const PUSH: &str = "/v1/queue/push/batch";

async fn call(member: &Member, path: &str, headers: &str, body: Value) -> Value {
    let page = post(member, path, headers, &body.to_string()).await;
    assert_eq!(page.status, 200, "{page:?}");
    serde_json::from_str(&page.body).unwrap()
}

async fn push_batch(member: &Member, headers: &str, calls: &[Value]) -> Value {
    call(member, PUSH, headers, json!({ "calls": calls })).await["results"].take()
}

fn push(queue: &str, request_id: &str) -> Value {
    json!({"request_id": request_id, "request": {"queue": queue, "text": "job"}})
}

async fn stats(member: &Member) -> Value {
    call(member, "/v1/queue/stats", "", json!({"queue": "q"})).await
}

#[tokio::test]
async fn each_call_has_its_own_result() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let calls = [
        push("a/b", ""),
        json!({"request": 7}),
        push("q", "line\nbreak"),
        json!({"request": {"queue": "q", "text": "job", "color": 1}}),
    ];
    let results = push_batch(member, "", &calls).await;
    for refused in 0..3 {
        assert_eq!(results[refused]["error"]["reason"], "INVALID_ARGUMENT");
    }
    assert!(results[3]["result"]["id"].is_string(), "{results}");
    assert_eq!(results[3]["warnings"], json!(["unknown field \"color\""]));
    assert_eq!(stats(member).await, json!({"free": "1"}));
}

#[tokio::test]
async fn a_call_takes_effect_once_however_it_is_retried() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let first = push_batch(member, "", &[push("q", "a"), push("q", "b")]).await;
    let calls = [push("q", "b"), push("q", "c"), push("q", "c")];
    let second = push_batch(member, "", &calls).await;
    let header = "Grpc-Metadata-Baton-Request-Id: a\r\n";
    let request = push("q", "")["request"].take();
    let alone = call(member, "/v1/queue/push", header, request).await;
    assert_eq!(alone, first[0]["result"]);
    assert_eq!((&second[0], &second[1]), (&first[1], &second[2]));
    assert_eq!(stats(member).await, json!({"free": "3"}));
}

#[tokio::test]
async fn a_refused_batch_has_no_effect() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let valid = || push("q", "");
    let shared_id = "Grpc-Metadata-Baton-Request-Id: a\r\n";
    let misspelled = json!({"id": "a", "request": {}});
    for (path, headers, calls, cause) in [
        (PUSH, "", vec![valid(); 257], "at most 256"),
        (PUSH, "", vec![valid(), misspelled], "unknown field `id`"),
        (PUSH, shared_id, vec![valid()], "request ID header"),
        ("/v1/queue/purge/batch", "", vec![valid()], "UNSUPPORTED"),
    ] {
        let body = json!({ "calls": calls }).to_string();
        let page = post(member, path, headers, &body).await;
        assert!(page.status >= 400 && page.body.contains(cause), "{page:?}");
    }
    assert_eq!(stats(member).await, json!({}));
}

#[tokio::test]
async fn each_call_is_authenticated() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let root = json!({"name": "root", "password": "secret"});
    call(member, "/v3/auth/user/add", "", root.clone()).await;
    let grant = json!({"user": "root", "role": "root"});
    call(member, "/v3/auth/user/grant", "", grant).await;
    call(member, "/v3/auth/enable", "", json!({})).await;
    let login = call(member, "/v3/auth/authenticate", "", root).await;
    let token = format!("Authorization: {}\r\n", login["token"].as_str().unwrap());
    for (headers, outcome) in [("", "error"), (&token, "result")] {
        let results = push_batch(member, headers, &[push("q", ""), push("q", "")]).await;
        assert!(
            (0..2).all(|at| results[at][outcome].is_object()),
            "{results}"
        );
    }
}

#[tokio::test]
async fn the_calls_of_a_batch_share_a_raft_entry() {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let index = async || member.client().status().await.unwrap().raft_index;
    let before = index().await;
    push_batch(member, "", &vec![push("q", ""); 64]).await;
    // The member's own maintenance may add entries.
    assert!(index().await - before < 8);
}

/// Makes generated calls on a new member. Returns their outcomes, and the call counters of their RPCs.
async fn outcomes(is_batched: bool) -> (Vec<Value>, Vec<String>) {
    let cluster = start_single().await;
    let member = &cluster.members[0];
    let open = call(member, "/v1/session/open", "", json!({"ttl_ms": 600_000})).await;
    let (session, mut random) = (&open["session"], SmallRng::seed_from_u64(1));
    let job = json!({"queue": ["q", ""], "id": ["01000/a", "a"], "fencing_token": [5, "x"]});
    let mut outcomes = Vec::new();
    for (path, choices) in [
        (
            "counter",
            json!({"counter": ["a", "b", ""], "add": [1, "-7", i64::MAX, 0.5]}),
        ),
        (
            "queue/push",
            json!({"queue": ["q", "q", "/"], "key": ["k", null], "capacity": [0, 2]}),
        ),
        ("queue/acknowledge", job.clone()),
        ("queue/fail", job.clone()),
        ("queue/return", job),
        (
            "session/acquire",
            json!({"session": [session, session, 7], "id": [0, 1, 2, 3], "lock": ["a"], "read": [true]}),
        ),
        (
            "session/release",
            json!({"session": [session, 7], "id": [0, 1, 2, 9]}),
        ),
    ] {
        let calls = Vec::from_iter((0..16).map(|_| {
            let mut request = choices.clone();
            for value in request.as_object_mut().unwrap().values_mut() {
                *value = value
                    .as_array()
                    .unwrap()
                    .choose(&mut random)
                    .unwrap()
                    .clone();
            }
            json!({ "request": request })
        }));
        if is_batched {
            let batch = call(
                member,
                &format!("/v1/{path}/batch"),
                "",
                json!({ "calls": calls }),
            )
            .await;
            let results = batch["results"].as_array().unwrap().iter();
            outcomes.extend(results.map(|it| it.get("error").unwrap_or(&it["result"]).clone()));
            continue;
        }
        for call in calls {
            let page = post(
                member,
                &format!("/v1/{path}"),
                "",
                &call["request"].to_string(),
            )
            .await;
            outcomes.push(serde_json::from_str(&page.body).unwrap());
        }
    }
    // IDs and keys are random, and the other fields belong to only one of etcd's error formats.
    let ignored = [
        "id",
        "key",
        "error",
        "grpc_code",
        "http_code",
        "http_status",
    ];
    for outcome in &mut outcomes {
        outcome
            .as_object_mut()
            .unwrap()
            .retain(|name, _| !ignored.contains(&name.as_str()));
    }
    let page = metrics(member).await;
    let counters = page
        .lines()
        .filter(|it| it.contains("baton.v1.Baton") && !it.ends_with(" 0"));
    let mut counters = Vec::from_iter(counters.map(str::to_owned));
    counters.sort();
    (outcomes, counters)
}

#[tokio::test]
async fn batched_calls_have_the_outcomes_and_metrics_of_single_calls() {
    let (batched, single) = tokio::join!(outcomes(true), outcomes(false));
    assert_eq!(batched, single);
}
