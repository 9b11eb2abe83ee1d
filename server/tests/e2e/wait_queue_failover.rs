//! Wait queues that span several members, through leader failure and member shutdown.

use std::process::Stdio;
use std::time::Duration;

use baton_proto::v3lockpb::LockResponse;
use baton_test_cluster::process::Program;
use baton_test_cluster::skip;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::Instant;
use tonic::{Code, Response};

use crate::support::{
    Call, Site, campaign, grant, line, lock, refusal, renew, token, unlock, until_line_has,
    until_line_is,
};

/// Has a waiter on each of `members` in turn, the first of which holds the lock.
async fn waiters(
    site: &Site,
    name: &str,
    members: impl IntoIterator<Item = usize>,
) -> Vec<(i64, Call<LockResponse>)> {
    let mut waiters: Vec<(i64, Call<LockResponse>)> = Vec::new();
    for member in members {
        let client = &site.clients[member];
        let lease = grant(client, 600).await;
        waiters.push((lease, lock(client, name, lease)));
        let standing: Vec<i64> = waiters.iter().map(|(lease, _)| *lease).collect();
        until_line_is(client, name, &standing).await;
    }
    waiters
}

async fn hold(call: Call<LockResponse>) -> Response<LockResponse> {
    call.answer().await.expect("it is granted")
}

#[tokio::test]
async fn waiters_on_different_members_are_served_in_the_order_of_their_creation() {
    let site = Site::of(3).await;
    let mut last = 0;
    for (number, (lease, call)) in waiters(&site, "job", [2, 0, 1, 1, 2, 0])
        .await
        .into_iter()
        .enumerate()
    {
        let answer = hold(call).await;
        assert!(token(&answer) > last);
        last = token(&answer);
        let anywhere = &site.clients[number % 3];
        assert_eq!(line(anywhere, "job").await[0], lease);
        unlock(anywhere, &answer.get_ref().key).await;
    }
}

#[tokio::test]
async fn waiters_keep_their_places_when_the_leader_is_killed_and_come_back_to_them_elsewhere() {
    let mut site = Site::of(3).await;
    let leader = site.cluster.leader().await.unwrap();
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let members = [others[0], leader, others[1], leader, others[0]];
    let waiters = waiters(&site, "job", members).await;
    let standing: Vec<i64> = waiters.iter().map(|(lease, _)| *lease).collect();
    site.cluster.members[leader].kill();
    let client = site.clients[others[0]].clone();
    let mut calls = Vec::new();
    for ((lease, call), member) in waiters.into_iter().zip(members) {
        if member == leader {
            refusal(call.answer().await);
            calls.push(lock(&client, "job", lease));
        } else {
            calls.push(call);
        }
    }
    until_line_is(&client, "job", &standing).await;
    for (turn, call) in calls.into_iter().enumerate() {
        let answer = hold(call).await;
        assert_eq!(line(&client, "job").await, standing[turn..]);
        unlock(&client, &answer.get_ref().key).await;
    }
}

#[tokio::test]
async fn a_stopping_member_sends_its_waiters_elsewhere_and_leaves_their_keys() {
    let mut site = Site::of(3).await;
    let holder = grant(&site.clients[0], 600).await;
    let held = hold(lock(&site.clients[0], "job", holder)).await;
    let lease = grant(&site.clients[1], 600).await;
    let waiting = lock(&site.clients[1], "job", lease);
    until_line_is(&site.clients[1], "job", &[holder, lease]).await;
    let candidate = campaign(
        &site.clients[1],
        "job",
        grant(&site.clients[1], 600).await,
        "v",
    );
    until_line_has(&site.clients[1], "job", 3).await;
    site.cluster.members[1].terminate().await.unwrap();
    let stopped = (Code::Unavailable, "etcdserver: server stopped".to_owned());
    assert_eq!(refusal(waiting.answer().await), stopped);
    assert_eq!(refusal(candidate.answer().await), stopped);
    let client = &site.clients[2];
    let standing = line(client, "job").await;
    assert_eq!(
        (standing.len(), standing[..2].to_vec()),
        (3, vec![holder, lease])
    );
    let again = lock(client, "job", lease);
    unlock(client, &held.get_ref().key).await;
    hold(again).await;
    assert_eq!(line(client, "job").await, standing[1..]);
}

#[tokio::test]
async fn a_member_that_was_restarted_serves_the_lines_it_finds() {
    let mut site = Site::of(1).await;
    let client = site.client().clone();
    let holder = grant(&client, 600).await;
    let held = hold(lock(&client, "job", holder)).await;
    let lease = grant(&client, 600).await;
    let waiting = lock(&client, "job", lease);
    until_line_is(&client, "job", &[holder, lease]).await;
    site.cluster.members[0].kill();
    assert_ne!(refusal(waiting.answer().await).0, Code::Ok);
    site.cluster.members[0].start().unwrap();
    site.cluster.ready().await.unwrap();
    assert_eq!(line(&client, "job").await, [holder, lease]);
    let again = lock(&client, "job", lease);
    unlock(&client, &held.get_ref().key).await;
    hold(again).await;
    until_line_is(&client, "job", &[lease]).await;
}

#[tokio::test]
async fn calls_and_etcdctl_stand_in_one_line() {
    let Some(etcdctl) = Program::installed("BATON_ETCDCTL", "etcdctl") else {
        skip("etcdctl is not installed");
        return;
    };
    let site = Site::of(1).await;
    let client = site.client();
    let first = grant(client, 600).await;
    let held = hold(lock(client, "job", first)).await;
    let mut child = Command::new(etcdctl)
        .env("ETCDCTL_API", "3")
        .arg(format!("--endpoints={}", site.cluster.members[0].address()))
        .args(["--dial-timeout=30s", "lock", "job"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .expect("etcdctl runs");
    until_line_has(client, "job", 2).await;
    let last = grant(client, 600).await;
    let waiting = lock(client, "job", last);
    until_line_has(client, "job", 3).await;
    unlock(client, &held.get_ref().key).await;
    let output = child.stdout.take().expect("its output");
    let mut lines = BufReader::new(output).lines();
    let key = lines.next_line().await.unwrap().expect("it has the lock");
    assert!(!waiting.is_answered(), "etcdctl holds it");
    unlock(client, &key.into()).await;
    hold(waiting).await;
}

/// How long after its last renewal a dead holder's lock has the next one, beyond its time to live.
async fn handovers_of_the_dead(members: usize) -> Vec<Duration> {
    let ttl = Duration::from_secs(2);
    let site = Site::of(members).await;
    let trials = (0..10).map(|number| {
        let site = &site;
        async move {
            let (mine, other) = (
                &site.clients[number % members],
                &site.clients[(number + 1) % members],
            );
            let name = format!("job-{number}");
            let dying = grant(mine, 2).await;
            hold(lock(mine, &name, dying)).await;
            let next = grant(other, 600).await;
            let waiting = lock(other, &name, next);
            until_line_is(other, &name, &[dying, next]).await;
            // Each at another moment, so that they are not ended together.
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
#[ignore = "measures: run it with --ignored --nocapture, and BATON_TEST_SUBJECT as a release build"]
async fn the_lock_of_a_dead_holder_moves_on_right_after_its_time_to_live() {
    for members in [1, 3] {
        let mut late = handovers_of_the_dead(members).await;
        late.sort();
        eprintln!("{members} members: beyond the time to live {late:?}");
    }
}
