//! The `sessions` command: many leases, each holding a lock, through a leader kill and a rolling restart.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use baton_test_cluster::process::{Cluster, Program};
use clap::{Args, value_parser};
use tokio::time::sleep;

use super::holders::{Api, Holders, Lost};
use super::monitor::Monitor;
use super::servers::{MEMBERS, Servers};
use super::verdict::{self, Column, per_member};
use crate::report::digits;
use crate::usage::Usage;

const PROGRESS: Duration = Duration::from_secs(5);

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    servers: Servers,
    /// Number of leases. Each holds one lock.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    leases: u32,
    /// Uses Baton's client-renewed sessions instead of etcd's leases and lock service. Requires --alone, because etcd has none.
    #[arg(long, requires = "alone")]
    client_renewed: bool,
    /// With --client-renewed, one in this many sessions waits for its lock and keeps a WatchSession stream open.
    #[arg(long, default_value_t = 100, requires = "client_renewed", value_parser = value_parser!(u32).range(1..))]
    watch_every: u32,
    /// Number of connections that share the leases.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(1..))]
    connections: u32,
    /// TTL of the leases, in seconds. The pauses between restarts are proportional to it.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(2..=3600))]
    ttl: u64,
    /// Duration of the steady state, in seconds.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Time allowed for acquiring all locks, in seconds.
    #[arg(long, default_value_t = 300)]
    setup_seconds: u64,
    /// Highest resident memory that a member may reach, in MiB.
    #[arg(long, default_value_t = 512)]
    memory_mib: u32,
}

#[derive(Clone, Copy)]
enum Phase {
    Setup,
    Steady,
    LeaderKill,
    RollingRestart,
}

impl Phase {
    fn name(self) -> &'static str {
        match self {
            Self::Setup => "Setup",
            Self::Steady => "Steady state",
            Self::LeaderKill => "Leader kill",
            Self::RollingRestart => "Rolling restart",
        }
    }
}

/// The measurements of one phase.
struct Sample {
    phase: Phase,
    seconds: f64,
    renewals: u64,
    cpu_seconds: [f64; MEMBERS],
    own_cpu_seconds: f64,
    longest_gap: Duration,
    /// Losses since the start of the first phase.
    lost: Lost,
}

struct Outcome {
    acquired: usize,
    samples: Vec<Sample>,
    peak_mib: [f64; MEMBERS],
}

pub async fn run(options: &Options) -> Result<()> {
    let results = options
        .servers
        .measure(async |program| measure(&program, options).await)
        .await?;
    let columns = results.iter().map(|(name, o)| (name.clone(), o.column()));
    verdict::print_table(&columns.collect::<Vec<_>>());
    let (_, outcome) = &results[0];
    let samples = || outcome.samples.iter();
    verdict::judge(&[
        (
            outcome.acquired == options.leases as usize,
            format!("all {} locks were acquired", options.leases),
        ),
        (
            samples().all(|s| s.lost.leases + s.lost.locks == 0),
            "no lease or lock was lost".to_owned(),
        ),
        (
            samples().all(|s| s.longest_gap < Duration::from_secs(options.ttl)),
            "no client went a whole TTL without a successful renewal".to_owned(),
        ),
        (
            (outcome.peak_mib.iter()).all(|mib| *mib <= f64::from(options.memory_mib)),
            format!("every member stayed within {} MiB", options.memory_mib),
        ),
    ])
}

