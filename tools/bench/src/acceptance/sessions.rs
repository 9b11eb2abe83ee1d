//! The `sessions` command: many sessions or leases, each holding a lock, through a pause of all members, a leader kill
//! and a rolling restart.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use baton_test_cluster::process::Program;
use clap::{Args, value_parser};
use rustix::process::Signal;
use tokio::time::sleep;

use super::costs::Costs;
use super::deployment::{Deployment, Topology};
use super::fleet::{self, Fleet, Plan};
use super::holders::{Counts, Holders, Lost};
use super::monitor::Monitor;
use super::servers::Servers;
use super::verdict::{self, Column, per_member};
use crate::report::digits;
use crate::usage::Usage;

const PROGRESS: Duration = Duration::from_secs(5);
/// The time that systemd and the Helm chart give a member to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Args)]
pub struct Options {
    #[command(flatten)]
    servers: Servers,
    #[command(flatten)]
    topology: Topology,
    /// Number of sessions or leases. Each holds one lock. Default: 10000, or 100000 with --etcd-leases.
    #[arg(long, visible_alias = "sessions", value_parser = value_parser!(u32).range(1..))]
    leases: Option<u32>,
    /// Uses etcd's leases and lock service on shared gRPC connections, and compares with etcd. Implied by --b and --connections.
    #[arg(long)]
    etcd_leases: bool,
    /// Uses sessions as the SDKs do, each with its own renewal connection and WatchSession stream. This is the default.
    #[arg(long, conflicts_with_all = ["etcd_leases", "b"])]
    client_renewed: bool,
    /// Only one in this many sessions keeps a WatchSession stream open.
    #[arg(long, default_value_t = 1, conflicts_with_all = ["etcd_leases", "b"], value_parser = value_parser!(u32).range(1..))]
    watch_every: u32,
    /// Number of connections that share etcd's leases. Default: 1000. Ignored with --client-renewed.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    connections: Option<u32>,
    /// TTL of the leases, in seconds. The pause of all members (3 s by default) and the waits between faults are proportional to it.
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(2..=3600))]
    ttl: u64,
    /// Duration of the steady state, in seconds.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// Shuts the cluster down cleanly after the steady state.
    #[arg(long)]
    no_faults: bool,
    /// Time allowed for acquiring all locks, in seconds.
    #[arg(long, default_value_t = 300)]
    setup_seconds: u64,
    /// Highest resident memory that a member may reach, in MiB.
    #[arg(long, default_value_t = 512)]
    memory_mib: u32,
}

impl Options {
    fn uses_etcd_leases(&self) -> bool {
        !self.client_renewed
            && (self.etcd_leases || self.connections.is_some() || self.servers.b.is_some())
    }

    fn leases(&self) -> u32 {
        self.leases.unwrap_or(if self.uses_etcd_leases() {
            100_000
        } else {
            10_000
        })
    }
}

enum Clients {
    Sdk(Fleet),
    Etcd(Holders),
}

impl Clients {
    fn start(deployment: &Deployment, options: &Options) -> Result<Self> {
        let (leases, ttl) = (options.leases(), Duration::from_secs(options.ttl));
        if options.uses_etcd_leases() {
            let connections = options.connections.unwrap_or(1000).min(leases);
            let urls = deployment.cluster.urls();
            let holders = Holders::start(&urls, leases as usize, connections as usize, ttl);
            return Ok(Self::Etcd(holders));
        }
        let limit = Duration::from_secs(options.setup_seconds);
        let plan = Plan {
            watch_every: options.watch_every,
            ..deployment.fleet_plan(leases, ttl, limit)?
        };
        Fleet::start(&plan).map(Self::Sdk)
    }

    fn counts(&self) -> Counts {
        match self {
            Self::Sdk(fleet) => fleet.counts(),
            Self::Etcd(holders) => holders.counts(),
        }
    }

    fn dials(&self) -> Option<u64> {
        match self {
            Self::Sdk(fleet) => Some(fleet.dials()),
            Self::Etcd(_) => None,
        }
    }

    fn usage(&self) -> Result<Usage> {
        match self {
            Self::Sdk(fleet) => Usage::of(&fleet.pids()),
            Self::Etcd(_) => Usage::own(),
        }
    }

