//! Stress test: semaphore, read-write lock and multi-lock acquisitions are cancelled at random while responses are lost
//! and writes are delayed. Longer run: `BATON_STORM=10000 cargo test -p baton-recipes --test recipes -- lock_stress`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_recipes::{Acquire, Baton, Hold};
use parking_lot::Mutex as Lock;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::JoinSet;

use crate::mutex_stress::{attempt_count, disturb_creates};
use crate::support::{Server, is_timeout, on_both, open};

/// The percentage of each resource that holders believe they hold.
#[derive(Clone, Default)]
struct Usage(Arc<Lock<BTreeMap<String, u32>>>);

/// A share of a resource, returned on drop.
struct Share {
    taken: Usage,
    name: String,
    percent: u32,
}

impl Usage {
    /// Takes a share, and panics if the shares exceed 100%.
    fn take(&self, name: &str, percent: u32) -> Share {
        let mut taken = self.0.lock();
        let all = taken.entry(name.to_owned()).or_default();
        *all += percent;
        assert!(*all <= 100, "{name} is held by too many");
        Share {
            taken: self.clone(),
            name: name.to_owned(),
            percent,
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        *self.taken.0.lock().get_mut(&self.name).unwrap() -= self.percent;
    }
}

/// Returns a timeout between microseconds and 100 ms, so that cancellations hit every phase on any machine.
fn timeout(rng: &mut SmallRng) -> Duration {
    let upper_bound = [1_000, 10_000, 100_000][rng.random_range(0..3)];
    Duration::from_micros(rng.random_range(0..upper_bound))
}

/// Acquires with a random timeout, and holds briefly on success.
async fn attempt<G: From<Hold> + 'static>(
    acquire: Acquire<G>,
    mut rng: SmallRng,
    hold: impl FnOnce(&G) -> Vec<Share>,
) -> Option<G> {
    let timeout = timeout(&mut rng);
    let held = match rng.random_bool(0.5) {
        true => tokio::time::timeout(timeout, acquire).await.ok()?,
        false => acquire.timeout(timeout).await,
    };
    match held {
        Ok(guard) => {
            let parts = hold(&guard);
            tokio::time::sleep(Duration::from_micros(rng.random_range(0..1_000))).await;
            drop(parts);
            Some(guard)
        }
        Err(error) if is_timeout(&error) => None,
        Err(error) => panic!("{error}"),
    }
}

/// Runs the attempts, then checks that no key is left under `prefix`.
async fn stress<F: Future<Output = ()> + Send + 'static>(
    server: &Server,
    prefix: &'static str,
    attempt: impl Fn(Baton, SmallRng) -> F,
) {
    let (proxy, client) = server.proxy().await;
    let mut handles = Vec::new();
    for _ in 0..8 {
        // Long enough that expiry cannot hide a leak.
        handles.push(open(Baton::builder(&client).ttl(Duration::from_secs(3600))).await);
    }
    disturb_creates(&proxy, prefix);
    let mut tasks = JoinSet::new();
    let mut number = 0;
    // On a slow machine many are dropped before they send anything.
    while number < attempt_count() / 2 || proxy.withheld() == 0 {
        if tasks.len() >= 32 {
            tasks.join_next().await.unwrap().unwrap();
        }
        let rng = SmallRng::seed_from_u64(number as u64);
        tasks.spawn(attempt(handles[number % handles.len()].clone(), rng));
        number += 1;
    }
    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
    server.wait_for_count(prefix, 0).await;
    proxy.deliver().await;
    server.wait_for_count(prefix, 0).await;
}

on_both! {
    async fn cancelled_acquisitions_leak_no_permit(server: Server) {
        let taken = Usage::default();
        stress(&server, "baton.recipes/semaphore/s/line/", |baton, mut rng| {
            let (taken, permits) = (taken.clone(), rng.random_range(1..=4));
            async move {
                let semaphore = baton.semaphore("s", 5).unwrap();
                let acquire = semaphore.acquire_many(permits);
                let permit = attempt(acquire, rng, |_| vec![taken.take("s", permits * 20)]).await;
                if let Some(permit) = permit {
                    assert!(permit.slots().await.unwrap().iter().all(|slot| *slot < 5));
                }
            }
        })
        .await;
        assert_eq!(server.count("baton.recipes/semaphore/s/slots/").await, 0);
    }

    async fn cancelled_acquisitions_leak_no_read_write_lock(server: Server) {
        let taken = Usage::default();
        stress(&server, "l/", |baton, mut rng| {
            let (taken, is_reader) = (taken.clone(), rng.random_bool(0.7));
            async move {
                let lock = baton.rw_lock("l");
                if is_reader {
                    let reader = attempt(lock.read(), rng, |_| vec![taken.take("l", 1)]).await;
                    if let Some(reader) = reader
                        && let Ok(writer) = reader.try_upgrade().await.unwrap()
                    {
                        let _all = taken.take("l", 100);
                        let _ = writer.is_held();
                    }
                } else {
                    let writer = attempt(lock.write(), rng, |_| vec![taken.take("l", 100)]).await;
                    if let Some(writer) = writer {
                        let reader = writer.downgrade().await.unwrap();
                        let _part = taken.take("l", 1);
                        let _ = reader.is_held();
                    }
                }
            }
        })
        .await;
    }

    async fn cancelled_acquisitions_leak_no_multi_lock(server: Server) {
        let taken = Usage::default();
        stress(&server, "m/", |baton, mut rng| {
            let taken = taken.clone();
            let names: Vec<_> = (0..3).map(|_| format!("m/{}", rng.random_range(0..5))).collect();
            async move {
                let all = baton.multi_lock(&names);
                let names = all.names().to_vec();
                attempt(all.lock(), rng, |_| {
                    names.iter().map(|name| taken.take(name.as_str(), 100)).collect()
                })
                .await;
            }
        })
        .await;
    }

    async fn cancelled_campaigns_leak_no_leadership(server: Server) {
        let taken = Usage::default();
        stress(&server, "e/", |baton, mut rng| {
            let taken = taken.clone();
            // Campaigns of one session are serialized, so they need a longer timeout.
            let (priority, timeout) = (rng.random_range(0..3), timeout(&mut rng) * 5);
            async move {
                let election = baton.election("e");
                let campaign = election.campaign("me").priority(priority);
                let Ok(leadership) = tokio::time::timeout(timeout, campaign).await else {
                    return;
                };
                let leadership = leadership.unwrap();
                drop(taken.take("e", 100));
                if let Some(next) = election.successors().await.unwrap().first() {
                    let _ = leadership.hand_over(next.session).await;
                }
            }
        })
        .await;
        server.wait_for_count("baton.recipes/candidates/e/", 0).await;
    }
}
