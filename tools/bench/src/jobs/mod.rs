//! Many jobs, and workers that are killed: does each job get done, once, and in the order of its group?
//!
//! | File | What it does |
//! | --- | --- |
//! | `plan.rs` | Which jobs there are |
//! | `worker.rs` | A worker: a process, so that it can die |
//! | `check.rs` | What the store has to say in the end |

mod check;
mod plan;
mod worker;

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use baton_client::Client;
use baton_recipes::{NewJob, Queue, Session};
use baton_test_cluster::process::{Cluster, Program};
use clap::Args;

use crate::usage::Usage;
use plan::{Plan, Planned};
pub use worker::{Worker, work};

const QUEUE: &str = "trial";
/// Programs that push at the same time.
const PUSHERS: usize = 8;
const PUSHED_AT_ONCE: usize = 60;
/// What it went like is told this often.
const PROGRESS: Duration = Duration::from_secs(10);
/// If no job is done for so long, something hangs.
const PATIENCE: Duration = Duration::from_secs(300);

/// How many jobs, and who does them.
#[derive(Args, Clone)]
pub struct Trial {
    /// The server. Default: batond beside this executable.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Members of its cluster.
    #[arg(long, default_value_t = 1)]
    members: usize,
    #[arg(long, default_value_t = 1_000_000)]
    jobs: usize,
    /// Half of the jobs belong to one of so many groups, whose jobs are done in order.
    #[arg(long, default_value_t = 1000)]
    groups: usize,
    /// Processes that do the jobs.
    #[arg(long, default_value_t = 64)]
    workers: usize,
    /// Jobs that a worker takes at a time.
    #[arg(long, default_value_t = 20)]
    batch: usize,
    /// Milliseconds between two kills, on average.
    #[arg(long, default_value_t = 500)]
    kill_every: u64,
}

/// Below `end`.
fn chance(end: u64) -> u64 {
    RandomState::new().build_hasher().finish() % end.max(1)
}

/// Pushes all jobs, has them done by workers of whom one after another is killed, and checks what came out.
///
/// # Errors
/// If a job was lost, done twice or out of turn, or anything is left in the queue.
pub async fn run(trial: &Trial) -> Result<()> {
    let server = match &trial.server {
        Some(path) => path.clone(),
        None => std::env::current_exe()?.with_file_name("batond"),
    };
    let program = Program::new(server)
        .flag("--auto-compaction-mode=periodic")
        .flag("--auto-compaction-retention=1m");
    let cluster = Cluster::start(&program, trial.members).await?;
    let client = Client::new(cluster.urls())?;
    let session = Session::builder(&client).ttl(PATIENCE).open().await?;
    let queue = session.queue(QUEUE)?;
    let plan = Plan::new(trial.jobs, trial.groups);

    let mut progress = Progress::new("pushed", &cluster)?;
    push(&queue, &plan, &mut progress).await?;
    if queue.len().await? != plan.count() as u64 {
        bail!("{} jobs are in the queue", queue.len().await?);
    }

    let mut progress = Progress::new("done", &cluster)?;
    let mut workers = Workers::start(trial, &cluster.urls())?;
    let (mut left, mut last_done) = (plan.count() as u64, Instant::now());
    while left > 0 {
        tokio::time::sleep(Duration::from_millis(chance(2 * trial.kill_every))).await;
        workers.kill_one()?;
        // On a busy machine, an answer may be late.
        if let Ok(now) = queue.len().await
            && now < left
        {
            (left, last_done) = (now, Instant::now());
        }
        if last_done.elapsed() > PATIENCE {
            bail!("{left} jobs are left, and none was done for {PATIENCE:?}");
        }
        progress.tell(plan.count() - usize::try_from(left)?)?;
    }
    progress.end(plan.count())?;
    println!("{} workers were killed", workers.killed);
    drop(workers);
    check::all(&client, &plan).await?;
    check::nothing_is_left(&client, QUEUE).await?;
    println!("each job was done once, those of a group in order, and nothing is left in the queue");
    session.close().await?;
    Ok(())
}

