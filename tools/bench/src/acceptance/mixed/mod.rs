//! The `mixed` command: lock holders and acquisitions beside heavy neighbours, on a cluster with TLS and authentication.

mod backlog;
mod deletions;
mod neighbours;
mod prober;
mod saturation;
mod supervisor;
mod tally;
mod thread;
mod worker;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use baton_recipes_core::session::DEFAULT_TTL_MS;
use clap::{Args, value_parser};

use super::bulk::Shape;
use super::deployment::{Deployment, Topology};
use super::holders::Lost;
use super::verdict::{self, Column};
use crate::report::digits;
use crate::{host, target};
use neighbours::Neighbour;
use supervisor::Supervisor;

/// Number of clients of a neighbour, each with its own connection. For jobs, each client is a worker.
const CLIENTS: usize = 64;
/// TTL of the holders' and workers' sessions.
const TTL: Duration = Duration::from_millis(DEFAULT_TTL_MS as u64);
/// The run fails if a neighbour makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
const PROGRESS: Duration = Duration::from_secs(10);
/// Delay before a neighbour retries a failed call.
const BACKOFF: Duration = Duration::from_millis(100);

#[derive(Args)]
pub struct Options {
    /// The server executable. Default: batond next to this executable.
    #[arg(long, alias = "a")]
    server: Option<PathBuf>,
    /// Number of lock holders, each with a session of the default TTL.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..))]
    holders: u32,
    /// Offered bulk load, as a multiple of its closed-loop maximum.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    factor: u32,
    /// Runs only these neighbours, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Neighbour>,
    /// Duration of the bulk and deletions phases and of their controls, in seconds.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Size of the backlog. The control drains at most 100000, and the trend of the job rate is
    /// judged from 500000. Default: 1000000, or 100000 with --saturate.
    #[arg(long, value_parser = value_parser!(u32).range(1000..))]
    jobs: Option<u32>,
    /// Number of keys that one range deletion removes.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    deleted_keys: u32,
    /// Kills the Raft leader at this interval while a neighbour runs, and restarts it at once. Only lost locks are then judged.
    #[arg(long, value_name = "SECONDS", value_parser = value_parser!(u64).range(1..))]
    kill_leader_every: Option<u64>,
    /// Replaces the phases with a standing backlog of jobs for this long, and judges refusals and the growth of memory and disk.
    #[arg(long, value_name = "SECONDS", conflicts_with = "only", value_parser = value_parser!(u64).range(10..))]
    saturate: Option<u64>,
    /// The members' storage quota, in MiB. A small quota lets a short run reach compaction. Default: the server's default.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    quota_mib: Option<u32>,
    #[command(flatten)]
    shape: Shape,
}

/// The command line of the released `overload` command.
#[derive(Args)]
pub struct Overload {
    #[command(flatten)]
    mixed: Options,
    /// Has no effect, because etcd cannot serve the holders' sessions.
    #[arg(long)]
    b: Option<PathBuf>,
    /// Has no effect: only Baton is measured.
    #[arg(long)]
    alone: bool,
}

impl From<Overload> for Options {
    fn from(overload: Overload) -> Self {
        if overload.b.is_some() {
            println!("Ignoring --b: only Baton is measured");
        }
        Self {
            only: vec![Neighbour::Bulk],
            ..overload.mixed
        }
    }
}

impl Options {
    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    fn runs(&self, neighbour: Neighbour) -> bool {
        self.saturate.is_none() && (self.only.is_empty() || self.only.contains(&neighbour))
    }

    fn jobs(&self) -> usize {
        let default = self.saturate.map_or(1_000_000, |_| 100_000);
        self.jobs.unwrap_or(default) as usize
    }
}

/// The rows of the result table, and the criteria of the verdict.
#[derive(Default)]
struct Report {
    rows: Column,
    criteria: Vec<(bool, String)>,
}

impl Report {
    /// Also prints the row, so that a run that fails later keeps its earlier figures.
    fn row(&mut self, label: impl Into<String>, value: String) {
        let label = label.into();
        println!("  {label}: {value}");
        self.rows.push((label, value));
    }

    fn at_most(&mut self, label: String, value: f64, limit: f64) {
        (self.criteria).push((value <= limit, format!("{label} is at most {limit}")));
        self.row(label, digits(value));
    }

    fn at_least(&mut self, label: String, value: f64, limit: f64) {
        (self.criteria).push((value >= limit, format!("{label} is at least {limit}")));
        self.row(label, digits(value));
    }
}

pub async fn run(options: &Options) -> Result<()> {
    let mut program = target::batond(options.server.as_deref())?;
    if let Some(mib) = options.quota_mib {
        program = program.flag(format!("--quota-backend-bytes={}", u64::from(mib) << 20));
    }
    let version = target::version_of(&program)?;
    println!("{version} on {}", host::describe());
    let kill_every = options.kill_leader_every.map(Duration::from_secs);
    let start = || Deployment::start(&program, &Topology::SECURED);
    let (deployment, control) = if kill_every.is_none() && options.saturate.is_none() {
        let (deployment, control) = tokio::try_join!(start(), start())?;
        (deployment, Some(control))
    } else {
        (start().await?, None)
    };
    let mut report = Report::default();

    // Precedes the holders, so that a server that throttles bulk work for them is not offered less.
    let bulk_rate = match options.runs(Neighbour::Bulk) {
        true => neighbours::calibrate_bulk(&deployment.access(), options).await?,
        false => 0.0,
    };
    let mut supervisor = Supervisor::start(deployment, options.holders, kill_every).await?;
    match options.saturate.map(Duration::from_secs) {
        Some(time) => saturation::run(&mut supervisor, options.jobs(), time, &mut report).await?,
        None => {
            let control = control.as_ref().map(Deployment::access);
            neighbours::run(&mut supervisor, control, bulk_rate, options, &mut report).await?;
        }
    }

    let Lost { leases, locks } = supervisor.lost().await?;
    if kill_every.is_some() {
        report.criteria.clear();
        report.row("Leader kills", supervisor.kills.to_string());
    }
    let gap = supervisor.holders.take_longest_gap();
    report.row("Longest renewal gap, s", digits(gap.as_secs_f64()));
    report.row(
        "Holders' sessions / locks lost",
        format!("{leases} / {locks}"),
    );
    let criterion = format!("none of the {} holders lost its lock", options.holders);
    report.criteria.push((leases + locks == 0, criterion));
    verdict::print_table(&[(version, report.rows)]);
    verdict::judge(&report.criteria)
}