    /// Returns the number of WatchSession streams at each member.
    fn streams(&self, deployment: &Deployment) -> Result<Vec<f64>> {
        let streams = |address| match self {
            Self::Sdk(fleet) => fleet.streams(address) as f64,
            Self::Etcd(_) => 0.0,
        };
        Ok(deployment.addresses()?.into_iter().map(streams).collect())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Setup,
    Steady,
    Pause,
    LeaderKill,
    RollingRestart,
}

impl Phase {
    fn name(self) -> &'static str {
        match self {
            Self::Setup => "Setup",
            Self::Steady => "Steady state",
            Self::Pause => "Pause",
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
    /// Connection attempts of the SDK clients.
    dials: Option<u64>,
    cpu_seconds: Vec<f64>,
    own_cpu_seconds: f64,
    longest_gap: Duration,
    /// Losses since the start of the first phase.
    lost: Lost,
    /// WatchSession streams per member at the end of the phase.
    streams: Vec<f64>,
}

struct Outcome {
    acquired: usize,
    samples: Vec<Sample>,
    costs: Costs,
    peak_mib: Vec<f64>,
}

pub async fn run(options: &Options) -> Result<()> {
    let (mut servers, leases) = (options.servers.clone(), options.leases());
    if options.uses_etcd_leases() {
        ensure!(
            options.topology.is_plain(),
            "--observers, --auth and --tls cannot be combined with --etcd-leases, --b or --connections"
        );
    } else {
        let connections = u64::from(leases) + u64::from(leases.div_ceil(options.watch_every));
        options
            .topology
            .check_capacity(connections, fleet::connections_max())?;
        servers.alone = true;
    }
    let results = servers
        .measure(async |program| measure(&program, options).await)
        .await?;
    let columns = results.iter().map(|(name, o)| (name.clone(), o.column()));
    verdict::print_table(&columns.collect::<Vec<_>>());
    let (_, outcome) = &results[0];
    outcome.costs.print();
    let samples = || outcome.samples.iter();
    let is_lossless = |s: &Sample| s.lost.leases + s.lost.locks == 0;
    let mut criteria = vec![
        (
            outcome.acquired == leases as usize,
            format!("all {leases} locks were acquired"),
        ),
        (
            samples().all(is_lossless),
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
    ];
    if let Some(pause) = samples().find(|s| s.phase == Phase::Pause) {
        let criterion = "every lease and lock outlasted the pause of all members";
        criteria.push((is_lossless(pause), criterion.to_owned()));
    }
    verdict::judge(&criteria)
}

async fn measure(program: &Program, options: &Options) -> Result<Outcome> {
    let mut deployment = Deployment::start(program, &options.topology).await?;
    let monitor = Monitor::start(&deployment.cluster);
    let mut costs = Costs::measure_idle(&deployment, Duration::from_secs(options.seconds)).await?;
    let clients = Clients::start(&deployment, options)?;
    let mut samples = Vec::new();
    let mut phases = vec![Phase::Setup, Phase::Steady];
    if !options.no_faults {
        phases.extend([Phase::Pause, Phase::LeaderKill, Phase::RollingRestart]);
    }
    for phase in phases {
        println!("{}", phase.name());
        let (started, renewals) = (Instant::now(), clients.counts().renewals);
        let dials = clients.dials();
        let (cpu_before, own_before) = (monitor.cpu_seconds(), clients.usage()?);
        tokio::select! {
            ended = perform(phase, &mut deployment, &mut costs, &clients, &monitor, options) => ended?,
            never = show_progress(&clients, &monitor) => match never {},
        }
        let cpu = monitor.cpu_seconds();
        samples.push(Sample {
            phase,
            seconds: started.elapsed().as_secs_f64(),
            renewals: clients.counts().renewals - renewals,
            dials: clients.dials().zip(dials).map(|(now, before)| now - before),
            cpu_seconds: cpu
                .iter()
                .zip(cpu_before)
                .map(|(now, before)| now - before)
                .collect(),
            own_cpu_seconds: (clients.usage()?.cpu_micros - own_before.cpu_micros) / 1e6,
            streams: clients.streams(&deployment)?,
            longest_gap: match &clients {
                Clients::Sdk(fleet) => fleet.take_longest_gap(),
                Clients::Etcd(holders) => holders.take_longest_gap(),
            },
            lost: match &clients {
                Clients::Sdk(fleet) => fleet.lost(&deployment.cluster_client()?).await?,
                Clients::Etcd(holders) => holders.lost().await?,
            },
        });
        for member in &mut deployment.cluster.members {
            let is_running = member.is_running();
            ensure!(is_running, "a member exited:\n{}", member.log_tail());
        }
    }
    let acquired = clients.counts().acquired;
    drop(clients);
    if options.no_faults {
        // An instrumented build writes its PGO counters only on a clean exit.
        for member in &mut deployment.cluster.members {
            member.terminate().await?;
        }
    }
    Ok(Outcome {
        acquired,
        samples,
        costs,
        peak_mib: monitor.peak_mib(),
    })
}

async fn perform(
    phase: Phase,
    deployment: &mut Deployment,
    costs: &mut Costs,
    clients: &Clients,
    monitor: &Monitor,
    options: &Options,
) -> Result<()> {
    let ttl = Duration::from_secs(options.ttl);
    match phase {
        Phase::Setup => {
            let limit = Duration::from_secs(options.setup_seconds);
            match clients {
                Clients::Sdk(fleet) => fleet.acquired().await,
                Clients::Etcd(holders) => holders.acquired(limit).await,
            }
        }
        Phase::Steady => {
            costs
                .measure_loaded(deployment, Duration::from_secs(options.seconds))
                .await?;
            let counts = clients.counts();
            costs.sessions = counts.acquired.saturating_sub(counts.expired) as f64;
            costs.streams = clients.streams(deployment)?;
        }
        Phase::Pause => {
            for (signal, time) in [(Signal::STOP, ttl * 3 / 10), (Signal::CONT, ttl * 3 / 2)] {
                for member in &deployment.cluster.members {
                    member.signal(signal);
                }
                sleep(time).await;
            }
        }
        Phase::LeaderKill => {
            let leader = deployment.leader().await?;
            println!("  killing m{leader}");
            deployment.cluster.members[leader].kill();
            sleep(ttl / 2).await;
            restart(deployment, leader, monitor).await?;
            // Long enough for every lease that the new leader extended, but nobody renewed, to expire.
            sleep(ttl * 3 / 2).await;
        }
        Phase::RollingRestart => {
            for member in 0..deployment.cluster.members.len() {
                println!("  restarting m{member}");
                let stopping = &mut deployment.cluster.members[member];
                stopping.signal(Signal::TERM);
                stopping.ended(STOP_TIMEOUT).await?;
                restart(deployment, member, monitor).await?;
                sleep(ttl / 2).await;
            }
            sleep(ttl).await;
        }
    }
    Ok(())
}

async fn restart(deployment: &mut Deployment, member: usize, monitor: &Monitor) -> Result<()> {
    deployment.launch(member)?;
    monitor.track(&deployment.cluster);
    deployment.ready(member).await
}

async fn show_progress(clients: &Clients, monitor: &Monitor) -> Infallible {
    loop {
        let (started, before) = (Instant::now(), clients.counts());
        sleep(PROGRESS).await;
        let counts = clients.counts();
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
                Phase::Pause | Phase::LeaderKill | Phase::RollingRestart => {
                    if let Some(dials) = sample.dials {
                        row("connection attempts", dials.to_string());
                    }
                }
            }
            let (Lost { leases, locks }, gap) = (sample.lost, sample.longest_gap);
            row(
                "CPU per member, %",
                per_member(sample.cpu_seconds.iter().copied().map(percent)),
            );
            if sample.streams.iter().any(|count| *count > 0.0) {
                row("streams per member", per_member(sample.streams.clone()));
            }
            row("longest renewal gap, s", digits(gap.as_secs_f64()));
            row("leases / locks lost so far", format!("{leases} / {locks}"));
        }
        let peaks = per_member(self.peak_mib.clone());
        column.push(("Peak RSS per member, MiB".to_owned(), peaks));
        column
    }
}
