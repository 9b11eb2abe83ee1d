//! Stress test: semaphore, read-write lock and multi-lock acquisitions are cancelled at random while responses are lost
//! and writes are delayed. Longer run: `BATON_STORM=10000 cargo test -p baton-recipes --test recipes -- lock_stress`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_recipes::{Acquire, Error, Hold, Session};
use parking_lot::Mutex as Lock;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use tokio::task::JoinSet;

use crate::mutex_stress::{disturb_creates, drops};
use crate::support::{Server, on_both};

/// How much of each thing is held, as far as the holders know.
#[derive(Clone, Default)]
struct Taken(Arc<Lock<BTreeMap<String, u32>>>);

/// For as long as it is held.
struct Part {
    taken: Taken,
    name: String,
    much: u32,
}

impl Taken {
    /// Takes part of a whole of 100.
    fn take(&self, name: &str, much: u32) -> Part {
        let mut taken = self.0.lock();
        let all = taken.entry(name.to_owned()).or_default();
        *all += much;
        assert!(*all <= 100, "{name} is held by too many");
        Part {
            taken: self.clone(),
            name: name.to_owned(),
            much,
        }
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        *self.taken.0.lock().get_mut(&self.name).unwrap() -= self.much;
    }
}

/// From before the first request is sent to after it is held, however fast the machine is.
fn patience(chance: &mut SmallRng) -> Duration {
    let at_most = [1_000, 10_000, 100_000][chance.random_range(0..3)];
    Duration::from_micros(chance.random_range(0..at_most))
}

/// Gives up at some moment, or holds for a moment.
async fn attempt<G: From<Hold> + 'static>(
    acquire: Acquire<G>,
    mut chance: SmallRng,
    hold: impl FnOnce(&G) -> Vec<Part>,
) -> Option<G> {
    let patience = patience(&mut chance);
    let held = match chance.random_bool(0.5) {
        true => tokio::time::timeout(patience, acquire).await.ok()?,
        false => acquire.timeout(patience).await,
    };
    match held {
        Ok(guard) => {
            let parts = hold(&guard);
            tokio::time::sleep(Duration::from_micros(chance.random_range(0..1_000))).await;
            drop(parts);
            Some(guard)
        }
        Err(Error::TimedOut(_)) => None,
        Err(error) => panic!("{error}"),
    }
}

/// Runs attempts. In the end, no key that begins with `prefix` is left of them.
async fn storm<F: Future<Output = ()> + Send + 'static>(
    server: &Server,
    prefix: &'static str,
    attempt: impl Fn(Session, SmallRng) -> F,
) {
    let (proxy, client) = server.proxy().await;
    let mut sessions = Vec::new();
    for _ in 0..8 {
        // None of them runs out.
        let session = Session::open(&client, Duration::from_secs(3600)).await;
        sessions.push(session.unwrap());
    }
    disturb_creates(&proxy, prefix);
    let mut tasks = JoinSet::new();
    let mut number = 0;
    // On a slow machine many are dropped before they send anything.
    while number < drops() / 2 || proxy.kept() == 0 {
        if tasks.len() >= 32 {
            tasks.join_next().await.unwrap().unwrap();
        }
        let chance = SmallRng::seed_from_u64(number as u64);
        tasks.spawn(attempt(sessions[number % sessions.len()].clone(), chance));
        number += 1;
    }
    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
    server.counted(prefix, 0).await;
    proxy.deliver().await;
    server.counted(prefix, 0).await;
}

on_both! {
    async fn after_a_storm_of_drops_no_permit_is_taken(server: Server) {
        let taken = Taken::default();
        storm(&server, "baton.recipes/semaphore/s/line/", |session, mut chance| {
            let (taken, permits) = (taken.clone(), chance.random_range(1..=4));
            async move {
                let semaphore = session.semaphore("s", 5).unwrap();
                let acquire = semaphore.acquire_many(permits);
                let permit = attempt(acquire, chance, |_| vec![taken.take("s", permits * 20)]).await;
                if let Some(permit) = permit {
                    assert!(permit.slots().await.unwrap().iter().all(|slot| *slot < 5));
                }
            }
        })
        .await;
        assert_eq!(server.count("baton.recipes/semaphore/s/slots/").await, 0);
    }

    async fn after_a_storm_of_drops_nobody_reads_or_writes(server: Server) {
        let taken = Taken::default();
        storm(&server, "l/", |session, mut chance| {
            let (taken, is_reader) = (taken.clone(), chance.random_bool(0.7));
            async move {
                let lock = session.rw_lock("l");
                if is_reader {
                    let reader = attempt(lock.read(), chance, |_| vec![taken.take("l", 1)]).await;
                    if let Some(reader) = reader
                        && let Ok(writer) = reader.try_upgrade().await.unwrap()
                    {
                        let _all = taken.take("l", 100);
                        let _ = writer.is_held();
                    }
                } else {
                    let writer = attempt(lock.write(), chance, |_| vec![taken.take("l", 100)]).await;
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

    async fn after_a_storm_of_drops_none_of_several_locks_is_held(server: Server) {
        let taken = Taken::default();
        storm(&server, "m/", |session, mut chance| {
            let taken = taken.clone();
            let names: Vec<_> = (0..3).map(|_| format!("m/{}", chance.random_range(0..5))).collect();
            async move {
                let all = session.multi_lock(&names);
                let names = all.names().to_vec();
                attempt(all.lock(), chance, |_| {
                    names.iter().map(|name| taken.take(name.as_str(), 100)).collect()
                })
                .await;
            }
        })
        .await;
    }

    async fn after_a_storm_of_drops_nobody_leads(server: Server) {
        let taken = Taken::default();
        storm(&server, "e/", |session, mut chance| {
            let taken = taken.clone();
            // Those of one session take turns.
            let (priority, patience) = (chance.random_range(0..3), patience(&mut chance) * 5);
            async move {
                let election = session.election("e");
                let campaign = election.campaign_with_priority("me", priority);
                let Ok(leadership) = tokio::time::timeout(patience, campaign).await else {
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
        server.counted("baton.recipes/candidates/e/", 0).await;
    }
}
