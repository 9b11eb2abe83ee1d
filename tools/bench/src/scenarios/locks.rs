//! Lock throughput and handoff latency, with a mutual exclusion check.
//!
//! All contenders run in this process, so one clock times a handoff: from just before the release is sent until the next
//! holder's call returns.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::contender::{Contender, Endpoint, Method};
use super::requests::Concurrency;
use crate::generator::{Generator, Recorder, Sample};
use crate::metric::Metrics;
use crate::target::Target;

/// Contenders that enqueue concurrently. Servers shed load when too many requests are pending.
const JOIN_BATCH: usize = 50;

/// Measures clients that each acquire and release their own lock.
pub async fn uncontended(
    target: &Target,
    method: Method,
    concurrency: Concurrency,
    time: Duration,
) -> Result<Sample> {
    let endpoints = Endpoint::open_many(target, concurrency.connections).await?;
    let mut generator = Generator::new(target.pids())?;
    for (number, endpoint) in (0..concurrency.clients).zip(endpoints.into_iter().cycle()) {
        generator.spawn(|recorder| async move {
            let mut contender = Contender::new(&endpoint, method, &format!("own/{number}")).await?;
            while !recorder.is_stopped() {
                let sent = Instant::now();
                contender.acquire().await?;
                contender.release().await?;
                recorder.complete(sent);
            }
            contender.close().await
        });
    }
    let sample = generator.warm_sample(time).await?;
    generator.stop().await?;
    Ok(sample)
}

/// Measures one round of handoffs among `contenders` that release the lock immediately.
pub async fn handoffs(
    target: &Target,
    method: Method,
    contenders: usize,
    time: Duration,
) -> Result<Metrics> {
    let mut contention =
        Contention::start(target, method, "handoff", contenders, Duration::ZERO).await?;
    let sample = contention.sample(time).await?;
    contention.finish().await?;
    sample.metrics()
}

/// Contenders for one lock. Between samples the holder keeps the lock, so that two servers can alternate without
/// rebuilding their wait queues.
pub struct Contention {
    generator: Generator,
    lock: Arc<Lock>,
    server: String,
}

/// State shared by the contenders.
struct Lock {
    name: String,
    method: Method,
    hold: Duration,
    paused: watch::Sender<bool>,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    is_held: bool,
    /// When the last release was about to be sent.
    released: Option<Instant>,
    /// Revision that the last holder got from [`Contender::acquire`].
    revision: i64,
    /// Acquire and release revisions of each hold, for [`Method::Rpc`].
    holds: Vec<[i64; 2]>,
}

impl Contention {
    /// Returns once the first of `count` contenders holds the lock `name` and the others wait for it.
    pub async fn start(
        target: &Target,
        method: Method,
        name: &str,
        count: usize,
        hold: Duration,
    ) -> Result<Self> {
        let endpoints = Endpoint::open_many(target, count).await?;
        let mut generator = Generator::new(target.pids())?;
        let lock = Arc::new(Lock {
            name: name.to_owned(),
            method,
            hold,
            paused: watch::Sender::new(true),
            history: Mutex::default(),
        });
        for (joined, endpoint) in (1..=count).zip(endpoints.iter().cycle()) {
            let (lock, endpoint) = (lock.clone(), endpoint.clone());
            let context = format!("a contender for a lock of {}", target.name);
            generator.spawn(|recorder| async move {
                lock.contend(&endpoint, &recorder).await.context(context)
            });
            if joined.is_multiple_of(JOIN_BATCH) || joined == count {
                tokio::select! {
                    queued = endpoints[0].wait_for_queue(name, joined) => queued?,
                    ended = generator.join_next() => {
                        ended?;
                        bail!("a contender stopped");
                    }
                }
            }
        }
        Ok(Self {
            generator,
            lock,
            server: target.name.clone(),
        })
    }

    /// Lets the lock circulate for a warm-up and one sample.
    pub async fn sample(&mut self, time: Duration) -> Result<Sample> {
        self.lock.paused.send_replace(false);
        let sample = self.generator.warm_sample(time).await?;
        self.lock.paused.send_replace(true);
        ensure!(
            sample.completed > 0,
            "{}: no lock handoff in {:?}",
            self.server,
            sample.time
        );
        Ok(sample)
    }

    /// Lets each contender take a last turn and leave, then checks that no holds overlapped.
    pub async fn finish(self) -> Result<()> {
        self.lock.paused.send_replace(false);
        self.generator.stop().await?;
        let holds = std::mem::take(&mut self.lock.history.lock().holds);
        ensure!(
            are_disjoint(holds),
            "mutual exclusion violated: two holds overlapped"
        );
        Ok(())
    }
}

impl Lock {
    async fn contend(&self, endpoint: &Endpoint, recorder: &Recorder) -> Result<()> {
        let mut contender = Contender::new(endpoint, self.method, &self.name).await?;
        let mut paused = self.paused.subscribe();
        while !recorder.is_stopped() {
            let acquired = contender.acquire().await?;
            if let Some(released) = self.history.lock().enter(acquired)? {
                recorder.complete(released);
            }
            paused.wait_for(|paused| !paused).await?;
            if self.hold.is_zero() {
                // Gives a second holder, if there is one, the chance to be noticed.
                tokio::task::yield_now().await;
            } else {
                tokio::time::sleep(self.hold).await;
            }
            self.history.lock().leave();
            if let (Some(acquired), Some(released)) = (acquired, contender.release().await?) {
                self.history.lock().holds.push([acquired, released]);
            }
        }
        contender.close().await
    }
}

impl History {
    /// Checks a new holder, and returns when its handoff started.
    fn enter(&mut self, revision: Option<i64>) -> Result<Option<Instant>> {
        ensure!(
            !self.is_held,
            "mutual exclusion violated: the lock has two holders"
        );
        self.is_held = true;
        if let Some(revision) = revision {
            let last = std::mem::replace(&mut self.revision, revision);
            ensure!(
                revision > last,
                "holder revision {revision} is out of order after {last}"
            );
        }
        Ok(self.released)
    }

    fn leave(&mut self) {
        self.is_held = false;
        self.released = Some(Instant::now());
    }
}

/// Holds are usually too short for two holders to meet in this process, but their revisions reveal an overlap.
fn are_disjoint(mut holds: Vec<[i64; 2]>) -> bool {
    holds.sort_unstable();
    holds.windows(2).all(|pair| pair[0][1] <= pair[1][0])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_may_acquire_at_the_revision_of_the_previous_release() {
        assert!(are_disjoint(vec![[5, 7], [2, 5]]));
    }

    #[test]
    fn an_acquisition_before_the_previous_release_is_an_overlap() {
        assert!(!are_disjoint(vec![[4, 7], [2, 5]]));
    }
}
