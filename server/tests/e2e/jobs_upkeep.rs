//! The changes that a server makes to a queue without a call that asks for them.

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::jobs_next::{HOUR_MS, call, claim};
use crate::support::{Fixture, until};

pub async fn until_stats(member: &Member, expected: Value) {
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
async fn a_key_is_free_again_once_its_period_of_uniqueness_has_passed() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let unique_for = |ms| json!({"policy": {"unique_for_ms": ms}});
    call(member, "policy", unique_for(HOUR_MS)).await;
    let first = call(member, "push", json!({"key": "k"})).await;
    let done = claim(&call(member, "take", json!({})).await, 0);
    call(member, "acknowledge", done).await;
    let repeated = call(member, "push", json!({"key": "k"})).await;
    assert_eq!(repeated, json!({"id": first["id"], "existed": true}));
    call(member, "policy", unique_for(1)).await;
    until_stats(member, json!({})).await;
    assert_ne!(
        call(member, "push", json!({"key": "k"})).await["id"],
        first["id"]
    );
}
