//! `batonctl queue`: pushes, runs and inspects jobs through the Rust library's job queue.

mod manage;

use std::ffi::OsString;
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use baton_recipes::{
    DeadJob, Failed, Job, JobId, LossReason, NewJob, Queue as Jobs, QueueCounts, QueueView, Session,
};
use bytes::Bytes;
use clap::{Args, Subcommand};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::pipe;

use super::session::{Options, close, with_session};
use super::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, LOST, NOT_OBTAINED, Result};
use crate::go;
use crate::output::{self, Column, json_line, table_or_columns};
use crate::signals::{Signals, exit_code_for};
use crate::supervise::{self, Exit, Reporter, Task, TimeLimit, describe_loss};
use crate::supervisor::HoldKind;

/// Push and process jobs in a queue with at-least-once delivery
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  batonctl queue push mails '{\"to\": \"alice\"}'
  batonctl queue push mails --priority 10 < urgent.json
  batonctl queue pop mails                               # print a job and acknowledge it
  batonctl queue pop mails -- ./send-mail                # acknowledge if the command succeeds
  batonctl queue pop mails --attempts 5 -- ./send-mail   # dead-letter after five failures
  batonctl queue dead mails
  batonctl queue list                                    # all queues
  batonctl queue policy mails --attempts 5
  batonctl queue jobs mails --state delayed")]
pub enum Queue {
    Push(Push),
    Pop(Pop),
    /// List all queues, or show one queue's job counts and which worker has claimed which job
    List {
        /// Queue name
        name: Option<String>,
    },
    /// List dead-lettered jobs and their failure reasons
    Dead {
        /// Queue name
        name: String,
    },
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
    /// Job IDs [default: all dead-lettered jobs]
    jobs: Vec<JobId>,
}

/// Permanently delete dead-lettered jobs
#[derive(Args, Debug)]
pub struct Discard {
    /// Queue name
    name: String,
    /// Job IDs
    #[arg(required_unless_present = "all")]
    jobs: Vec<JobId>,
    /// Delete all dead-lettered jobs
    #[arg(long, conflicts_with = "jobs")]
    all: bool,
}

/// Enqueue a job and print its ID
#[derive(Args, Debug)]
#[command(override_usage = "batonctl queue push [options] <NAME> [JOB]")]
pub struct Push {
    /// Queue name
    name: String,
    /// Job payload [default: read from standard input]
    job: Option<OsString>,
    /// Priority, from 0 (first) to 65535 (last)
    #[arg(long, default_value_t = Jobs::DEFAULT_PRIORITY)]
    priority: u16,
    /// Make the job available only after this delay
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    delay: Option<Duration>,
    /// Ordering group: jobs in the same group are processed one at a time, in push order
    #[arg(long)]
    group: Option<String>,
    /// Deduplication key: if the queue already has a job with this key, print that job's ID instead of adding another
    #[arg(long, value_name = "KEY")]
    unique: Option<String>,
    /// Fail if the push would leave more than this many jobs in the queue
    #[arg(long, value_name = "NUMBER")]
    capacity: Option<u64>,
    /// Enqueue each line of standard input as a separate job
    #[arg(long, conflicts_with_all = ["job", "unique"])]
    lines: bool,
}

/// Claim the next job, waiting if none is available
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl queue pop [options] <NAME> [-- COMMAND...]",
    after_help = "\
Without a command, prints the job and acknowledges it, which removes it from the queue.

With a command, passes the job on standard input and acknowledges it if the command exits with code
0. If the command fails or batonctl dies, the job returns to its position in the queue. Delivery is
at least once, so the command should be idempotent.

