//! The `sparse-locks` command: write throughput with one lock a second, and without locks.
//!
//! Rounds alternate between two clusters, of which one never sees a lock, because a server may
//! throttle writes long after an acquisition.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use baton_proto::etcdserverpb::PutRequest;
use baton_proto::v1 as pb;
use baton_test_cluster::process::Program;
use clap::{Args, value_parser};
use prost::Message;
use tokio::time::interval;

use super::bulk::noise;
use super::servers::MEMBERS;
use super::verdict;
use crate::generator::Generator;
use crate::grpc::Connection;
use crate::host;
use crate::report::digits;
use crate::rpc::{ACQUIRE, OPEN_SESSION, PUSH_JOB, PUT, RELEASE_HOLD};
use crate::stats::{Latencies, median};
use crate::target::{self, NO_QUOTA, Target};

/// Number of closed-loop writers, each with its own connection.
const WRITERS: usize = 64;
const LOCK_INTERVAL: Duration = Duration::from_secs(1);
/// Lowest allowed ratio of the throughput with locks to that without.
const RATIO_MIN: f64 = 0.9;

#[derive(Args)]
pub struct Options {
    /// The server executable. Default: batond next to this executable.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Number of rounds. Each measures both clusters, and its ratio varies by tens of percent.
    #[arg(long, default_value_t = 9, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of a sample, in seconds.
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
}

pub async fn run(options: &Options) -> Result<()> {
    let program = target::batond(options.server.as_deref())?.flag(NO_QUOTA);
    println!("{} on {}", target::version_of(&program)?, host::describe());
    let put = |writer| PutRequest {
        key: format!("large/{writer}").into(),
        value: noise(writer, 16 << 10),
        ..Default::default()
    };
    let push = |_| pb::PushJobRequest {
        queue: "small".to_owned(),
        content: Some(pb::push_job_request::Content::Text("x".repeat(100))),
        ..Default::default()
    };
    verdict::judge(&[
        compare(&program, "16 KiB puts", PUT, put, options).await?,
        compare(&program, "Small pushes", PUSH_JOB, push, options).await?,
    ])
}

/// Measures one kind of write on two new clusters, and returns its criterion.
async fn compare<Q: Message + 'static>(
    program: &Program,
    name: &str,
    path: &'static str,
    request: fn(usize) -> Q,
    options: &Options,
) -> Result<(bool, String)> {
    println!("{name}");
    let start = || Target::start(program, MEMBERS);
    let (locked, control) = tokio::try_join!(start(), start())?;
    let time = Duration::from_secs(options.seconds);
    let (mut ratios, mut latencies) = (Vec::new(), Latencies::default());
    for round in 0..options.rounds {
        let without = throughput(&control, path, request, time);
        let with = async {
            tokio::select! {
                rate = throughput(&locked, path, request, time) => rate,
                Err(error) = lock_periodically(&locked, &mut latencies) => Err(error),
            }
        };
        let (with, without) = if round.is_multiple_of(2) {
            (with.await?, without.await?)
        } else {
            let without = without.await?;
            (with.await?, without)
        };
        println!("  {with:.0}/s with locks, {without:.0}/s without");
        ratios.push(with / without);
    }
    let [p50, max] = [50.0, 100.0].map(|it| digits(latencies.percentile_micros(it) / 1000.0));
    println!("  {} locks: p50 {p50} ms, max {max} ms", latencies.count());
    let ratio = median(ratios);
    let criterion = format!("{name}: with locks / without, {ratio:.3}, is at least {RATIO_MIN}");
    Ok((ratio >= RATIO_MIN, criterion))
}

/// Returns the successful writes per second.
async fn throughput<Q: Message + 'static>(
    target: &Target,
    path: &'static str,
    request: fn(usize) -> Q,
    time: Duration,
) -> Result<f64> {
    let (urls, mut generator) = (target.urls(), Generator::new(target.pids())?);
    for writer in 0..WRITERS {
        let connection = Connection::open(&urls[writer % MEMBERS]).await?;
        let request = request(writer);
        generator.spawn(|recorder| async move {
            while !recorder.is_stopped() {
                let sent = Instant::now();
                match connection.call_and_discard(path, &request).await {
                    Ok(()) => recorder.complete(sent),
                    Err(_) => recorder.fail().await,
                }
            }
            Ok(())
        });
    }
    let sample = generator.warm_sample(time).await?;
    generator.stop().await?;
    ensure!(
        sample.completed > 0,
        "no call of {path} completed in {time:?}"
    );
    Ok(sample.per_second())
}

/// Acquires and releases a free lock through each member in turn.
async fn lock_periodically(target: &Target, latencies: &mut Latencies) -> Result<Infallible> {
    let mut connections = Vec::new();
    for url in target.urls() {
        connections.push(Connection::open(&url).await?);
    }
    // The TTL outlasts any run without renewals.
    let open = pb::OpenSessionRequest {
        ttl_ms: u32::MAX,
        label: "baton-bench".to_owned(),
    };
    let opened: pb::OpenSessionResponse = connections[0].call(OPEN_SESSION, &open).await?;
    let (session, mut id, mut ticks) = (opened.session, 0, interval(LOCK_INTERVAL));
    loop {
        ticks.tick().await;
        connections.rotate_left(1);
        id += 1;
        let acquire = pb::AcquireRequest {
            session,
            id,
            // An earlier round may have ended while it held its lock.
            what: Some(pb::acquire_request::What::Lock(format!("lock/{session}"))),
            ..Default::default()
        };
        let sent = Instant::now();
        connections[0].call_and_discard(ACQUIRE, &acquire).await?;
        latencies.record(sent.elapsed());
        let release = pb::ReleaseHoldRequest {
            session,
            id,
            ..Default::default()
        };
        connections[0]
            .call_and_discard(RELEASE_HOLD, &release)
            .await?;
    }
}
