//! Running a command for one job. `queue pop` and `queue work` share these options and the rules for the job's outcome.

use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::time::Duration;

use baton_recipes::{Failed, Job, LossReason, Queue};
use bytes::Bytes;
use clap::Args;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;

use crate::commands::session::{Options, Session};
use crate::commands::timeout::{positive, seconds};
use crate::error::Result;
use crate::go;
use crate::signals::Signals;
use crate::supervise::{self, Exit, Reporter, Task, TimeLimit};
use crate::supervisor::HoldKind;

/// Options that override the queue's policy.
#[derive(Args, Debug)]
pub struct Overrides {
    /// Maximum number of attempts, after which a job is dead-lettered [default: the queue's policy]
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    attempts: Option<u32>,
    /// Approximate delay before a failed job is retried [default: the queue's policy, or exponential backoff from 1s]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    retry_in: Option<Duration>,
    /// Time limit: stop the command within this time and count the attempt as failed. SIGTERM precedes SIGKILL, and is
    /// not sent before half of the limit has elapsed [default: the queue's policy, or none]
    #[arg(long, value_name = "TIME", value_parser = positive, alias = "visibility-timeout")]
    time_limit: Option<Duration>,
}

impl Overrides {
    /// Returns the queue with these options applied.
    pub fn queue(&self, session: &Session, name: &str) -> Result<Queue> {
        let mut queue = session.baton.queue(name)?;
        if let Some(attempts) = self.attempts {
            queue = queue.attempts(attempts);
        }
        if let Some(delay) = self.retry_in {
            queue = queue.backoff(delay, delay);
        }
        if let Some(limit) = self.time_limit {
            queue = queue.time_limit(limit);
        }
        Ok(queue)
    }
}

/// A command that runs once for each job.
pub struct JobCommand {
    words: Vec<OsString>,
    session: Session,
    /// Time between SIGTERM and SIGKILL.
    pub kill_after: Duration,
    /// Whether the user chose `kill_after`.
    is_explicit: bool,
    foreground: bool,
    leave: bool,
    pub reporter: Reporter,
}

impl JobCommand {
    pub fn new(words: &[OsString], session: &Session, options: &Options) -> Result<Self> {
        Ok(Self {
            words: words.to_vec(),
            session: session.clone(),
            kill_after: options.grace_period(session.remaining())?,
            is_explicit: options.grace.is_some(),
            foreground: options.foreground,
            leave: options.leave,
            reporter: Reporter {
                quiet: options.quiet,
            },
        })
    }

    /// Runs the command with the payload on standard input. Stops the command when `stop` resolves, and before the claim can be
    /// lost.
    pub async fn run(
        &self,
        job: &Job,
        stdout: Option<OwnedFd>,
        stderr_tail: &mut String,
        signals: &mut Signals,
        stop: BoxFuture<'_, ()>,
    ) -> Result<Exit> {
        let id = job.id();
        self.reporter
            .report(format_args!("claimed job {id} with token {}", job.token()));
        let limit = move || job.time_left().map(|left| self.time_limit(left));
        let changes = stream::unfold((), move |()| async move {
            job.time_left_changed().await;
            Some((limit()?, ()))
        });
        let task = Task {
            command: &self.words,
            environment: environment(job),
            grace: self.kill_after,
            time_limit: limit().map(|first| (first, changes.boxed())),
            foreground: self.foreground,
            leave: self.leave,
            stdin: Some(piped(job.payload().clone())?),
            stdout,
            stderr_tail: Some(stderr_tail),
            what: format!("job {id}"),
            kind: HoldKind::Job,
            requested: stop,
        };
        supervise::run(&self.session, job.lost(), task, self.reporter, signals).await
    }

    /// Fits the time between SIGTERM and SIGKILL into the time `left` of the time limit.
    fn time_limit(&self, left: Duration) -> TimeLimit {
        // By default, leave most of the time for the work itself.
        let max = left / if self.is_explicit { 2 } else { 4 };
        TimeLimit {
            left,
            grace: self.kill_after.min(max),
        }
    }
}