The command's environment has BATON_JOB_ID, and also BATON_LOCK_KEY and BATON_FENCING_TOKEN, with
which `batonctl put --fence` writes only while this worker still holds the claim."
)]
pub struct Pop {
    /// Queue name
    name: String,
    /// Command to run, with the job on standard input
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Exit with code 75 instead of waiting if no job is available
    #[arg(long = "try")]
    only_try: bool,
    /// Maximum number of attempts. A failed job is retried after a backoff, and dead-lettered after its last attempt
    #[arg(long, value_name = "NUMBER")]
    attempts: Option<u32>,
    /// Approximate delay before a failed job is retried [default with --attempts: exponential backoff from 1s]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    retry_in: Option<Duration>,
    /// Visibility timeout: stop the command within this time and count the attempt as failed. SIGTERM is sent --grace
    /// before the deadline, but not before half of the time has passed
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    time_limit: Option<Duration>,
    #[command(flatten)]
    options: Options,
}

impl Queue {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self {
            Self::Push(push) => push.run(context).await,
            Self::Pop(pop) => pop.run(context).await,
            Self::List { name: Some(name) } => list(context, &name).await,
            Self::List { name: None } => manage::list_queues(context).await,
            Self::Manage(manage) => manage.run(context).await,
            Self::Dead { name } => dead(context, &name).await,
            Self::Revive(Revive { name, jobs }) => {
                let count = match jobs.is_empty() {
                    true => manage::revive_all(context, &name).await?,
                    false => with_queue(context, &name, async |it| it.revive(&jobs).await).await?,
                };
                output::print(format!("{count} jobs are back\n"))
            }
            Self::Discard(Discard { name, jobs, all }) => {
                let count = match all {
                    true => manage::discard_all(context, &name).await?,
                    false => with_queue(context, &name, async |it| it.discard(&jobs).await).await?,
                };
                output::print(format!("{count} jobs are gone\n"))
            }
        }
    }
}

/// Runs an operation on a queue in a temporary session.
async fn with_queue<T>(
    context: &Context,
    name: &str,
    operation: impl AsyncFnOnce(Jobs) -> std::result::Result<T, baton_recipes::Error>,
) -> Result<T> {
    with_session(context, async |session| {
        operation(session.queue(name)?).await
    })
    .await
}

impl Push {
    async fn run(self, context: &Context) -> Result<()> {
        let job = match &self.job {
            Some(job) => job.as_bytes().to_vec(),
            None => {
                let mut job = Vec::new();
                std::io::stdin().read_to_end(&mut job)?;
                job
            }
        };
        let jobs: Vec<&[u8]> = match self.lines {
            true => job
                .split(|byte| *byte == b'\n')
                .filter(|line| !line.is_empty())
                .collect(),
            false => vec![&job[..]],
        };
        let jobs: Vec<NewJob> = jobs.into_iter().map(|job| self.new_job(job)).collect();
        let pushed = with_queue(context, &self.name, async |mut queue| {
            if let Some(max) = self.capacity {
                queue = queue.capacity(max);
            }
            queue.push_all(jobs).await
        });
        let ids = pushed.await?.into_iter();
        output::print(ids.map(|job| format!("{}\n", job.id)).collect::<String>())
    }

    fn new_job(&self, payload: &[u8]) -> NewJob {
        let mut job = NewJob::new(payload).priority(self.priority);
        if let Some(delay) = self.delay {
            job = job.delay(delay);
        }
        if let Some(group) = &self.group {
            job = job.group(group);
        }
        if let Some(key) = &self.unique {
            job = job.key(key);
        }
        job
    }
}

/// A claimed job, and its command's grace period between SIGTERM and SIGKILL.
struct ClaimedJob {
    job: Job,
    grace: Duration,
}

impl Pop {
    async fn run(self, context: &Context) -> Result<()> {
        let mut signals = Signals::new(!self.command.is_empty())?;
        let session = self.options.open(context, &self.command).await?;
        let grace = match self.options.grace_period(session.remaining()) {
            Ok(grace) => grace,
            Err(failure) => {
                close(context, session).await;
                return Err(failure);
            }
        };
        let popped = tokio::select! {
            popped = self.wait(&session) => popped,
            signal = signals.end() => Err(Failure::silent(exit_code_for(signal))),
        };
        let done = match popped {
            Ok(job) => {
                let claimed = ClaimedJob { job, grace };
                self.work(context, &session, claimed, &mut signals).await
            }
            Err(failure) => Err(failure),
        };
        close(context, session).await;
        done
    }

