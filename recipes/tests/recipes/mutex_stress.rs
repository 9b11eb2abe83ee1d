//! Stress test: lock acquisitions and campaigns are cancelled at random.
//!
//! Longer run: `BATON_STORM=10000 cargo test -p baton-recipes --release --test recipes stress`.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use baton_client::Client;
use baton_recipes::Baton;
use baton_test_cluster::grpc_proxy::{Action, Proxy};
use parking_lot::Mutex as Lock;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use crate::support::{Server, is_timeout, on_both, open, puts};

const SESSIONS: usize = 8;
const NAMES: usize = 4;
/// Few enough to contend, and many enough that some hold while others wait.
const TASKS: usize = 32;

/// Returns the number of attempts in a stress test.
pub fn attempt_count() -> usize {
    let attempt_count = std::env::var("BATON_STORM").ok();
    attempt_count.map_or(200, |attempt_count| {
        attempt_count.parse().expect("BATON_STORM is a number")
    })
}

/// Of every 16 transactions that put a key under `prefix`, drops the responses of two and withholds one.
pub fn disturb_creates(proxy: &Proxy, prefix: &'static str) {
    let creates = AtomicU32::new(0);
    proxy.rule(move |path, message| {
        if !puts(path, message, prefix) {
            return Action::Pass;
        }
        match creates.fetch_add(1, Ordering::Relaxed) % 16 {
            3 | 11 => Action::DropResponse,
            7 => Action::Withhold,
            _ => Action::Pass,
        }
    });
}

/// Makes one attempt and cancels it at a random point.
async fn attempt(baton: Baton, name: String, how: u32, wait: Duration, hold: Duration) {
    let mutex = baton.mutex(&*name);
    let election = baton.election(&*name);
    match how {
        0 => {
            if let Ok(guard) = tokio::time::timeout(wait, mutex.lock()).await {
                let _guard = guard.unwrap();
                tokio::time::sleep(hold).await;
            }
        }
        1 => match mutex.lock().timeout(wait).await {
            Ok(guard) => {
                tokio::time::sleep(hold).await;
                guard.release().await.unwrap();
            }
            Err(error) => assert!(is_timeout(&error), "{error}"),
        },
        2 => match election.campaign("me").timeout(wait).await {
            Ok(leadership) => {
                // The release is dropped half way.
                let _ = tokio::time::timeout(hold / 4, leadership.resign()).await;
            }
            Err(error) => assert!(is_timeout(&error), "{error}"),
        },
        3 => {
            let campaign = tokio::spawn(election.campaign("me").into_future());
            tokio::time::sleep(wait).await;
            campaign.abort();
        }
        4 => {
            let body = async |_| {
                tokio::time::sleep(hold).await;
                Ok(())
            };
            let _ = tokio::time::timeout(wait, mutex.with(body)).await;
        }
        _ => {
            let _ = tokio::time::timeout(wait, mutex.try_lock()).await;
        }
    }
}

/// Runs the attempts, then checks that only live holders and waiters have keys.
async fn stress(server: &Server, client: &Client) {
    let mut handles = Vec::new();
    for _ in 0..SESSIONS {
        handles.push(open(Baton::builder(client).ttl(Duration::from_secs(60))).await);
    }
    let random = Lock::new(SmallRng::seed_from_u64(25));
    let pick = |limit: usize| random.lock().random_range(0..limit);
    let mut tasks = JoinSet::new();
    for _ in 0..attempt_count() {
        if tasks.len() >= TASKS {
            tasks.join_next().await.unwrap().unwrap();
        }
        let baton = handles[pick(SESSIONS)].clone();
        let name = format!("storm/{}", pick(NAMES));
        let how = pick(6).try_into().unwrap();
        let [wait, hold] = [pick(8_000), pick(2_000)].map(|it| Duration::from_micros(it as u64));
        tasks.spawn(attempt(baton, name, how, wait, hold));
    }
    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
    // One session holds every lock and the others queue. An attempt starts only after the cleanup of its session's
    // previous attempt, so no cleanup is pending afterwards.
    let mut guards = Vec::new();
    let mut waiters = JoinSet::new();
    for name in 0..NAMES {
        let name = format!("storm/{name}");
        guards.push(handles[0].mutex(&*name).lock().await.unwrap());
        for baton in &handles[1..] {
            let (enqueued, is_enqueued) = tokio::sync::oneshot::channel();
            let lock = baton.mutex(&*name).lock();
            let lock = lock.on_enqueued(|_| enqueued.send(()).unwrap());
            waiters.spawn(lock.into_future());
            is_enqueued.await.unwrap();
        }
    }
    let live = i64::try_from(guards.len() + waiters.len()).unwrap();
    assert_eq!(server.count("storm/").await, live);
    drop(guards);
    while let Some(held) = waiters.join_next().await {
        held.unwrap().unwrap().release().await.unwrap();
    }
    // Reacquiring waits for the cleanup of the guards dropped above.
    for name in 0..NAMES {
        let guard = handles[0].mutex(format!("storm/{name}")).lock().await;
        guard.unwrap().release().await.unwrap();
    }
    assert_eq!(server.count("storm/").await, 0);
}

on_both! {
    async fn cancelled_acquisitions_leave_no_orphan_key(server: Server) {
        stress(&server, &server.client).await;
    }

    async fn lost_responses_and_delayed_creates_leave_no_orphan_key(server: Server) {
        let (proxy, client) = server.proxy().await;
        disturb_creates(&proxy, "storm/");
        stress(&server, &client).await;
        assert!(proxy.deliver().await > 0);
        assert_eq!(server.count("storm/").await, 0);
    }
}
