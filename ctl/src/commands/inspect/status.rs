//! `batonctl status`: the cluster's problems.

use std::collections::BTreeSet;
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::problem::Severity;
use clap::Args;

use super::explain;
use super::format::{duration, print_json, print_rows};
use crate::commands::debug::anonymous_client;
use crate::commands::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, Result, UNHEALTHY};
use crate::output::{self, Column, on_one_line};

/// Show cluster problems: lost quorum, exhausted limits, expiring certificates, stuck locks and more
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
        let overview = match context.client.get_overview(request).await {
            Ok(overview) => overview,
            Err(error) => {
                let is_silent = matches!(
                    &error,
                    baton_client::Error::Unavailable { last, .. } if !last.contains("no leader")
                );
                // Without a login, a silent member is down, and another call would time out too.
                if !is_silent || context.flags.user.is_some() {
                    check_quorum(context).await?;
                }
                return Err(explain(error));
            }
        };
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

/// Explains a lost quorum to a user who cannot log in, and then fails.
async fn check_quorum(context: &Context) -> Result<()> {
    let client = anonymous_client(context)?;
    match client.get_quorum(pb::GetQuorumRequest {}).await {
        Ok(pb::Quorum { problems }) if !problems.is_empty() => {
            let overview = pb::Overview {
                problems,
                ..pb::Overview::default()
            };
            match context.output.is_json() {
                true => print_json(&overview)?,
                false => print_problems(context, &overview)?,
            }
        }
        _ => return Ok(()),
    }
    let text = "no quorum: the member is up but has no leader, so logging in fails. Restart or reconnect the other members";
    Err(Failure::new(UNHEALTHY, text))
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
    let resilience = resilience(overview);
    let totals = overview.totals.unwrap_or_default();
    let jobs = totals.jobs.unwrap_or_default();
    output::print(format!(
        "Version  Baton {}\nMembers  {reachable} of {} reachable, {}{observers}\n{resilience}Locks    {} with {} waiting\n\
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
    print_members(context, overview)?;
    print_problems(context, overview)
}

/// Returns the lines about failure tolerance and backups.
fn resilience(overview: &pb::Overview) -> String {
    let tolerance = overview.failure_tolerance();
    let voters = overview
        .members
        .iter()
        .filter(|it| !it.learner && !it.observer);
    let (all, healthy) = (
        voters.clone().count(),
        voters.filter(|it| it.healthy).count(),
    );
    let expected = match overview.expected_size {
        0 => String::new(),
        size => format!(", expected size {size}"),
    };
    let backup = match overview.backup_age_ms {
        Some(age) => format!("{} ago", duration(age)),
        None => "none recorded".to_owned(),
    };
    format!(
        "Voters   {healthy} of {all} healthy{expected}, failure tolerance {tolerance}\nBackup   {backup}\n"
    )
}

fn print_members(context: &Context, overview: &pb::Overview) -> Result<()> {
    let row = |it: &pb::ClusterMember| {
        let name = match it.name.is_empty() {
            true => format!("{:x}", it.id),
            false => it.name.clone(),
        };
        let role = match (it.leader && overview.has_quorum, it.observer, it.learner) {
            (true, ..) => "leader",
            (_, true, _) => "observer",
            (.., true) => "learner",
            _ => "follower",
        };
        let status = match (it.reachable, it.healthy) {
            (false, _) => "unreachable",
            (true, false) => "unhealthy",
            (true, true) => "healthy",
        };
        let contact = match it.last_contact_ms {
            Some(ms @ ..1000) => format!("{ms}ms"),
            Some(ms) => duration(ms),
            None => "-".to_owned(),
        };
        let lag = it.lag.map_or("-".to_owned(), |lag| lag.to_string());
        let (delay, window) = match it.resources.filter(|it| it.window_ppm > 0) {
            Some(it) => (
                format!("{}ms", it.lock_delay_us / 1000),
                format!("{:.1}%", f64::from(it.window_ppm) / 1e4),
            ),
            None => ("-".to_owned(), "-".to_owned()),
        };
        let (role, status) = (role.to_owned(), status.to_owned());
        vec![name, role, status, lag, contact, delay, window]
    };
    let columns = [
        Column::Text("MEMBER"),
        Column::Text("ROLE"),
        Column::Text("STATUS"),
        Column::Number("LAG"),
        Column::Number("LAST CONTACT"),
        Column::Number("LOCK DELAY"),
        Column::Number("WINDOW"),
    ];
    print_rows(context, &columns, overview.members.iter().map(row), "")?;
    output::print("\n")
}

fn print_problems(context: &Context, overview: &pb::Overview) -> Result<()> {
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
    if overview.problems_omitted > 0 {
        output::print(format!("and {} more\n", overview.problems_omitted))?;
    }
    let mut seen = BTreeSet::new();
    let kinds = overview
        .problems
        .iter()
        .filter(|it| !it.remedy.is_empty() && seen.insert((&it.title, &it.remedy)));
    let remedies = kinds.map(|it| on_one_line(&format!("  {}: {}", it.title, it.remedy)));
    match Vec::from_iter(remedies).join("\n").as_str() {
        "" => Ok(()),
        remedies => output::print(format!("\nWhat to do\n{remedies}\n")),
    }
}
