//! `batonctl status`: the cluster's problems.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::problem::Severity;
use clap::Args;

use super::explain;
use super::format::{print_json, print_rows};
use crate::commands::debug::lacks_leader;
use crate::commands::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, Result, UNHEALTHY};
use crate::output::{self, Column, on_one_line};

/// Show cluster problems: lost quorum, deadlocks, stuck locks, backlogs, dead jobs and more
#[derive(Args, Debug)]
#[command(after_help = "\
Exits with 0 if there is no problem, with 69 if there is a critical problem or a warning, and with 1
if the request fails. A notice does not affect the exit code. With authentication enabled, the
report covers only the resources that the user may read.

Examples:
  batonctl status
  batonctl status --long-hold=30m --backlog=5m -w json")]
pub struct Status {
    /// Report a lock with waiters that has been held this long [default: 60s]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    long_hold: Option<Duration>,
    /// Report a queue whose oldest available job has waited this long [default: 60s]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    backlog: Option<Duration>,
}

impl Status {
    pub async fn run(self, context: &Context) -> Result<()> {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let request = pb::GetOverviewRequest {
            long_hold_ms: self.long_hold.map(millis),
            backlog_ms: self.backlog.map(millis),
        };
        let overview = context.client.get_overview(request).await;
        let is_unavailable = matches!(overview, Err(baton_client::Error::Unavailable { .. }));
        if is_unavailable && context.flags.user.is_some() && lacks_leader(context).await {
            let text = "no quorum: the member is up but has no leader, so logging in fails. Restart or reconnect the other members";
            return Err(Failure::new(UNHEALTHY, text));
        }
        let overview = overview.map_err(explain)?;
        match context.output.is_json() {
            true => print_json(&overview)?,
            false => print(context, &overview)?,
        }
        let mut severities = overview.problems.iter().map(pb::Problem::severity);
        match severities.all(|severity| severity == Severity::Notice) {
            true => Ok(()),
            false => Err(Failure::silent(UNHEALTHY)),
        }
    }
}

fn print(context: &Context, overview: &pb::Overview) -> Result<()> {
    let (observers, members): (Vec<_>, Vec<_>) =
        overview.members.iter().partition(|it| it.observer);
    let observers = match observers.len() {
        0 => String::new(),
        all => {
            let reachable = observers.iter().filter(|it| it.reachable).count();
            format!("; {reachable} of {all} observers reachable")
        }
    };
    let reachable = members.iter().filter(|it| it.reachable).count();
    let leader = members.iter().find(|it| it.leader && overview.has_quorum);
    let totals = overview.totals.unwrap_or_default();
    let jobs = totals.jobs.unwrap_or_default();
    output::print(format!(
        "Version  Baton {}\nMembers  {reachable} of {} reachable, {}{observers}\nLocks    {} with {} waiting\n\
         Queues   {} with {} available, {} claimed, {} delayed, {} blocked and {} dead\n\n",
        on_one_line(&overview.version),
        members.len(),
        leader.map_or("no leader".to_owned(), |it| format!(
            "leader {}",
            on_one_line(&it.name)
        )),
        totals.locks,
        totals.waiters,
        totals.queues,
        jobs.free,
        jobs.taken,
        jobs.delayed,
        jobs.behind,
        jobs.dead,
    ))?;
    let row = |it: &pb::Problem| {
        vec![
            it.severity().as_str_name().to_lowercase(),
            it.message.clone(),
        ]
    };
    let columns = [Column::Text("SEVERITY"), Column::Text("PROBLEM")];
    print_rows(
        context,
        &columns,
        overview.problems.iter().map(row),
        "No problems",
    )?;
    match overview.problems_omitted {
        0 => Ok(()),
        omitted => output::print(format!("and {omitted} more\n")),
    }
}
