//! `batonctl queue job`: shows one job without claiming it.

use std::time::{Duration, SystemTime};

use baton_recipes::{JobFailure, JobId, JobInfo, JobProgress};
use clap::Args;

use super::view;
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go::{self, rounded};
use crate::output::{self, Column, Value, json_line, on_one_line, table_or_columns};

/// Show one job: its state, progress, payload, output, failures and follow-ups
#[derive(Args, Debug)]
pub struct Job {
    /// Queue name
    name: String,
    /// Job ID
    job: JobId,
}

impl Job {
    pub(super) async fn run(self, context: &Context) -> Result<()> {
        let Some(job) = view(context, &self.name)?.job(&self.job).await? else {
            return Err(Failure::error(format!(
                "queue {:?} has no job {}: it was acknowledged, cancelled or never pushed; to keep acknowledged jobs, set \
                 --completed-retention with `batonctl queue policy`",
                self.name, self.job
            )));
        };
        if context.output.is_json() {
            return json_line(|json| write_json(json, &job));
        }
        if !context.output.is_simple() {
            let rows = fields(&job).map(|(name, value)| vec![name.to_owned(), value]);
            let failures = job
                .failures
                .iter()
                .map(|it| vec!["Failure".to_owned(), summary(it)]);
            let columns = ["FIELD", "VALUE"].map(Column::Text);
            return table_or_columns(&context.output, &columns, rows.chain(failures).collect());
        }
        let line =
            |name: &str, value: &str| format!("{:<12}{}\n", format!("{name}:"), on_one_line(value));
        let mut text: String = fields(&job)
            .map(|(name, value)| line(name, &value))
            .collect();
        for failure in &job.failures {
            text += &line("Failure", &summary(failure));
            let frames = failure.stack_trace.iter().flat_map(|trace| trace.lines());
            text.extend(
                frames.map(|frame| {
                    format!("{:<14}{}\n", "", on_one_line(&frame.replace('\t', "    ")))
                }),
            );
        }
        output::print(text)
    }
}

fn fields(job: &JobInfo) -> impl Iterator<Item = (&'static str, String)> {
    let claim = job.claim.as_ref();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let attempts = match job.max_attempts {
        Some(max) => format!("{} of {max}", job.attempts),
        None => job.attempts.to_string(),
    };
    let fields = [
        ("Job", Some(job.id.to_string())),
        ("State", Some(job.state.to_string())),
        ("Priority", Some(job.id.priority().to_string())),
        ("Enqueued", job.enqueued.map(timestamp)),
        ("Attempts", Some(attempts)),
        ("Last error", job.last_error.clone()),
        ("Due", job.due.map(timestamp)),
        ("Dead since", job.died.map(timestamp)),
        ("Completed", job.completed.map(timestamp)),
        ("Group", job.group.clone()),
        ("Dedup key", job.key.clone()),
        ("Tenant", job.tenant.clone()),
        ("Part of", job.part_of.clone()),
        ("After", job.after.clone()),
        (
            "Parts",
            job.batch
                .map(|it| format!("{} of {} finished, {} dead", it.finished, it.total, it.dead)),
        ),
        (
            "Superseded",
            job.is_superseded
                .then(|| "a newer job with its key was pushed".to_owned()),
        ),
        ("Worker", claim.map(|claim| claim.label.clone())),
        ("Session", claim.map(|claim| claim.session.to_string())),
        ("Token", claim.map(|claim| claim.token.to_string())),
        ("Time limit", job.time_limit.map(go::duration)),
        ("Time left", job.time_left.map(rounded).map(go::duration)),
        (
            "Isolated",
            job.is_isolated
                .then(|| "suspected of crashing its workers".to_owned()),
        ),
        ("Progress", job.progress.as_ref().map(progress)),
        ("Payload", Some(text(&job.payload))),
        ("Output", job.output.as_deref().map(text)),
    ];
    let fields = fields
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    let headers = job
        .headers
        .iter()
        .map(|(name, value)| ("Header", format!("{name}={value}")));
    let follow_ups = job
        .follow_ups
        .iter()
        .map(|it| ("Follow-up", format!("{} {}", it.queue, it.id)));
    fields.chain(headers).chain(follow_ups)
}

