//! The `overload` command: lock latency and lock losses under a multiple of the saturating bulk load.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use baton_proto::v3lockpb::UnlockRequest;
use baton_test_cluster::process::{Cluster, Program};
use clap::{Args, value_parser};
use tokio::runtime::Runtime;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{MissedTickBehavior, sleep, timeout};

use super::bulk::{Bulk, Shape, Tally};
use super::holders::Holders;
use super::monitor::Monitor;
use super::servers::{MEMBERS, Servers};
use super::verdict::{self, Column, per_member};
use crate::grpc::Connection;
use crate::report::digits;
use crate::rpc::{self, LONG_TTL, UNLOCK};
use crate::stats::Latencies;
use crate::target::NO_QUOTA;

const HOLDER_TTL: Duration = Duration::from_secs(3);
/// Highest allowed ratio of the lock p99 under load to the idle one.
const SLOWDOWN_MAX: f64 = 10.0;
/// The closed-loop concurrencies that are tried. The best throughput is the saturating rate.
const CLIENTS: [usize; 3] = [12, 48, 192];
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// A probe that takes this long is abandoned, and recorded with this latency.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Duration of the overload, in seconds. The idle measurement takes half as long, and the search for the saturating rate too.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Offered load, as a multiple of each server's own saturating rate.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    factor: u32,
    /// Number of lock holders with a 3 s TTL, each on its own connection.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u16).range(1..))]
    holders: u16,
    #[command(flatten)]
    shape: Shape,
}

struct Outcome {
    idle: Probes,
    loaded: Probes,
    saturating_rate: f64,
    bulk: Tally,
    locks_lost: usize,
    longest_gap: Duration,
    peak_mib: Vec<f64>,
}

/// The results of the lock prober.
#[derive(Default)]
struct Probes {
    latencies: Latencies,
    /// Lock calls that failed and were retried.
    retries: u64,
    abandoned: u64,
}

pub async fn run(options: &Options) -> Result<()> {
    let results = options
        .servers
        .measure(async |program| measure(program, options).await)
        .await?;
    let columns = (results.iter()).map(|(name, outcome)| (name.clone(), outcome.column(options)));
    verdict::print_table(&columns.collect::<Vec<_>>());
    let (_, outcome) = &results[0];
    verdict::judge(&[
        (
            outcome.locks_lost == 0,
            "no holder lost its lock".to_owned(),
        ),
        (
            outcome.longest_gap < HOLDER_TTL,
            "no holder went a whole TTL without a successful renewal".to_owned(),
        ),
        (
            outcome.slowdown() <= SLOWDOWN_MAX,
            format!("lock p99 stayed within {SLOWDOWN_MAX} times its idle value"),
        ),
    ])
}

async fn measure(program: Program, options: &Options) -> Result<Outcome> {
    let cluster = Cluster::start(&program.flag(NO_QUOTA), MEMBERS).await?;
    let (urls, monitor) = (cluster.urls(), Monitor::start(&cluster));
    let (time, generator) = (Duration::from_secs(options.seconds), Thread::start()?);
    let bulk = Bulk::prepare(urls.clone(), options.shape);
    let bulk = generator.spawn(bulk).await??;

    println!("  probing the idle cluster");
    let idle = probe(&urls, time / 2).await?;
    let mut saturating_rate = 0.0_f64;
    for clients in CLIENTS {
        let rate = bulk.clone().closed_loop(clients, time / 6);
        let rate = generator.spawn(rate).await??;
        println!("  {clients} closed-loop clients complete {rate:.0} bulk requests/s");
        saturating_rate = saturating_rate.max(rate);
    }
    ensure!(saturating_rate > 0.0, "no bulk request completed");

    let count = usize::from(options.holders);
    let holders = Holders::start(&urls, count, count, HOLDER_TTL);
    holders.acquired(SETUP_TIMEOUT).await;
    let acquired = holders.counts().acquired;
    ensure!(acquired == count, "acquired {acquired} of {count} locks");
    let rate = saturating_rate * f64::from(options.factor);
    println!("  offering {rate:.0} bulk requests/s for {time:?}");
    let prober = Prober::connect(&urls).await?;
    let offered = generator.spawn(bulk.open_loop(rate, time));
    let loaded = prober.run(time).await?;
    let bulk = offered.await??;
    // A lease that ran out at the very end has yet to be revoked.
    sleep(HOLDER_TTL).await;
    Ok(Outcome {
        idle,
        loaded,
        saturating_rate,
        bulk,
        longest_gap: holders.take_longest_gap(),
        locks_lost: holders.lost().await?.locks,
        peak_mib: monitor.peak_mib(),
    })
}

/// A thread for the bulk load, so that the generator's backlog delays neither the prober nor the holders.
struct Thread(Option<Runtime>);

