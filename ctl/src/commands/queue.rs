//! `batonctl queue`: pushes, runs and inspects jobs through the Rust library's job queue.

mod capture;
mod command;
mod manage;
mod pop;
mod progress;
mod push;
mod wait;
mod work;

use std::time::SystemTime;

use baton_recipes::{JobId, JobInfo, JobQuery, JobState, QueueCounts, QueueStatus, QueueView};
use clap::{Args, Subcommand};

use crate::context::Context;
use crate::error::Result;
use crate::output::{self, Column, json_line, table_or_columns};
pub use manage::list_queues;

/// Push and process jobs in a queue with at-least-once delivery
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl queue push mails '{\"to\": \"alice\"}'
  batonctl queue push mails --priority 10 < urgent.json
  batonctl queue push reports march --wait               # print the job's output
  batonctl queue pop mails                               # print a job and acknowledge it
  batonctl queue pop mails -- ./send-mail                # acknowledge if the command succeeds
  batonctl queue pop mails --attempts 5 -- ./send-mail   # dead-letter after five failures
  batonctl queue work mails --concurrency 8 -- ./send-mail
  batonctl queue jobs mails --state dead
  batonctl queue list                                    # all queues
  batonctl queue policy mails --attempts 5
  batonctl queue jobs mails --state delayed")]
pub enum Queue {
    Push(push::Push),
    Pop(pop::Pop),
    Work(work::Work),
    Wait(wait::Wait),
    Progress(progress::Progress),
    /// List all queues, or show one queue's job counts, largest tenants, awaited sets and claims
    List {
        /// Queue name
        name: Option<String>,
    },
    /// List dead-lettered jobs and their failure reasons (superseded by `queue jobs --state dead`)
    Dead {
        /// Queue name
        name: String,
    },
    #[command(alias = "retry")]
    Revive(Revive),
    Discard(Discard),
    #[command(flatten)]
    Manage(manage::Manage),
}

/// Requeue dead-lettered jobs and reset their attempt counts
#[derive(Args, Debug)]
pub struct Revive {
    /// Queue name
    name: String,
    /// Job IDs [default: all dead-lettered jobs that are not superseded]
    jobs: Vec<JobId>,
    /// Also requeue superseded jobs, whose older payloads then run after newer ones
    #[arg(long, requires = "jobs")]
    force: bool,
}

/// Permanently delete dead-lettered jobs
#[derive(Args, Debug)]
pub struct Discard {
    /// Queue name
    name: String,
    /// Job IDs
    #[arg(required_unless_present = "all")]
    jobs: Vec<JobId>,
    /// Delete all dead-lettered jobs. A job that waits for a deleted part is dead-lettered
    #[arg(long, conflicts_with = "jobs")]
    all: bool,
}

impl Queue {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Push(push) => push.run(context).await,
            Self::Pop(pop) => pop.run(context).await,
            Self::Work(work) => work.run(context).await,
            Self::Progress(progress) => progress.run(context).await,
            Self::Wait(wait) => wait.run(context).await,
            Self::List { name: Some(name) } => list(context, &name).await,
            Self::List { name: None } => list_queues(context, &|_| true).await,
            Self::Manage(manage) => manage.run(context).await,
            Self::Dead { name } => dead(context, &name).await,
            Self::Revive(Revive { name, jobs, force }) => {
                let count = manage::revive(context, &name, &jobs, force).await?;
                output::print(format!("{count} jobs are back\n"))
            }
            Self::Discard(Discard { name, jobs, all }) => {
                let count = manage::discard(context, &name, &jobs, all).await?;
                output::print(format!("{count} jobs are gone\n"))
            }
        }
    }
}

fn view(context: &Context, name: &str) -> Result<QueueView> {
    Ok(context.handle().queue(name)?.view())
}

async fn all_jobs(queue: &QueueView, query: JobQuery) -> Result<Vec<JobInfo>> {
    let (mut all, mut query) = (Vec::new(), query.limit(1000));
    loop {
        let page = queue.jobs(query.clone()).await?;
        all.extend(page.jobs);
        match page.next {
            Some(next) => query = query.after(next),
            None => return Ok(all),
        }
    }
}

async fn dead(context: &Context, name: &str) -> Result<()> {
    let dead = all_jobs(&view(context, name)?, JobQuery::new(JobState::Dead)).await?;
    let since = |job: &JobInfo| {
        humantime::format_rfc3339_seconds(job.died.unwrap_or(SystemTime::UNIX_EPOCH)).to_string()
    };
    let reason = |job: &JobInfo| job.last_error.clone().unwrap_or_default();
    if context.output.is_json() {
        return json_line(|json| {
            json.array(&dead, |json, job| {
                json.object(|json| {
                    json.field("job").text(&job.id.to_string());
                    json.field("attempts").plain(job.attempts);
                    json.field("since").text(&since(job));
                    json.field("reason").text(&reason(job));
                    json.field("payload").base64(&job.payload);
                    if job.is_superseded {
                        json.field("superseded").plain(true);
                    }
                });
            });
        });
    }
    let columns = [
        Column::Text("JOB"),
        Column::Number("ATTEMPTS"),
        Column::Text("SINCE"),
        Column::Text("REASON"),
    ];
    let cells = dead.iter().map(|job| {
        let (id, attempts) = (job.id.to_string(), job.attempts.to_string());
        let mark = if job.is_superseded {
            "superseded; "
        } else {
            ""
        };
        vec![id, attempts, since(job), format!("{mark}{}", reason(job))]
    });
    table_or_columns(&context.output, &columns, cells.collect())
}

