//! The `load` and `compare --kind` commands: a key-value workload shaped by command-line options.
//!
//! Both connect through `baton-client`, which supports TLS and authentication and reconnects after a member restarts.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use baton_client::Client;
use baton_proto::etcdserverpb as pb;

use crate::generator::{Generator, Sample};
use crate::rpc::{PUT, RANGE, Transport};
use crate::scenarios::requests::{self, Kind, Mode, RANGE_KEYS, Workload};
use crate::stats::median;
use crate::target::{Target, Targets};
use crate::{scrape, usage};

/// The shape of the workload.
#[derive(clap::Args, Clone)]
pub struct Shape {
    /// The operation to run. Several kinds, separated by commas, run sequentially. Default: put.
    #[arg(long = "kind", value_enum, value_delimiter = ',')]
    kinds: Vec<Kind>,
    /// Closed-loop clients, spread over all endpoints. Default: 64.
    #[arg(long)]
    clients: Option<usize>,
    /// Connections per endpoint, shared by the clients. Default: 4.
    #[arg(long)]
    connections: Option<usize>,
    /// Value size in bytes. Default: 256.
    #[arg(long)]
    value_bytes: Option<usize>,
    /// Number of distinct keys. Default: 10,000.
    #[arg(long)]
    keys: Option<u64>,
    /// Background clients that read ranges of 1,000 keys. Default: none.
    #[arg(long)]
    readers: Option<usize>,
    /// Round duration in seconds. Default: 5, or 2 when comparing named scenarios.
    #[arg(long)]
    pub seconds: Option<u64>,
}

impl Shape {
    /// Returns whether any option other than `--seconds` was given.
    pub fn is_given(&self) -> bool {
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

    fn time(&self) -> Duration {
        Duration::from_secs(self.seconds.unwrap_or(5))
    }

    /// Connects to `endpoints` and starts the clients. `servers` are the processes whose CPU time is sampled.
    async fn start(
        &self,
        kind: Kind,
        endpoints: &[String],
        client: &baton_client::Options,
        servers: Vec<u32>,
    ) -> Result<Generator> {
        let mut connections = Vec::new();
        for endpoint in endpoints {
            for _ in 0..self.connections.unwrap_or(4) {
                let client = Client::with_options([endpoint], client.clone())?;
                connections.push(Transport::Library(client.raw().await?));
            }
        }
        let workload = Arc::new(Workload {
            kind,
            clients: self.clients.unwrap_or(64),
            connections,
            keys: self.keys.unwrap_or(10_000),
            value_bytes: self.value_bytes.unwrap_or(256),
            put_every: 4,
            mode: Mode::Unverified,
        });
        let readers = self.readers.unwrap_or(0);
        if readers > 0 {
            for number in 0..RANGE_KEYS {
                let put =
                    requests::put_request(requests::key("read", number), workload.value_bytes);
                let _: pb::PutResponse = workload.connections[0].call(PUT, &put).await?;
            }
        }
        let mut generator = workload.start(servers)?;
        // Readers are background load: their requests are not recorded.
        for connection in workload.connections.iter().cycle().take(readers) {
            let connection = connection.clone();
            generator.spawn(|recorder| async move {
                let range = pb::RangeRequest {
                    key: "read/".into(),
                    range_end: "read0".into(),
                    ..pb::RangeRequest::default()
                };
                while !recorder.is_stopped() {
                    if connection
                        .call::<_, pb::RangeResponse>(RANGE, &range)
                        .await
                        .is_err()
                    {
                        tokio::task::yield_now().await;
                    }
                }
                Ok(())
            });
        }
        Ok(generator)
    }
}

/// Adds a last sample, so that `total` covers `time`, and stops the clients.
async fn finish(mut generator: Generator, mut total: Sample, time: Duration) -> Result<Sample> {
    total.merge(&generator.sample(time.saturating_sub(total.time)).await?);
    generator.stop().await?;
    ensure!(
        total.completed > 0,
        "no operation succeeded ({} errors)",
        total.errors
    );
    usage::warn_of_busy_clients(
        "this load",
        total.own_cpu_micros / 1e6 / total.time.as_secs_f64(),
    );
    Ok(total)
}

fn row(sample: &Sample) -> String {
    format!(
        "{:>8.0} op/s  p50 {:>6.0} us  p99 {:>7.0} us  max {:>8.0} us  {} errors",
        sample.per_second(),
        sample.latencies.percentile_micros(50.0),
        sample.latencies.percentile_micros(99.0),
        sample.latencies.percentile_micros(100.0),
        sample.errors,
    )
}

/// Loads a running cluster. For soak tests, prints a progress row at the interval `every`.
pub async fn run(endpoints: &[String], options: &Shape, every: Option<Duration>) -> Result<()> {
    let client = baton_client::Options::default();
    for &kind in options.kinds() {
        let mut generator = options.start(kind, endpoints, &client, Vec::new()).await?;
        let mut total = Sample::default();
        let deadlines = std::iter::successors(every, |last| Some(*last + every?));
        for deadline in deadlines.take_while(|deadline| *deadline <= options.time()) {
            let sample = generator
                .sample(deadline.saturating_sub(total.time))
                .await?;
            total.merge(&sample);
            let footprint = scrape::footprint(endpoints).await?;
            println!(
                "{:>6} s  {}  {footprint}",
                total.time.as_secs(),
                row(&sample)
            );
        }
        println!("{}", row(&finish(generator, total, options.time()).await?));
    }
    Ok(())
}

/// The rounds of one kind of workload on one target.
struct Rounds<'a> {
    target: &'a Target,
    samples: Vec<Sample>,
}

