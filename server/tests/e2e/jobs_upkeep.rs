//! The changes that a server makes to a queue without a call that asks for them.

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::jobs_next::{HOUR_MS, call, claim, push, try_call};
use crate::support::{Fixture, until};

async fn until_stats(member: &Member, expected: Value) {
    let matches = async || call(member, "stats", json!({})).await == expected;
    until(&expected.to_string(), matches).await;
}

#[tokio::test]
async fn due_jobs_become_available_without_a_worker() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    // More than one step promotes.
    let mut jobs = vec![json!({"delay_ms": 1}); 300];
    jobs.push(json!({"delay_ms": HOUR_MS}));
    call(member, "push-all", json!({"jobs": jobs})).await;
    until_stats(member, json!({"free": "300", "delayed": "1"})).await;
}

#[tokio::test]
async fn cancelling_the_last_part_releases_the_waiting_job_without_a_worker() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let part = call(member, "push", json!({"part_of": "s"})).await;
    call(member, "push", json!({"after": "s"})).await;
    until_stats(member, json!({"free": "1", "behind": "1"})).await;
    call(member, "cancel", json!({"ids": [part["id"]]})).await;
    until_stats(member, json!({"free": "1"})).await;
}

#[tokio::test]
async fn an_acknowledgement_that_a_full_queue_refuses_extends_the_time_limit() {
    // The server extends a limit only in its last 10 s.
    const LIMIT_MS: u64 = 9900;
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    call(member, "policy", json!({"policy": {"capacity": 2}})).await;
    call(member, "push", json!({"time_limit_ms": LIMIT_MS})).await;
    push(member, &["backlog"]).await;
    let mut done = claim(
        &call(member, "take", json!({"time_limit_ms": HOUR_MS})).await,
        0,
    );
    done["follow_ups"] = json!([{"job": {}}, {"job": {}}]);
    assert_eq!(try_call(member, "acknowledge", done.clone()).await.0, 429);
    let info = call(member, "job", json!({"id": done["id"]})).await;
    let left = info["time_left_ms"].as_str().and_then(|it| it.parse().ok());
    assert!(left > Some(LIMIT_MS), "{info}");
}
