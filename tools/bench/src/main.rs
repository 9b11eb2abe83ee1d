//! Baton's benchmarks. `load` and `compare` run the workloads of `scenarios` on one load generator.
//! `jobs` stress-tests the job queue, and `queues` measures it. `sessions`, `shards`, `mixed`,
//! `sparse-locks` and `soak` are the pass/fail measurements of `acceptance`.
//!
//! Machines are noisy, so quote ratios of alternating rounds, and CPU time per operation rather than throughput.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool"
)]
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "measures real time"
)]

mod acceptance;
mod compare;
mod generator;
mod grpc;
mod host;
mod jobs;
mod load;
mod metric;
mod plot;
mod queues;
mod report;
mod results;
mod rpc;
mod scenarios;
mod scrape;
mod stats;
mod target;
mod usage;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

use results::Results;
use target::Targets;

#[derive(Parser)]
#[command(
    name = "baton-bench",
    about = "Load generator and comparative benchmarks"
)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Generates load on a running cluster.
    Load {
        /// Client URLs.
        #[arg(long, value_delimiter = ',', default_value = "http://127.0.0.1:2379")]
        endpoints: Vec<String>,
        #[command(flatten)]
        shape: load::Shape,
        /// Also prints a progress row at this interval, with the memory and disk usage of each endpoint.
        #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
        every: Option<u64>,
    },
    /// Starts a cluster of each of two servers and benchmarks them in alternating rounds.
    ///
    /// Runs all scenarios, or those selected by --only. With --kind or another workload option, runs only that workload.
    Compare {
        #[command(flatten)]
        targets: Targets,
        #[command(flatten)]
        options: compare::Options,
        #[command(flatten)]
        shape: load::Shape,
        /// Also starts a cluster of each server with mutual TLS and authentication, and reports the overhead.
        #[arg(long)]
        secure: bool,
    },
    /// Renders the results of `compare --json` into a Markdown page.
    Page {
        /// The results file that `compare` wrote.
        #[arg(long)]
        json: PathBuf,
        /// The page to update. Tables go between its two markers, and plots into its directory.
        page: PathBuf,
    },
    /// Stress-tests the job queue: kills workers at random, then checks that each job completed once and in order.
    Jobs(jobs::Options),
    /// A worker process of `jobs`.
    #[command(hide = true)]
    Worker(jobs::Worker),
    /// Measures the job queue through the job RPCs and the Rust library.
    Queues(queues::Options),
    /// Checks that a job costs the server little more with many tenants, or in a large set.
    JobRelations(queues::relations::Options),
    /// Checks that SDK sessions keep their locks through a pause, a leader kill and a rolling restart, and measures the cost of a session.
    Sessions(acceptance::sessions::Options),
    /// A generator process of `sessions` and `mixed`.
    #[command(hide = true)]
    SessionClients { plan: String },
    /// Checks that 500 workers rebalance 10,000 shards within a second with the fewest moves, and write nothing while idle.
    Shards(acceptance::shards::Options),
    /// Checks that locks stay held and fast beside a million jobs, bulk overload and mass deletions.
    ///
    /// The control for lock latency is the same load on a second cluster on the same cores.
    Mixed(acceptance::mixed::Options),
    /// The same as `mixed --only bulk`.
    #[command(hide = true)]
    Overload(acceptance::mixed::Overload),
    /// Checks that one lock a second costs large puts and small pushes at most 10% of their rate.
    SparseLocks(acceptance::sparse_locks::Options),
    /// Checks that an hour of locks and jobs under a small storage quota causes no failed request and no memory or disk growth.
    Soak(acceptance::soak::Options),
}

fn main() -> Result<ExitCode> {
    let command = Arguments::parse().command;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        // Dropping the future stops its servers and removes their directories.
        tokio::select! {
            biased;
            _ = interrupt.recv() => Ok(ExitCode::from(128 + 2)),
            _ = terminate.recv() => Ok(ExitCode::from(128 + 15)),
            ended = run(command) => ended.map(|()| ExitCode::SUCCESS),
        }
    })
}

async fn run(command: Command) -> Result<()> {
    match command {
        Command::Load {
            endpoints,
            shape,
            every,
        } => load::run(&endpoints, &shape, every.map(Duration::from_secs)).await,
        Command::Compare {
            targets,
            options,
            shape,
            secure,
        } => {
            if !secure && !shape.is_given() {
                let time = Duration::from_secs(shape.seconds.unwrap_or(2));
                return compare::run(&targets, &options, time).await;
            }
            if options.is_given() {
                bail!(
                    "--only, --list, --no-noise and --json cannot be combined with workload options such as --kind"
                );
            }
            load::compare(&targets, &shape, secure).await
        }
        Command::Page { json, page } => report::write(&page, &Results::load(&json)?),
        Command::Jobs(options) => jobs::run(&options).await,
        Command::JobRelations(options) => queues::relations::run(&options).await,
        Command::Queues(options) => queues::run(&options).await,
        Command::Sessions(options) => acceptance::sessions::run(&options).await,
        Command::SessionClients { plan } => acceptance::fleet::process::run(&plan).await,
        Command::Shards(options) => acceptance::shards::run(&options).await,
        Command::Mixed(options) => acceptance::mixed::run(&options).await,
        Command::Overload(options) => acceptance::mixed::run(&options.into()).await,
        Command::SparseLocks(options) => acceptance::sparse_locks::run(&options).await,
        Command::Soak(options) => acceptance::soak::run(&options).await,
        Command::Worker(worker) => jobs::work(&worker).await,
    }
}
