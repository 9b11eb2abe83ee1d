//! The jobs that pass through a rolling upgrade.

use std::sync::atomic::{AtomicU32, Ordering};

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::idempotency::post_with_id;
use crate::jobs_next::{HOUR_MS, claim, texts};

pub struct Jobs {
    /// The claim on a job that runs throughout the upgrade, and has been replaced.
    running: Value,
    /// The IDs of the delayed jobs.
    delayed: [Value; 2],
}

/// Makes a call on the queue `q`, and retries an unknown outcome with the same request ID. A member
/// that catches up from a snapshot cannot tell whether the snapshot contains its pending proposals.
async fn call(member: &Member, name: &str, mut body: Value) -> Value {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let id = CALLS.fetch_add(1, Ordering::Relaxed).to_string();
    let path = format!("/v1/queue/{name}");
    body["queue"] = "q".into();
    for _ in 0..5 {
        let (status, response) = post_with_id(member, &path, &id, &body).await;
        if response["reason"] != "OUTCOME_UNKNOWN" {
            assert_eq!(status, 200, "{name}: {response}");
            return response;
        }
    }
    panic!("the outcome of {name} stays unknown");
}

async fn take(member: &Member) -> Value {
    call(member, "take", json!({"time_limit_ms": HOUR_MS})).await
}

async fn start(member: &Member, job: Value) -> Value {
    call(member, "push", job).await;
    claim(&take(member).await, 0)
}

async fn fail(member: &Member, mut claim: Value, option: &str, value: u32) {
    claim[option] = value.into();
    call(member, "fail", claim).await;
}

impl Jobs {
    pub async fn in_every_state(member: &Member) -> Self {
        let policy = json!({"completed_retention_ms": HOUR_MS});
        call(member, "policy", json!({"policy": policy})).await;
        let completed = start(member, json!({"text": "completed"})).await;
        call(member, "acknowledge", completed).await;
        let dead = start(member, json!({"text": "dead", "key": "d"})).await;
        fail(member, dead, "attempts", 1).await;
        let failed = start(member, json!({"text": "failed", "group": "g"})).await;
        fail(member, failed.clone(), "retry_ms", HOUR_MS).await;
        let running = start(member, json!({"text": "replaced", "key": "k"})).await;
        let jobs = json!([
            {"text": "delayed", "delay_ms": HOUR_MS},
            {"text": "available"},
            {"text": "blocked", "group": "g"},
            {"text": "retried", "priority": 0},
            {"text": "successor", "key": "k", "on_duplicate": "REPLACE"},
        ]);
        let pushed = call(member, "push-all", json!({"jobs": jobs})).await;
        let delayed = [&failed, &pushed["jobs"][0]].map(|job| job["id"].clone());
        Self { running, delayed }
    }

    /// Makes the current mix of releases promote, claim and fail a job.
    pub async fn retry_one(&self, member: &Member) {
        let taken = take(member).await;
        assert_eq!(texts(&taken), ["retried"]);
        fail(member, claim(&taken, 0), "retry_ms", 0).await;
    }

    /// Asserts that each job runs once, beside newly pushed jobs, except the replaced one.
    pub async fn assert_all_finish(self, member: &Member) {
        let set = json!([
            {"text": "part", "tenant": "t", "part_of": "s"},
            {"text": "waiter", "after": "s"},
        ]);
        call(member, "push-all", json!({"jobs": set})).await;
        call(member, "run-now", json!({"ids": self.delayed})).await;
        fail(member, self.running, "attempts", 1).await;
        call(member, "revive", json!({"all": true})).await;
        let mut ran = Vec::new();
        loop {
            let taken = take(member).await;
            let Some(text) = texts(&taken).pop() else {
                break;
            };
            ran.push(text.to_owned());
            call(member, "acknowledge", claim(&taken, 0)).await;
        }
        ran.sort();
        let expected = "available blocked dead delayed failed part retried successor waiter";
        assert_eq!(ran.join(" "), expected);
        assert_eq!(call(member, "stats", json!({})).await["completed"], "10");
    }
}
