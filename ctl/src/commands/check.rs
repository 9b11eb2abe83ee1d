//! `batonctl check`: load tests for the throughput and memory use of a cluster.

use std::time::Duration;

use baton_client::{Delete, Get, Put};
use clap::{Args, Subcommand};
use http_body_util::BodyExt;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::codegen::{Service, http};

use crate::context::Context;
use crate::error::{BAD_FEATURE, ERROR, Failure, INVALID_INPUT, Result};
use crate::go;
use crate::output;
use crate::progress::waiting;

/// Load-test a cluster's write performance or memory use
#[derive(Debug, Subcommand)]
pub enum Check {
    Perf(Perf),
    Datascale(Datascale),
}

/// Write at a fixed rate for one minute and check throughput and latency
#[derive(Args, Debug)]
#[command(after_help = "\
Loads:
  s       150 writes per second from 50 clients
  m     1,000 writes per second from 200 clients
  l     8,000 writes per second from 500 clients
  xl   15,000 writes per second from 1,000 clients

The check passes if throughput reaches 90% of the target, no write takes longer than 0.5s, and the
standard deviation of latency is below 0.1s.

Example:
  batonctl check perf --load=m --auto-compact")]
pub struct Perf {
    /// Workload size: s, m, l or xl
    #[arg(long, default_value = "s")]
    load: String,
    /// Prefix for the test keys, which are deleted afterwards
    #[arg(long, default_value = "/etcdctl-check-perf/")]
    prefix: String,
    #[command(flatten)]
    cleanup: Cleanup,
}

/// Write many keys and report the memory growth of the first endpoint
#[derive(Args, Debug)]
#[command(after_help = "\
Loads:
  s       10,000 keys from 50 clients
  m      100,000 keys from 200 clients
  l    1,000,000 keys from 500 clients
  xl   3,000,000 keys from 1,000 clients

Keys and values are 512 bytes each, so xl exceeds the default quota.

Example:
  batonctl check datascale --load=m --auto-compact")]
pub struct Datascale {
    /// Workload size: s, m, l or xl
    #[arg(long, default_value = "s")]
    load: String,
    /// Prefix for the test keys, which are deleted afterwards
    #[arg(long, default_value = "/etcdctl-check-datascale/")]
    prefix: String,
    #[command(flatten)]
    cleanup: Cleanup,
}

/// Cleanup to run after the test keys are deleted.
#[derive(Args, Debug)]
struct Cleanup {
    /// Compact the store afterwards
    #[arg(long)]
    auto_compact: bool,
    /// Defragment the members in --endpoints afterwards
    #[arg(long)]
    auto_defrag: bool,
}

impl Check {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Perf(perf) => perf.run(context).await,
            Self::Datascale(datascale) => datascale.run(context).await,
        }
    }
}

/// The target write rate and concurrency of `check perf`.
#[derive(Clone, Copy)]
struct Load {
    writes_per_second: u32,
    clients: u32,
}

const RUN_DURATION: Duration = Duration::from_secs(60);
const KEY_BYTES: usize = 256;
const VALUE_BYTES: usize = 1024;
/// Size of each key (without its prefix) and each value in `check datascale`.
const HALF_PAIR_BYTES: usize = 512;
/// Percentage of the target write rate that throughput must exceed to pass.
const THROUGHPUT_MIN_PERCENT: f64 = 90.0;
const LATENCY_MAX: Duration = Duration::from_millis(500);
const STDDEV_MAX: Duration = Duration::from_millis(100);

impl Perf {
    async fn run(self, context: &Context) -> Result<()> {
        let loads = [(150, 50), (1_000, 200), (8_000, 500), (15_000, 1_000)];
        let (writes_per_second, clients) = load_of(&self.load, loads)?;
        let load = Load {
            writes_per_second,
            clients,
        };
        let prefix = &self.prefix;
        ensure_unused(context, prefix).await?;
        let result = tokio::select! {
            result = waiting("writing for one minute", write(context, prefix, load)) => Some(result),
            _ = tokio::signal::ctrl_c() => None,
        };
        self.cleanup.clean_up(context, prefix).await?;
        let Some(writes) = result else {
            return Err(Failure::silent(130));
        };
        evaluate(&writes, load)
    }
}