fn summary(failure: &JobFailure) -> String {
    let worker = match &*failure.worker {
        "" => String::new(),
        label => format!(" (worker: {label})"),
    };
    let (attempt, time) = (failure.attempt, timestamp(failure.failed));
    format!("attempt {attempt} at {time}: {}{worker}", failure.error)
}

pub(super) fn progress(progress: &JobProgress) -> String {
    let text = format!("{}% {}", progress.percent, progress.message);
    text.trim_end().to_owned()
}

pub(super) fn timestamp(time: SystemTime) -> String {
    humantime::format_rfc3339_seconds(time).to_string()
}

pub(super) fn write_json(json: Value<'_>, job: &JobInfo) {
    json.object(|json| {
        json.field("job").text(&job.id.to_string());
        json.field("state").text(&job.state.to_string());
        json.field("priority").plain(job.id.priority());
        json.field("attempts").plain(job.attempts);
        for (name, time) in [
            ("enqueued", job.enqueued),
            ("due", job.due),
            ("died", job.died),
            ("completed", job.completed),
        ] {
            json.text(name, &time.map(timestamp).unwrap_or_default());
        }
        for (name, text) in [
            ("last_error", &job.last_error),
            ("group", &job.group),
            ("key", &job.key),
            ("tenant", &job.tenant),
            ("part_of", &job.part_of),
            ("after", &job.after),
        ] {
            json.text(name, text.as_deref().unwrap_or_default());
        }
        if let Some(claim) = &job.claim {
            json.field("session").text(&claim.session.to_string());
            json.field("token").plain(claim.token);
            json.text("label", &claim.label);
        }
        json.field("payload").base64(&job.payload);
        if !job.headers.is_empty() {
            json.field("headers").object(|json| {
                for (name, value) in &job.headers {
                    json.field(name).text(value);
                }
            });
        }
        let millis = |time: Option<Duration>| time.map(|time| time.as_millis());
        for (name, number) in [
            ("max_attempts", job.max_attempts.map(u128::from)),
            ("time_limit_ms", millis(job.time_limit)),
            ("time_left_ms", millis(job.time_left)),
        ] {
            if let Some(number) = number {
                json.field(name).plain(number);
            }
        }
        if let Some(batch) = job.batch {
            json.field("batch").object(|json| {
                json.field("total").plain(batch.total);
                json.field("finished").plain(batch.finished);
                json.field("dead").plain(batch.dead);
            });
        }
        if job.is_superseded {
            json.field("superseded").plain(true);
        }
        if job.is_isolated {
            json.field("isolated").plain(true);
        }
        if let Some(progress) = &job.progress {
            json.field("progress").object(|json| {
                json.field("percent").plain(progress.percent);
                json.field("message").text(&progress.message);
            });
        }
        if let Some(output) = &job.output {
            json.field("output").base64(output);
        }
        json.list("failures", &job.failures, write_failure);
        json.list("follow_ups", &job.follow_ups, |json, follow_up| {
            json.object(|json| {
                json.field("queue").text(&follow_up.queue);
                json.field("job").text(&follow_up.id.to_string());
            });
        });
    });
}

fn write_failure(json: Value<'_>, failure: &JobFailure) {
    json.object(|json| {
        json.field("attempt").plain(failure.attempt);
        json.field("failed").text(&timestamp(failure.failed));
        json.field("error").text(&failure.error);
        json.text(
            "stack_trace",
            failure.stack_trace.as_deref().unwrap_or_default(),
        );
        json.text("label", &failure.worker);
    });
}