impl Rounds<'_> {
    async fn run_one(&mut self, kind: Kind, options: &Shape) -> Result<()> {
        let target = self.target;
        let generator = options
            .start(kind, &target.urls(), &target.options, target.pids())
            .await?;
        let sample = finish(generator, Sample::default(), options.time()).await?;
        println!(
            "{:>14}  {}  {:>6.1} us CPU/op  {:>5} MiB RSS",
            target.name,
            row(&sample),
            sample.cpu_per_op(),
            sample.resident_bytes >> 20,
        );
        self.samples.push(sample);
        Ok(())
    }

    fn median(&self, of: fn(&Sample) -> f64) -> f64 {
        median(self.samples.iter().map(of))
    }
}

/// Compares two servers under the workload. With `secure`, also measures the overhead of TLS and authentication.
pub async fn compare(targets: &Targets, options: &Shape, secure: bool) -> Result<()> {
    let mut all: Vec<Target> = targets.start().await?.into();
    if secure {
        all.extend(targets.start_secured().await?);
    }
    for &kind in options.kinds() {
        println!("{kind:?}");
        let rounds = all.iter().map(|target| Rounds {
            target,
            samples: Vec::new(),
        });
        let mut rounds: Vec<Rounds<'_>> = rounds.collect();
        for _ in 0..targets.rounds {
            for target in &mut rounds {
                target.run_one(kind, options).await?;
            }
        }
        println!("medians of {} rounds:", targets.rounds);
        for [a, b] in rounds.as_chunks::<2>().0 {
            let ratio = |of: fn(&Sample) -> f64| a.median(of) / b.median(of);
            println!(
                "{} / {}: throughput {:.2}, p50 {:.2}, p99 {:.2}, CPU per op {:.2}, RSS {:.2}",
                a.target.name,
                b.target.name,
                ratio(Sample::per_second),
                ratio(|sample| sample.latencies.percentile_micros(50.0)),
                ratio(|sample| sample.latencies.percentile_micros(99.0)),
                ratio(Sample::cpu_per_op),
                ratio(|sample| sample.resident_bytes as f64),
            );
        }
        // The secured clusters follow the plain ones, in the same order.
        for (plain, secured) in rounds.iter().zip(rounds.iter().skip(2)) {
            // Pair the samples of each round, which ran under the most similar conditions.
            let pairs = plain.samples.iter().zip(&secured.samples);
            println!(
                "{}: {:.1} us CPU per op, {:.1} with TLS and authentication; median ratio {:.2}",
                plain.target.name,
                plain.median(Sample::cpu_per_op),
                secured.median(Sample::cpu_per_op),
                median(pairs.map(|(a, b)| b.cpu_per_op() / a.cpu_per_op())),
            );
        }
    }
    Ok(())
}
