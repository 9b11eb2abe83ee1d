//! The `job-relations` command: server CPU time per job with few and many tenants or parts.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use baton_client::Client;
use baton_recipes::{Baton, NewJob};
use baton_test_cluster::process::Program;
use clap::{Args, value_parser};

use super::baton::{Calls, QUEUE};
use super::client::VISIBILITY_TIMEOUT;
use super::phases::{drain, measure};
use crate::acceptance::verdict;
use crate::host;
use crate::stats::median;
use crate::target::{self, Target};

const JOBS: usize = 100_000;
const WORKERS: usize = 64;
/// Highest allowed ratio of the CPU time per job in the large case to that in the small one.
const RATIO_MAX: f64 = 1.5;

#[derive(Args)]
pub struct Options {
    /// The server executable. Default: batond next to this executable.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Number of rounds. Each round measures every case on a new server.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
}

pub async fn run(options: &Options) -> Result<()> {
    let program = target::batond(options.server.as_deref())?;
    println!("{} on {}", target::version_of(&program)?, host::describe());
    let mut criteria = Vec::new();
    for (name, large, small) in [
        ("10,000 / 10 tenants", tenants(10_000), tenants(10)),
        ("Sets of 100,000 / 10,000", sets(100_000), sets(10_000)),
    ] {
        let mut ratios = Vec::new();
        for _ in 0..options.rounds {
            let large = cpu_micros(&program, &large).await?;
            let small = cpu_micros(&program, &small).await?;
            println!("{name}: {large:.0} / {small:.0} us CPU per job");
            ratios.push(large / small);
        }
        let ratio = median(ratios);
        let criterion = format!("{name}: {ratio:.2} is at most {RATIO_MAX}");
        criteria.push((ratio <= RATIO_MAX, criterion));
    }
    verdict::judge(&criteria)
}

fn tenants(count: usize) -> Vec<NewJob> {
    let job = |index| NewJob::new("job").tenant(format!("tenant-{}", index % count));
    (0..JOBS).map(job).collect()
}

fn sets(parts: usize) -> Vec<NewJob> {
    let set = |index: usize| {
        let parts = std::iter::repeat_n(NewJob::new("part").part_of(index.to_string()), parts);
        parts.chain([NewJob::new("last").after(index.to_string())])
    };
    (0..JOBS / parts).flat_map(set).collect()
}

/// Pushes the jobs in bulk, and completes them one per call. Returns the CPU time per job.
async fn cpu_micros(program: &Program, jobs: &[NewJob]) -> Result<f64> {
    let server = Target::start(program, 1).await?;
    let baton = Baton::builder(&Client::new(server.urls())?)
        .ttl(VISIBILITY_TIMEOUT)
        .build();
    let workers = Calls::open_many(&server.urls(), WORKERS).await?;
    let work = async {
        baton.queue(QUEUE)?.push_all(jobs.to_vec()).await?;
        drain(workers, 1).await
    };
    let (cost, (_, completed)) = measure(&server.pids(), jobs.len(), work).await?;
    let (completed, pushed) = (completed.len(), jobs.len());
    ensure!(
        completed == pushed,
        "completed {completed} of {pushed} jobs"
    );
    Ok(cost.cpu_micros)
}