/// Selects one of four load sizes by name.
fn load_of<T: Copy>(name: &str, [small, medium, large, largest]: [T; 4]) -> Result<T> {
    match name {
        "s" | "small" => Ok(small),
        "m" | "medium" => Ok(medium),
        "l" | "large" => Ok(large),
        "xl" | "xLarge" => Ok(largest),
        other => {
            let text = format!("unknown load option {other}");
            Err(Failure::new(BAD_FEATURE, text))
        }
    }
}

async fn ensure_unused(context: &Context, prefix: &str) -> Result<()> {
    let existing = context.client.get(Get::prefix(prefix).limit(1)).await?;
    if existing.kvs.is_empty() {
        return Ok(());
    }
    let text = format!(
        "prefix {} has keys. Delete with 'batonctl del --prefix {prefix}' first",
        go::quote(prefix.as_bytes())
    );
    Err(Failure::new(INVALID_INPUT, text))
}

impl Cleanup {
    /// Deletes the test keys, then compacts and defragments if requested.
    async fn clean_up(&self, context: &Context, prefix: &str) -> Result<()> {
        let deleted = context.client.delete(Delete::prefix(prefix)).await;
        let deleted = deleted.map_err(|error| {
            let why = Failure::from(error).text;
            Failure::error(format!(
                "{why}\nThe test keys were not removed: delete them with 'batonctl del --prefix {prefix}'"
            ))
        })?;
        if self.auto_compact {
            let revision = deleted.header.map_or(0, |header| header.revision);
            output::print(format!("Compacting with revision {revision}\n"))?;
            context.client.compact(revision, true).await?;
            output::print(format!("Compacted with revision {revision}\n"))?;
        }
        if self.auto_defrag {
            for endpoint in context.client.endpoints() {
                output::print(format!("Defragmenting {endpoint:?}\n"))?;
                context.client.at(&endpoint)?.defragment().await?;
                output::print(format!("Defragmented {endpoint:?}\n"))?;
            }
        }
        Ok(())
    }
}

impl Datascale {
    async fn run(self, context: &Context) -> Result<()> {
        let loads = [
            (10_000, 50),
            (100_000, 200),
            (1_000_000, 500),
            (3_000_000, 1_000),
        ];
        let (keys, clients) = load_of(&self.load, loads)?;
        let prefix = &self.prefix;
        ensure_unused(context, prefix).await?;
        let before = resident_bytes(context).await?;
        output::print(format!(
            "Start data scale check for work load [{keys} key-value pairs, {} bytes per key-value, {clients} concurrent clients].\n",
            2 * HALF_PAIR_BYTES
        ))?;
        let written = tokio::select! {
            written = waiting("writing the keys", fill(context, prefix, keys, clients)) => Some(written),
            _ = tokio::signal::ctrl_c() => None,
        };
        let after = resident_bytes(context).await;
        self.cleanup.clean_up(context, prefix).await?;
        let errors = written.ok_or_else(|| Failure::silent(130))?;
        if let Some(error) = errors.first() {
            let count = errors.len();
            output::print(format!(
                "FAIL: too many errors\nFAIL: ERROR({error}) -> {count}\n"
            ))?;
            return Err(Failure::silent(ERROR));
        }
        let used = (after? - before) / f64::from(1 << 20);
        output::print(format!(
            "PASS: Approximate system memory used : {used:.2} MB.\n"
        ))
    }
}

/// Writes `keys` keys from `clients` concurrent tasks and returns the errors. Each task stops at its first error.
async fn fill(context: &Context, prefix: &str, keys: u32, clients: u32) -> Vec<String> {
    let mut tasks = JoinSet::new();
    for number in 0..clients {
        let (client, prefix) = (context.client.clone(), prefix.to_owned());
        tasks.spawn(async move {
            for key in (number..keys).step_by(clients as usize) {
                // Scatter the keys, because real workloads do not write in key order.
                let key = key.reverse_bits();
                let key = format!("{prefix}{key:0HALF_PAIR_BYTES$}");
                let put = client.put(Put::new(key, vec![0; HALF_PAIR_BYTES]));
                put.await.map_err(|error| error.to_string())?;
            }
            Ok::<(), String>(())
        });
    }
    let ended = tasks.join_all().await;
    ended.into_iter().filter_map(|it| it.err()).collect()
}

