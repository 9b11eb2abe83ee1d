//! Wait queues that span several members, through leader failure and member shutdown.

use std::process::Stdio;
use std::time::Duration;

use baton_proto::v3lockpb::LockResponse;
use baton_test_cluster::programs::tool;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::Instant;
use tonic::{Code, Response};

use crate::support::{
    Call, Fixture, acquire, campaign, code_and_message, grant, lock, queued_leases, renew,
    start_member, token, unlock, until_queue_is, until_queue_len,
};

/// Enqueues a waiter through each of `members` in order. The first one holds the lock.
async fn waiters(
    fixture: &Fixture,
    name: &str,
    members: impl IntoIterator<Item = usize>,
) -> Vec<(i64, Call<LockResponse>)> {
    let mut waiters: Vec<(i64, Call<LockResponse>)> = Vec::new();
    for member in members {
        let client = &fixture.clients[member];
        let lease = grant(client, 600).await;
        waiters.push((lease, lock(client, name, lease)));
        let queue: Vec<i64> = waiters.iter().map(|(lease, _)| *lease).collect();
        until_queue_is(client, name, &queue).await;
    }
    waiters
}

async fn hold(call: Call<LockResponse>) -> Response<LockResponse> {
    call.response().await.expect("acquire")
}

#[tokio::test]
async fn waiters_on_different_members_acquire_in_fifo_order() {
    let fixture = Fixture::of(3).await;
    let mut last = 0;
    for (number, (lease, call)) in waiters(&fixture, "job", [2, 0, 1, 1, 2, 0])
        .await
        .into_iter()
        .enumerate()
    {
        let response = hold(call).await;
        assert!(token(&response) > last);
        last = token(&response);
        let anywhere = &fixture.clients[number % 3];
        assert_eq!(queued_leases(anywhere, "job").await[0], lease);
        unlock(anywhere, &response.get_ref().key).await;
    }
}

#[tokio::test]
async fn waiters_fail_over_and_keep_their_positions_when_the_leader_is_killed() {
    let mut fixture = Fixture::of(3).await;
    let leader = fixture.cluster.leader().await.unwrap();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let members = [others[0], leader, others[1], leader, others[0]];
    let waiters = waiters(&fixture, "job", members).await;
    let queue: Vec<i64> = waiters.iter().map(|(lease, _)| *lease).collect();
    fixture.cluster.members[leader].kill();
    let client = fixture.clients[others[0]].clone();
    let mut calls = Vec::new();
    for ((lease, call), member) in waiters.into_iter().zip(members) {
        if member == leader {
            code_and_message(call.response().await);
            calls.push(lock(&client, "job", lease));
        } else {
            calls.push(call);
        }
    }
    until_queue_is(&client, "job", &queue).await;
    for (turn, call) in calls.into_iter().enumerate() {
        let response = hold(call).await;
        assert_eq!(queued_leases(&client, "job").await, queue[turn..]);
        unlock(&client, &response.get_ref().key).await;
    }
}

#[tokio::test]
async fn a_stopping_member_fails_its_waiters_as_unavailable_and_keeps_their_keys() {
    let mut fixture = Fixture::of(3).await;
    let holder = grant(&fixture.clients[0], 600).await;
    let held = acquire(&fixture.clients[0], "job", holder).await;
    let lease = grant(&fixture.clients[1], 600).await;
    let waiting = lock(&fixture.clients[1], "job", lease);
    until_queue_is(&fixture.clients[1], "job", &[holder, lease]).await;
    let other = grant(&fixture.clients[1], 600).await;
    let candidate = campaign(&fixture.clients[1], "job", other, "v");
    until_queue_len(&fixture.clients[1], "job", 3).await;
    fixture.cluster.members[1].terminate().await.unwrap();
    let stopped = (Code::Unavailable, "etcdserver: server stopped".to_owned());
    assert_eq!(code_and_message(waiting.response().await), stopped);
    assert_eq!(code_and_message(candidate.response().await), stopped);
    let client = &fixture.clients[2];
    let queue = queued_leases(client, "job").await;
    assert_eq!((queue.len(), queue[..2].to_vec()), (3, vec![holder, lease]));
    let again = lock(client, "job", lease);
    unlock(client, &held.get_ref().key).await;
    hold(again).await;
    assert_eq!(queued_leases(client, "job").await, queue[1..]);
}

