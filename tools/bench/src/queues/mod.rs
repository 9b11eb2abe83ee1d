//! The `queues` command: compares job queues on Baton, Redis and PostgreSQL.
//!
//! All give the same guarantees: a push is durable, a claimed job is redelivered after a visibility timeout, and only the
//! current claim can acknowledge a job.

mod baton;
mod client;
mod postgres;
mod process;
mod redis;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use clap::{Args, ValueEnum};
use tokio::task::JoinSet;

use crate::host;
use crate::report;
use crate::stats::median;
use crate::target::{self, Target};
use crate::usage::tree_cpu_micros;
use client::Client;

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
    #[arg(long, default_value_t = 20_000)]
    jobs: usize,
    /// Number of workers. Each has its own connection and claims and acknowledges one job at a time.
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
    Redis,
    Postgres,
}

/// Throughput and CPU cost of one phase.
#[derive(Clone, Copy)]
struct Cost {
    per_second: f64,
    /// CPU time of all server processes per job.
    cpu_micros: f64,
}

/// Runs the same work on each queue and prints a table. Fails if a job is lost or delivered twice.
pub async fn run(options: &Options) -> Result<()> {
    let machine = host::describe();
    let all = Kind::value_variants().iter().copied();
    let chosen: Vec<Kind> = all
        .filter(|kind| options.only.is_empty() || options.only.contains(kind))
        .collect();
    let mut costs: Vec<Vec<[Cost; 2]>> = vec![Vec::new(); chosen.len()];
    for _ in 0..options.rounds {
        for (kind, costs) in chosen.iter().zip(&mut costs) {
            let [added, done] = kind.round(options).await?;
            println!(
                "{:<48} {:>7.0} added/s {:>6.0} us CPU {:>7.0} done/s {:>6.0} us CPU",
                kind.name()?,
                added.per_second,
                added.cpu_micros,
                done.per_second,
                done.cpu_micros,
            );
            costs.push([added, done]);
        }
    }
    let mut text = format!(
        "{} jobs, {} workers, {machine}\n\n\
         | | Added, per second | CPU, µs | Done, per second | CPU, µs |\n| --- | ---: | ---: | ---: | ---: |\n",
        options.jobs, options.workers,
    );
    for (kind, rounds) in chosen.iter().zip(&costs) {
        let _ = write!(text, "| {} |", kind.name()?);
        for step in [0, 1] {
            let median = |of: fn(&Cost) -> f64| median(rounds.iter().map(|round| of(&round[step])));
            let (rate, cpu) = (median(|it| it.per_second), median(|it| it.cpu_micros));
            let _ = write!(text, " {} | {cpu:.0} |", report::digits(rate));
        }
        text.push('\n');
    }
    println!("\n{text}");
    match &options.page {
        Some(file) => report::replace(file, MARKERS, &text),
        None => Ok(()),
    }
}

impl Kind {
    fn name(self) -> Result<String> {
        Ok(match self {
            Self::Calls1 => "Baton, one member".to_owned(),
            Self::Calls3 => "Baton, three members".to_owned(),
            Self::Library1 => "Baton, one member, Rust library".to_owned(),
            Self::Library3 => "Baton, three members, Rust library".to_owned(),
            Self::Redis => redis::version()?,
            Self::Postgres => postgres::version()?,
        })
    }

    async fn round(self, options: &Options) -> Result<[Cost; 2]> {
        let members = match self {
            Self::Calls3 | Self::Library3 => 3,
            _ => 1,
        };
        let count = options.workers;
        match self {
            Self::Calls1 | Self::Calls3 => {
                let cluster =
                    Target::start(&target::batond(options.server.as_deref())?, members).await?;
                let clients = baton::Calls::open_many(&cluster.urls(), count).await?;
                do_all(clients, &cluster.pids(), options.jobs).await
            }
            Self::Library1 | Self::Library3 => {
                let cluster =
                    Target::start(&target::batond(options.server.as_deref())?, members).await?;
                let clients = baton::Library::open_many(&cluster.urls(), count).await?;
                do_all(clients, &cluster.pids(), options.jobs).await
            }
            Self::Redis => {
                let server = redis::start().await?;
                let clients = redis::Redis::open_many(&server, count).await?;
                do_all(clients, &[server.pid()], options.jobs).await
            }
            Self::Postgres => {
                let server = postgres::start(count).await?;
                let clients = postgres::Postgres::open_many(&server, count).await?;
                do_all(clients, &[server.pid()], options.jobs).await
            }
        }
    }
}

/// Returns a unique payload of 100 bytes.
fn content(job: usize) -> String {
    format!("{job:0100}")
}

/// Pushes all jobs, then drains the queue. Returns the cost of both phases.
async fn do_all<C: Client>(clients: Vec<C>, servers: &[u32], jobs: usize) -> Result<[Cost; 2]> {
    let count = clients.len();
    let adding = clients
        .into_iter()
        .enumerate()
        .map(|(at, mut client)| async move {
            for job in (at..jobs).step_by(count) {
                client.add(&content(job)).await?;
            }
            Ok(client)
        });
    let (added, clients) = measure(servers, jobs, adding.collect()).await?;
    let doing = clients.into_iter().map(|mut client| async move {
        let mut done = Vec::new();
        while let Some((content, job)) = client.take().await? {
            client.finish(job).await?;
            done.push(content);
        }
        Ok((client, done))
    });
    let (finished, all) = measure(servers, jobs, doing.collect()).await?;
    let mut left: BTreeSet<String> = (0..jobs).map(content).collect();
    for content in all.iter().flat_map(|(_, done)| done) {
        if !left.remove(content) {
            bail!("job {content} was completed twice, or never pushed");
        }
    }
    match left.first() {
        Some(lost) => bail!("{} jobs were lost, starting with {lost}", left.len()),
        None => Ok([added, finished]),
    }
}

async fn measure<T: Send + 'static>(
    servers: &[u32],
    jobs: usize,
    mut work: JoinSet<Result<T>>,
) -> Result<(Cost, Vec<T>)> {
    let (before, started) = (tree_cpu_micros(servers)?, Instant::now());
    let mut results = Vec::new();
    while let Some(ended) = work.join_next().await {
        results.push(ended?.context("a client failed")?);
    }
    let cost = Cost {
        per_second: jobs as f64 / started.elapsed().as_secs_f64(),
        cpu_micros: (tree_cpu_micros(servers)? - before) / jobs as f64,
    };
    Ok((cost, results))
}
