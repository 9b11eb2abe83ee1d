//! The effect of a queue's stored policy on pushes and workers.

use serde_json::{Value, json};

use crate::jobs_next::{HOUR_MS, WORKERS, call, claim, push, raft_index, texts, try_call};
use crate::support::hold::{Call, job};
use crate::support::{Fixture, until_queue_len};

async fn with_policy(policy: Value) -> Fixture {
    let fixture = Fixture::of(1).await;
    call(
        &fixture.cluster.members[0],
        "policy",
        json!({"policy": policy}),
    )
    .await;
    fixture
}

#[tokio::test]
async fn a_failed_job_gets_the_stored_backoff_and_attempts() {
    let fixture = with_policy(json!({"attempts": 2, "backoff_ms": 7, "jitter_percent": 0})).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a"]).await;
    for expected in [json!({"retry_ms": "7"}), json!({"dead": true})] {
        let taken = call(member, "take", json!({"wait_ms": HOUR_MS})).await;
        assert_eq!(call(member, "fail", claim(&taken, 0)).await, expected);
    }
}

#[tokio::test]
async fn every_interface_has_the_default_attempts() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a", "b", "c"]).await;
    for name in ["take", "next"] {
        let taken = call(member, name, json!({})).await;
        assert_eq!(taken["jobs"][0]["max_attempts"], 25, "{name}");
    }
    let mut worker = Call::of(fixture.client(), job("q")).await;
    assert_eq!(worker.held().await.job.expect("a job").max_attempts, 25);
}

#[tokio::test]
async fn zero_attempts_mean_no_limit_even_to_a_worker_of_the_previous_release() {
    let fixture = with_policy(json!({"attempts": 0})).await;
    let member = &fixture.cluster.members[0];
    assert_eq!(
        call(member, "get", json!({})).await["policy"],
        json!({"attempts": 0})
    );
    push(member, &["a"]).await;
    let taken = call(member, "next", json!({})).await;
    assert_eq!(taken["jobs"][0]["max_attempts"], Value::Null);
    assert_eq!(taken["policy"]["attempts"], u32::MAX);
}

#[tokio::test]
async fn a_manual_acknowledgement_exceeds_the_capacity_and_leaves_room_for_pushes() {
    let fixture = with_policy(json!({"capacity": 1})).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a"]).await;
    let mut done = claim(&call(member, "take", json!({})).await, 0);
    done["follow_ups"] = json!([{"job": {}}, {"job": {}}]);
    call(member, "acknowledge", done).await;
    push(member, &["b"]).await;
    assert_eq!(try_call(member, "push", json!({})).await.0, 429);
}

#[tokio::test]
async fn a_batch_beyond_the_stored_capacity_pushes_nothing() {
    let fixture = with_policy(json!({"capacity": 10_001})).await;
    let member = &fixture.cluster.members[0];
    // More jobs than fit into one step.
    let (status, _) = try_call(
        member,
        "push-all",
        json!({"jobs": vec![json!({"text": "a"}); 10_002]}),
    )
    .await;
    assert_eq!(status, 429);
    assert_eq!(call(member, "stats", json!({})).await, json!({}));
}

#[tokio::test]
async fn the_stored_visibility_timeout_ends_a_hold() {
    let fixture = with_policy(json!({"time_limit_ms": 500})).await;
    push(&fixture.cluster.members[0], &["a"]).await;
    let mut worker = Call::of(fixture.client(), job("q")).await;
    worker.response().await.expect("a job");
    assert_eq!(worker.lost().await, "its time limit is over");
}

#[tokio::test]
async fn a_running_worker_adopts_a_new_visibility_timeout() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a", "b"]).await;
    let first = call(member, "next", json!({"time_limit_ms": 600_000})).await;
    call(
        member,
        "policy",
        json!({"policy": {"time_limit_ms": HOUR_MS}}),
    )
    .await;
    let next = json!({"session": first["session"], "acknowledge": [claim(&first, 0)]});
    let second = call(member, "next", next).await;
    assert!(second["safe_ms"].as_u64() > Some(600_000), "{second}");
}

#[tokio::test]
async fn a_paused_queue_commits_nothing_for_its_workers_until_it_is_resumed() {
    let fixture = Fixture::of(1).await;
    let member = &fixture.cluster.members[0];
    call(member, "pause", json!({})).await;
    let resuming = async {
        until_queue_len(fixture.client(), WORKERS, 1).await;
        let before = raft_index(&fixture).await;
        push(member, &["a"]).await;
        assert!(texts(&call(member, "take", json!({})).await).is_empty());
        assert_eq!(raft_index(&fixture).await, before + 1);
        call(member, "resume", json!({})).await;
    };
    let (taken, ()) = tokio::join!(call(member, "take", json!({"wait_ms": HOUR_MS})), resuming);
    assert_eq!(texts(&taken), ["a"]);
}

#[tokio::test]
async fn a_waiting_worker_gets_the_concurrency_slot_that_an_acknowledgement_frees() {
    let fixture = with_policy(json!({"concurrency": 1})).await;
    let member = &fixture.cluster.members[0];
    push(member, &["a", "b"]).await;
    let first = call(member, "take", json!({"most": 2, "time_limit_ms": HOUR_MS})).await;
    assert_eq!(texts(&first), ["a"]);
    let acknowledging = async {
        until_queue_len(fixture.client(), WORKERS, 1).await;
        call(member, "acknowledge", claim(&first, 0)).await
    };
    let (second, _) = tokio::join!(
        call(member, "take", json!({"wait_ms": HOUR_MS})),
        acknowledging
    );
    assert_eq!(texts(&second), ["b"]);
}
