//! The `jobs` command: a stress test that kills workers, and optionally leaders, then checks that every job was acknowledged exactly
//! once and in the order of its group.

mod check;
pub mod plan;
mod worker;

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use baton_client::Client;
use baton_recipes::{Baton, Queue};
use clap::Args;

use crate::target::{self, Target};
use crate::usage::Usage;
use plan::{PUSHERS, Plan};
pub use worker::{Worker, work};

const QUEUE: &str = "trial";
/// Interval between progress rows.
const PROGRESS: Duration = Duration::from_secs(10);
/// The test fails if no job completes for this long.
const TIMEOUT: Duration = Duration::from_secs(300);

/// The size of the test.
#[derive(Args, Clone)]
pub struct Options {
    /// The server executable. Default: batond next to this executable.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Cluster size.
    #[arg(long, default_value_t = 1)]
    members: usize,
    #[arg(long, default_value_t = 1_000_000)]
    jobs: usize,
    /// Number of ordered groups. Half of the jobs belong to a group.
    #[arg(long, default_value_t = 1000)]
    groups: usize,
    /// Number of worker processes.
    #[arg(long, default_value_t = 64)]
    workers: usize,
    /// Number of jobs that a worker claims at a time.
    #[arg(long, default_value_t = 20)]
    batch: usize,
    /// Mean interval between worker kills, in milliseconds.
    #[arg(long, default_value_t = 500)]
    kill_every: u64,
    /// Interval between kills of the Raft leader, in seconds. The member is restarted at once. Default: never.
    #[arg(long)]
    kill_leader_every: Option<u64>,
}

fn random_below(end: u64) -> u64 {
    RandomState::new().build_hasher().finish() % end.max(1)
}

/// Pushes all jobs, drains the queue while killing workers, and verifies the results.
pub async fn run(options: &Options) -> Result<()> {
    let program = target::batond(options.server.as_deref())?
        .flag("--auto-compaction-mode=periodic")
        .flag("--auto-compaction-retention=1m");
    let mut cluster = Target::start(&program, options.members).await?;
    let client = Client::new(cluster.urls())?;
    let baton = Baton::builder(&client).ttl(TIMEOUT).build();
    let queue = baton.queue(QUEUE)?;
    let plan = Plan::new(options.jobs, options.groups);

    push(&queue, &plan, &cluster).await?;
    if queue.len().await? != plan.count() as u64 {
        bail!("{} jobs are in the queue", queue.len().await?);
    }

    let mut progress = Progress::new("done", &cluster)?;
    let mut workers = Workers::start(options, &cluster.urls())?;
    let (mut left, mut last_done) = (plan.count() as u64, Instant::now());
    let (mut leader_kills, mut last_leader_kill) = (0, Instant::now());
    while left > 0 {
        if options
            .kill_leader_every
            .is_some_and(|every| last_leader_kill.elapsed().as_secs() >= every)
        {
            let leader = cluster.cluster.leader().await?;
            let leader = &mut cluster.cluster.members[leader];
            leader.kill();
            leader.start()?;
            // A new row begins, because the member's CPU time restarts at 0.
            let count = plan.count() - usize::try_from(left)?;
            progress.last = (Instant::now(), count, cluster.usage()?);
            (leader_kills, last_leader_kill) = (leader_kills + 1, Instant::now());
        }
        tokio::time::sleep(Duration::from_millis(random_below(2 * options.kill_every))).await;
        workers.kill_one()?;
        // The request may time out on a busy machine.
        if let Ok(now) = queue.len().await
            && now < left
        {
            (left, last_done) = (now, Instant::now());
        }
        if last_done.elapsed() > TIMEOUT {
            bail!("no job completed for {TIMEOUT:?}; {left} jobs remain");
        }
        progress.report(&cluster, plan.count() - usize::try_from(left)?)?;
    }
    progress.end(&cluster, plan.count())?;
    println!(
        "{} workers and {leader_kills} leaders were killed",
        workers.killed
    );
    drop(workers);
    check::all(&client, &plan).await?;
    check::nothing_is_left(&client, QUEUE).await?;
    println!(
        "every job was acknowledged exactly once, groups ran in order, and the queue is empty"
    );
    baton.shutdown().await?;
    Ok(())
}

