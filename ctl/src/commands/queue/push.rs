//! `batonctl queue push`: enqueues one job, or one for each line of the input.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, SystemTime};

use baton_cli_common::bounded;
use baton_recipes::{Error, NewJob, OnDuplicate, Pushed, Queue as Jobs, QueuePolicy};
use clap::{Args, ValueEnum, value_parser};

use super::wait::print_output;
use crate::commands::session::with_session;
use crate::commands::timeout::{Timeout, positive, seconds};
use crate::context::Context;
use crate::error::{Failure, INVALID_INPUT, Result, unreadable_stdin};
use crate::lines::lines;
use crate::{output, timestamp};

/// Enqueue a job and print its ID
#[derive(Args, Debug)]
#[command(override_usage = "batonctl queue push [options] <NAME> [JOB]")]
pub struct Push {
    /// Queue name
    name: String,
    /// Job payload [default: read from standard input]
    #[arg(value_name = "JOB")]
    payload: Option<OsString>,
    /// Priority, from 0 (first) to 65535 (last)
    #[arg(long, default_value_t = Jobs::DEFAULT_PRIORITY)]
    priority: u16,
    /// Make the job available only after this delay
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    delay: Option<Duration>,
    /// Make the job available at this time, such as 2030-01-31T09:00:00+01:00. A past time means now
    #[arg(long, value_name = "TIMESTAMP", value_parser = timestamp::parse, conflicts_with = "delay")]
    at: Option<SystemTime>,
    /// Ordering group: jobs in the same group are processed one at a time, in push order
    #[arg(long)]
    group: Option<String>,
    /// Tenant of the job: within a priority, tenants take turns
    #[arg(long)]
    tenant: Option<String>,
    /// Add the job to this set, which another job can wait for with --after
    #[arg(long, value_name = "SET")]
    part_of: Option<String>,
    /// Block the job until all parts of this set have completed. Push the parts first
    #[arg(long, value_name = "SET")]
    after: Option<String>,
    /// With --after, run the job once every part has completed or is dead-lettered
    #[arg(long, requires = "after")]
    allow_dead_parts: bool,
    /// Deduplication key: if the queue already has a job with this key, print that job's ID instead of adding another
    #[arg(long, value_name = "KEY")]
    unique: Option<String>,
    /// Deduplication mode, which applies if the queue already has a job with the same key
    #[arg(long, value_name = "MODE", requires = "unique")]
    on_duplicate: Option<Mode>,
    /// Set a header, such as traceparent; can be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = header)]
    header: Vec<(String, String)>,
    /// Maximum number of attempts of this job [default: that of the worker or of the queue's policy]
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u32).range(1..))]
    attempts: Option<u32>,
    /// Time limit of each attempt of this job [default: that of the worker or of the queue's policy]
    #[arg(long, value_name = "TIME", value_parser = positive, alias = "visibility-timeout")]
    time_limit: Option<Duration>,
    /// Wait for the job and print its output instead of its ID, as `queue wait` does
    #[arg(long, conflicts_with = "lines")]
    wait: bool,
    /// Maximum time to wait; the job stays in the queue [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = seconds, requires = "wait")]
    timeout: Option<Duration>,
    /// Fail if the push would leave more than this many jobs in the queue, not counting follow-ups
    #[arg(long, value_name = "NUMBER")]
    capacity: Option<u64>,
    /// Enqueue each non-blank line of standard input as a separate job. Accepts CRLF, a byte order mark and UTF-16. Encode
    /// binary jobs with `base64 -w0`, which does not wrap lines
    #[arg(long, conflicts_with_all = ["payload", "unique"])]
    lines: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Mode {
    /// Push nothing (the default)
    Skip,
    /// If that job is running, push a job that starts after it has ended
    RunAfter,
    /// Like run-after, but a job that is not running gets the new payload and options
    Replace,
}

fn header(text: &str) -> std::result::Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl Push {
    pub async fn run(self, context: &Context) -> Result<()> {
        let queue = context.handle().queue(&self.name)?;
        let view = queue.view();
        let policy = Timeout::start(self.timeout).prepare(view.policy());
        let is_retained = |it: QueuePolicy| {
            it.completed_retention.is_some() || it.unique_for.is_some() && self.unique.is_some()
        };
        if self.wait && !is_retained(policy.await?) {
            return Err(Failure::error(format!(
                "--wait needs completed jobs, which queue {:?} does not retain: set --completed-retention with `batonctl queue \
                 policy`. No job was pushed",
                self.name
            )));
        }
        let job = match &self.payload {
            Some(job) => job.as_bytes().to_vec(),
            None => {
                let max = context.flags.limits().input();
                let read = match self.lines {
                    true => bounded::read_lines(std::io::stdin(), max),
                    false => bounded::read(std::io::stdin(), max),
                };
                read.map_err(unreadable_stdin)?
            }
        };
        let jobs = match self.lines {
            true => lines(job).map_err(|why| Failure::new(INVALID_INPUT, why))?,
            false => vec![job],
        };
        let jobs: Vec<NewJob> = jobs.into_iter().map(|job| self.new_job(&job)).collect();
        let pushed = with_session(context, async |baton| {
            let mut queue = baton.queue(&self.name)?;
            if let Some(max) = self.capacity {
                queue = queue.capacity(max);
            }
            Ok(queue.push_all(jobs).await)
        });
        let pushed = pushed.await?;
        if let Err(Error::PartlyPushed { pushed, .. }) = &pushed {
            print_ids(pushed)?;
        }
        match &pushed?[..] {
            [job] if self.wait => print_output(context, &queue, &job.id, self.timeout).await,
            pushed => print_ids(pushed),
        }
    }

    fn new_job(&self, payload: &[u8]) -> NewJob {
        let mut job = NewJob::new(payload).priority(self.priority);
        if let Some(delay) = self.delay {
            job = job.delay(delay);
        }
        if let Some(time) = self.at {
            job = job.at(time);
        }
        if let Some(group) = &self.group {
            job = job.group(group);
        }
        if let Some(tenant) = &self.tenant {
            job = job.tenant(tenant);
        }
        if let Some(set) = &self.part_of {
            job = job.part_of(set);
        }
        if let Some(set) = &self.after {
            job = job.after(set);
        }
        if self.allow_dead_parts {
            job = job.allow_dead_parts();
        }
        if let Some(key) = &self.unique {
            job = job.key(key);
        }
        if let Some(attempts) = self.attempts {
            job = job.attempts(attempts);
        }
        if let Some(limit) = self.time_limit {
            job = job.time_limit(limit);
        }
        for (name, value) in &self.header {
            job = job.header(name, value);
        }
        job.on_duplicate(match self.on_duplicate {
            None | Some(Mode::Skip) => OnDuplicate::Skip,
            Some(Mode::RunAfter) => OnDuplicate::RunAfter,
            Some(Mode::Replace) => OnDuplicate::Replace,
        })
    }
}

fn print_ids(jobs: &[Pushed]) -> Result<()> {
    output::print(
        jobs.iter()
            .map(|job| format!("{}\n", job.id))
            .collect::<String>(),
    )
}
