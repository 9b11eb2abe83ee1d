//! Load for a running cluster (`load`), and two servers side by side in one run: everything people choose a server by
//! (`compare`), requests of one shape and what TLS and users cost them (`compare --kind`), and locks (`locks`). A queue whose
//! workers die (`jobs`), and queues on Redis and PostgreSQL beside it (`queues`). And where the processor time of a server goes
//! (`profile`).
//!
//! Machines are noisy and shared, so the numbers to quote are ratios of rounds that ran in turn, and
//! processor time per operation rather than operations per second.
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
mod plot;
mod profile;
mod queues;
mod report;
mod results;
mod scenarios;
mod soak;
mod stats;
mod target;
mod usage;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use baton_client::Options;
use clap::{Parser, Subcommand};
use tokio::signal::unix::{SignalKind, signal};

use compare::Choice;
use load::{Kind, Load, Outcome, connect};
use results::Results;
use stats::median;
use target::{Side, Sides};
use usage::Usage;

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
        shape: Shape,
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
        sides: Sides,
        #[command(flatten)]
        choice: Choice,
        #[command(flatten)]
        shape: Shape,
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
    Profile(profile::Choice),
    /// Starts a cluster of each of two servers and measures in turn how fast a lock goes from hand to hand.
    Locks {
        #[command(flatten)]
        sides: Sides,
        #[command(flatten)]
        shape: locks::Shape,
    },
    /// Fills a queue, has processes do the jobs of whom one after another is killed, and checks that each job was done once
    /// and in order.
    Jobs(jobs::Trial),
    /// One of those processes.
    #[command(hide = true)]
    Worker(jobs::Worker),
    /// Has queues on Baton, on Redis and on PostgreSQL do the same work in turn.
    Queues(queues::Choice),
}

#[derive(clap::Args, Clone)]
struct Shape {
    /// What clients do: put by default. Several kinds, separated by commas, are done one after the other.
    #[arg(long = "kind", value_enum, value_delimiter = ',')]
    kinds: Vec<Kind>,
    /// Closed-loop clients, spread over all endpoints. Default: 64.
    #[arg(long)]
    clients: Option<usize>,
    /// Connections to each endpoint that the clients share. Default: 4.
    #[arg(long)]
    connections: Option<usize>,
    /// Bytes of a value. Default: 256.
    #[arg(long)]
    value_bytes: Option<usize>,
    /// Different keys. Default: 10,000.
    #[arg(long)]
    keys: Option<u64>,
    /// Further clients that read a thousand keys at a time meanwhile. Default: none.
    #[arg(long)]
    readers: Option<usize>,
    /// Seconds of a round. Default: 5, or 2 when many things are compared.
    #[arg(long)]
    seconds: Option<u64>,
}

impl Shape {
    /// Whether it says anything about the load.
    fn is_given(&self) -> bool {
        let numbers = [
            self.clients,
            self.connections,
            self.value_bytes,
            self.readers,
        ];
        !self.kinds.is_empty() || numbers.iter().any(Option::is_some) || self.keys.is_some()
    }

    fn kinds(&self) -> &[Kind] {
        match &self.kinds[..] {
            [] => &[Kind::Put],
            kinds => kinds,
        }
    }

    fn connections(&self) -> usize {
        self.connections.unwrap_or(4)
    }

    fn load(&self, kind: Kind) -> Load {
        Load {
            kind,
            clients: self.clients.unwrap_or(64),
            value_bytes: self.value_bytes.unwrap_or(256),
            keys: self.keys.unwrap_or(10_000),
            readers: self.readers.unwrap_or(0),
            time: Duration::from_secs(self.seconds.unwrap_or(5)),
        }
    }
}

fn main() -> Result<ExitCode> {
    let command = Arguments::parse().command;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        // A command that is dropped stops its servers and removes their directories.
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
        } => load(&endpoints, &shape, every.map(Duration::from_secs)).await,
        Command::Compare {
            sides,
            choice,
            shape,
            secure,
        } => {
            if !secure && !shape.is_given() {
                let time = Duration::from_secs(shape.seconds.unwrap_or(2));
                return compare::run(&sides, &choice, time).await;
            }
            if choice.is_given() {
                bail!(
                    "--only, --list, --no-noise and --json don't go with options for the shape of the load"
                );
            }
            compare_load(&sides, &shape, secure).await
        }
        Command::Page { json, page } => report::write(&page, &Results::load(&json)?),
        Command::Profile(choice) => profile::run(&choice).await,
        Command::Locks { sides, shape } => locks::run(&sides, &shape).await,
        Command::Jobs(trial) => jobs::run(&trial).await,
        Command::Queues(choice) => queues::run(&choice).await,
        Command::Worker(worker) => jobs::work(&worker).await,
    }
}

