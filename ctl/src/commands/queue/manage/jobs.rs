//! `batonctl queue jobs`: lists jobs without claiming them.

use baton_recipes::{JobInfo, JobQuery, JobState, QueueView};
use bytes::Bytes;
use clap::Args;

use super::job::{progress, timestamp, write_json};
use super::{Filter, job_count, state_parser, view};
use crate::context::Context;
use crate::error::Result;
use crate::output::{self, Column, json_line, table_or_columns};

/// Characters of a payload or an error that a listing shows.
const PREVIEW_CHARS: usize = 40;

/// List a queue's jobs without claiming them
#[derive(Args, Debug)]
#[command(after_help = "\
Available jobs are listed in delivery order, ignoring the turns of tenants, and delayed jobs by due
time. Only JSON output has whole payloads, outputs and failures.

Examples:
  batonctl queue jobs mails
  batonctl queue jobs mails --state dead --error timeout
  batonctl queue jobs mails --state delayed --limit 0 -w json")]
pub struct Jobs {
    /// Queue name
    name: String,
    /// List only jobs in these states [default: all]
    #[arg(long, value_parser = state_parser(), value_delimiter = ',', ignore_case = true)]
    state: Vec<JobState>,
    /// List only jobs whose last error contains this text, ignoring case
    #[arg(long, value_name = "TEXT")]
    error: Option<String>,
    #[command(flatten)]
    filter: Filter,
    /// Maximum number of jobs per state; 0 lists all
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    limit: u32,
}

impl Jobs {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let queue = view(context, &self.name)?;
        let is_selected = |state: &&JobState| self.state.is_empty() || self.state.contains(state);
        let (mut jobs, mut truncated) = (Vec::new(), Vec::new());
        for state in JobState::ALL.iter().filter(is_selected) {
            if self.read(context, &queue, *state, &mut jobs).await? {
                truncated.push(state);
            }
        }
        if context.output.is_json() {
            json_line(|json| json.array(&jobs, write_json))?;
        } else if jobs.is_empty() && context.output.is_simple() {
            output::print("there are no jobs\n")?;
        } else {
            let columns = [
                Column::Text("JOB"),
                Column::Text("STATE"),
                Column::Number("ATTEMPTS"),
                Column::Text("ENQUEUED"),
                Column::Text("DETAIL"),
                Column::Text("PAYLOAD"),
            ];
            table_or_columns(&context.output, &columns, jobs.iter().map(row).collect())?;
        }
        for state in truncated {
            let shown = job_count(self.limit.into());
            output::print_stderr(format_args!(
                "More jobs are {state} than the {shown} shown; use --limit 0 to list all."
            ));
        }
        Ok(())
    }

    /// Appends the jobs in `state`, and returns whether the limit left any out.
    async fn read(
        &self,
        context: &Context,
        queue: &QueueView,
        state: JobState,
        jobs: &mut Vec<JobInfo>,
    ) -> Result<bool> {
        let mut left = if self.limit == 0 {
            u32::MAX
        } else {
            self.limit
        };
        let query = JobQuery::new(state).error(self.error.as_deref().unwrap_or_default());
        let query = self.filter.tenant.iter().fold(query, JobQuery::tenant);
        let mut query = self.filter.set.iter().fold(query, JobQuery::set);
        loop {
            let page = queue.jobs(query.clone().limit(left)).await?;
            for mut job in page.jobs {
                if !context.output.is_json() {
                    job.payload = Bytes::from(preview(&String::from_utf8_lossy(&job.payload)));
                    (job.output, job.failures) = (None, Vec::new());
                }
                jobs.push(job);
                left -= 1;
            }
            match page.next {
                Some(next) if left > 0 => query = query.after(next),
                next => return Ok(next.is_some()),
            }
        }
    }
}

fn preview(text: &str) -> String {
    match text.char_indices().nth(PREVIEW_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

fn row(job: &JobInfo) -> Vec<String> {
    // A successor has never run, unlike a suspect.
    let wait = match job.key.is_some() && job.attempts == 0 {
        true => "waits for a job with its key",
        false => "waits for isolation",
    };
    let has_no_due_time = job.state == JobState::Delayed && job.due.is_none();
    let details = [
        job.is_superseded.then(|| "superseded".to_owned()),
        has_no_due_time.then(|| wait.to_owned()),
        job.due.map(|due| format!("due {}", timestamp(due))),
        job.claim.as_ref().map(|claim| match &*claim.label {
            "" => format!("session {}", claim.session),
            label => format!("worker {}", preview(label)),
        }),
        job.progress.as_ref().map(|it| preview(&progress(it))),
        job.completed
            .map(|at| format!("completed {}", timestamp(at))),
        job.group.as_ref().map(|group| format!("group {group}")),
        job.tenant.as_ref().map(|name| format!("tenant {name}")),
        job.part_of.as_ref().map(|name| format!("part of {name}")),
        job.after.as_ref().map(|name| format!("after {name}")),
        job.last_error.as_deref().map(preview),
    ];
    let details: Vec<String> = details.into_iter().flatten().collect();
    vec![
        job.id.to_string(),
        job.state.to_string(),
        job.attempts.to_string(),
        job.enqueued.map_or("-".to_owned(), timestamp),
        if details.is_empty() {
            "-".to_owned()
        } else {
            details.join("; ")
        },
        String::from_utf8_lossy(&job.payload).into_owned(),
    ]
}
