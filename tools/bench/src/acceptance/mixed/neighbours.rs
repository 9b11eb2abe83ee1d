//! Measures each neighbour twice: alone for its maximum throughput, and then beside lock traffic.

use anyhow::{Result, ensure};
use baton_client::Client;
use clap::ValueEnum;

use super::backlog::Backlog;
use super::prober::Prober;
use super::supervisor::Supervisor;
use super::{CLIENTS, Options, Report, deletions};
use crate::acceptance::bulk::Bulk;
use crate::acceptance::deployment::Access;
use crate::report::digits;

/// Highest allowed ratio of the lock p99 beside a neighbour to the idle one.
const SLOWDOWN_MAX: f64 = 8.0;
/// Lowest allowed ratio of a neighbour's throughput to its maximum.
const SHARE_MIN: f64 = 0.6;
/// Lowest allowed ratio of the job rate in the last tenth to the rate in the first.
const TREND_MIN: f64 = 0.8;
/// The closed-loop concurrencies of the bulk baseline. The best throughput is the maximum.
const BULK_CONCURRENCIES: [usize; 3] = [12, 48, 192];

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Neighbour {
    /// Pushes a backlog of jobs, half of them in ordered groups, and drains it with 64 workers.
    Jobs,
    /// Offers bulk writes and large reads, open loop, at a multiple of their closed-loop maximum.
    Bulk,
    /// Fills a prefix with keys and removes them with one range deletion, in a closed loop.
    Deletions,
}

/// The selected neighbours, each with its maximum throughput without lock traffic.
#[derive(Default)]
pub struct Baselines(Vec<(Neighbour, f64)>);

impl Baselines {
    pub async fn measure(access: &Access, options: &Options, report: &mut Report) -> Result<Self> {
        let mut baselines = Vec::new();
        // In reverse, so that jobs come last: a server may count their claims as lock traffic.
        for &neighbour in Neighbour::value_variants().iter().rev() {
            if options.only.is_empty() || options.only.contains(&neighbour) {
                let (name, unit) = neighbour.name_and_unit();
                println!("{name} without lock traffic");
                let clients = access.connect(CLIENTS).await?;
                let maximum = neighbour.maximum(&clients, options, report).await?;
                ensure!(maximum > 0.0, "no {unit} completed without lock traffic");
                report.row(
                    format!("{name} without locks: {unit} per second"),
                    digits(maximum),
                );
                baselines.insert(0, (neighbour, maximum));
            }
        }
        Ok(Self(baselines))
    }
}

/// Runs the idle phase, and then each neighbour beside the holders and the prober.
pub async fn run(
    supervisor: &mut Supervisor,
    baselines: &Baselines,
    options: &Options,
    report: &mut Report,
) -> Result<()> {
    let access = supervisor.deployment.access();
    let prober = Prober::start(access.clone()).await?;
    println!("Idle");
    let idle = prober.idle(options.time() / 2).await?;
    idle.report("Idle", report);
    let phases = async {
        for &(neighbour, maximum) in &baselines.0 {
            let (name, unit) = neighbour.name_and_unit();
            println!("{name} beside lock traffic");
            // New clients, because the logins and failovers of old ones would fall into the measurement.
            let clients = access.connect(CLIENTS).await?;
            let load = neighbour.load(&clients, maximum, options, report);
            let (rate, probes) = prober.beside(load).await?;
            let rate = rate?;
            report.row(format!("{name}: {unit} per second"), digits(rate));
            report.at_least(
                format!("{name}: throughput / maximum"),
                rate / maximum,
                SHARE_MIN,
            );
            probes.report(name, report);
            let slowdown = probes.millis(99.0) / idle.millis(99.0);
            report.at_most(format!("{name}: lock p99 / idle"), slowdown, SLOWDOWN_MAX);
        }
        Ok(())
    };
    // The kill timer spans all phases, because a phase may be shorter than its interval.
    supervisor.during(phases).await.map(drop)
}

impl Neighbour {
    fn name_and_unit(self) -> (&'static str, &'static str) {
        match self {
            Self::Jobs => ("Jobs", "jobs"),
            Self::Bulk => ("Bulk", "requests"),
            Self::Deletions => ("Deletions", "keys"),
        }
    }

    /// Returns the closed-loop throughput.
    async fn maximum(
        self,
        clients: &[Client],
        options: &Options,
        report: &mut Report,
    ) -> Result<f64> {
        let time = options.time() / 2;
        match self {
            Self::Jobs => {
                let backlog = Backlog::open(clients, "baseline", options.jobs() / 10).await?;
                let pushed = backlog.push().await?;
                report.row("Jobs without locks: pushed per second", digits(pushed));
                backlog.drain().await
            }
            Self::Bulk => {
                let (bulk, mut maximum) = (Bulk::new(clients, options.shape), 0.0_f64);
                bulk.prepare().await?;
                for concurrency in BULK_CONCURRENCIES {
                    let rate = bulk.clone().closed_loop(concurrency, time / 3).await;
                    println!("  {concurrency} closed-loop clients complete {rate:.0} requests/s");
                    maximum = maximum.max(rate);
                }
                Ok(maximum)
            }
            Self::Deletions => deletions::run(clients, options.deleted_keys, time).await,
        }
    }

    /// Applies the full load, and returns its throughput.
    async fn load(
        self,
        clients: &[Client],
        maximum: f64,
        options: &Options,
        report: &mut Report,
    ) -> Result<f64> {
        let time = options.time();
        match self {
            Self::Jobs => {
                let backlog = Backlog::open(clients, "mixed", options.jobs()).await?;
                report.row("Jobs: pushed per second", digits(backlog.push().await?));
                let rate = backlog.drain().await?;
                let tally = backlog.tally.lock();
                let failures = format!("{} / {}", tally.refusals, tally.lost_sessions);
                report.row("Jobs: refusals / worker sessions lost", failures);
                for (kind, trend) in tally.trends() {
                    let label = format!("Jobs: {kind} rate in the last tenth / first tenth");
                    report.at_least(label, trend, TREND_MIN);
                }
                Ok(rate)
            }
            Self::Bulk => {
                let bulk = Bulk::new(clients, options.shape);
                let offered = maximum * f64::from(options.factor);
                let tally = bulk.open_loop(offered, time).await?;
                let rate = |count: u64| count as f64 / time.as_secs_f64();
                let rates = |counts: [u64; 2]| counts.map(|it| digits(rate(it))).join(" / ");
                report.row("Bulk: offered per second", digits(offered));
                for (label, counts) in [
                    ("reads / writes", [tally.reads, tally.writes]),
                    ("rejected / timed out", [tally.rejected, tally.timed_out]),
                    (
                        "disconnected / not sent",
                        [tally.disconnected, tally.not_sent],
                    ),
                ] {
                    report.row(format!("Bulk: {label} per second"), rates(counts));
                }
                report.row("Bulk: in flight at the end", tally.unfinished.to_string());
                Ok(rate(tally.completed()))
            }
            Self::Deletions => deletions::run(clients, options.deleted_keys, time).await,
        }
    }
}
