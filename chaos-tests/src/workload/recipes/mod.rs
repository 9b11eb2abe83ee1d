//! Recipes workload: uses `baton-recipes` as an application would, with failover, retries and sessions that hold several things
//! at once. The history records the recipes' results, not their requests.
//!
//! Some operations use the server-side recipes (`rpc.rs`) on the same names, so the two implementations must exclude each
//! other.
//!
//! A holder is occasionally partitioned, and keeps acting as the holder for as long as the library allows.

pub mod barriers;
mod counting;
mod following;
mod guarding;
mod jobs;
pub mod managed;
mod pace;
pub mod pipeline;
mod presence;
mod process;
mod rpc;
pub mod sessions;
pub mod shards;
mod sharing;
pub mod timers;

pub use counting::ARRIVALS;
pub use guarding::{GUARD, GUARDED};
pub use jobs::{ATTEMPTS, LIBRARY_QUEUE, QueueNames, RESULTS, SHARED_QUEUE};
pub use pace::{BURST, RATE};
pub use sharing::{ELECTION, PERMITS};

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use baton_client::Error as ClientError;
use baton_recipes::{Baton, Error, Session};
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::process::Process;
use super::Context;
use crate::history::{Nanos, RecipeEvent, RecipeOp, Record, Recorder, Share, nanos};

/// Workload name in histories.
pub const RECIPES: &str = "recipes";
/// Prefix of the recipes' internal keys.
pub const RESERVED: &str = "baton.recipes/";
/// Prefixes of all keys of this workload.
pub const PREFIXES: [&str; 2] = ["recipes/", RESERVED];

/// A client that still waits this long after the load has ended, when all others have finished, is stuck.
pub const STUCK_AFTER: Duration = Duration::from_secs(20);
/// Time within which a dropped hold must be cleaned up in a healthy cluster.
pub const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which a holder checks that its hold is still valid.
const POLL_INTERVAL: Duration = Duration::from_millis(3);
/// Delay before a retry.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Exercises all recipes until the load ends. With `carelessly`, misuses them in ways that the checkers must detect.
pub async fn run(context: Context, clients: u32, carelessly: bool) {
    let guarded = Arc::new(OnceLock::new());
    let part = |number| Actor {
        guarded: guarded.clone(),
        carelessly,
        ..Actor::new(&context, number)
    };
    let parts = (0..clients).map(|number| part(number).run());
    let parts: JoinSet<()> = parts.collect();
    if guarding::guard(&context).await {
        guarded.get_or_init(|| ());
    }
    parts.join_all().await;
    part(clients).finish().await;
}

/// Pushes and processes jobs until the load ends, then drains the queue. Uses only the library, so it also works against etcd.
pub async fn run_queue(context: Context, clients: u32) {
    let actor = |number| Actor {
        role: Role::Queue,
        must_lose_claim: number == 1,
        ..Actor::new(&context, 6000 + number)
    };
    let actors: JoinSet<()> = (0..clients).map(|number| actor(number).run()).collect();
    actors.join_all().await;
    actor(clients).finish().await;
}

/// Exercises queue policies, management, schedules and job options until the load ends.
pub async fn run_managed(context: Context, clients: u32) {
    // Request IDs contain the number, so it must differ from those of `run`.
    let actor = |number| Actor {
        by_call: true,
        role: Role::Managed,
        ..Actor::new(&context, 1000 + number)
    };
    // Two of the clients work on the pipeline queue, and each part needs two for their calls to conflict.
    let clients = clients.saturating_sub(2).max(2);
    let policies = async {
        let mut operator = actor(clients);
        if operator.set_up_queues().await {
            let actors: JoinSet<()> = (0..clients).map(|number| actor(number).run()).collect();
            actors.join_all().await;
        }
        operator.delete_schedule().await;
    };
    let pipeline = async {
        let mut operator = actor(clients + 1);
        if operator.set_up_pipeline().await {
            let workers = async {
                let [first, second] = [2, 3].map(|it| actor(clients + it).run_pipeline());
                tokio::join!(biased; first, second);
                operator.drain_pipeline().await;
            };
            tokio::join!(biased; workers, actor(clients + 4).run_hung_worker());
        }
    };
    tokio::join!(biased; policies, Box::pin(pipeline));
}

