//! `batonctl queue cancel`, `run-now`, `purge`, `revive` and `discard`.

use std::collections::BTreeSet;

use baton_recipes::{BulkChange, JobId, JobState};
use clap::Args;

use super::{Filter, job_count, state_parser, view};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{self, json_line};
use crate::progress::waiting;

/// Status line of a call whose duration grows with the number of jobs.
const WAITING: &str = "waiting for the server";

/// Delete jobs that have not completed
#[derive(Args, Debug)]
#[command(after_help = "\
The worker of a claimed job loses its claim and cannot acknowledge the job. If some jobs do not
exist, the others are still cancelled and the exit code is 1.")]
pub struct Cancel {
    /// Queue name
    name: String,
    /// Job IDs
    #[arg(required = true)]
    jobs: Vec<JobId>,
}

/// Make jobs that are delayed or in retry backoff available immediately
#[derive(Args, Debug)]
#[command(after_help = "\
If some jobs are not delayed, the others are still made available and the exit code is 1.")]
pub struct RunNow {
    /// Queue name
    name: String,
    /// Job IDs
    #[arg(required = true)]
    jobs: Vec<JobId>,
}

/// Permanently delete a queue's jobs, but keep its policy and schedules
#[derive(Args, Debug)]
#[command(after_help = "\
Jobs that are pushed, or change their state, while the command runs are kept.

Deleting a part never makes its batch succeed: a job that waits for the part's set is dead-lettered,
unless it is deleted too. To let a batch continue without a part, cancel or discard the part by ID.

Examples:
  batonctl queue purge mails
  batonctl queue purge mails --state delayed,dead
  batonctl queue purge imports --set january")]
pub struct Purge {
    /// Queue name
    name: String,
    /// Delete only jobs in these states [default: all except claimed]
    #[arg(long, value_parser = state_parser(), value_delimiter = ',', ignore_case = true)]
    state: Vec<JobState>,
    #[command(flatten)]
    filter: Filter,
}

impl Cancel {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let cancelled = view(context, &self.name)?.cancel(&self.jobs).await?;
        let missing = format!("queue {:?} has no job", self.name);
        report(context, "cancelled", &self.jobs, &cancelled, &missing)
    }
}

impl RunNow {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let promoted = view(context, &self.name)?.run_now(&self.jobs).await?;
        let missing = format!("queue {:?} has no delayed job", self.name);
        report(context, "promoted", &self.jobs, &promoted, &missing)
    }
}

/// Prints how many jobs were changed, and fails with the message `missing` if any were skipped.
fn report(
    context: &Context,
    verb: &str,
    requested: &[JobId],
    changed: &[JobId],
    missing: &str,
) -> Result<()> {
    let mut seen: BTreeSet<&JobId> = changed.iter().collect();
    let skipped = requested.iter().filter(|id| seen.insert(id));
    let skipped: Vec<String> = skipped.map(JobId::to_string).collect();
    if context.output.is_json() {
        json_line(|json| {
            json.object(|json| {
                json.field(verb).plain(changed.len());
                json.field("skipped")
                    .array(&skipped, |json, id| json.text(id));
            });
        })?;
    } else if !changed.is_empty() {
        output::print(format!("{} {verb}\n", job_count(changed.len() as u64)))?;
    }
    match skipped.is_empty() {
        true => Ok(()),
        false => Err(Failure::error(format!("{missing} {}", skipped.join(", ")))),
    }
}

impl Purge {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let purge = view(context, &self.name)?.purge(&self.state);
        let purge = self.filter.tenant.iter().fold(purge, BulkChange::tenant);
        let purge = self.filter.set.iter().fold(purge, BulkChange::set);
        let purged = waiting(WAITING, purge.into_future()).await?;
        match context.output.is_json() {
            true => json_line(|json| json.object(|json| json.field("purged").plain(purged))),
            false => output::print(format!("{} purged\n", job_count(purged))),
        }
    }
}

/// Requeues dead jobs, or all of them if `jobs` is empty, and returns how many.
pub async fn revive(context: &Context, name: &str, jobs: &[JobId], force: bool) -> Result<u64> {
    let (queue, all) = (context.handle().queue(name)?, jobs.is_empty());
    // Only for the warning. A denial must come from the action, which is audited.
    let dead = queue.counts().await.map_or(0, |counts| counts.dead);
    let revived = match (all, force) {
        (true, _) => waiting(WAITING, queue.view().revive_all()).await?,
        (false, true) => queue.force_revive(jobs).await?,
        (false, false) => queue.revive(jobs).await?,
    };
    let requested = match all {
        true => dead,
        false => BTreeSet::from_iter(jobs).len() as u64,
    };
    if revived < requested {
        let skipped = job_count(requested - revived);
        output::print_stderr(format_args!(
            "batonctl: {skipped} not revived: a job is skipped if it is not dead-lettered, if \
             another job has the same deduplication key, or if a newer job has superseded it. To \
             run a superseded job anyway, pass its ID and --force"
        ));
    }
    Ok(revived)
}

/// Deletes the given dead jobs, or all of them, and returns how many.
pub async fn discard(context: &Context, name: &str, jobs: &[JobId], all: bool) -> Result<u64> {
    let queue = context.handle().queue(name)?;
    Ok(match all {
        true => waiting(WAITING, queue.view().discard_all()).await?,
        false => queue.discard(jobs).await?,
    })
}
