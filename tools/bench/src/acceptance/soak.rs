//! The `soak` command: steady lock and job traffic that fills a small storage quota many times over.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use baton_proto::{etcdserverpb as pb, v3lockpb};
use baton_recipes::{Baton, NewJob, Queue};
use baton_test_cluster::client::Client;
use baton_test_cluster::process::Cluster;
use bytes::Bytes;
use clap::{Args, value_parser};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{interval_at, timeout};

use super::bulk::noise;
use super::sampling::{self, Sample, level};
use super::servers::MEMBERS;
use super::verdict::{self, per_member};
use crate::report::digits;
use crate::{host, scrape, target};

/// Number of concurrent clients for locks, and for jobs.
const CLIENTS: u32 = 6;
/// TTL of the leases, and timeout of one lock or job cycle.
const TTL: Duration = Duration::from_secs(60);
/// Number of memory and disk samples in a run.
const SAMPLES: u32 = 720;
/// Number of progress rows in a run.
const ROWS: u32 = 30;
/// A series is flat if its [level] grows by at most this fraction plus `SLACK_MIB`.
const GROWTH_MAX: f64 = 0.1;
const SLACK_MIB: f64 = 4.0;
/// Number of failures of each kind that are printed.
const FAILURES_SHOWN: u64 = 5;

#[derive(Args)]
pub struct Options {
    /// The server executable. Default: batond next to this executable.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Duration, in seconds.
    #[arg(long, default_value_t = 3600, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// The members' storage quota, in MiB. All other server flags keep their defaults.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u32).range(1..))]
    quota_mib: u32,
    /// Locks per second, each with a new lease.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..=100_000))]
    locks: u32,
    /// Jobs per second, each pushed, claimed and acknowledged.
    #[arg(long, default_value_t = 25, value_parser = value_parser!(u32).range(1..=100_000))]
    jobs: u32,
    /// Size of a job's payload, in bytes. Disk usage is a sawtooth with a period of some 200 MiB of writes, so each third of
    /// the run should write several times that.
    #[arg(long, default_value_t = 32_768)]
    job_bytes: usize,
    /// Number of times that the traffic must fill the quota.
    #[arg(long, default_value_t = 20)]
    turnovers: u32,
}

/// Counts the cycles of one kind of traffic.
#[derive(Clone, Copy, Default)]
struct Tally {
    completed: u64,
    /// Cycles in which any call failed or timed out.
    refused: u64,
}

/// Counters that a member reports.
struct Churn {
    /// Bytes of all keys and values put, as a multiple of the quota. The quota also counts overhead, so this is a lower bound.
    turnovers: f64,
    compactions: f64,
}

pub async fn run(options: &Options) -> Result<()> {
    let quota = u64::from(options.quota_mib) << 20;
    let program = target::batond(options.server.as_deref())?;
    let program = program.flag(format!("--quota-backend-bytes={quota}"));
    let version = target::version_of(&program)?;
    println!("{version} on {}", host::describe());
    let mut cluster = Cluster::start(&program, MEMBERS).await?;
    let [locks, jobs] = [(); 2].map(|()| Arc::new(Mutex::new(Tally::default())));
    let mut traffic = JoinSet::new();
    for index in 0..CLIENTS {
        let client = cluster.members[index as usize % MEMBERS].client();
        let locker = Cycle::Lock(client, format!("soak/{}", index / 2).into());
        traffic.spawn(locker.repeat(index, options.locks, locks.clone()));
        let worker = Cycle::Job(Box::new(Worker {
            client: baton_client::Client::new(cluster.urls())?,
            name: format!("soak-{index}"),
            payload_bytes: options.job_bytes,
            pushed: index as usize,
            queue: None,
        }));
        traffic.spawn(worker.repeat(index, options.jobs, jobs.clone()));
    }

    let (started, mut samples) = (Instant::now(), Vec::new());
    for number in 1..=SAMPLES {
        let due = started + Duration::from_secs(options.seconds.into()) * number / SAMPLES;
        tokio::time::sleep_until(due.into()).await;
        let sample = Sample::take(&mut cluster)?;
        if number.is_multiple_of(SAMPLES / ROWS) {
            let churn = Churn::read(&cluster, quota).await;
            let churn = churn.map_or_else(|error| format!("{error:#}"), |churn| churn.summary());
            let (locks, jobs) = (*locks.lock(), *jobs.lock());
            println!(
                "{:>6} s  {:>7} locks  {:>7} jobs  {} failed  {churn}  memory {} MiB  disk {} MiB",
                started.elapsed().as_secs(),
                locks.completed,
                jobs.completed,
                locks.refused + jobs.refused,
                per_member(sample.memory),
                per_member(sample.disk),
            );
        }
        samples.push(sample);
    }
    traffic.shutdown().await;
    let churn = Churn::read(&cluster, quota).await?;
    let (locks, jobs) = (*locks.lock(), *jobs.lock());
    report(version, options, [locks, jobs], &churn, &samples)
}