#[tokio::test]
async fn wait_queues_survive_a_restart() {
    let mut fixture = Fixture::of(1).await;
    let client = fixture.client().clone();
    let holder = grant(&client, 600).await;
    let held = acquire(&client, "job", holder).await;
    let lease = grant(&client, 600).await;
    let waiting = lock(&client, "job", lease);
    until_queue_is(&client, "job", &[holder, lease]).await;
    fixture.cluster.members[0].kill();
    assert_ne!(code_and_message(waiting.response().await).0, Code::Ok);
    start_member(&mut fixture.cluster, 0).await;
    assert_eq!(queued_leases(&client, "job").await, [holder, lease]);
    let again = lock(&client, "job", lease);
    unlock(&client, &held.get_ref().key).await;
    hold(again).await;
    until_queue_is(&client, "job", &[lease]).await;
}

#[tokio::test]
#[ignore = "needs etcdctl"]
async fn lock_rpcs_and_etcdctl_share_one_wait_queue() {
    let etcdctl = tool("etcdctl");
    let fixture = Fixture::of(1).await;
    let client = fixture.client();
    let first = grant(client, 600).await;
    let held = acquire(client, "job", first).await;
    let mut child = Command::new(etcdctl)
        .env("ETCDCTL_API", "3")
        .arg(format!(
            "--endpoints={}",
            fixture.cluster.members[0].address()
        ))
        .args(["--dial-timeout=30s", "lock", "job"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("etcdctl runs");
    until_queue_len(client, "job", 2).await;
    let last = grant(client, 600).await;
    let waiting = lock(client, "job", last);
    until_queue_len(client, "job", 3).await;
    unlock(client, &held.get_ref().key).await;
    let output = child.stdout.take().expect("the output");
    let mut lines = BufReader::new(output).lines();
    let key = lines
        .next_line()
        .await
        .unwrap()
        .expect("etcdctl prints its key");
    assert!(!waiting.is_finished(), "etcdctl holds it");
    unlock(client, &key.into()).await;
    hold(waiting).await;
}

/// Measures the time from the end of a dead holder's TTL until the next waiter acquires the lock.
async fn handoff_delays(members: usize) -> Vec<Duration> {
    let ttl = Duration::from_secs(2);
    let fixture = Fixture::of(members).await;
    let trials = (0..10).map(|number| {
        let fixture = &fixture;
        async move {
            let (mine, other) = (
                &fixture.clients[number % members],
                &fixture.clients[(number + 1) % members],
            );
            let name = format!("job-{number}");
            let dying = grant(mine, 2).await;
            acquire(mine, &name, dying).await;
            let next = grant(other, 600).await;
            let waiting = lock(other, &name, next);
            until_queue_is(other, &name, &[dying, next]).await;
            // Stagger the renewals, so that the leases do not expire in one batch.
            tokio::time::sleep(Duration::from_millis(150) * number as u32).await;
            renew(mine, dying).await;
            let renewed = Instant::now();
            hold(waiting).await;
            renewed.elapsed().saturating_sub(ttl)
        }
    });
    futures_util::future::join_all(trials).await
}

#[tokio::test]
#[ignore = "measures: run it with --ignored --nocapture, and BATON_BATOND as a release build"]
async fn measure_handoff_latency_after_lease_expiry() {
    for members in [1, 3] {
        let mut late = handoff_delays(members).await;
        late.sort();
        eprintln!("{members} members: beyond the time to live {late:?}");
    }
}
