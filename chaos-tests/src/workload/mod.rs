//! The workloads. A workload issues operations and records what its clients believe; it checks nothing.
//!
//! The same code runs against real processes and in simulation: it reaches members through [`Dial`], takes time from tokio's
//! clock and randomness from the seed.

pub mod append;
pub mod auth;
pub mod await_event;
pub mod bulk;
pub mod burst;
pub mod contender;
pub mod election;
pub mod final_reads;
pub mod generator;
pub mod kv_ops;
pub mod lease;
pub mod lock;
pub mod machines;
pub mod maintenance;
pub mod members;
pub mod neighbour;
pub mod overload;
pub mod pulse;
pub mod quota;
pub mod recipes;
pub mod register;
pub mod resource;
pub mod roles;
pub mod session;
pub mod stream;
pub mod users;
pub mod wait_queue;
pub mod watch;
pub mod witness;

use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;

use crate::client::{Client, Dial};
use crate::history::{Member, Recorder};
use crate::plan::{Load, Plan, Workload};
use crate::seed;
use machines::Machines;
use witness::Witnessed;

/// Spawns one task per workload. Each runs until `context.stop` turns true.
pub fn start(loads: impl IntoIterator<Item = Load>, context: &Context) -> JoinSet<()> {
    let tasks = loads.into_iter().map(|load| make(load, context.clone()));
    tasks.collect()
}

/// Starts the loads of a plan in two sets. The first ends when `is_over` turns true, before all members must serve again: it has
/// membership changes, and large writes, which could keep a member from catching up. The second has all other loads.
pub fn start_in_two_groups(
    plan: &Plan,
    context: &Context,
    is_over: tokio::sync::watch::Receiver<bool>,
) -> (JoinSet<()>, JoinSet<()>) {
    let loads = plan.workloads.iter().cloned();
    let (changes, others): (Vec<_>, _) = loads.partition(|l| {
        matches!(
            l.workload,
            Workload::Members | Workload::Bulk | Workload::Ballast
        )
    });
    let until_over = Context {
        stop: is_over,
        ..context.clone()
    };
    (start(changes, &until_over), start(others, context))
}

async fn make(load: Load, mut context: Context) {
    context.pause = Duration::from_millis(load.pause_ms);
    let clients = load.clients;
    match load.workload {
        Workload::Watch => watch::run(context, clients).await,
        Workload::Lease => lease::run(context, clients).await,
        Workload::Lock => lock::run(context, clients).await,
        Workload::Election => election::run(context, clients).await,
        Workload::Maintenance => maintenance::run(context, clients).await,
        Workload::Overload => overload::run(context, clients).await,
        Workload::Register => register::run(context, clients).await,
        Workload::Append => append::run(context, clients).await,
        Workload::Queue => recipes::run_queue(context, clients).await,
        Workload::Barrier => recipes::barriers::run(context, clients).await,
        Workload::Pulse => pulse::run(context, clients).await,
        Workload::Roles => roles::run(context, clients).await,
        Workload::Members => members::run(context, clients).await,
        Workload::Recipes => recipes::run(context, clients, false).await,
        Workload::RecipesMisused => recipes::run(context, clients, true).await,
        Workload::Jobs => recipes::run_managed(context, clients).await,
        Workload::Sessions => recipes::sessions::run(context, clients).await,
        Workload::Shards => recipes::shards::run(context, clients).await,
        Workload::Bulk => bulk::run(context, clients, bulk::BATCH_KEYS).await,
        Workload::Burst => burst::run(context, clients).await,
        Workload::Ballast => bulk::run(context, clients, 1).await,
        Workload::Timers => recipes::run_timers(context, clients).await,
        Workload::Neighbour => neighbour::run(context, clients).await,
        Workload::Quota => quota::run(context, clients).await,
    }
}

/// The environment of a workload.
#[derive(Debug, Clone)]
pub struct Context {
    /// Opens connections to members.
    pub dial: Dial,
    /// Cluster size. Members are numbered from 1.
    pub members: u64,
    /// Records the history.
    pub recorder: Recorder,
    /// The seed of the run.
    pub seed: u64,
    /// Default timeout for a call.
    pub call_timeout: Duration,
    /// The longest pause between two operations of a client.
    pub pause: Duration,
    /// Whether the network closes the connections of clients that are still running.
    pub resets_connections: bool,
    /// Turns true when the workload must stop.
    pub stop: tokio::sync::watch::Receiver<bool>,
    /// Progress of the witnesses.
    pub witnessed: Witnessed,
    /// Controls the members' machines.
    pub machines: Machines,
}

impl Context {
    /// Returns the deterministic RNG stream called `name`.
    pub fn rng(&self, name: &str) -> SmallRng {
        seed::stream(self.seed, name)
    }

    /// A client of `workload` at `member`.
    pub fn client(&self, workload: &'static str, member: Member) -> Client {
        self.client_of_user(workload, member, self.user_of(workload))
    }

    /// Returns the user of a workload's clients.
    pub fn user_of(&self, workload: &'static str) -> &'static str {
        self.dial.user(users::of(workload))
    }

    /// A client of `workload` at `member` that authenticates as `user`.
    pub fn client_of_user(&self, workload: &'static str, member: Member, user: &str) -> Client {
        let (dial, recorder) = (&self.dial, &self.recorder);
        Client::of_user(dial, recorder, workload, member, self.call_timeout, user)
    }

    /// Returns a random member.
    pub fn any_member(&self, rng: &mut SmallRng) -> Member {
        rng.random_range(1..=self.members)
    }

    /// Returns whether the workload must stop.
    pub fn stopped(&self) -> bool {
        *self.stop.borrow()
    }

    /// Completes when the workload must stop.
    pub fn until_stopped(&self) -> impl Future<Output = ()> + use<> {
        let mut stop = self.stop.clone();
        async move {
            // An error means that the run was dropped, which also stops the workload.
            let _ = stop.wait_for(|stop| *stop).await;
        }
    }

    /// Sleeps for a random pause, or until the workload must stop.
    pub async fn rest(&mut self, rng: &mut SmallRng) {
        let pause = self.pause.mul_f64(rng.random_range(0.0..=1.0));
        self.sleep(pause).await;
    }

    /// Sleeps for `pause`, or until the workload must stop.
    pub async fn sleep(&mut self, pause: Duration) {
        // An error means that the run was dropped, which also stops the workload.
        let _ = tokio::time::timeout(pause, self.stop.wait_for(|stop| *stop)).await;
    }
}