fn report(
    version: String,
    options: &Options,
    [locks, jobs]: [Tally; 2],
    churn: &Churn,
    samples: &[Sample],
) -> Result<()> {
    let counts = |tally: Tally| format!("{} / {}", tally.completed, tally.refused);
    let mut column = vec![
        ("Locks completed / failed".to_owned(), counts(locks)),
        ("Jobs completed / failed".to_owned(), counts(jobs)),
        (
            "Bytes written, multiple of the quota".to_owned(),
            digits(churn.turnovers),
        ),
        ("Compactions".to_owned(), churn.compactions.to_string()),
    ];
    let mut criteria = vec![
        (
            locks.refused == 0 && locks.completed > 0,
            "no lock cycle failed".to_owned(),
        ),
        (
            jobs.refused == 0 && jobs.completed > 0,
            "no job cycle failed".to_owned(),
        ),
        (
            churn.turnovers >= f64::from(options.turnovers),
            format!(
                "the writes totalled at least {} times the quota",
                options.turnovers
            ),
        ),
    ];
    for (name, members) in sampling::series(samples) {
        for (third, label) in ["First", "Second", "Last"].into_iter().enumerate() {
            let levels = per_member(members.iter().map(|series| level(series, third, 3)));
            column.push((
                format!("{label} third: p90 of {name} per member, MiB"),
                levels,
            ));
        }
        let rule = format!(
            "{name} is flat: p90 of the last third is at most {:.0}% + {SLACK_MIB} MiB above that of the second",
            GROWTH_MAX * 100.0
        );
        criteria.push((members.iter().all(|series| is_flat(series)), rule));
    }
    verdict::print_table(&[(version, column)]);
    verdict::judge(&criteria)
}

/// Compares the last third with the second. The first third is warm-up.
fn is_flat(series: &[f64]) -> bool {
    level(series, 2, 3) <= level(series, 1, 3) * (1.0 + GROWTH_MAX) + SLACK_MIB
}

impl Churn {
    async fn read(cluster: &Cluster, quota: u64) -> Result<Self> {
        let page = timeout(TTL, scrape::metrics(cluster.members[0].url())).await??;
        let value = |name| scrape::value(&page, name).with_context(|| format!("no metric {name}"));
        Ok(Self {
            turnovers: value("etcd_debugging_mvcc_total_put_size_in_bytes")? / quota as f64,
            compactions: value(
                "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count",
            )?,
        })
    }

    fn summary(&self) -> String {
        format!(
            "{:>4.1}x quota written  {:>4} compactions",
            self.turnovers, self.compactions
        )
    }
}

/// The operation that a client repeats.
enum Cycle {
    /// Acquires and releases the named lock through the lock service.
    Lock(Client, Bytes),
    Job(Box<Worker>),
}

impl Cycle {
    /// Runs the share of client `index` of `rate` cycles per second, and catches up after a stall.
    async fn repeat(mut self, index: u32, rate: u32, tally: Arc<Mutex<Tally>>) {
        let spacing = Duration::from_secs(1) / rate;
        let mut ticks = interval_at((Instant::now() + spacing * index).into(), spacing * CLIENTS);
        loop {
            ticks.tick().await;
            let (kind, outcome) = match &mut self {
                Self::Lock(client, name) => ("lock", timeout(TTL, lock(client, name)).await),
                Self::Job(worker) => ("job", timeout(TTL, worker.process_one()).await),
            };
            let mut tally = tally.lock();
            match outcome.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(()) => tally.completed += 1,
                Err(error) => {
                    tally.refused += 1;
                    if tally.refused <= FAILURES_SHOWN {
                        println!("a {kind} cycle failed: {error:#}");
                    }
                }
            }
        }
    }
}

async fn lock(client: &Client, name: &Bytes) -> Result<()> {
    let ttl = TTL.as_secs().cast_signed();
    let grant = pb::LeaseGrantRequest { ttl, id: 0 };
    let id = client.lease().lease_grant(grant).await?.into_inner().id;
    let request = v3lockpb::LockRequest {
        name: name.clone(),
        lease: id,
    };
    let locked = client.lock().lock(request).await;
    // The revocation releases the lock.
    let revoke = pb::LeaseRevokeRequest { id };
    client.lease().lease_revoke(revoke).await?;
    locked?;
    Ok(())
}

/// The producer and consumer of one queue.
struct Worker {
    client: baton_client::Client,
    name: String,
    payload_bytes: usize,
    /// Seeds the payloads.
    pushed: usize,
    queue: Option<Queue>,
}

impl Worker {
    /// Pushes, claims and acknowledges a job. After a failure, the next call opens a new session.
    async fn process_one(&mut self) -> Result<()> {
        let queue = match self.queue.take() {
            Some(open) => open,
            None => Baton::builder(&self.client)
                .ttl(TTL)
                .build()
                .queue(&self.name)?,
        };
        self.pushed += CLIENTS as usize;
        let payload = noise(self.pushed, self.payload_bytes);
        queue.push(NewJob::new(payload)).await?;
        let job = queue
            .try_pop()
            .await?
            .context("the pushed job is missing")?;
        job.ack().await?;
        self.queue = Some(queue);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sawtooth(base: impl Fn(u32) -> u32) -> Vec<f64> {
        (0..SAMPLES).map(|n| f64::from(base(n) + n % 70)).collect()
    }

    #[test]
    fn a_sawtooth_after_a_warm_up_is_flat() {
        assert!(is_flat(&sawtooth(|n| n.min(SAMPLES / 4))));
    }

    #[test]
    fn a_rising_sawtooth_is_not_flat() {
        assert!(!is_flat(&sawtooth(|n| n / 10)));
    }
}
