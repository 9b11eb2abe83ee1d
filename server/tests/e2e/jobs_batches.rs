//! Batches and long lists: their admission, their outcome, and the deletion of their parts.

use baton_test_cluster::process::Member;
use serde_json::{Value, json};

use crate::jobs_next::{call, claim, try_call};
use crate::jobs_upkeep::until_stats;
use crate::support::Fixture;

/// Pushes two parts of the tenant `acme` and a job that waits for them. Returns that job's ID.
async fn push_batch(member: &Member) -> Value {
    let part = json!({"part_of": "s", "tenant": "acme"});
    let jobs = json!({"jobs": [part, part, {"after": "s"}]});
    call(member, "push-all", jobs).await["jobs"][2]["id"].clone()
}

async fn kill_next(member: &Member) -> Value {
    let mut failure = claim(&call(member, "take", json!({})).await, 0);
    failure["attempts"] = 1.into();
    call(member, "fail", failure.clone()).await;
    failure["id"].clone()
}

async fn finish_next(member: &Member) {
    let done = claim(&call(member, "take", json!({})).await, 0);
    call(member, "acknowledge", done).await;
}

#[tokio::test]
async fn a_list_is_admitted_or_refused_with_its_first_request() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    call(member, "policy", json!({"policy": {"capacity": 2}})).await;
    let first = |remaining| json!({"jobs": [{}], "remaining": remaining});
    assert_eq!(try_call(member, "push-all", first(2)).await.0, 429);
    call(member, "push-all", first(1)).await;
    // Another producer takes the last place.
    call(member, "push", json!({})).await;
    call(member, "push-all", json!({"jobs": [{}], "admitted": true})).await;
    assert_eq!(call(member, "stats", json!({})).await, json!({"free": "3"}));
}

#[tokio::test]
async fn a_blocked_job_shows_the_state_of_its_parts() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    let id = push_batch(member).await;
    finish_next(member).await;
    kill_next(member).await;
    let info = call(member, "job", json!({"id": id})).await;
    let expected = json!({"total": "2", "finished": "1", "dead": "1"});
    assert_eq!(info["job"]["batch"], expected);
}

#[tokio::test]
async fn a_bulk_deletion_of_parts_dead_letters_the_waiting_job() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    for (name, request) in [
        ("purge", json!({"tenant": "acme"})),
        ("purge", json!({"states": ["DEAD"]})),
        ("discard", json!({"all": true})),
    ] {
        let id = push_batch(member).await;
        finish_next(member).await;
        kill_next(member).await;
        call(member, name, request).await;
        until_stats(member, json!({"dead": "1"})).await;
        let info = call(member, "job", json!({"id": id})).await;
        let reason = info["job"]["last_error"].as_str().expect("a reason");
        assert!(reason.contains("purge"), "{reason}");
        call(member, "discard", json!({"ids": [id]})).await;
    }
}

#[tokio::test]
async fn a_batch_that_was_purged_as_a_whole_can_be_pushed_again() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    push_batch(member).await;
    call(member, "purge", json!({"set": "s"})).await;
    push_batch(member).await;
    finish_next(member).await;
    finish_next(member).await;
    until_stats(member, json!({"free": "1"})).await;
}

#[tokio::test]
async fn a_batch_that_is_purged_while_it_is_pushed_does_not_succeed() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    for purge in [json!({}), json!({"set": "s"})] {
        call(member, "push", json!({"part_of": "s"})).await;
        call(member, "purge", purge).await;
        let rest = json!({"jobs": [{"after": "s", "allow_empty_set": true}]});
        call(member, "push-all", rest).await;
        until_stats(member, json!({"dead": "1"})).await;
        call(member, "discard", json!({"all": true})).await;
    }
}

#[tokio::test]
async fn an_empty_filter_is_refused() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    push_batch(member).await;
    for name in ["purge", "jobs"] {
        for filter in [json!({"tenant": ""}), json!({"set": ""})] {
            assert_eq!(try_call(member, name, filter).await.0, 400);
        }
    }
    let stats = call(member, "stats", json!({})).await;
    assert_eq!(stats, json!({"free": "2", "behind": "1"}));
}