    /// Fits the grace period into the time `left` of the visibility timeout.
    fn time_limit(&self, left: Duration, grace: Duration) -> TimeLimit {
        let max = match self.options.grace {
            Some(_) => left / 2,
            // By default, leave most of the time for the work itself.
            None => left / 4,
        };
        TimeLimit {
            left,
            grace: grace.min(max),
        }
    }

    async fn wait(&self, session: &Session) -> Result<Job> {
        let mut queue = session.queue(&self.name)?;
        if let Some(attempts) = self.attempts {
            queue = queue.attempts(attempts);
        }
        if let Some(delay) = self.retry_in {
            queue = queue.backoff(delay, delay);
        }
        if let Some(limit) = self.time_limit {
            queue = queue.time_limit(limit);
        }
        let none = |why: String| Failure::new(NOT_OBTAINED, why);
        if self.only_try || self.options.never_waits() {
            let job = queue.try_pop().await?;
            return job.ok_or_else(|| none(format!("queue {:?} has no available job", self.name)));
        }
        let Some(limit) = self.options.timeout else {
            return Ok(queue.pop().await?);
        };
        match tokio::time::timeout(limit, queue.pop()).await {
            Ok(job) => Ok(job?),
            Err(_) => Err(none(format!(
                "queue {:?} had no available job within {}",
                self.name,
                go::duration(limit)
            ))),
        }
    }

    async fn work(
        &self,
        context: &Context,
        session: &Session,
        ClaimedJob { job, grace }: ClaimedJob,
        signals: &mut Signals,
    ) -> Result<()> {
        if self.command.is_empty() {
            let mut line = job.payload().to_vec();
            line.push(b'\n');
            if let Err(failure) = output::print(line) {
                job.release().await?;
                return Err(failure);
            }
            job.ack().await?;
            return Ok(());
        }
        let reporter = Reporter {
            quiet: self.options.quiet,
        };
        let id = job.id().to_string();
        reporter.report(format_args!("claimed job {id} with token {}", job.token()));
        let task = Task {
            command: &self.command,
            environment: vec![
                ("BATON_JOB_ID", id.clone()),
                ("BATON_LOCK_KEY", job.fence().key.clone()),
                ("BATON_FENCING_TOKEN", job.token().to_string()),
            ],
            grace,
            time_limit: job.time_left().map(|left| self.time_limit(left, grace)),
            foreground: self.options.foreground,
            leave: self.options.leave,
            stdin: Some(piped(job.payload().clone())?),
            stdout: None,
            what: format!("job {id}"),
            kind: HoldKind::Job,
            requested: Box::pin(std::future::pending()),
        };
        let end = supervise::run(session, job.lost(), task, reporter, signals).await;
        match end {
            Ok(Exit::Completed(0)) => {
                let acked = tokio::time::timeout(context.flags.command_timeout, job.ack()).await;
                let Ok(acked) = acked else {
                    return Err(Failure::error(format!(
                        "job {id} completed, but the acknowledgement timed out: the job may be redelivered"
                    )));
                };
                acked.map_err(|error| {
                    let failure = Failure::from(error);
                    let text = format!(
                        "job {id} completed, but the acknowledgement failed: {}",
                        failure.text
                    );
                    Failure::new(failure.code, text)
                })?;
                reporter.report(format_args!("job {id} completed"));
                Ok(())
            }
            Ok(Exit::Completed(code)) => {
                match self.attempts.is_some() || self.retry_in.is_some() {
                    true => {
                        let reason = format!("the command ended with exit code {code}");
                        fail(context, job, reason, reporter).await;
                    }
                    false => release(context, job, reporter).await,
                }
                Err(Failure::silent(code))
            }
            Ok(Exit::Stopped(reason)) => {
                match (reason, self.time_limit) {
                    (Some(LossReason::TimeLimit), Some(limit)) => {
                        let reason = format!("not done within {}", go::duration(limit));
                        fail(context, job, reason, reporter).await;
                    }
                    _ => release(context, job, reporter).await,
                }
                let text = format!(
                    "lost the claim on job {id}: {}; the command was stopped",
                    describe_loss(reason)
                );
                Err(Failure::new(LOST, text))
            }
            Err(failure) => {
                release(context, job, reporter).await;
                Err(failure)
            }
        }
    }
}

