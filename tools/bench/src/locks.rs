//! The `locks` command: runs the lock scenarios over a matrix of methods, contenders and hold times on two servers.
//!
//! Rounds alternate between the servers. A row shows the medians of the rounds, and the range of their throughput.

use std::time::Duration;

use anyhow::Result;
use clap::{Args, ValueEnum};

use crate::generator::Sample;
use crate::scenarios::locks::{self, Contention};
use crate::scenarios::requests::Concurrency;
use crate::scenarios::{Method, failover};
use crate::stats::{Latencies, median};
use crate::target::Targets;

/// The benchmark matrix.
#[derive(Args, Clone)]
pub struct Options {
    /// Locking methods to measure.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Method::Rpc, Method::EtcdAlgorithm, Method::Recipe])]
    ways: Vec<Method>,
    /// Parts of the benchmark to run.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Part::Handoff, Part::Line, Part::Uncontended, Part::Crash])]
    parts: Vec<Part>,
    /// Numbers of contenders in the handoff benchmark.
    #[arg(long, value_delimiter = ',', default_values_t = [2, 8, 32])]
    contenders: Vec<usize>,
    /// Hold times in milliseconds.
    #[arg(long, value_delimiter = ',', default_values_t = [0, 5, 20])]
    hold_ms: Vec<u64>,
    /// Wait queue lengths. Each length runs on new clusters.
    #[arg(long, value_delimiter = ',', default_values_t = [10, 1_000, 10_000])]
    waiters: Vec<usize>,
    /// Number of locks whose holders crash in each round.
    #[arg(long, default_value_t = 12)]
    crashes: usize,
    /// Round duration in seconds.
    #[arg(long, default_value_t = 2)]
    seconds: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Handoffs among contenders that hold the lock for a given time.
    Handoff,
    /// Long wait queues with zero hold time.
    Line,
    /// One client that locks and unlocks.
    Uncontended,
    /// Failover from holders that stop renewing their leases.
    Crash,
}

/// Runs the matrix on both servers and prints a table.
pub async fn run(targets: &Targets, options: &Options) -> Result<()> {
    let time = Duration::from_secs(options.seconds);
    let [a, b] = targets.start().await?;
    println!(
        "{} / {}, {} members each, medians of {} alternating rounds; latencies in ms, server CPU time in us",
        a.name, b.name, targets.members, targets.rounds
    );
    for &method in &options.ways {
        let [method_a, method_b] = method.per_target();
        for part in &options.parts {
            match part {
                Part::Handoff => {
                    for &contenders in &options.contenders {
                        for &hold in &options.hold_ms {
                            let hold = Duration::from_millis(hold);
                            let name =
                                format!("locks/{method:?}/{contenders}/{}", hold.as_millis());
                            let mut queues = [
                                Contention::start(&a, method_a, &name, contenders, hold).await?,
                                Contention::start(&b, method_b, &name, contenders, hold).await?,
                            ];
                            let label = format!("{contenders} contenders, hold {hold:?}");
                            let samples = alternate(&mut queues, targets.rounds, time).await?;
                            print_row(method, &label, &samples);
                            for queue in queues {
                                queue.finish().await?;
                            }
                        }
                    }
                }
                Part::Line => {
                    for &waiters in &options.waiters {
                        // A server may reject this many waiters. The other rows are still valid.
                        if let Err(error) = long_queue(targets, method, waiters, time).await {
                            println!("{:<15} {waiters} waiters: {error:#}", method.name());
                        }
                    }
                }
                Part::Uncontended => {
                    let alone = Concurrency {
                        clients: 1,
                        connections: 1,
                    };
                    let mut rounds = [Vec::new(), Vec::new()];
                    for _ in 0..targets.rounds {
                        rounds[0].push(locks::uncontended(&a, method_a, alone, time).await?);
                        rounds[1].push(locks::uncontended(&b, method_b, alone, time).await?);
                    }
                    print_row(method, "uncontended lock and unlock", &rounds);
                }
                Part::Crash => {
                    let mut rounds = [Vec::new(), Vec::new()];
                    for round in 0..targets.rounds {
                        let name = format!("crash/{method:?}/{round}");
                        rounds[0].push(
                            failover::holder_crashes(&a, method_a, &name, options.crashes).await?,
                        );
                        rounds[1].push(
                            failover::holder_crashes(&b, method_b, &name, options.crashes).await?,
                        );
                    }
                    print_crash_row(method, &rounds);
                }
            }
        }
    }
    Ok(())
}

/// Measures a long wait queue on throwaway clusters: cancelling thousands of calls at once would disturb later rows.
async fn long_queue(
    targets: &Targets,
    method: Method,
    waiters: usize,
    time: Duration,
) -> Result<()> {
    let [method_a, method_b] = method.per_target();
    let [a, b] = targets.start().await?;
    let mut queues = [
        Contention::start(&a, method_a, "line", waiters, Duration::ZERO).await?,
        Contention::start(&b, method_b, "line", waiters, Duration::ZERO).await?,
    ];
    let samples = alternate(&mut queues, targets.rounds, time).await?;
    print_row(method, &format!("{waiters} waiters, hold 0ns"), &samples);
    Ok(())
}

/// Samples both wait queues in alternating rounds.
async fn alternate(
    queues: &mut [Contention; 2],
    rounds: usize,
    time: Duration,
) -> Result<[Vec<Sample>; 2]> {
    let mut samples = [Vec::new(), Vec::new()];
    for _ in 0..rounds {
        for (queue, samples) in queues.iter_mut().zip(&mut samples) {
            samples.push(queue.sample(time).await?);
        }
    }
    Ok(samples)
}

fn print_row(method: Method, label: &str, rounds: &[Vec<Sample>; 2]) {
    let [a, b] = rounds.each_ref().map(|samples| {
        let of = |value: &dyn Fn(&Sample) -> f64| median(samples.iter().map(value));
        let rates = || samples.iter().map(|sample| sample.per_second());
        let percentile =
            |percent: f64| of(&|sample| sample.latencies.percentile_micros(percent) / 1000.0);
        let (rate, p90, cpu) = (
            of(&Sample::per_second),
            percentile(90.0),
            of(&Sample::cpu_per_op),
        );
        let text = format!(
            "{rate:>7.0}/s ({:.0}-{:.0}) p50 {:.2} p90 {p90:.2} p99 {:.2} CPU {cpu:.0}",
            rates().fold(f64::INFINITY, f64::min),
            rates().fold(0.0, f64::max),
            percentile(50.0),
            percentile(99.0),
        );
        (text, rate, p90, cpu)
    });
    println!(
        "{:<15} {label:<28} {:<62} | {:<62} | rate x{:.1}, p90 x{:.3}, CPU x{:.2}",
        method.name(),
        a.0,
        b.0,
        a.1 / b.1,
        a.2 / b.2,
        a.3 / b.3,
    );
}

fn print_crash_row(method: Method, rounds: &[Vec<Latencies>; 2]) {
    let [a, b] = rounds.each_ref().map(|rounds| {
        let percentile = |percent: f64| {
            median(rounds.iter().map(|late| late.percentile_micros(percent))) / 1000.0
        };
        format!(
            "TTL + p50 {:.0} p90 {:.0} max {:.0}",
            percentile(50.0),
            percentile(90.0),
            percentile(100.0)
        )
    });
    println!(
        "{:<15} {:<28} {a:<62} | {b:<62}",
        method.name(),
        "holder crash"
    );
}