async fn push(queue: &Queue, plan: &Plan, cluster: &Target) -> Result<()> {
    let mut progress = Progress::new("pushed", cluster)?;
    let mut pushing = tokio::task::JoinSet::new();
    let (counts, mut pushed) = tokio::sync::mpsc::unbounded_channel();
    for pusher in 0..PUSHERS {
        let (queue, counts) = (queue.clone(), counts.clone());
        let batches = plan.batches(pusher);
        pushing.spawn(async move {
            for batch in batches {
                let count = queue.push_all(batch).await?.len();
                let _ = counts.send(count);
            }
            anyhow::Ok(())
        });
    }
    drop(counts);
    let mut all = 0;
    while let Some(count) = pushed.recv().await {
        all += count;
        progress.report(cluster, all)?;
    }
    while let Some(ended) = pushing.join_next().await {
        ended??;
    }
    progress.end(cluster, all)
}

/// Worker processes, killed on drop.
struct Workers {
    program: PathBuf,
    arguments: Vec<String>,
    running: Vec<Child>,
    killed: usize,
}

impl Workers {
    fn start(options: &Options, urls: &[String]) -> Result<Self> {
        let arguments = [
            "worker".to_owned(),
            format!("--endpoints={}", urls.join(",")),
            format!("--queue={QUEUE}"),
            format!("--batch={}", options.batch),
        ];
        let mut workers = Self {
            program: std::env::current_exe()?,
            arguments: arguments.into(),
            running: Vec::new(),
            killed: 0,
        };
        for _ in 0..options.workers {
            workers.start_one()?;
        }
        Ok(workers)
    }

    fn start_one(&mut self) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).stdin(Stdio::null());
        self.running.push(command.spawn()?);
        Ok(())
    }

    /// Kills a random worker and starts a replacement.
    fn kill_one(&mut self) -> Result<()> {
        let index = usize::try_from(random_below(self.running.len() as u64))?;
        let mut worker = self.running.swap_remove(index);
        if let Some(status) = worker.try_wait()? {
            bail!("a worker exited unexpectedly: {status}");
        }
        worker.kill()?;
        worker.wait()?;
        self.killed += 1;
        self.start_one()
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        for worker in &mut self.running {
            let _ = worker.kill();
            let _ = worker.wait();
        }
    }
}

/// Prints throughput and server CPU per job. Neither should depend on the length of the queue.
struct Progress {
    what: &'static str,
    started: Instant,
    last: (Instant, usize, Usage),
}

impl Progress {
    fn new(what: &'static str, cluster: &Target) -> Result<Self> {
        Ok(Self {
            what,
            started: Instant::now(),
            last: (Instant::now(), 0, cluster.usage()?),
        })
    }

    /// Prints a row if one is due.
    fn report(&mut self, cluster: &Target, count: usize) -> Result<()> {
        if self.last.0.elapsed() >= PROGRESS {
            self.report_now(cluster, count)?;
        }
        Ok(())
    }

    fn report_now(&mut self, cluster: &Target, count: usize) -> Result<()> {
        let now = cluster.usage().context("a server exited")?;
        let (at, before, used) = &self.last;
        let more = count.saturating_sub(*before).max(1) as f64;
        println!(
            "{count:>9} {}  {:>7.0}/s  {:>6.0} us CPU each  {:>5} MiB RSS",
            self.what,
            more / at.elapsed().as_secs_f64(),
            (now.cpu_micros - used.cpu_micros) / more,
            now.resident_bytes >> 20,
        );
        self.last = (Instant::now(), count, now);
        Ok(())
    }

    fn end(&mut self, cluster: &Target, count: usize) -> Result<()> {
        self.report_now(cluster, count)?;
        let took = self.started.elapsed();
        let rate = count as f64 / took.as_secs_f64();
        println!("{count} {} in {took:.1?}: {rate:.0}/s", self.what);
        Ok(())
    }
}
