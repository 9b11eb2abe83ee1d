//! A worker task with a connection and a session of its own.

use std::convert::Infallible;
use std::sync::Arc;

use baton_client::Client;
use baton_recipes::{Baton, Error, NewJob};
use parking_lot::Mutex;
use tokio::time::sleep;

use super::tally::Tally;
use super::{BACKOFF, TTL};
use crate::jobs::plan::Plan;

/// Number of jobs that a worker claims at a time.
const BATCH: usize = 20;

#[derive(Clone, Copy)]
pub enum Mode {
    /// Records completion times.
    Drain,
    /// Pushes a new job for each completed one.
    Refill,
}

pub struct Worker {
    pub client: Client,
    pub queue: String,
    pub mode: Mode,
    pub plan: Plan,
    pub tally: Arc<Mutex<Tally>>,
}

impl Worker {
    /// Opens a new session after each failure.
    pub async fn run(self) -> Infallible {
        // Outlives a session, so that a failed push does not shrink the backlog.
        let mut refills = Vec::new();
        loop {
            let Err(error) = self.work_in_a_session(&mut refills).await;
            self.tally.lock().fail(&error);
            sleep(BACKOFF).await;
        }
    }

    async fn work_in_a_session(&self, refills: &mut Vec<NewJob>) -> Result<Infallible, Error> {
        // A replaced session would hide its loss from the tally.
        let baton = Baton::builder(&self.client)
            .ttl(TTL)
            .single_session()
            .build();
        let (queue, mut jobs) = (baton.queue(&self.queue)?, Vec::new());
        loop {
            if !refills.is_empty() {
                queue.push_all(refills.clone()).await?;
                refills.clear();
            }
            if jobs.is_empty() {
                jobs = queue.pop_many(BATCH).await?;
            }
            let claimed = jobs.len();
            let grouped = jobs.iter().filter(|job| job.group().is_some()).count();
            let (lost, next) = queue.ack_all_and_try_pop(jobs, BATCH).await?;
            jobs = next;

            let mut tally = self.tally.lock();
            let first = self.plan.count() + tally.completed;
            let completed = claimed - lost.len();
            tally.completed += completed;
            match self.mode {
                Mode::Drain if lost.is_empty() => tally.record_times(claimed - grouped, grouped),
                // A batch with lost claims is rare, and not worth tracking the kind of each job.
                Mode::Drain => {}
                Mode::Refill => {
                    let new = |index| self.plan.new_job(self.plan.job(index));
                    refills.extend((first..first + completed).map(new));
                }
            }
        }
    }
}