/// Polls for permits and jobs that are not due, until the load ends.
pub async fn run_timers(context: Context, clients: u32) {
    let actor = |number| Actor {
        by_call: true,
        role: Role::Timers,
        ..Actor::new(&context, 5000 + number)
    };
    let actors: JoinSet<()> = (0..clients).map(|number| actor(number).run()).collect();
    actors.join_all().await;
}

struct Actor {
    context: Context,
    rng: SmallRng,
    carelessly: bool,
    number: u32,
    serial: u64,
    steps: u32,
    /// The client's current process number.
    client: u32,
    /// Set once the write guard is installed.
    guarded: Arc<OnceLock<()>>,
    /// Whether this step uses the server-side recipes.
    by_call: bool,
    role: Role,
    /// Whether the client is partitioned during its next hold, so that even a short run loses a claim.
    must_lose_claim: bool,
}

/// The steps that [`Actor::run`] takes.
#[derive(Clone, Copy)]
enum Role {
    /// All recipes.
    All,
    /// The steps of [`run_queue`].
    Queue,
    /// The steps of [`run_managed`].
    Managed,
    /// Locks, semaphores and elections, in competition with [`sessions`].
    Rival,
    /// The steps of [`run_timers`].
    Timers,
}

/// A process, which ends with its first session.
struct Incarnation {
    process: Process,
    baton: Baton,
    session: Session,
    ttl: Duration,
}

impl Actor {
    fn new(context: &Context, number: u32) -> Self {
        Self {
            guarded: Arc::default(),
            rng: context.rng(&format!("{RECIPES}/{number}")),
            context: context.clone(),
            carelessly: false,
            number,
            serial: 0,
            steps: 0,
            client: 0,
            by_call: false,
            role: Role::All,
            must_lose_claim: false,
        }
    }

    async fn run(mut self) {
        while !self.context.stopped() {
            let Some(life) = self.begin().await else {
                continue;
            };
            for _ in 0..self.rng.random_range(3..=25) {
                // A hold by RPC may end before the session does. A partitioned client gets no responses.
                let is_over = !life.session.is_alive() || life.process.is_cut_off();
                if self.context.stopped() || is_over {
                    break;
                }
                match self.role {
                    Role::All => self.step(&life).await,
                    Role::Queue => self.queue_step(&life).await,
                    Role::Managed => self.managed_step(&life).await,
                    Role::Rival => self.rival_step(&life).await,
                    Role::Timers => self.timers_step(&life).await,
                }
                self.context.rest(&mut self.rng).await;
            }
            self.end(life).await;
        }
    }

    async fn begin(&mut self) -> Option<Incarnation> {
        let process = Process::start(&self.context);
        self.client = self.context.recorder.next_client();
        let ttl = Duration::from_secs(self.rng.random_range(2..=4));
        let mut builder = Baton::builder(&process.client).ttl(ttl).single_session();
        if let Role::Queue = self.role {
            // The deletion of the label's key shows the checker when the lease ended.
            builder = builder.label("worker");
        }
        let baton = builder.build();
        match baton.session().await {
            Ok(session) => Some(Incarnation {
                process,
                baton,
                session,
                ttl,
            }),
            Err(error) => {
                self.failed("session", self.now(), &error);
                tokio::time::sleep(RETRY_DELAY).await;
                None
            }
        }
    }

