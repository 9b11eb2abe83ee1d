//! Guards report no nesting, so the server can only call their cycles possible deadlocks.

use std::time::Duration;

use baton_client::v1::problem::Kind;
use baton_recipes::Baton;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::support::{Server, baton, spawn_waiter, test_timeout};

/// Returns the name of one lock of each possible deadlock.
async fn possible_deadlocks(server: &Server) -> Vec<String> {
    let overview = server.client.get_overview(Default::default()).await;
    let problems = overview.unwrap().problems.into_iter();
    let possible = problems.filter(|it| it.kind() == Kind::PossibleDeadlock);
    possible.map(|it| it.resource.unwrap().name).collect()
}

/// Acquires a random subset of the resources in one order, again and again.
async fn work(baton: Baton, seed: u64) {
    let mut rng = SmallRng::seed_from_u64(seed);
    let (lock, permits) = (baton.rw_lock("rw"), baton.semaphore("s", 2).unwrap());
    loop {
        let mut guards: Vec<Box<dyn Send>> = Vec::new();
        for name in ["a", "b", "c"] {
            if rng.random_bool(0.4) {
                guards.push(Box::new(baton.mutex(name).lock().await.unwrap()));
            }
        }
        match rng.random_range(0..4) {
            0 => guards.push(Box::new(lock.read().await.unwrap())),
            1 => guards.push(Box::new(lock.write().await.unwrap())),
            2 => guards.push(Box::new(permits.acquire().await.unwrap())),
            _ => {}
        }
        sleep(Duration::from_millis(rng.random_range(0..600))).await;
    }
}

#[tokio::test]
#[ignore = "real time"]
async fn a_real_cycle_is_a_possible_deadlock_and_busy_tasks_that_share_sessions_are_not() {
    let server = Server::of(&baton(), 1).await;
    let mut handles = Vec::new();
    for _ in 0..4 {
        handles.push(server.long_handle().await);
    }
    // So many tasks that their waits outlast the threshold, and so do the holds of waiting tasks.
    let mut tasks = JoinSet::new();
    for (seed, baton) in (0..160).zip(handles.iter().cycle()) {
        tasks.spawn(work(baton.clone(), seed));
    }
    // Lets the workload's waits become older than those of the real cycle, which ends the test.
    sleep(Duration::from_secs(5)).await;
    let (first, second) = (server.long_handle().await, server.long_handle().await);
    let _held = (
        first.mutex("p").lock().await.unwrap(),
        second.mutex("q").lock().await.unwrap(),
    );
    let _waiting = (
        spawn_waiter(first.mutex("q").lock()).await,
        spawn_waiter(second.mutex("p").lock()).await,
    );
    let first_report = timeout(test_timeout(), async {
        loop {
            match possible_deadlocks(&server).await {
                found if found.is_empty() => sleep(Duration::from_millis(100)).await,
                found => return found,
            }
        }
    });
    assert_eq!(first_report.await.unwrap(), ["p"]);
    assert!(tasks.try_join_next().is_none(), "a task has failed");
}