async fn measure(program: &Program, options: &Options) -> Result<Outcome> {
    let mut cluster = Cluster::start(program, MEMBERS).await?;
    let monitor = Monitor::start(&cluster);
    let api = match options.client_renewed {
        true => Api::Sessions {
            watch_every: options.watch_every as usize,
        },
        false => Api::Etcd,
    };
    let holders = Holders::start(
        &cluster.urls(),
        options.leases as usize,
        options.connections.min(options.leases) as usize,
        Duration::from_secs(options.ttl),
        api,
    );
    let mut samples = Vec::new();
    for phase in [
        Phase::Setup,
        Phase::Steady,
        Phase::LeaderKill,
        Phase::RollingRestart,
    ] {
        println!("{}", phase.name());
        let (started, renewals) = (Instant::now(), holders.counts().renewals);
        let (cpu_before, own_before) = (monitor.cpu_seconds(), Usage::own()?);
        tokio::select! {
            ended = perform(phase, &mut cluster, &holders, &monitor, options) => ended?,
            never = show_progress(&holders, &monitor) => match never {},
        }
        let cpu = monitor.cpu_seconds();
        samples.push(Sample {
            phase,
            seconds: started.elapsed().as_secs_f64(),
            renewals: holders.counts().renewals - renewals,
            cpu_seconds: std::array::from_fn(|member| cpu[member] - cpu_before[member]),
            own_cpu_seconds: (Usage::own()?.cpu_micros - own_before.cpu_micros) / 1e6,
            longest_gap: holders.take_longest_gap(),
            lost: holders.lost().await?,
        });
        for member in &mut cluster.members {
            let is_running = member.is_running();
            ensure!(is_running, "a member exited:\n{}", member.log_tail());
        }
    }
    Ok(Outcome {
        acquired: holders.counts().acquired,
        samples,
        peak_mib: monitor.peak_mib(),
    })
}

async fn perform(
    phase: Phase,
    cluster: &mut Cluster,
    holders: &Holders,
    monitor: &Monitor,
    options: &Options,
) -> Result<()> {
    let ttl = Duration::from_secs(options.ttl);
    match phase {
        Phase::Setup => {
            let limit = Duration::from_secs(options.setup_seconds);
            holders.acquired(limit).await;
        }
        Phase::Steady => sleep(Duration::from_secs(options.seconds)).await,
        Phase::LeaderKill => {
            let leader = cluster.leader().await?;
            println!("  killing m{leader}");
            cluster.members[leader].kill();
            sleep(ttl / 2).await;
            restart(cluster, leader, monitor).await?;
            // Long enough for every lease that the new leader extended, but nobody renewed, to expire.
            sleep(ttl * 3 / 2).await;
        }
        Phase::RollingRestart => {
            for member in 0..MEMBERS {
                println!("  restarting m{member}");
                cluster.members[member].terminate().await?;
                restart(cluster, member, monitor).await?;
                sleep(ttl / 2).await;
            }
            sleep(ttl).await;
        }
    }
    Ok(())
}

async fn restart(cluster: &mut Cluster, member: usize, monitor: &Monitor) -> Result<()> {
    cluster.members[member].start()?;
    monitor.track(cluster);
    cluster.ready().await
}

async fn show_progress(holders: &Holders, monitor: &Monitor) -> Infallible {
    loop {
        let (started, before) = (Instant::now(), holders.counts());
        sleep(PROGRESS).await;
        let counts = holders.counts();
        println!(
            "  {:>7} acquired  {:>7} expired  {:>7.0} renewals/s  peak RSS {} MiB",
            counts.acquired,
            counts.expired,
            (counts.renewals - before.renewals) as f64 / started.elapsed().as_secs_f64(),
            per_member(monitor.peak_mib()),
        );
    }
}

impl Outcome {
    fn column(&self) -> Column {
        let mut column = vec![("Locks acquired".to_owned(), self.acquired.to_string())];
        for sample in &self.samples {
            let mut row = |label: &str, value: String| {
                column.push((format!("{}: {label}", sample.phase.name()), value));
            };
            let percent = |cpu_seconds: f64| 100.0 * cpu_seconds / sample.seconds;
            match sample.phase {
                Phase::Setup => row("duration, s", digits(sample.seconds)),
                Phase::Steady => {
                    let (rate, own) = (sample.renewals as f64, sample.own_cpu_seconds);
                    row("renewals per second", digits(rate / sample.seconds));
                    row("CPU of the generator, %", format!("{:.0}", percent(own)));
                }
                Phase::LeaderKill | Phase::RollingRestart => {}
            }
            let (Lost { leases, locks }, gap) = (sample.lost, sample.longest_gap);
            row(
                "CPU per member, %",
                per_member(sample.cpu_seconds.map(percent)),
            );
            row("longest renewal gap, s", digits(gap.as_secs_f64()));
            row("leases / locks lost so far", format!("{leases} / {locks}"));
        }
        let peaks = per_member(self.peak_mib);
        column.push(("Peak RSS per member, MiB".to_owned(), peaks));
        column
    }
}