/// Reads the resident memory of the first endpoint's server from its metrics.
async fn resident_bytes(context: &Context) -> Result<f64> {
    const METRIC: &str = "process_resident_memory_bytes ";
    let endpoints = context.client.endpoints();
    let endpoint = endpoints.first().map_or("", String::as_str);
    let unknown = |why: &dyn std::fmt::Display| {
        Failure::error(format!(
            "cannot read the memory usage of the server at {endpoint}: {why}"
        ))
    };
    let mut server = context.client.at(endpoint)?.raw().await?;
    let request = http::Request::get("/metrics").body(tonic::body::Body::empty());
    let request = request.map_err(|error| unknown(&error))?;
    let response = server
        .call(request)
        .await
        .map_err(|error| unknown(&error))?;
    let page = response.into_body().collect().await;
    let page = page.map_err(|error| unknown(&error))?.to_bytes();
    let page = String::from_utf8_lossy(&page);
    let value = page.lines().find_map(|line| line.strip_prefix(METRIC));
    let value = value.and_then(|value| value.trim().parse().ok());
    value.ok_or_else(|| unknown(&"its /metrics page has no process_resident_memory_bytes"))
}

/// The latencies, errors and duration of a `check perf` run.
struct Writes {
    took: Vec<Duration>,
    errors: Vec<String>,
    length: Duration,
}

/// Runs the write load. Clients are staggered and share the rate equally. A client that falls behind does not catch up in a burst.
async fn write(context: &Context, prefix: &str, load: Load) -> Writes {
    let started = Instant::now();
    let pace = Duration::from_secs(1) * load.clients / load.writes_per_second;
    let mut clients = JoinSet::new();
    for number in 0..load.clients {
        let client = context.client.clone();
        let prefix = prefix.to_owned();
        let first = started + pace * number / load.clients;
        clients.spawn(async move {
            let mut took = Vec::new();
            let mut errors = Vec::new();
            let mut ticks = tokio::time::interval_at(first, pace);
            ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
            let value = vec![0; VALUE_BYTES];
            for count in 0_u64.. {
                ticks.tick().await;
                if started.elapsed() >= RUN_DURATION {
                    break;
                }
                let key = format!("{prefix}{number:04}-{count:0KEY_BYTES$}");
                let began = Instant::now();
                match client.put(Put::new(key, &value)).await {
                    Ok(_) => took.push(began.elapsed()),
                    Err(error) => errors.push(error.to_string()),
                }
            }
            (took, errors)
        });
    }
    let mut writes = Writes {
        took: Vec::new(),
        errors: Vec::new(),
        length: RUN_DURATION,
    };
    for (took, errors) in clients.join_all().await {
        writes.took.extend(took);
        writes.errors.extend(errors);
    }
    writes.length = started.elapsed();
    writes
}

#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a minute's counts and durations, for display only"
)]
fn evaluate(writes: &Writes, load: Load) -> Result<()> {
    let mut text = String::new();
    let mut passed = true;
    let mut line = |good: bool, pass: String, fail: String| {
        passed &= good;
        text.push_str(if good { &pass } else { &fail });
        text.push('\n');
    };
    if let Some(error) = writes.errors.first() {
        let count = writes.errors.len();
        line(false, String::new(), "FAIL: too many errors".to_owned());
        line(
            false,
            String::new(),
            format!("FAIL: ERROR({error}) -> {count}"),
        );
    }
    let seconds: Vec<f64> = writes.took.iter().map(Duration::as_secs_f64).collect();
    let count = seconds.len().max(1) as f64;
    let rate = seconds.len() as f64 / writes.length.as_secs_f64();
    let mean = seconds.iter().sum::<f64>() / count;
    let square = seconds.iter().map(|it| (it - mean).powi(2)).sum::<f64>();
    let deviation = (square / count).sqrt();
    let slowest = seconds.iter().copied().fold(0.0, f64::max);
    let shown = rate as u64 + 1;
    line(
        rate * 100.0 > THROUGHPUT_MIN_PERCENT * f64::from(load.writes_per_second),
        format!("PASS: Throughput is {shown} writes/s"),
        format!("FAIL: Throughput too low: {shown} writes/s"),
    );
    line(
        slowest <= LATENCY_MAX.as_secs_f64(),
        format!("PASS: Slowest request took {slowest:.6}s"),
        format!("Slowest request took too long: {slowest:.6}s"),
    );
    line(
        deviation <= STDDEV_MAX.as_secs_f64(),
        format!("PASS: Stddev is {deviation:.6}s"),
        format!("Stddev too high: {deviation:.6}s"),
    );
    output::print(format!("{text}{}\n", if passed { "PASS" } else { "FAIL" }))?;
    if passed {
        Ok(())
    } else {
        Err(Failure::silent(ERROR))
    }
}
