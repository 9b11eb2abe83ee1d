//! The `queues` command: measures the job queue through the job RPCs and the Rust library.
//!
//! `sdk/bench/throughput.py` compares the SDKs with the job libraries for Redis.

mod baton;
mod client;
mod phases;
pub mod relations;

use std::fmt::Write as _;
use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::{Args, ValueEnum};

use crate::host;
use crate::report;
use crate::stats::median;
use crate::target::{self, Target};
use client::{BATCH, Client};
use phases::{Cost, measure};

/// Delimit the generated section of the Markdown page.
const MARKERS: [&str; 2] = ["<!-- queues -->", "<!-- end of queues -->"];

/// Selects the queues and the amount of work.
#[derive(Args)]
pub struct Options {
    /// The Baton server executable. Default: batond next to this executable.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Runs only these queues, separated by commas.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Kind>,
    /// Number of jobs that are pushed and completed one per call.
    #[arg(long, default_value_t = 20_000)]
    jobs: usize,
    /// Number of jobs that are pushed and completed 50 per call.
    #[arg(long, default_value_t = 100_000)]
    batched_jobs: usize,
    /// Number of workers, each with its own connection.
    #[arg(long, default_value_t = 64)]
    workers: usize,
    /// Number of rounds. In each round every queue processes all jobs on new servers.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Writes the table into this page, between its two markers.
    #[arg(long)]
    page: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    /// Baton's job RPCs, one member.
    Calls1,
    /// Baton's job RPCs, three members.
    Calls3,
    /// Baton's Rust library, one member.
    Library1,
    /// Baton's Rust library, three members.
    Library3,
    /// The Rust library's worker loop, which runs all workers over one connection. One member.
    Worker1,
    /// The Rust library's worker loop, three members.
    Worker3,
}

/// The results of one round.
struct Round {
    pushed: Cost,
    completed: Cost,
    /// Not measured for the worker loop.
    extra: Option<Extra>,
}

/// The results for batches and for an idle worker.
struct Extra {
    batched: Cost,
    /// Median and 99th percentile.
    wake_up_micros: [f64; 2],
}

/// The figure that a column shows of a round, if the round has it.
type Figure = fn(&Round) -> Option<f64>;

const COLUMNS: [(&str, Figure); 6] = [
    ("Pushed/s", |round| Some(round.pushed.per_second)),
    ("Completed/s", |round| Some(round.completed.per_second)),
    ("CPU per job, µs", |round| Some(round.completed.cpu_micros)),
    ("Completed/s in batches", |round| {
        Some(round.extra.as_ref()?.batched.per_second)
    }),
    ("Wake-up p50, ms", |round| {
        Some(round.extra.as_ref()?.wake_up_micros[0] / 1000.0)
    }),
    ("p99, ms", |round| {
        Some(round.extra.as_ref()?.wake_up_micros[1] / 1000.0)
    }),
];

/// Runs the same work on each queue and prints a table. Fails if a job is lost or delivered twice.
pub async fn run(options: &Options) -> Result<()> {
    let machine = host::describe();
    let all = Kind::value_variants().iter().copied();
    let mut results: Vec<(Kind, Vec<Round>)> = all
        .filter(|kind| options.only.is_empty() || options.only.contains(kind))
        .map(|kind| (kind, Vec::new()))
        .collect();
    for _ in 0..options.rounds {
        for (kind, rounds) in &mut results {
            let round = kind.round(options).await?;
            for (phase, cost) in [("pushed", round.pushed), ("completed", round.completed)] {
                println!(
                    "{:<32} {:>7.0} {phase:>9}/s {:>6.1} us server CPU {:>6.1} us client CPU",
                    kind.name(),
                    cost.per_second,
                    cost.cpu_micros,
                    cost.own_cpu_micros,
                );
            }
            rounds.push(round);
        }
    }
    let mut text = format!(
        "Each round has {} jobs and {} workers. The figures are medians of {} rounds on {machine}.\n\n| | {} |\n| --- |{}\n",
        options.jobs,
        options.workers,
        options.rounds,
        COLUMNS.map(|(title, _)| title).join(" | "),
        " ---: |".repeat(COLUMNS.len()),
    );
    for (kind, rounds) in &results {
        let cells = COLUMNS.map(|(_, figure)| {
            let figures: Option<Vec<f64>> = rounds.iter().map(figure).collect();
            figures.map_or_else(String::new, |figures| report::digits(median(figures)))
        });
        let _ = writeln!(text, "| {} | {} |", kind.name(), cells.join(" | "));
    }
    println!("\n{text}");
    match &options.page {
        Some(file) => report::replace(file, MARKERS, &text),
        None => Ok(()),
    }
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Calls1 => "One member",
            Self::Calls3 => "Three members",
            Self::Library1 => "One member, Rust library",
            Self::Library3 => "Three members, Rust library",
            Self::Worker1 => "One member, Rust worker loop",
            Self::Worker3 => "Three members, Rust worker loop",
        }
    }

    async fn round(self, options: &Options) -> Result<Round> {
        let count = options.workers;
        // One more for the idle worker of the wake-up phase.
        let connections = count + 1;
        let members = match self {
            Self::Calls3 | Self::Library3 | Self::Worker3 => 3,
            _ => 1,
        };
        let cluster = Target::start(&target::batond(options.server.as_deref())?, members).await?;
        match self {
            Self::Calls1 | Self::Calls3 => {
                let clients = baton::Calls::open_many(&cluster.urls(), connections).await?;
                all_phases(clients, &cluster.pids(), options).await
            }
            Self::Library1 | Self::Library3 => {
                let clients = baton::Library::open_many(&cluster.urls(), connections).await?;
                all_phases(clients, &cluster.pids(), options).await
            }
            Self::Worker1 | Self::Worker3 => {
                let (servers, jobs) = (cluster.pids(), options.jobs);
                let client = baton::Library::open(&cluster.urls()).await?;
                let pushing = phases::push(vec![client.clone(); count], jobs, 1);
                let (pushed, _) = measure(&servers, jobs, pushing).await?;
                let (completed, payloads) =
                    measure(&servers, jobs, client.work(count, jobs)).await?;
                phases::check(jobs, &payloads)?;
                Ok(Round {
                    pushed,
                    completed,
                    extra: None,
                })
            }
        }
    }
}

/// Runs all phases. The last client takes part only in the wake-up phase.
async fn all_phases<C: Client>(
    mut clients: Vec<C>,
    servers: &[u32],
    options: &Options,
) -> Result<Round> {
    let (Some(mut worker), false) = (clients.pop(), clients.is_empty()) else {
        bail!("--workers must be at least 1");
    };
    let jobs = options.jobs;
    let (pushed, clients) = measure(servers, jobs, phases::push(clients, jobs, 1)).await?;
    let (completed, (clients, payloads)) =
        measure(servers, jobs, phases::drain(clients, 1)).await?;
    phases::check(jobs, &payloads)?;

    let jobs = options.batched_jobs;
    let clients = phases::push(clients, jobs, BATCH).await?;
    let (batched, (mut clients, payloads)) =
        measure(servers, jobs, phases::drain(clients, BATCH)).await?;
    phases::check(jobs, &payloads)?;

    let latencies = phases::wake_up(&mut clients[0], &mut worker).await?;
    let wake_up_micros = [50.0, 99.0].map(|percent| latencies.percentile_micros(percent));
    Ok(Round {
        pushed,
        completed,
        extra: Some(Extra {
            batched,
            wake_up_micros,
        }),
    })
}
