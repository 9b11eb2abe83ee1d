//! The `shards` command: how fast a large shard group rebalances, how many shards it moves, and what it writes while idle.

mod ledger;
mod worker;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use baton_proto::v1 as pb;
use baton_recipes_core::shards::{SHARDS_MAX, WORKERS_MAX};
use baton_test_cluster::process::Cluster;
use clap::{Args, value_parser};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::sleep;

use self::ledger::Ledger;
use super::monitor::Monitor;
use super::servers::MEMBERS;
use super::verdict::{self, Column, per_member};
use crate::grpc::Connection;
use crate::report::digits;
use crate::stats::median;
use crate::{host, target};

const GROUP: &str = "bench";
const SET_GROUP: &str = "/baton.v1.Baton/SetShardGroup";
/// Time within which a join or a departure must settle.
const SETTLE_MAX: Duration = Duration::from_secs(1);
/// A balanced group has settled once no shard has moved for this long. This time is not measured.
const QUIET: Duration = Duration::from_millis(500);
/// A group that is unbalanced, although no shard has moved for this long, is stuck.
const STUCK: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Args)]
pub struct Options {
    /// The server under test. Default: batond next to this executable.
    #[arg(long)]
    a: Option<PathBuf>,
    /// Number of shards.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(2..=SHARDS_MAX as i64))]
    shards: u32,
    /// Number of workers. Each has its own connection and session.
    #[arg(long, default_value_t = 500, value_parser = value_parser!(u32).range(1..WORKERS_MAX as i64))]
    workers: u32,
    /// Number of rounds. In each, a new worker joins, and then the oldest one leaves.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// TTL of the sessions, in seconds.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(2..=3600))]
    ttl: u64,
    /// Duration of the idle phase, in seconds.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

/// The measurements of one change of the group's workers.
struct Rebalance {
    /// Time from the change until the last moved shard had reached its worker.
    time: Duration,
    moves: usize,
    minimum: usize,
}

/// The measurements of the idle phase.
struct Idle {
    entries: u64,
    cpu_percent: [f64; MEMBERS],
}

/// The running workers.
struct Workers {
    urls: Vec<String>,
    ttl: Duration,
    ledger: Arc<Mutex<Ledger>>,
    started: usize,
    /// The number of each member and the signal for it to leave, oldest first.
    members: VecDeque<(usize, oneshot::Sender<()>)>,
    tasks: JoinSet<Result<()>>,
}

pub async fn run(options: &Options) -> Result<()> {
    let Options {
        shards,
        workers: count,
        ..
    } = *options;
    ensure!(
        shards > count,
        "--shards ({shards}) must be greater than --workers ({count}), so that every join moves a shard"
    );
    let program = target::batond(options.a.as_deref())?;
    let version = target::version_of(&program)?;
    println!("{}\n\n{version}", host::describe());
    let mut cluster = Cluster::start(&program, MEMBERS).await?;
    let monitor = Monitor::start(&cluster);
    create_group(&cluster, shards).await?;
    let mut workers = Workers::new(&cluster, options);
    let startup = workers.measure(|it| (0..count).for_each(|_| it.join()));
    let startup = startup.await?.print("Startup");
    let (mut joins, mut departures) = (Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        joins.push(workers.measure(Workers::join).await?.print("Join"));
        departures.push(workers.measure(Workers::leave).await?.print("Departure"));
    }
    let idle = idle(&mut cluster, &monitor, Duration::from_secs(options.seconds)).await?;
    workers.check()?;

    let mut column = vec![
        (
            "Startup: duration, s".to_owned(),
            digits(startup.time.as_secs_f64()),
        ),
        ("Startup: grants".to_owned(), startup.moves.to_string()),
    ];
    column.extend(rows("Join", &joins));
    column.extend(rows("Departure", &departures));
    column.extend([
        ("Idle: Raft entries".to_owned(), idle.entries.to_string()),
        (
            "Idle: CPU per member, %".to_owned(),
            per_member(idle.cpu_percent),
        ),
        (
            "Peak RSS per member, MiB".to_owned(),
            per_member(monitor.peak_mib()),
        ),
    ]);
    verdict::print_table(&[(version, column)]);
    let all = || joins.iter().chain(&departures);
    verdict::judge(&[
        (
            all().all(|it| it.time <= SETTLE_MAX),
            format!("every join and departure settled within {SETTLE_MAX:?}"),
        ),
        (
            all().all(|it| it.excess() <= 1),
            "each join or departure moved at most one shard more than the minimum".to_owned(),
        ),
        (
            idle.entries == 0,
            "the idle group wrote nothing to the Raft log".to_owned(),
        ),
    ])
}

async fn create_group(cluster: &Cluster, count: u32) -> Result<()> {
    let connection = Connection::open(&cluster.urls()[0]).await?;
    let request = pb::SetShardGroupRequest {
        group: GROUP.to_owned(),
        config: Some(pb::ShardGroupConfig {
            count,
            ..Default::default()
        }),
        create_only: false,
    };
    let created = call_with_retries(&connection, SET_GROUP, &request).await;
    let _: pb::SetShardGroupResponse = created.context("cannot create the shard group")?;
    Ok(())
}

/// Makes an idempotent call of the setup. A member may shed it when all workers start at once.
async fn call_with_retries<A: Message + Default>(
    connection: &Connection,
    path: &str,
    request: &impl Message,
) -> Result<A> {
    let started = Instant::now();
    loop {
        match connection.call(path, request).await {
            Err(_) if started.elapsed() < STUCK => {}
            result => return result,
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn idle(cluster: &mut Cluster, monitor: &Monitor, time: Duration) -> Result<Idle> {
    println!("Idle for {time:?}");
    let leader = cluster.leader().await?;
    let leader = cluster.members[leader].client();
    let (index, cpu_before) = (leader.status().await?.raft_index, monitor.cpu_seconds());
    sleep(time).await;
    let cpu = monitor.cpu_seconds();
    let percent = |member: usize| 100.0 * (cpu[member] - cpu_before[member]) / time.as_secs_f64();
    Ok(Idle {
        entries: leader.status().await?.raft_index - index,
        cpu_percent: std::array::from_fn(percent),
    })
}

/// Summarizes the rounds of one kind of change.
fn rows(name: &str, rounds: &[Rebalance]) -> Column {
    let millis = || rounds.iter().map(|it| it.time.as_secs_f64() * 1e3);
    let spread = [
        millis().fold(f64::INFINITY, f64::min),
        median(millis()),
        millis().fold(0.0, f64::max),
    ];
    let max = |of: fn(&Rebalance) -> usize| rounds.iter().map(of).max().unwrap_or(0).to_string();
    vec![
        (
            format!("{name}: min / median / max, ms"),
            spread.map(digits).join(" / "),
        ),
        (format!("{name}: max shard moves"), max(|it| it.moves)),
        (
            format!("{name}: max shard moves above the optimum"),
            max(Rebalance::excess),
        ),
    ]
}

impl Rebalance {
    fn excess(&self) -> usize {
        self.moves.saturating_sub(self.minimum)
    }

    fn print(self, name: &str) -> Self {
        let (millis, moves, minimum) = (self.time.as_millis(), self.moves, self.minimum);
        println!("{name:<9} {millis:>6} ms  {moves:>6} moves (minimum {minimum})");
        self
    }
}

impl Workers {
    fn new(cluster: &Cluster, options: &Options) -> Self {
        Self {
            urls: cluster.urls(),
            ttl: Duration::from_secs(options.ttl),
            ledger: Arc::new(Mutex::new(Ledger::new(options.shards as usize))),
            started: 0,
            members: VecDeque::new(),
            tasks: JoinSet::new(),
        }
    }

    /// Starts a worker.
    fn join(&mut self) {
        let (number, (leave, departure)) = (self.started, oneshot::channel());
        let (url, ledger) = (self.urls[number % MEMBERS].clone(), self.ledger.clone());
        ledger.lock().join(number);
        self.started += 1;
        self.members.push_back((number, leave));
        self.tasks
            .spawn(worker::run(number, url, self.ttl, ledger, departure));
    }

    /// Tells the oldest worker to leave.
    fn leave(&mut self) {
        if let Some((number, leave)) = self.members.pop_front() {
            self.ledger.lock().leave(number);
            // If the worker has failed, `check` reports that.
            let _ = leave.send(());
        }
    }

    /// Fails if a worker has failed.
    fn check(&mut self) -> Result<()> {
        while let Some(ended) = self.tasks.try_join_next() {
            ended?.context("a worker failed")?;
        }
        Ok(())
    }

    /// Makes a change, and waits until the group has settled.
    async fn measure(&mut self, change: impl FnOnce(&mut Self)) -> Result<Rebalance> {
        let (started, grants) = (Instant::now(), self.ledger.lock().grants);
        change(self);
        // The runtime has one thread, so no worker has run since the change.
        let minimum = self.ledger.lock().moves_needed();
        loop {
            sleep(POLL_INTERVAL).await;
            self.check()?;
            let ledger = self.ledger.lock();
            let (missing, changed_at) = (ledger.moves_needed(), ledger.changed_at.max(started));
            if missing == 0 && changed_at.elapsed() >= QUIET {
                return Ok(Rebalance {
                    time: changed_at - started,
                    moves: ledger.grants - grants,
                    minimum,
                });
            }
            ensure!(
                changed_at.elapsed() < STUCK,
                "no shard has moved for {STUCK:?}, but {missing} moves are outstanding"
            );
        }
    }
}
