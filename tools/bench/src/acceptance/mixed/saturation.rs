//! `--saturate`: a standing backlog of jobs beside lock traffic must cause no refusal, and no growth of memory or disk.

use std::time::{Duration, Instant};

use anyhow::Result;
use baton_client::Client;
use baton_client::pb::AlarmType;
use baton_client::pb::alarm_request::AlarmAction;
use tokio::time::sleep;

use super::backlog::Backlog;
use super::prober::Prober;
use super::supervisor::Supervisor;
use super::worker::Mode;
use super::{CLIENTS, Report};
use crate::acceptance::deployment::Deployment;
use crate::acceptance::sampling::{self, level};
use crate::acceptance::verdict::per_member;
use crate::report::digits;
use crate::scrape;

/// Growth from the third quarter to the last at which a run fails, in percent.
const GROWTH_LIMIT: f64 = 5.0;
/// Shorter than the 3 s for which the NOSPACE alarm stays raised at least.
const ALARM_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(
    supervisor: &mut Supervisor,
    jobs: usize,
    time: Duration,
    report: &mut Report,
) -> Result<()> {
    let (access, root) = (
        supervisor.deployment.access(),
        supervisor.deployment.cluster_client()?,
    );
    let prober = Prober::start(access.clone()).await?;
    let backlog = Backlog::open(&access.connect(CLIENTS).await?, "saturated", jobs).await?;
    let shed_before = shed(&supervisor.deployment).await;
    println!("Pushing a backlog of {jobs} jobs");
    backlog.push().await?;
    println!("Saturating the queue for {time:?}");
    let work = async {
        backlog
            .work(Mode::Refill, count_alarms(&root, time))
            .await?
    };
    let ((alarms, probes), samples) = supervisor.during(prober.beside(work)).await?;
    let alarms = alarms?;
    let shed = shed(&supervisor.deployment).await - shed_before;

    probes.report("Saturated", report);
    let tally = backlog.tally.lock();
    report.row(
        "Jobs per second",
        digits(tally.completed as f64 / time.as_secs_f64()),
    );
    report.row("Worker sessions lost", tally.lost_sessions.to_string());
    let refusals = format!("{} / {shed} / {alarms}", tally.refusals);
    report.row(
        "Job calls refused / requests shed / seconds of NOSPACE",
        refusals,
    );
    report.criteria.push((
        tally.refusals == 0 && shed == 0.0 && alarms == 0 && tally.completed > 0,
        "jobs completed without a refusal, a shed request or a NOSPACE alarm".to_owned(),
    ));
    for (name, members) in sampling::series(&samples) {
        let levels = |quarter| members.each_ref().map(|series| level(series, quarter, 4));
        let (third, last) = (levels(2), levels(3));
        report.row(
            format!("Third quarter: p90 of {name} per member, MiB"),
            per_member(third),
        );
        report.row(
            format!("Last quarter: p90 of {name} per member, MiB"),
            per_member(last),
        );
        let growth = last
            .iter()
            .zip(third)
            .map(|(last, third)| 100.0 * (last / third - 1.0));
        let growth = growth.fold(f64::NAN, f64::max);
        report.row(
            format!("Highest growth of {name}, %"),
            format!("{growth:.1}"),
        );
        let criterion = format!("{name} grew by less than {GROWTH_LIMIT}% in the second half");
        report.criteria.push((growth < GROWTH_LIMIT, criterion));
    }
    Ok(())
}

/// Polls the alarms for `time`, and returns the number of polls that found NOSPACE.
async fn count_alarms(root: &Client, time: Duration) -> Result<u32> {
    let (started, mut count) = (Instant::now(), 0);
    while started.elapsed() < time {
        sleep(ALARM_INTERVAL).await;
        let raised = root.alarm(AlarmAction::Get, 0, AlarmType::Nospace).await?;
        count += u32::from(!raised.alarms.is_empty());
    }
    Ok(count)
}

/// Returns the number of requests that the members have shed, which the client's retries hide. Returns NaN if a scrape fails, as it
/// may after a leader kill.
async fn shed(deployment: &Deployment) -> f64 {
    match deployment.metrics().await {
        Ok(pages) => {
            scrape::sum(&pages.join("\n"), "baton_requests_shed_total").unwrap_or(f64::NAN)
        }
        Err(error) => {
            println!("  cannot scrape the members: {error:#}");
            f64::NAN
        }
    }
}