    async fn step(&mut self, life: &Incarnation) {
        self.steps += 1;
        let drawn = match self.carelessly {
            // Cycle through the recipes so that each misuse occurs. Six clients cover all of them in 23 steps.
            true => (self.steps + self.number * 23) * 37 % 136,
            false => self.rng.random_range(0..136),
        };
        // Only these recipes exist on the server side.
        let has_call = matches!(drawn, 0..65 | 70..84 | 92..100 | 112..);
        // The library offers more ways to be misused.
        let one_in = if self.carelessly { 9 } else { 3 };
        self.by_call = has_call && self.rng.random_range(0..one_in) == 0;
        let done = match drawn {
            0..55 if self.by_call => by(self.hold_by_call(life)).await,
            0..15 => self.take_permits(life).await,
            15..45 => self.lock(life).await,
            45..55 => self.lead(life).await,
            55..65 if self.by_call => by(self.count_by_call(life)).await,
            55..65 => self.count(life).await,
            65..70 => self.run_once(life).await,
            70..84 if self.by_call => by(self.push_by_call(life)).await,
            70..84 => self.push(life).await,
            84..92 => self.keep_to_rate(life).await,
            92..94 if self.by_call => by(self.pass_barrier(life)).await,
            94..96 if self.by_call => by(self.arrive_by_call(life)).await,
            92..96 => self.arrive(life).await,
            96..100 => self.attend(life).await,
            100..112 => self.configure(life).await,
            112..118 => self.write_guarded(life).await,
            _ if self.by_call => by(self.work_by_call(life)).await,
            _ => self.work(life).await,
        };
        self.by_call = false;
        if let Err((name, started_at, error)) = done {
            self.failed(name, started_at, &error);
        }
    }

    async fn end(&mut self, life: Incarnation) {
        if life.session.is_alive() {
            self.look_for_strays(&life).await;
        }
        // After a partition, some processes reconnect and others never do.
        if self.rng.random() || self.context.stopped() {
            life.process.reconnect();
        }
        // Tasks that wait for the session's end get no further notification.
        drop((life.baton, life.session));
    }

    /// After the load has ended, drains the queue and records the final state.
    async fn finish(mut self) {
        let limit = Instant::now() + STUCK_AFTER;
        while Instant::now() < limit {
            if let Some(life) = self.begin().await
                && self.settle(&life, limit).await.is_ok()
            {
                return;
            }
        }
    }

    /// Looks for leaked keys, once all holds are released and the cleanup of dropped ones is under way.
    async fn look_for_strays(&mut self, life: &Incarnation) {
        let started_at = self.now();
        let lease = life.session.id().lease();
        while life.session.is_alive() {
            let response = life.process.client.time_to_live(lease, true).await;
            let left = response.map(|response| {
                let keys = response.keys.into_iter();
                let keys = keys.map(|key| String::from_utf8_lossy(&key).into_owned());
                // These last as long as the lease.
                let of_session = ["baton.recipes/sessions/", "baton.recipes/lanes/"];
                keys.filter(|key| !of_session.iter().any(|own| key.starts_with(own)))
                    .collect::<Vec<_>>()
            });
            match left {
                Ok(left) if left.is_empty() => return,
                Ok(left) if self.now() > started_at + nanos(CLEANUP_TIMEOUT) => {
                    return self.record("session", started_at, RecipeEvent::Left(left.join(", ")));
                }
                _ => tokio::time::sleep(RETRY_DELAY).await,
            }
        }
    }

    fn now(&self) -> Nanos {
        self.context.recorder.now()
    }

    fn unique(&mut self) -> String {
        self.serial += 1;
        format!("{}-{}", self.number, self.serial)
    }

    fn recipe_op(&self, name: impl Into<String>, asked: Nanos, what: RecipeEvent) -> RecipeOp {
        let told = self.now();
        RecipeOp {
            client: self.client,
            by_call: self.by_call,
            name: name.into(),
            asked,
            told,
            until: told,
            what,
        }
    }

    fn record(&self, name: impl Into<String>, started_at: Nanos, what: RecipeEvent) {
        let recipe_op = self.recipe_op(name, started_at, what);
        self.context.recorder.add(Record::Deed(recipe_op));
    }

    /// Starts recording a hold of `names` with fencing token `token`.
    fn belief(
        &self,
        names: &[impl AsRef<str>],
        started_at: Nanos,
        token: i64,
        share: Share,
    ) -> HoldRecord {
        let held =
            |name: &str| self.recipe_op(name, started_at, RecipeEvent::Held { share, token });
        let recipe_ops = names.iter().map(|name| held(name.as_ref()));
        HoldRecord::new(&self.context.recorder, recipe_ops)
    }