async fn push(queue: &Queue, plan: &Plan, progress: &mut Progress<'_>) -> Result<()> {
    let mut pushing = tokio::task::JoinSet::new();
    let (told, mut pushed) = tokio::sync::mpsc::unbounded_channel();
    for pusher in 0..PUSHERS {
        let (queue, told) = (queue.clone(), told.clone());
        // Each group has one pusher: those that push at the same time are in no order.
        let is_own = |job: &Planned| match plan.is_in_order(*job) {
            true => job.group % PUSHERS == pusher,
            false => job.number % PUSHERS == pusher,
        };
        let new = |job: Planned| match plan.is_in_order(job) {
            true => NewJob::new(job.to_string()).group(job.group.to_string()),
            false => NewJob::new(job.to_string()),
        };
        let jobs: Vec<NewJob> = plan.jobs().filter(is_own).map(new).collect();
        pushing.spawn(async move {
            for some in jobs.chunks(PUSHED_AT_ONCE) {
                let count = queue.push_all(some.to_vec()).await?.len();
                let _ = told.send(count);
            }
            anyhow::Ok(())
        });
    }
    drop(told);
    let mut all = 0;
    while let Some(count) = pushed.recv().await {
        all += count;
        progress.tell(all)?;
    }
    while let Some(ended) = pushing.join_next().await {
        ended??;
    }
    progress.end(all)
}

/// Processes that do jobs, until this is dropped.
struct Workers {
    program: PathBuf,
    arguments: Vec<String>,
    running: Vec<Child>,
    killed: usize,
}

impl Workers {
    fn start(trial: &Trial, urls: &[String]) -> Result<Self> {
        let arguments = [
            "worker".to_owned(),
            format!("--endpoints={}", urls.join(",")),
            format!("--queue={QUEUE}"),
            format!("--batch={}", trial.batch),
        ];
        let mut workers = Self {
            program: std::env::current_exe()?,
            arguments: arguments.into(),
            running: Vec::new(),
            killed: 0,
        };
        for _ in 0..trial.workers {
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

    /// Another one takes its place.
    fn kill_one(&mut self) -> Result<()> {
        let index = usize::try_from(chance(self.running.len() as u64))?;
        let mut worker = self.running.swap_remove(index);
        if let Some(status) = worker.try_wait()? {
            bail!("a worker ended by itself: {status}");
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

/// Tells how fast it goes, and what it costs the servers: neither may depend on how many jobs there are.
struct Progress<'a> {
    what: &'static str,
    cluster: &'a Cluster,
    started: Instant,
    last: (Instant, usize, Usage),
}

impl<'a> Progress<'a> {
    fn new(what: &'static str, cluster: &'a Cluster) -> Result<Self> {
        Ok(Self {
            what,
            cluster,
            started: Instant::now(),
            last: (Instant::now(), 0, usage(cluster)?),
        })
    }

    /// If it is time to.
    fn tell(&mut self, count: usize) -> Result<()> {
        if self.last.0.elapsed() >= PROGRESS {
            self.tell_now(count)?;
        }
        Ok(())
    }

    fn tell_now(&mut self, count: usize) -> Result<()> {
        let now = usage(self.cluster)?;
        let (at, before, used) = &self.last;
        let more = count.saturating_sub(*before).max(1) as f64;
        println!(
            "{count:>9} {}  {:>7.0}/s  {:>6.0} us CPU each  {:>5} MiB RSS",
            self.what,
            more / at.elapsed().as_secs_f64(),
            now.since(used).cpu_micros / more,
            now.resident_bytes >> 20,
        );
        self.last = (Instant::now(), count, now);
        Ok(())
    }

    fn end(&mut self, count: usize) -> Result<()> {
        self.tell_now(count)?;
        let took = self.started.elapsed();
        let rate = count as f64 / took.as_secs_f64();
        println!("{count} {} in {took:.1?}: {rate:.0}/s", self.what);
        Ok(())
    }
}

fn usage(cluster: &Cluster) -> Result<Usage> {
    Usage::of(cluster.members.iter().filter_map(|member| member.pid())).context("a server ended")
}
