//! Baton's benchmarks. `load`, `compare`, `locks` and `profile` run the workloads of `scenarios` on one load generator;
//! `jobs` stress-tests the job queue, and `queues` compares it with Redis and PostgreSQL.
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

mod compare;
mod generator;
mod grpc;
mod host;
mod jobs;
mod load;
mod locks;
mod metric;
mod plot;
mod profile;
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
#[command(name = "baton-bench", about = "Load, and servers side by side")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Puts load on servers that run already.
    Load {
        /// Client URLs.
        #[arg(long, value_delimiter = ',', default_value = "http://127.0.0.1:2379")]
        endpoints: Vec<String>,
        #[command(flatten)]
        shape: load::Shape,
        /// Also prints a row each time so many seconds have passed, with the memory and disk space of each endpoint.
        #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
        every: Option<u64>,
    },
    /// Starts a cluster of each of two servers and measures them in turn.
    ///
    /// Measures everything, or what --only names. With --kind or another option for the shape of the load, measures this
    /// load alone.
    Compare {
        #[command(flatten)]
        targets: Targets,
        #[command(flatten)]
        options: compare::Options,
        #[command(flatten)]
        shape: load::Shape,
        /// Starts another cluster of each, with mutual TLS and users, and says what these cost.
        #[arg(long)]
        secure: bool,
    },
    /// Writes the figures that `compare --json` kept into a page.
    Page {
        /// What `compare` wrote.
        #[arg(long)]
        json: PathBuf,
        /// The page. The figures go between its two marks, and drawings beside it.
        page: PathBuf,
    },
    /// Puts load on a server, and says where its processor time goes. Takes Linux's `perf`.
    Profile(profile::Options),
    /// Starts a cluster of each of two servers and measures in turn how fast a lock goes from hand to hand.
    Locks {
        #[command(flatten)]
        targets: Targets,
        #[command(flatten)]
        shape: locks::Options,
    },
    /// Fills a queue, has processes do the jobs of whom one after another is killed, and checks that each job was done once
    /// and in order.
    Jobs(jobs::Options),
    /// One of those processes.
    #[command(hide = true)]
    Worker(jobs::Worker),
    /// Has queues on Baton, on Redis and on PostgreSQL do the same work in turn.
    Queues(queues::Options),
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
                    "--only, --list, --no-noise and --json don't go with options for the shape of the load"
                );
            }
            load::compare(&targets, &shape, secure).await
        }
        Command::Page { json, page } => report::write(&page, &Results::load(&json)?),
        Command::Profile(options) => profile::run(&options).await,
        Command::Locks { targets, shape } => locks::run(&targets, &shape).await,
        Command::Jobs(options) => jobs::run(&options).await,
        Command::Queues(options) => queues::run(&options).await,
        Command::Worker(worker) => jobs::work(&worker).await,
    }
}
