//! `batonctl queue cancel`, `run-now`, `purge`, `revive` and `discard`.

use std::collections::BTreeSet;

use baton_proto::v1 as pb;
use baton_recipes::{BulkChange, JobId, JobState, QueueCounts};
use clap::Args;

use super::{Filter, job_count, state_parser, view};
use crate::commands::queue::with_queue;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{self, json_line};
use crate::progress::Progress;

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
        let request = pb::CancelJobsRequest {
            queue: self.name.clone(),
            ids: ids(&self.jobs),
        };
        let response = context.administer_bulk(async |it| it.cancel_jobs(request).await);
        let cancelled = match response.await? {
            Some(response) => without(&self.jobs, response.skipped),
            None => view(context, &self.name)?.cancel(&self.jobs).await?,
        };
        let missing = format!("queue {:?} has no job", self.name);
        report(context, "cancelled", &self.jobs, &cancelled, &missing)
    }
}

impl RunNow {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let request = pb::RunJobsNowRequest {
            queue: self.name.clone(),
            ids: ids(&self.jobs),
        };
        let response = context.administer_bulk(async |it| it.run_jobs_now(request).await);
        let promoted = match response.await? {
            Some(response) => without(&self.jobs, response.skipped),
            None => view(context, &self.name)?.run_now(&self.jobs).await?,
        };
        let missing = format!("queue {:?} has no delayed job", self.name);
        report(context, "promoted", &self.jobs, &promoted, &missing)
    }
}

fn ids(jobs: &[JobId]) -> Vec<String> {
    jobs.iter().map(JobId::to_string).collect()
}

/// Returns the distinct jobs that were not skipped.
fn without(jobs: &[JobId], skipped: Vec<String>) -> Vec<JobId> {
    let mut seen = BTreeSet::from_iter(skipped);
    let changed = jobs.iter().filter(|id| seen.insert(id.to_string()));
    changed.cloned().collect()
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
        let queue = view(context, &self.name)?;
        let on_wire = |state: &JobState| {
            pb::JobState::from_str_name(&state.to_string().to_uppercase()).unwrap_or_default()
                as i32
        };
        let request = pb::PurgeQueueRequest {
            queue: self.name.clone(),
            states: self.state.iter().map(on_wire).collect(),
            tenant: self.filter.tenant.clone().unwrap_or_default(),
            set: self.filter.set.clone().unwrap_or_default(),
        };
        let response = context.administer_bulk(async |it| it.purge_queue(request).await);
        let purged = match response.await? {
            Some(response) => response.purged,
            None => {
                let total = self.selected(queue.counts().await?);
                let purge = self
                    .filter
                    .tenant
                    .iter()
                    .fold(queue.purge(&self.state), BulkChange::tenant);
                let purge = self.filter.set.iter().fold(purge, BulkChange::set);
                count_with_progress(purge, "purged", total).await?
            }
        };
        match context.output.is_json() {
            true => json_line(|json| json.object(|json| json.field("purged").plain(purged))),
            false => output::print(format!("{} purged\n", job_count(purged))),
        }
    }

    fn selected(&self, counts: QueueCounts) -> u64 {
        let all = [
            counts.free,
            counts.taken,
            counts.delayed,
            counts.behind,
            counts.dead,
            counts.completed,
        ];
        let is_selected = |state: &JobState| match self.state[..] {
            [] => *state != JobState::Claimed,
            _ => self.state.contains(state),
        };
        let selected = JobState::ALL
            .iter()
            .zip(all)
            .filter(|(state, _)| is_selected(state));
        selected.map(|(_, count)| count).sum()
    }
}

/// Requeues dead jobs, or all of them if `jobs` is empty, and returns how many.
pub async fn revive(context: &Context, name: &str, jobs: &[JobId], force: bool) -> Result<u64> {
    let (queue, all) = (view(context, name)?, jobs.is_empty());
    // Only for progress and the warning. A denial must come from the action, which is audited.
    let dead = queue.counts().await.map_or(0, |counts| counts.dead);
    let request = pb::ReviveJobsRequest {
        queue: name.to_owned(),
        ids: ids(jobs),
        all,
        force,
    };
    let response = context.administer_bulk(async |it| it.revive_jobs(request).await);
    let revived = match response.await? {
        Some(response) => u64::from(response.revived),
        None if all => count_with_progress(queue.revive_all(), "revived", dead).await?,
        None if force => with_queue(context, name, async |it| it.force_revive(jobs).await).await?,
        None => with_queue(context, name, async |it| it.revive(jobs).await).await?,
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
    let queue = view(context, name)?;
    let request = pb::DiscardJobsRequest {
        queue: name.to_owned(),
        ids: ids(jobs),
        all,
    };
    let response = context.administer_bulk(async |it| it.discard_jobs(request).await);
    match response.await? {
        Some(response) => Ok(response.discarded.into()),
        None if all => {
            count_with_progress(queue.discard_all(), "discarded", queue.counts().await?.dead).await
        }
        None => with_queue(context, name, async |it| it.discard(jobs).await).await,
    }
}

/// Runs a change of about `total` jobs with a progress line, and returns the number of changed jobs.
async fn count_with_progress(
    mut change: BulkChange,
    verb: &'static str,
    total: u64,
) -> Result<u64> {
    let (mut progress, mut count) = (Progress::new(verb, total), 0);
    while let Some(batch) = change.next_batch().await? {
        progress.add(batch);
        count += batch;
    }
    Ok(count)
}