    /// Starts recording a change, which may take effect at any time until it is acknowledged.
    fn unacknowledged(&self, name: &str, started_at: Nanos, what: RecipeEvent) -> HoldRecord {
        let mut change = self.recipe_op(name, started_at, what);
        change.told = Nanos::MAX;
        HoldRecord::new(&self.context.recorder, [change])
    }

    /// Records an error that no fault explains.
    fn failed(&self, name: &str, started_at: Nanos, error: &Error) {
        if let Error::Invalid(_) | Error::Client(ClientError::Malformed(_)) = error {
            self.record(name, started_at, RecipeEvent::Refused(error.to_string()));
        }
    }

    /// Waits for something that becomes available once the other clients finish. Sometimes abandons the wait.
    async fn wait<T, E>(
        &mut self,
        name: &str,
        wanted: impl IntoFuture<Output = Result<T, E>>,
    ) -> Result<Option<T>, E> {
        let started_at = self.now();
        let walks_away = self.rng.random_range(0..10) == 0;
        let call_timeout = match walks_away {
            true => Duration::from_millis(self.rng.random_range(1..=100)),
            false => Duration::MAX,
        };
        let stopped = self.context.until_stopped();
        let stuck = async {
            stopped.await;
            tokio::time::sleep(STUCK_AFTER).await;
        };
        tokio::select! {
            biased;
            given = wanted.into_future() => given.map(Some),
            () = tokio::time::sleep(call_timeout) => Ok(None),
            () = stuck => {
                self.record(name, started_at, RecipeEvent::Stuck);
                Ok(None)
            }
        }
    }

    /// Acts as the holder for a while, as long as `is_held` returns true. Sometimes partitions the client, which then acts as the
    /// holder until the library reports the loss.
    async fn use_it(
        &mut self,
        life: &Incarnation,
        belief: &mut HoldRecord,
        is_held: impl Fn() -> bool,
    ) {
        // A partitioned client could not misuse anything for a while.
        let may_be_cut_off = !self.carelessly && !self.context.stopped();
        let is_cut_off = may_be_cut_off
            && (std::mem::take(&mut self.must_lose_claim) || self.rng.random_range(0..100) < 4);
        let mut time = Duration::from_millis(self.rng.random_range(1..=60));
        if is_cut_off {
            life.process.cut_off();
            time = life.ttl * 2;
        }
        belief.lasts(time, is_held).await;
    }
}

/// A hold as the client perceives it. Recorded in the history on drop.
struct HoldRecord {
    recorder: Recorder,
    recipe_ops: Vec<RecipeOp>,
}

impl HoldRecord {
    fn new(recorder: &Recorder, recipe_ops: impl IntoIterator<Item = RecipeOp>) -> Self {
        Self {
            recorder: recorder.clone(),
            recipe_ops: recipe_ops.into_iter().collect(),
        }
    }

    /// Records a change as acknowledged now.
    fn acknowledge(mut self) {
        let completed_at = self.recorder.now();
        self.recipe_ops
            .iter_mut()
            .for_each(|op| op.told = completed_at);
    }

    /// Continues the hold for `time`, or until it is lost.
    async fn lasts(&mut self, time: Duration, is_held: impl Fn() -> bool) {
        let end = Instant::now() + time;
        while self.is_held(&is_held) && Instant::now() < end {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn is_held(&mut self, is_held: impl Fn() -> bool) -> bool {
        // Read the clock before the check, so that the hold was valid at this time.
        let now = self.recorder.now();
        let is_held = is_held();
        if is_held {
            self.recipe_ops
                .iter_mut()
                .for_each(|recipe_op| recipe_op.until = now);
        }
        is_held
    }
}

impl Drop for HoldRecord {
    fn drop(&mut self) {
        for recipe_op in self.recipe_ops.drain(..) {
            self.recorder.add(Record::Deed(recipe_op));
        }
    }
}

/// Runs a step that uses RPCs and records its own errors.
async fn by(calls: impl Future<Output = ()>) -> Done {
    calls.await;
    Ok(())
}

/// The result of a step. An error includes the recipe and the invocation time.
type Done = Result<(), (&'static str, Nanos, Error)>;