async fn load(endpoints: &[String], shape: &Shape, every: Option<Duration>) -> Result<()> {
    for kind in shape.kinds() {
        let connections = connect(endpoints, shape.connections(), &Options::default()).await?;
        let load = shape.load(*kind);
        let outcome = match every {
            Some(every) => soak::run(&load, &connections, endpoints, every).await?,
            None => load.run(&connections).await?,
        };
        println!("{}", outcome.row());
    }
    Ok(())
}

/// What the rounds of one kind gave on one side.
struct Rounds<'a> {
    side: &'a Side,
    rows: Vec<(Outcome, Usage)>,
}

impl Rounds<'_> {
    async fn round(&mut self, kind: Kind, shape: &Shape) -> Result<()> {
        let (urls, options) = (self.side.urls(), &self.side.options);
        let connections = connect(&urls, shape.connections(), options).await?;
        let before = self.side.usage()?;
        let outcome = shape.load(kind).run(&connections).await?;
        let used = self.side.usage()?.since(&before);
        println!(
            "{:>14}  {}  {:>6.1} us CPU/op  {:>5} MiB RSS",
            self.side.name,
            outcome.row(),
            cpu_per_op(&outcome, &used),
            used.resident_bytes >> 20,
        );
        self.rows.push((outcome, used));
        Ok(())
    }

    fn median(&self, of: impl Fn(&(Outcome, Usage)) -> f64) -> f64 {
        median(self.rows.iter().map(of))
    }

    fn cpu_per_op(&self) -> f64 {
        self.median(|(outcome, used)| cpu_per_op(outcome, used))
    }
}

fn cpu_per_op(outcome: &Outcome, used: &Usage) -> f64 {
    used.cpu_micros / outcome.count().max(1) as f64
}

async fn compare_load(sides: &Sides, shape: &Shape, secure: bool) -> Result<()> {
    let mut all: Vec<Side> = sides.start().await?.into();
    if secure {
        all.extend(sides.start_secured().await?);
    }
    for kind in shape.kinds() {
        println!("{kind:?}");
        let rounds = all.iter().map(|side| Rounds {
            side,
            rows: Vec::new(),
        });
        let mut rounds: Vec<Rounds<'_>> = rounds.collect();
        for _ in 0..sides.rounds {
            for side in &mut rounds {
                side.round(*kind, shape).await?;
            }
        }
        println!("medians of {} rounds:", sides.rounds);
        for pair in rounds.chunks(2) {
            if let [a, b] = pair {
                print_ratios(a, b);
            }
        }
        // The secured clusters come behind the plain ones, in the same order.
        for (plain, secured) in rounds.iter().zip(rounds.iter().skip(2)) {
            // Both of a round had the machine in much the same state.
            let pairs = plain.rows.iter().zip(&secured.rows);
            let ratios = pairs.map(|(a, b)| cpu_per_op(&b.0, &b.1) / cpu_per_op(&a.0, &a.1));
            println!(
                "{}: {:.1} us CPU per op, {:.1} with TLS and users; {:.2} times as much in the middle round",
                plain.side.name,
                plain.cpu_per_op(),
                secured.cpu_per_op(),
                median(ratios),
            );
        }
    }
    Ok(())
}

fn print_ratios(a: &Rounds<'_>, b: &Rounds<'_>) {
    let ratio = |of: &dyn Fn(&(Outcome, Usage)) -> f64| a.median(of) / b.median(of);
    println!(
        "{} / {}: throughput {:.2}, p50 {:.2}, p99 {:.2}, CPU per op {:.2}, RSS {:.2}",
        a.side.name,
        b.side.name,
        ratio(&|(o, _)| o.per_second()),
        ratio(&|(o, _)| o.latencies.percentile_micros(50.0)),
        ratio(&|(o, _)| o.latencies.percentile_micros(99.0)),
        a.cpu_per_op() / b.cpu_per_op(),
        ratio(&|(_, u)| u.resident_bytes as f64),
    );
}
