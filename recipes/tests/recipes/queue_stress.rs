//! Stress test: `pop` calls are cancelled at random. Longer run:
//! `BATON_STORM=10000 cargo test -p baton-recipes --test recipes -- queue_stress --nocapture`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use baton_client::Get;
use baton_recipes::{Baton, Job, Queue};
use baton_test_cluster::grpc_proxy::Action;
use baton_test_cluster::process::poll_again;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::mutex_stress::attempt_count;
use crate::support::{Server, on_both, open};

const ROOT: &str = "baton.recipes/queue/storm/";
/// Longer than the test, so that expiry cannot hide a leak.
const TTL: Duration = Duration::from_secs(600);

/// The operations that the workers observed.
#[derive(Default)]
struct History {
    pushed: BTreeSet<String>,
    acknowledged: BTreeSet<String>,
    claimed: BTreeSet<String>,
    /// Number of cancelled pops.
    dropped: u64,
}

/// Pushes jobs and pops with short timeouts. Acknowledges, drops, releases or keeps each job, and returns the kept ones.
async fn worker(queue: Queue, pops: u64, seed: u64, history: Arc<Mutex<History>>) -> Vec<Job> {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut kept = Vec::new();
    for _ in 0..pops {
        if rng.random_bool(0.5) {
            let id = queue.push("job").await.unwrap().to_string();
            assert!(history.lock().pushed.insert(id));
        }
        // A wide range of timeouts makes cancellations hit every phase on any machine.
        let upper_bound = [2, 20, 100, 1_000][rng.random_range(0..4)];
        let timeout = Duration::from_millis(upper_bound).mul_f64(rng.random());
        let Ok(job) = tokio::time::timeout(timeout, queue.pop()).await else {
            history.lock().dropped += 1;
            continue;
        };
        let job = job.unwrap();
        let id = job.id().to_string();
        assert!(
            history.lock().claimed.insert(id.clone()),
            "{id} was given to two workers"
        );
        match rng.random_range(0..10) {
            0..4 => {
                history.lock().claimed.remove(&id);
                job.ack().await.unwrap();
                history.lock().acknowledged.insert(id);
            }
            4..7 => {
                history.lock().claimed.remove(&id);
                drop(job);
            }
            7..9 => {
                history.lock().claimed.remove(&id);
                job.release().await.unwrap();
            }
            _ => kept.push(job),
        }
    }
    kept
}

async fn tails(server: &Server, part: &str) -> BTreeSet<String> {
    let prefix = format!("{ROOT}{part}/");
    let get = Get::prefix(&prefix).keys_only();
    let keys = server.client.get(get).await.unwrap();
    let tail = |key: &[u8]| String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
    keys.kvs.iter().map(|pair| tail(&pair.key)).collect()
}

#[allow(clippy::print_stderr, reason = "reports the test's coverage")]
async fn stress(server: Server) {
    const WORKERS: u64 = 8;
    let seed = 25;
    let (proxy, client) = server.proxy().await;
    let rng = Mutex::new(SmallRng::seed_from_u64(seed));
    proxy.always(Action::DropResponse, move |path, _| {
        let rpcs = ["/Txn", "/NextJobs", "/PushJobs"];
        rpcs.iter().any(|rpc| path.ends_with(rpc)) && rng.lock().random_bool(0.02)
    });
    let history = Arc::new(Mutex::new(History::default()));
    let mut handles = Vec::new();
    let mut workers = Vec::new();
    for worker_number in 0..WORKERS {
        // Two workers share a session.
        if worker_number % 2 == 0 {
            handles.push(open(Baton::builder(&client).ttl(TTL)).await);
        }
        let queue = handles.last().unwrap().queue("storm").unwrap();
        let pops = attempt_count() as u64 / WORKERS;
        let work = worker(queue, pops, seed + worker_number, history.clone());
        workers.push(tokio::spawn(work));
    }
    let mut kept = Vec::new();
    for worker in workers {
        kept.extend(worker.await.unwrap());
    }
    {
        let history = history.lock();
        let (dropped, done) = (history.dropped, history.acknowledged.len());
        eprintln!(
            "{dropped} pops dropped, {done} jobs done, {} in hand",
            history.claimed.len()
        );
        assert!(
            dropped > 0 && done > 0,
            "the run needs both cancelled and completed pops"
        );
    }
    let claimed: BTreeSet<String> = kept.iter().map(|job| job.id().to_string()).collect();
    assert_eq!(claimed, history.lock().claimed);
    server.wait_for_count(&format!("{ROOT}line/"), 0).await;
    // The claim of a cancelled pop can still commit, and is then released in the background.
    while tails(&server, "claim").await != claimed {
        poll_again().await;
    }
    let remaining = {
        let history = history.lock();
        &history.pushed - &history.acknowledged
    };
    assert_eq!(tails(&server, "job").await, remaining);
    // The create of a cancelled pop may have committed after the wait queue was checked.
    // Each claim comes with an attempt key.
    let expected = 2 * claimed.len() + remaining.len();
    server
        .wait_for_count(ROOT, i64::try_from(expected).unwrap())
        .await;
    drop(kept);
    server.wait_for_count(&format!("{ROOT}claim/"), 0).await;
    for handle in handles {
        handle.shutdown().await.unwrap();
    }
    assert_eq!(tails(&server, "job").await, remaining);
    assert_eq!(
        server.count("").await as usize,
        remaining.len(),
        "nothing else of the sessions is left"
    );
}
on_both! {
    async fn cancelled_pops_leak_no_claim_and_lose_no_job(server: Server) {
        stress(server).await;
    }
}
