//! A queue with a backlog of jobs: pushes it, and then drains it or keeps it saturated.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use baton_client::Client;
use baton_recipes::{Baton, Queue};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::tally::Tally;
use super::worker::{Mode, Worker};
use super::{BACKOFF, PROGRESS, STALL_TIMEOUT};
use crate::jobs::plan::{PUSHERS, Plan};

pub const GROUPS: usize = 1000;
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct Backlog {
    clients: Vec<Client>,
    plan: Plan,
    /// The queue of each producer.
    producers: Vec<Queue>,
    pub tally: Arc<Mutex<Tally>>,
}

impl Backlog {
    pub async fn open(clients: &[Client], queue: &str, jobs: usize) -> Result<Self> {
        let mut producers = Vec::new();
        for client in &clients[..PUSHERS] {
            // While its session lives, the library retries a push across a leader kill without duplicating it.
            let baton = Baton::builder(client).ttl(STALL_TIMEOUT).build();
            baton.session().await?;
            producers.push(baton.queue(queue)?);
        }
        Ok(Self {
            clients: clients.to_vec(),
            plan: Plan::new(jobs, GROUPS),
            producers,
            tally: Arc::default(),
        })
    }

    /// Pushes the backlog, and returns the jobs pushed per second.
    pub async fn push(&self) -> Result<f64> {
        let (started, mut pushing) = (Instant::now(), JoinSet::new());
        for (pusher, queue) in self.producers.iter().enumerate() {
            let (queue, tally) = (queue.clone(), self.tally.clone());
            let batches = self.plan.batches(pusher);
            pushing.spawn(async move {
                for batch in batches {
                    while let Err(error) = queue.push_all(batch.clone()).await {
                        tally.lock().fail(&error);
                        sleep(BACKOFF).await;
                    }
                    tally.lock().pushed += batch.len();
                }
            });
        }
        self.with_progress("pushed", |it| it.pushed, pushing.join_all())
            .await?;
        Ok(self.plan.count() as f64 / started.elapsed().as_secs_f64())
    }

    /// Runs the workers until the queue is empty, and returns the jobs completed per second.
    pub async fn drain(&self) -> Result<f64> {
        let started = Instant::now();
        // The tally alone cannot tell the end: the response to an acknowledgement may be lost.
        let emptied = async {
            while !matches!(self.queue().is_empty().await, Ok(true)) {
                sleep(POLL_INTERVAL).await;
            }
        };
        // Ends sooner, because idle time would dilute the lock latencies of a short run.
        let counted = async {
            while self.tally.lock().completed < self.plan.count() {
                sleep(POLL_INTERVAL / 50).await;
            }
        };
        let end = async {
            tokio::select! {
                () = emptied => {}
                () = counted => {}
            }
        };
        self.work(Mode::Drain, end).await?;
        let ended = self.tally.lock().last_completion();
        let time = ended.context("no job completed")? - started;
        Ok(self.plan.count() as f64 / time.as_secs_f64())
    }

    /// Runs a worker on each client until `end` completes.
    pub async fn work<T>(&self, mode: Mode, end: impl Future<Output = T>) -> Result<T> {
        let mut workers = JoinSet::new();
        for client in &self.clients {
            let worker = Worker {
                client: client.clone(),
                queue: self.queue().name().to_owned(),
                mode,
                plan: self.plan,
                tally: self.tally.clone(),
            };
            workers.spawn(worker.run());
        }
        self.with_progress("completed", |it| it.completed, end)
            .await
    }

    fn queue(&self) -> &Queue {
        &self.producers[0]
    }

    /// Prints the progress of `count` until `end` completes. Fails if `count` stalls.
    async fn with_progress<T>(
        &self,
        what: &str,
        count: fn(&Tally) -> usize,
        end: impl Future<Output = T>,
    ) -> Result<T> {
        tokio::select! {
            output = end => Ok(output),
            Err(error) = self.show_progress(what, count) => Err(error),
        }
    }

    async fn show_progress(&self, what: &str, count: fn(&Tally) -> usize) -> Result<Infallible> {
        let (mut before, mut advanced) = (0, Instant::now());
        loop {
            sleep(PROGRESS).await;
            let now = count(&self.tally.lock());
            let rate = (now - before) as f64 / PROGRESS.as_secs_f64();
            println!("  {now:>9} jobs {what}  {rate:>7.0}/s");
            if now > before {
                (before, advanced) = (now, Instant::now());
            }
            ensure!(
                advanced.elapsed() < STALL_TIMEOUT,
                "no job was {what} for {STALL_TIMEOUT:?}"
            );
        }
    }
}