async fn release(context: &Context, job: Job, reporter: Reporter) {
    let id = job.id().to_string();
    let released = tokio::time::timeout(context.flags.command_timeout, job.release()).await;
    if matches!(released, Ok(Ok(()))) {
        reporter.report(format_args!(
            "job {id} was returned to its position in the queue"
        ));
    }
}

/// Reports a failed attempt, which schedules a retry or dead-letters the job.
async fn fail(context: &Context, job: Job, reason: String, reporter: Reporter) {
    let id = job.id().to_string();
    let failed = tokio::time::timeout(context.flags.command_timeout, job.fail(reason)).await;
    match failed {
        Ok(Ok(Failed::Dead)) => {
            reporter.report(format_args!(
                "job {id} failed and was moved to the dead-letter queue"
            ));
        }
        Ok(Ok(_)) => reporter.report(format_args!("job {id} failed and will be retried")),
        _ => {}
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

async fn all_dead(
    context: &Context,
    name: &str,
) -> std::result::Result<Vec<DeadJob>, baton_recipes::Error> {
    let queue = QueueView::new(&context.client, name)?;
    let mut all: Vec<DeadJob> = Vec::new();
    loop {
        let more = queue.dead_jobs(all.last().map(|job| &job.id), 100).await?;
        if more.is_empty() {
            return Ok(all);
        }
        all.extend(more);
    }
}

async fn dead(context: &Context, name: &str) -> Result<()> {
    let dead = all_dead(context, name).await?;
    let since = |job: &DeadJob| humantime::format_rfc3339_seconds(job.since).to_string();
    if context.output.is_json() {
        return json_line(|json| {
            json.array(&dead, |json, job| {
                json.object(|json| {
                    json.field("job").text(&job.id.to_string());
                    json.field("attempts").plain(job.attempts);
                    json.field("since").text(&since(job));
                    json.field("reason").text(&job.reason);
                    json.field("payload").base64(&job.payload);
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
        vec![id, attempts, since(job), job.reason.clone()]
    });
    table_or_columns(&context.output, &columns, cells.collect())
}

async fn list(context: &Context, name: &str) -> Result<()> {
    let queue = QueueView::new(&context.client, name)?;
    let (info, status) = (queue.inspect().await?, queue.status().await?);
    let counts = status.counts;
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.field("jobs").plain(info.jobs);
                json.field("claims").array(&info.claims, |json, claim| {
                    json.object(|json| {
                        json.field("job").text(&claim.job.to_string());
                        json.field("session").text(&claim.session.to_string());
                        json.field("token").plain(claim.token);
                        json.text("label", &claim.label);
                    });
                });
                json.field("idle").plain(info.idle.len());
                json.field("delayed").plain(counts.delayed);
                json.field("behind").plain(counts.behind);
                json.field("dead").plain(counts.dead);
                if status.paused {
                    json.field("paused").plain(true);
                }
            });
        });
    }
    if context.output.is_simple() {
        output::print(format!(
            "{} jobs, {} of them taken, {} workers idle\n",
            info.jobs,
            info.claims.len(),
            info.idle.len()
        ))?;
        let QueueCounts {
            delayed,
            behind,
            dead,
            ..
        } = counts;
        if delayed + behind + dead > 0 {
            output::print(format!(
                "{delayed} delayed, {behind} behind others of their group; {dead} dead\n"
            ))?;
        }
        if status.paused {
            output::print("the queue is paused\n")?;
        }
        if info.claims.is_empty() {
            return Ok(());
        }
    }
    let columns = [
        Column::Text("JOB"),
        Column::Number("TOKEN"),
        Column::Text("SESSION"),
        Column::Text("WHO"),
    ];
    let cells = info
        .claims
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
