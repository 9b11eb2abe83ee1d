//! Measures lock latency twice for each neighbour: with the neighbour on a second cluster (the
//! control), and on the holders' cluster. Both share the cores and the disk with the locks, so the
//! ratio isolates the queueing that the server can control.

use anyhow::{Result, ensure};
use baton_client::Client;
use clap::ValueEnum;

use super::backlog::Backlog;
use super::prober::{Prober, Probes};
use super::supervisor::Supervisor;
use super::{CLIENTS, Options, Report, deletions};
use crate::acceptance::bulk::Bulk;
use crate::acceptance::deployment::Access;
use crate::acceptance::servers::MEMBERS;
use crate::report::digits;

/// Highest allowed ratio of the lock p99 beside a neighbour to that of the control.
const SLOWDOWN_MAX: f64 = 2.0;
/// Lowest allowed ratio of the job rate in the last tenth to the rate in the first.
const TREND_MIN: f64 = 0.8;
/// Smallest backlog whose trend is judged. A tenth of a smaller one drains too fast to time.
const TREND_JOBS_MIN: usize = 500_000;
/// Largest backlog of the control. A larger one would only prolong the same load.
const CONTROL_JOBS_MAX: usize = 100_000;
/// The closed-loop concurrencies of bulk load. The best throughput is the maximum.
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

/// Writes the bulk data set, and returns the requests per second to offer.
pub async fn calibrate_bulk(access: &Access, options: &Options) -> Result<f64> {
    println!("Bulk without lock traffic");
    let bulk = Bulk::new(&access.connect(CLIENTS).await?, options.shape);
    bulk.prepare().await?;
    let (time, mut maximum) = (options.time() / 6, 0.0_f64);
    for concurrency in BULK_CONCURRENCIES {
        let rate = bulk.clone().closed_loop(concurrency, time).await;
        println!("  {concurrency} closed-loop clients complete {rate:.0} requests/s");
        maximum = maximum.max(rate);
    }
    ensure!(
        maximum > 0.0,
        "no bulk request completed without lock traffic"
    );
    Ok(maximum * f64::from(options.factor))
}

/// Runs the idle phase, and then each neighbour beside the holders and the prober.
pub async fn run(
    supervisor: &mut Supervisor,
    control: Option<Access>,
    bulk_rate: f64,
    options: &Options,
    report: &mut Report,
) -> Result<()> {
    let access = supervisor.deployment.access();
    if let Some(control) = &control
        && options.runs(Neighbour::Bulk)
    {
        Bulk::new(&control.connect(1).await?, options.shape)
            .prepare()
            .await?;
    }
    let prober = Prober::start(access.clone()).await?;
    println!("Idle");
    let idle = prober.idle(options.time() / 4).await?;
    idle.report("Idle", report);
    let phases = async {
        for &neighbour in Neighbour::value_variants() {
            if !options.runs(neighbour) {
                continue;
            }
            let (name, _) = neighbour.name_and_unit();
            let shared = Phase {
                name,
                neighbour,
                jobs: options.jobs(),
                bulk_rate,
                options,
            };
            let Some(control) = &control else {
                shared.measure(&access, &prober, report).await?;
                continue;
            };
            let separate = Phase {
                name: &format!("{name} control"),
                jobs: shared.jobs.min(CONTROL_JOBS_MAX),
                ..shared
            };
            let (control_rate, control_probes) = separate.measure(control, &prober, report).await?;
            let (rate, probes) = shared.measure(&access, &prober, report).await?;
            report.row(
                format!("{name}: throughput / control"),
                digits(rate / control_rate),
            );
            let slowdown = probes.millis(99.0) / control_probes.millis(99.0);
            report.at_most(
                format!("{name}: lock p99 / control"),
                slowdown,
                SLOWDOWN_MAX,
            );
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
}

/// One run of a neighbour.
struct Phase<'a> {
    name: &'a str,
    neighbour: Neighbour,
    jobs: usize,
    /// Bulk requests offered per second.
    bulk_rate: f64,
    options: &'a Options,
}

impl Phase<'_> {
    /// Runs the neighbour on `cluster`. Returns its throughput and the concurrent probes.
    async fn measure(
        &self,
        cluster: &Access,
        prober: &Prober,
        report: &mut Report,
    ) -> Result<(f64, Probes)> {
        let (name, (_, unit)) = (self.name, self.neighbour.name_and_unit());
        println!("{name}");
        // New clients keep the logins and failovers of old ones out of the measurement.
        let clients = cluster.connect(CLIENTS).await?;
        let (rate, probes) = prober.beside(self.load(&clients, report)).await?;
        let rate = rate?;
        report.row(format!("{name}: {unit} per second"), digits(rate));
        probes.report(name, report);
        // Waits for each member to apply its backlog, which would otherwise slow the next phase.
        for client in &clients[..MEMBERS] {
            client.get("health").await?;
        }
        Ok((rate, probes))
    }

    /// Applies the load, and returns its throughput.
    async fn load(&self, clients: &[Client], report: &mut Report) -> Result<f64> {
        let (name, options, time) = (self.name, self.options, self.options.time());
        match self.neighbour {
            Neighbour::Jobs => {
                let backlog = Backlog::open(clients, "mixed", self.jobs).await?;
                let pushed = backlog.push().await?;
                report.row(format!("{name}: pushed per second"), digits(pushed));
                let rate = backlog.drain().await?;
                let tally = backlog.tally.lock();
                let failures = format!("{} / {}", tally.refusals, tally.lost_sessions);
                report.row(format!("{name}: refusals / worker sessions lost"), failures);
                if self.jobs >= TREND_JOBS_MIN {
                    for (kind, trend) in tally.trends() {
                        let label = format!("{name}: {kind} rate in the last tenth / first tenth");
                        report.at_least(label, trend, TREND_MIN);
                    }
                }
                Ok(rate)
            }
            Neighbour::Bulk => {
                let bulk = Bulk::new(clients, options.shape);
                let tally = bulk.open_loop(self.bulk_rate, time).await?;
                let rate = |count: u64| count as f64 / time.as_secs_f64();
                let rates = |counts: [u64; 2]| counts.map(|it| digits(rate(it))).join(" / ");
                report.row(
                    format!("{name}: offered per second"),
                    digits(self.bulk_rate),
                );
                for (label, counts) in [
                    ("reads / writes", [tally.reads, tally.writes]),
                    ("rejected / timed out", [tally.rejected, tally.timed_out]),
                    (
                        "disconnected / not sent",
                        [tally.disconnected, tally.not_sent],
                    ),
                ] {
                    report.row(format!("{name}: {label} per second"), rates(counts));
                }
                report.row(
                    format!("{name}: in flight at the end"),
                    tally.unfinished.to_string(),
                );
                Ok(rate(tally.completed()))
            }
            Neighbour::Deletions => deletions::run(clients, options.deleted_keys, time).await,
        }
    }
}
