//! Locks, wait queues and observers survive the failure of the Raft leader.

use std::time::Duration;

use baton_client::pb::compare::CompareResult;
use baton_client::{Client, Compare, Put, Txn};
use baton_recipes::{Baton, Error, LeaderEvent};
use baton_test_cluster::process::Program;
use futures_util::StreamExt;
use tokio::sync::watch;

use crate::support::{Server, baton, etcd, open, spawn_waiter, test_timeout};

/// Increments a counter with fenced writes under a lock. A second concurrent holder would lose an update.
async fn count_under_the_lock(client: &Client, turns: usize, done: &watch::Sender<usize>) -> usize {
    let baton = open(Baton::builder(client).ttl(Duration::from_secs(3600))).await;
    let mutex = baton.mutex("counter-lock");
    let mut increments = 0;
    for _ in 0..turns {
        let guard = mutex.lock().await.unwrap();
        let read = loop {
            if let Ok(read) = client.get("counter").await {
                break read;
            }
        };
        let pair = read.kvs.first();
        let before: usize = pair.map_or(0, |pair| {
            std::str::from_utf8(&pair.value).unwrap().parse().unwrap()
        });
        let revision = pair.map_or(0, |pair| pair.mod_revision);
        let unchanged = Compare::mod_revision("counter", CompareResult::Equal, revision);
        let txn = Txn::new()
            .when(unchanged)
            .then(Put::new("counter", (before + 1).to_string()));
        // Every retry has the same comparison, so at most one commits, however late it arrives.
        let mut is_retry = false;
        loop {
            match guard.txn(txn.clone()).await {
                Ok(response) => {
                    assert!(
                        response.succeeded || is_retry,
                        "another holder wrote the counter"
                    );
                    break;
                }
                Err(Error::Client(_)) => is_retry = true,
                Err(error) => panic!("{error}"),
            }
        }
        increments += 1;
        done.send_modify(|done| *done += 1);
        guard.release().await.unwrap();
    }
    increments
}

async fn a_lock_outlives_the_leader(program: Program) {
    const TURNS: usize = 30;
    let mut server = Server::of(&program, 3).await;
    let leader = server.cluster.leader().await.unwrap();
    let holder = server.long_handle().await;
    let guard = holder.mutex("m").lock().await.unwrap();
    let waiting = server.long_handle().await;
    let waiter = spawn_waiter(waiting.mutex("m").lock()).await;
    let token = holder.mutex("m").inspect().await.unwrap().waiters[0].token;
    let mut observed = holder.election("m").observe();
    assert!(matches!(
        observed.next().await,
        Some(Ok(LeaderEvent::Elected(_)))
    ));
    let client = server.client.clone();
    let (done, mut is_done) = watch::channel(0);
    let kill = async {
        is_done.wait_for(|done| *done >= TURNS / 3).await.unwrap();
        server.cluster.members[leader].kill();
    };
    let ((), a, b) = tokio::join!(
        kill,
        count_under_the_lock(&client, TURNS, &done),
        count_under_the_lock(&client, TURNS, &done),
    );
    let counter = client.get("counter").await.unwrap();
    assert_eq!(counter.kvs[0].value, (a + b).to_string());
    assert!(guard.is_held() && !waiter.is_finished());
    guard.release().await.unwrap();
    let guard = waiter.await.unwrap().unwrap();
    assert_eq!(guard.token(), token);
    let Some(Ok(LeaderEvent::Elected(leader))) = observed.next().await else {
        panic!("the observer ended");
    };
    assert_eq!(leader.candidate.token, token);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_waiters_and_observers_survive_a_baton_failover() {
    let test = a_lock_outlives_the_leader(baton());
    tokio::time::timeout(test_timeout(), test).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn locks_waiters_and_observers_survive_an_etcd_failover() {
    let program = etcd();
    let test = a_lock_outlives_the_leader(program);
    tokio::time::timeout(test_timeout(), test).await.unwrap();
}
