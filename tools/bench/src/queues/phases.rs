//! The work that every client is given: pushing, draining, and waking an idle worker.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tokio::task::JoinSet;

use super::client::Client;
use crate::stats::Latencies;
use crate::usage::Usage;

/// Number of jobs with which the wake-up latency is measured.
const WAKE_UPS: usize = 200;
/// Time that a worker gets to start waiting before the job is pushed.
const SETTLE: Duration = Duration::from_millis(10);

/// Throughput and CPU cost of one phase.
#[derive(Clone, Copy)]
pub struct Cost {
    pub per_second: f64,
    /// CPU time of all server processes per job.
    pub cpu_micros: f64,
    /// CPU time of the clients per job.
    pub own_cpu_micros: f64,
}

/// Returns a unique payload of 100 bytes.
fn payload(job: usize) -> String {
    format!("{job:0100}")
}

/// Measures `work`, which handles `jobs` jobs on the processes `servers`.
pub async fn measure<T>(
    servers: &[u32],
    jobs: usize,
    work: impl Future<Output = Result<T>>,
) -> Result<(Cost, T)> {
    let own_before = Usage::own()?.cpu_micros;
    let (before, started) = (Usage::of(servers)?.cpu_micros, Instant::now());
    let result = work.await?;
    let cost = Cost {
        per_second: jobs as f64 / started.elapsed().as_secs_f64(),
        cpu_micros: (Usage::of(servers)?.cpu_micros - before) / jobs as f64,
        own_cpu_micros: (Usage::own()?.cpu_micros - own_before) / jobs as f64,
    };
    Ok((cost, result))
}

/// Pushes `jobs` jobs, `batch` per call.
pub async fn push<C: Client>(clients: Vec<C>, jobs: usize, batch: usize) -> Result<Vec<C>> {
    let stride = clients.len() * batch;
    let clients = clients.into_iter().enumerate();
    let pushing = clients.map(|(index, mut client)| async move {
        for first in (index * batch..jobs).step_by(stride) {
            let payloads: Vec<String> = (first..jobs.min(first + batch)).map(payload).collect();
            client.push(&payloads).await?;
        }
        Ok(client)
    });
    join(pushing.collect()).await
}

/// Completes all jobs, `batch` per call, and returns their payloads.
pub async fn drain<C: Client>(clients: Vec<C>, batch: usize) -> Result<(Vec<C>, Vec<String>)> {
    let draining = clients.into_iter().map(|mut client| async move {
        let (mut payloads, mut held) = (Vec::new(), Vec::new());
        loop {
            let (more, jobs): (Vec<_>, Vec<_>) =
                client.next(held, batch).await?.into_iter().unzip();
            if jobs.is_empty() {
                return Ok((client, payloads));
            }
            payloads.extend(more);
            held = jobs;
        }
    });
    let (clients, payloads): (_, Vec<_>) = join(draining.collect()).await?.into_iter().unzip();
    Ok((clients, payloads.into_iter().flatten().collect()))
}

/// Fails unless each of the `jobs` pushed jobs was completed exactly once.
pub fn check(jobs: usize, completed: &[String]) -> Result<()> {
    let mut left: BTreeSet<String> = (0..jobs).map(payload).collect();
    if let Some(extra) = completed.iter().find(|payload| !left.remove(*payload)) {
        bail!("job {extra} was completed twice, or never pushed");
    }
    match left.first() {
        Some(lost) => bail!("{} jobs were lost, starting with {lost}", left.len()),
        None => Ok(()),
    }
}

/// Measures the time from the start of a push until a waiting worker has claimed the job.
pub async fn wake_up<C: Client>(producer: &mut C, worker: &mut C) -> Result<Latencies> {
    let mut latencies = Latencies::default();
    for job in 0..WAKE_UPS {
        let pushing = async {
            tokio::time::sleep(SETTLE).await;
            let started = Instant::now();
            producer.push(&[payload(job)]).await.map(|()| started)
        };
        let waiting = async { worker.wait().await.map(|job| (job, Instant::now())) };
        let (started, (job, claimed)) = tokio::try_join!(pushing, waiting)?;
        latencies.record(claimed - started);
        worker.next(vec![job], 1).await?;
    }
    Ok(latencies)
}

async fn join<T: 'static>(mut tasks: JoinSet<Result<T>>) -> Result<Vec<T>> {
    let mut results = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        results.push(ended?.context("a client failed")?);
    }
    Ok(results)
}
