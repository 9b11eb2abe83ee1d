//! The `barrier` workload: a barrier that one client keeps closing and opening, and a double barrier whose members withdraw,
//! crash, restart and are partitioned.

use std::time::Duration;

use baton_client::Get;
use baton_recipes::{EnterError, Error};
use rand::RngExt;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Actor, HoldRecord, Incarnation, STUCK_AFTER};
use crate::history::{BarrierEvent, RecipeEvent};
use crate::workload::Context;

/// The barrier's name, which is also its key.
pub const BARRIER: &str = "recipes/barrier";
/// The double barrier's name.
pub const DOUBLE_BARRIER: &str = "stage";

#[derive(Clone, Copy)]
enum Party {
    /// Closes and opens the barrier.
    Operator,
    /// Waits at the barrier.
    Waiter,
    /// A member of the double barrier, which has this size.
    Member(usize),
}

impl Party {
    fn recipe(self) -> &'static str {
        match self {
            Self::Operator | Self::Waiter => BARRIER,
            Self::Member(_) => DOUBLE_BARRIER,
        }
    }
}

/// Runs three clients of the barrier, and a double barrier of `clients` members (at least two). When the load ends, every client
/// must complete one more round. That reveals a deadlock, and lets a slow machine meet the gates.
pub async fn run(context: Context, clients: u32) {
    let size = clients.max(2) as usize;
    let parties = [Party::Operator, Party::Waiter, Party::Waiter];
    let parties = parties.into_iter().chain(vec![Party::Member(size); size]);
    let (mut actors, mut progress) = (JoinSet::new(), Vec::new());
    for (number, party) in (7000..).zip(parties) {
        let (completed, rounds) = watch::channel(());
        actors.spawn(Actor::new(&context, number).run_rounds(party, completed));
        progress.push((number, party, rounds));
    }
    context.until_stopped().await;
    let (stopped_at, deadline) = (context.recorder.now(), Instant::now() + STUCK_AFTER);
    for (number, party, mut rounds) in progress {
        match timeout_at(deadline, rounds.changed()).await {
            Ok(completed) => completed.expect("a barrier client ends only by panicking"),
            Err(_) => {
                Actor::new(&context, number).record(party.recipe(), stopped_at, RecipeEvent::Stuck)
            }
        }
    }
    actors.shutdown().await;
}

impl Actor {
    /// Runs until it is aborted, because the other clients depend on it. Signals each round completed after the load has ended.
    async fn run_rounds(mut self, party: Party, completed: watch::Sender<()>) {
        loop {
            let Some(life) = self.begin().await else {
                continue;
            };
            for _ in 0..self.rng.random_range(3..=25) {
                if !life.session.is_alive() || life.process.is_cut_off() {
                    break;
                }
                sleep(self.jitter()).await;
                let invoked = self.now();
                let result = match party {
                    Party::Operator => self.toggle_barrier(&life).await,
                    Party::Waiter => self.wait_at_barrier(&life).await,
                    Party::Member(size) => self.member_round(&life, size).await,
                };
                match result {
                    Ok(true) if self.context.stopped() => completed.send_replace(()),
                    Ok(_) => {}
                    Err(error) => self.failed(party.recipe(), invoked, &error),
                }
            }
            // A crashed member restarts at once, while its previous session still has its key.
            if !life.process.is_cut_off() {
                self.end(life).await;
            }
        }
    }

    /// Returns a random delay. It staggers the clients, so that one that passes early is noticed.
    fn jitter(&mut self) -> Duration {
        let longest = self.context.pause + Duration::from_millis(150);
        self.rng.random_range(Duration::ZERO..longest)
    }

    /// Opens the barrier and closes it again, sometimes at once.
    async fn toggle_barrier(&mut self, life: &Incarnation) -> Result<bool, Error> {
        let barrier = life.baton.barrier(BARRIER)?;
        barrier.open().await?;
        if self.rng.random() {
            sleep(self.jitter()).await;
        }
        let invoked = self.now();
        let closed = BarrierEvent::Closed(barrier.close().await?);
        self.record(BARRIER, invoked, RecipeEvent::Barrier(closed));
        Ok(true)
    }

    /// Returns whether the client passed the barrier.
    async fn wait_at_barrier(&mut self, life: &Incarnation) -> Result<bool, Error> {
        let barrier = life.baton.barrier(BARRIER)?;
        let invoked = self.now();
        let Some(revision) = self.wait(BARRIER, barrier.wait()).await? else {
            return Ok(false);
        };
        let passed = BarrierEvent::Passed(revision);
        self.record(BARRIER, invoked, RecipeEvent::Barrier(passed));
        Ok(true)
    }

    /// Enters and leaves the double barrier, or crashes at a random point. Returns whether the round was completed.
    async fn member_round(&mut self, life: &Incarnation, size: usize) -> Result<bool, Error> {
        if self.context.stopped() || self.rng.random_range(0..size * 4) > 0 {
            return self.enter_and_leave(life, size).await;
        }
        let lifetime = self.jitter();
        let mut round = Box::pin(self.enter_and_leave(life, size));
        timeout(lifetime, &mut round).await.unwrap_or_else(|_| {
            // The round is dropped after this, so that its cleanup cannot reach the cluster.
            life.process.cut_off();
            Ok(false)
        })
    }

    async fn enter_and_leave(&mut self, life: &Incarnation, size: usize) -> Result<bool, Error> {
        let name = self.number.to_string();
        let mut barrier = life.baton.double_barrier(DOUBLE_BARRIER, size, name)?;
        if self.rng.random() {
            barrier = barrier.without_member_list();
        }
        let invoked = self.now();
        let inside = match self.wait(DOUBLE_BARRIER, barrier.enter()).await {
            Ok(Some(inside)) => inside,
            Err(EnterError::Recipe(error)) => return Err(error),
            // The members agree on the size and have unique names, so no live member may be rejected.
            Err(error) if life.session.is_alive() => return Err(Error::Invalid(error.to_string())),
            Ok(None) | Err(_) => return Ok(false),
        };
        let generation = inside.generation();
        let read = life.process.client.get(Get::key(BARRIER)).await?;
        let entered = RecipeEvent::Barrier(BarrierEvent::Entered {
            generation,
            size,
            revision: read.header.unwrap_or_default().revision,
        });
        let entered = self.recipe_op(DOUBLE_BARRIER, invoked, entered);
        let mut stay = HoldRecord::new(&self.context.recorder, [entered]);
        self.use_it(life, &mut stay, || life.session.is_alive())
            .await;
        drop(stay);
        let invoked = self.now();
        let Some(()) = self.wait(DOUBLE_BARRIER, inside.leave()).await? else {
            return Ok(false);
        };
        let left = BarrierEvent::Left(generation);
        self.record(DOUBLE_BARRIER, invoked, RecipeEvent::Barrier(left));
        Ok(true)
    }
}