fn environment(job: &Job) -> Vec<(&'static str, String)> {
    let headers = job.headers();
    let enqueued = job.enqueued().map(humantime::format_rfc3339_seconds);
    let mut environment = vec![
        ("BATON_JOB_ID", job.id().to_string()),
        ("BATON_JOB_QUEUE", job.queue().to_owned()),
        ("BATON_JOB_ATTEMPT", job.attempt().to_string()),
        (
            "BATON_JOB_ENQUEUED",
            enqueued.map(|it| it.to_string()).unwrap_or_default(),
        ),
        (
            "BATON_JOB_HEADERS",
            serde_json::to_string(headers).unwrap_or_default(),
        ),
        ("BATON_LOCK_KEY", job.fence().key.clone()),
        ("BATON_FENCING_TOKEN", job.token().to_string()),
    ];
    // A NUL in a variable would keep the command from starting.
    for (variable, name) in [
        ("BATON_JOB_TENANT", job.tenant()),
        ("BATON_JOB_PART_OF", job.part_of()),
        ("BATON_JOB_AFTER", job.after()),
    ] {
        let name = name.filter(|it| !it.contains('\0')).unwrap_or_default();
        environment.push((variable, name.to_owned()));
    }
    let batch = job.batch();
    for (variable, count) in [
        ("BATON_JOB_MAX_ATTEMPTS", job.max_attempts().map(u64::from)),
        ("BATON_JOB_BATCH_TOTAL", batch.map(|it| it.total)),
        ("BATON_JOB_BATCH_FINISHED", batch.map(|it| it.finished)),
        ("BATON_JOB_BATCH_DEAD", batch.map(|it| it.dead)),
    ] {
        environment.push((variable, count.map(|it| it.to_string()).unwrap_or_default()));
    }
    let header = |name| headers.get(name).filter(|it| !it.contains('\0')).cloned();
    if let Some(parent) = header("traceparent") {
        // An inherited state belongs to another trace.
        let state = header("tracestate").unwrap_or_default();
        environment.extend([("TRACEPARENT", parent), ("TRACESTATE", state)]);
    }
    environment.extend(header("baggage").map(|baggage| ("BAGGAGE", baggage)));
    environment
}

/// Returns the reason for which `exit` counts as a failed attempt. A command that succeeded, or that was stopped for a reason
/// other than its time limit, has none.
pub fn failure(job: &Job, exit: Exit, stderr_tail: &str) -> Option<String> {
    let reason = match exit {
        Exit::Completed(code @ 1..) => format!("the command ended with exit code {code}"),
        Exit::Stopped(Some(LossReason::TimeLimit)) => {
            format!("not done within {}", go::duration(job.time_limit()?))
        }
        Exit::Completed(0) | Exit::Stopped(_) => return None,
    };
    Some(match stderr_tail {
        "" => reason,
        tail => format!("{reason}: {tail}"),
    })
}

/// Status text for a job that was acknowledged.
pub const COMPLETED: &str = "completed";
/// Status text for a job that was released.
pub const RETURNED: &str = "was returned to its position in the queue";

/// Returns the status text for a failed attempt.
pub fn describe(failed: &Failed) -> &'static str {
    match failed {
        Failed::Dead => "failed and was moved to the dead-letter queue",
        Failed::Superseded => "failed and was deleted, because a newer job replaces it",
        _ => "failed and will be retried",
    }
}

/// Returns the read end of a pipe to which a task writes `payload`.
fn piped(payload: Bytes) -> Result<OwnedFd> {
    let (mut sender, receiver) = pipe::pipe()?;
    tokio::spawn(async move {
        // The command may close its standard input early.
        let _ = sender.write_all(&payload).await;
    });
    Ok(receiver.into_blocking_fd()?)
}
