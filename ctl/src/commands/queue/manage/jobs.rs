//! `batonctl queue jobs` and `job`: list and inspect jobs without claiming them.

use std::time::SystemTime;

use baton_recipes::{JobId, JobInfo, JobQuery, JobState};
use bytes::Bytes;
use clap::Args;

use super::{job_count, state_parser, view};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::Value;
use crate::output::{self, Column, json_line, on_one_line, table_or_columns};

/// Characters of a payload or an error that a listing shows.
const PREVIEW_CHARS: usize = 40;

/// List a queue's jobs without claiming them
#[derive(Args, Debug)]
#[command(after_help = "\
Available jobs are listed in delivery order, and delayed jobs by due time. Only JSON output has
whole payloads.

Examples:
  batonctl queue jobs mails
  batonctl queue jobs mails --state delayed --limit 0 -w json")]
pub struct Jobs {
    /// Queue name
    name: String,
    /// List only jobs in these states [default: all]
    #[arg(long, value_parser = state_parser(), value_delimiter = ',', ignore_case = true)]
    state: Vec<JobState>,
    /// Maximum number of jobs per state; 0 lists all
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    limit: u32,
}

/// Show one job: its state, enqueue time, attempts, last error and payload
#[derive(Args, Debug)]
pub struct Job {
    /// Queue name
    name: String,
    /// Job ID
    job: JobId,
}

impl Jobs {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let is_selected = |state: &&JobState| self.state.is_empty() || self.state.contains(state);
        let (mut jobs, mut truncated) = (Vec::new(), Vec::new());
        for state in JobState::ALL.iter().filter(is_selected) {
            if self.read(context, *state, &mut jobs).await? {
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
        state: JobState,
        jobs: &mut Vec<JobInfo>,
    ) -> Result<bool> {
        let queue = view(context, &self.name)?;
        let mut left = if self.limit == 0 {
            u32::MAX
        } else {
            self.limit
        };
        let mut query = JobQuery::new(state);
        loop {
            let page = queue.jobs(query.clone().limit(left)).await?;
            for mut job in page.jobs {
                if !context.output.is_json() {
                    job.payload = Bytes::from(preview(&String::from_utf8_lossy(&job.payload)));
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

impl Job {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let Some(job) = view(context, &self.name)?.job(&self.job).await? else {
            return Err(Failure::error(format!(
                "queue {:?} has no job {}: it was acknowledged, cancelled or never pushed",
                self.name, self.job
            )));
        };
        if context.output.is_json() {
            return json_line(|json| write_json(json, &job));
        }
        let claim = job.claim.as_ref();
        let fields = [
            ("Job", Some(job.id.to_string())),
            ("State", Some(job.state.to_string())),
            ("Priority", Some(job.id.priority().to_string())),
            ("Enqueued", job.enqueued.map(timestamp)),
            ("Attempts", Some(job.attempts.to_string())),
            ("Last error", job.last_error),
            ("Due", job.due.map(timestamp)),
            ("Dead since", job.died.map(timestamp)),
            ("Group", job.group),
            ("Unique key", job.key),
            ("Worker", claim.map(|claim| claim.label.clone())),
            ("Session", claim.map(|claim| claim.session.to_string())),
            ("Token", claim.map(|claim| claim.token.to_string())),
            (
                "Payload",
                Some(String::from_utf8_lossy(&job.payload).into_owned()),
            ),
        ];
        let fields = fields
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        if !context.output.is_simple() {
            let rows = fields.map(|(name, value)| vec![name.to_owned(), value]);
            return table_or_columns(
                &context.output,
                &["FIELD", "VALUE"].map(Column::Text),
                rows.collect(),
            );
        }
        let line = |(name, value): (&str, String)| {
            format!("{:<12}{}\n", format!("{name}:"), on_one_line(&value))
        };
        output::print(fields.map(line).collect::<String>())
    }
}

fn timestamp(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string()
}

fn preview(text: &str) -> String {
    match text.char_indices().nth(PREVIEW_CHARS) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

fn row(job: &JobInfo) -> Vec<String> {
    let details = [
        job.due.map(|due| format!("due {}", timestamp(due))),
        job.claim.as_ref().map(|claim| match &*claim.label {
            "" => format!("session {}", claim.session),
            label => format!("worker {}", preview(label)),
        }),
        job.group.as_ref().map(|group| format!("group {group}")),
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

fn write_json(json: Value<'_>, job: &JobInfo) {
    json.object(|json| {
        json.field("job").text(&job.id.to_string());
        json.field("state").text(&job.state.to_string());
        json.field("priority").plain(job.id.priority());
        json.field("attempts").plain(job.attempts);
        for (name, time) in [
            ("enqueued", job.enqueued),
            ("due", job.due),
            ("died", job.died),
        ] {
            json.text(name, &time.map(timestamp).unwrap_or_default());
        }
        for (name, text) in [
            ("last_error", &job.last_error),
            ("group", &job.group),
            ("key", &job.key),
        ] {
            json.text(name, text.as_deref().unwrap_or_default());
        }
        if let Some(claim) = &job.claim {
            json.field("session").text(&claim.session.to_string());
            json.field("token").plain(claim.token);
            json.text("label", &claim.label);
        }
        json.field("payload").base64(&job.payload);
    });
}