async fn list(context: &Context, name: &str) -> Result<()> {
    let queue = view(context, name)?;
    let status = queue.status().await?;
    let claimed = all_jobs(&queue, JobQuery::new(JobState::Claimed).without_payloads()).await?;
    let claims: Vec<_> = claimed.into_iter().filter_map(|job| job.claim).collect();
    let counts = status.counts;
    let jobs = counts.free + counts.taken + counts.delayed + counts.behind;
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.field("jobs").plain(jobs);
                json.field("claims").array(&claims, |json, claim| {
                    json.object(|json| {
                        json.field("job").text(&claim.job.to_string());
                        json.field("session").text(&claim.session.to_string());
                        json.field("token").plain(claim.token);
                        json.text("label", &claim.label);
                    });
                });
                json.field("idle").plain(status.idle_workers);
                json.field("delayed").plain(counts.delayed);
                json.field("behind").plain(counts.behind);
                json.field("dead").plain(counts.dead);
                json.number("completed", counts.completed.into());
                if status.paused {
                    json.field("paused").plain(true);
                }
                if let Some(full) = &status.held_back_by {
                    json.field("held_back_by").text(full);
                }
                json.list("tenants", &status.tenants, |json, it| {
                    json.object(|json| {
                        json.field("tenant").text(&it.tenant);
                        json.field("available").plain(it.available);
                        json.field("claimed").plain(it.claimed);
                    });
                });
                json.list("sets", &status.sets, |json, set| {
                    json.object(|json| {
                        json.field("name").text(&set.name);
                        json.field("parts").plain(set.parts);
                        json.field("dead").plain(set.dead);
                        json.field("total").plain(set.total);
                        json.field("finished").plain(set.finished);
                        json.field("waiting_job").text(&set.waiting_job.to_string());
                    });
                });
            });
        });
    }
    if context.output.is_simple() {
        output::print(format!(
            "{} jobs, {} of them claimed, {} workers idle\n",
            jobs, counts.taken, status.idle_workers
        ))?;
        let QueueCounts {
            delayed,
            behind,
            dead,
            ..
        } = counts;
        if delayed + behind + dead > 0 {
            let or_set = if status.sets.is_empty() {
                ""
            } else {
                " or set"
            };
            output::print(format!(
                "{delayed} delayed, {behind} blocked by their group{or_set}; {dead} dead\n"
            ))?;
        }
        if counts.completed > 0 {
            output::print(format!("{} completed\n", counts.completed))?;
        }
        if status.paused {
            output::print("the queue is paused\n")?;
        }
        if let Some(full) = &status.held_back_by {
            output::print(format!(
                "held back by queue {full:?}, which its follow-ups have filled\n"
            ))?;
        }
    }
    print_tenants_and_sets(context, &status)?;
    if context.output.is_simple() && claims.is_empty() {
        return Ok(());
    }
    let columns = [
        Column::Text("JOB"),
        Column::Number("TOKEN"),
        Column::Text("SESSION"),
        Column::Text("WHO"),
    ];
    let cells = claims
        .iter()
        .map(|claim| {
            vec![
                claim.job.to_string(),
                claim.token.to_string(),
                claim.session.to_string(),
                claim.label.clone(),
            ]
        })
        .collect();
    table_or_columns(&context.output, &columns, cells)
}

fn print_tenants_and_sets(context: &Context, status: &QueueStatus) -> Result<()> {
    if !status.tenants.is_empty() {
        let columns = [
            Column::Text("TENANT"),
            Column::Number("AVAILABLE"),
            Column::Number("CLAIMED"),
        ];
        let rows = status.tenants.iter().map(|it| {
            let (available, claimed) = (it.available.to_string(), it.claimed.to_string());
            vec![it.tenant.clone(), available, claimed]
        });
        table_or_columns(&context.output, &columns, rows.collect())?;
    }
    if !status.sets.is_empty() {
        let columns = [
            Column::Text("SET"),
            Column::Number("PARTS LEFT"),
            Column::Number("DEAD"),
            Column::Text("WAITING JOB"),
            Column::Number("FINISHED"),
            Column::Number("TOTAL"),
        ];
        let rows = status.sets.iter().map(|set| {
            let (parts, dead) = (set.parts.to_string(), set.dead.to_string());
            vec![
                set.name.clone(),
                parts,
                dead,
                set.waiting_job.to_string(),
                set.finished.to_string(),
                set.total.to_string(),
            ]
        });
        table_or_columns(&context.output, &columns, rows.collect())?;
    }
    Ok(())
}