impl Thread {
    fn start() -> Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        Ok(Self(Some(builder.worker_threads(1).enable_all().build()?)))
    }

    fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.0.as_ref().expect("only drop takes it").spawn(work)
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which panics inside another runtime.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

async fn probe(urls: &[String], time: Duration) -> Result<Probes> {
    Prober::connect(urls).await?.run(time).await
}

/// Acquires free locks through each member in turn. It starts them on a schedule, so a stall affects all the probes due during it.
struct Prober {
    connections: Vec<Connection>,
    lease: i64,
}

impl Prober {
    async fn connect(urls: &[String]) -> Result<Self> {
        let connections = Connection::open_many(urls, urls.len()).await?;
        let lease = rpc::grant(&connections[0], LONG_TTL).await?;
        Ok(Self { connections, lease })
    }

    async fn run(&self, time: Duration) -> Result<Probes> {
        let (started, mut running) = (Instant::now(), JoinSet::new());
        let mut ticks = tokio::time::interval(PROBE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        for (number, connection) in self.connections.iter().cycle().enumerate() {
            ticks.tick().await;
            if started.elapsed() >= time {
                break;
            }
            let name = format!("probe/{number}");
            running.spawn(lock_once(connection.clone(), name, self.lease));
        }
        let mut probes = Probes::default();
        while let Some(probe) = running.join_next().await {
            let (latency, retries) = probe?;
            probes.latencies.record(latency.unwrap_or(PROBE_TIMEOUT));
            probes.retries += retries;
            probes.abandoned += u64::from(latency.is_none());
        }
        Ok(probes)
    }
}

/// Acquires and releases a lock. Returns the time to acquire it, including retries, and the number of retries.
async fn lock_once(connection: Connection, name: String, lease: i64) -> (Option<Duration>, u64) {
    let (started, mut retries) = (Instant::now(), 0);
    let acquire = async {
        loop {
            if let Ok(key) = rpc::lock(&connection, &name, lease).await {
                return key;
            }
            retries += 1;
            sleep(PROBE_INTERVAL * 5).await;
        }
    };
    let Ok(key) = timeout(PROBE_TIMEOUT, acquire).await else {
        return (None, retries);
    };
    let (latency, unlock) = (started.elapsed(), UnlockRequest { key });
    // No other probe uses this name, so a failed release affects none.
    let _ = timeout(PROBE_TIMEOUT, connection.call_and_discard(UNLOCK, &unlock)).await;
    (Some(latency), retries)
}

impl Probes {
    fn millis(&self, percentile: f64) -> f64 {
        self.latencies.percentile_micros(percentile) / 1000.0
    }

    fn summary(&self) -> String {
        let [p50, p99] = [50.0, 99.0].map(|percentile| digits(self.millis(percentile)));
        format!("{p50} / {p99}")
    }
}

impl Outcome {
    fn slowdown(&self) -> f64 {
        self.loaded.millis(99.0) / self.idle.millis(99.0)
    }

    fn column(&self, options: &Options) -> Column {
        let (bulk, loaded) = (&self.bulk, &self.loaded);
        let rate = |count: u64| digits(count as f64 / options.seconds as f64);
        let lost = format!("{} of {}", self.locks_lost, options.holders);
        let failures = format!("{} / {}", loaded.retries, loaded.abandoned);
        let goodput = format!("{} + {}", rate(bulk.reads), rate(bulk.writes));
        let share = 100.0 * bulk.completed() as f64 / options.seconds as f64 / self.saturating_rate;
        let rows = [
            ("Locks lost", lost),
            (
                "Longest renewal gap, s",
                digits(self.longest_gap.as_secs_f64()),
            ),
            ("Lock p50 / p99 when idle, ms", self.idle.summary()),
            ("Lock p50 / p99 under load, ms", loaded.summary()),
            ("Lock p99, multiple of idle", digits(self.slowdown())),
            ("Lock calls retried / abandoned", failures),
            (
                "Bulk per second: saturating rate",
                digits(self.saturating_rate),
            ),
            (
                "Bulk per second: offered",
                rate(bulk.sent() + bulk.not_sent),
            ),
            ("Bulk per second: completed reads + writes", goodput),
            ("Bulk completed, % of saturating rate", digits(share)),
            ("Bulk per second: rejected", rate(bulk.rejected)),
            ("Bulk per second: timed out", rate(bulk.timed_out)),
            ("Bulk per second: connection lost", rate(bulk.disconnected)),
            ("Bulk per second: not sent", rate(bulk.not_sent)),
            (
                "Bulk requests in flight at the end",
                bulk.unfinished.to_string(),
            ),
            (
                "Peak RSS per member, MiB",
                per_member(self.peak_mib.clone()),
            ),
        ];
        rows.map(|(label, value)| (label.to_owned(), value)).into()
    }
}
