//! `batonctl queue push`: enqueues one job, or one for each line of the input.

use std::ffi::OsString;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use baton_recipes::{Error, NewJob, Pushed, Queue as Jobs};
use clap::Args;

use crate::commands::session::with_session;
use crate::commands::timeout::seconds;
use crate::context::Context;
use crate::error::{Failure, INVALID_INPUT, Result};
use crate::lines::lines;
use crate::output;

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
    /// Ordering group: jobs in the same group are processed one at a time, in push order
    #[arg(long)]
    group: Option<String>,
    /// Deduplication key: if the queue already has a job with this key, print that job's ID instead of adding another
    #[arg(long, value_name = "KEY")]
    unique: Option<String>,
    /// Fail if the push would leave more than this many jobs in the queue
    #[arg(long, value_name = "NUMBER")]
    capacity: Option<u64>,
    /// Enqueue each non-blank line of standard input as a separate job. Accepts CRLF, a byte order mark and UTF-16. Encode
    /// binary jobs with `base64 -w0`, which does not wrap lines
    #[arg(long, conflicts_with_all = ["payload", "unique"])]
    lines: bool,
}

impl Push {
    pub async fn run(self, context: &Context) -> Result<()> {
        let job = match &self.payload {
            Some(job) => job.as_bytes().to_vec(),
            None => {
                let mut job = Vec::new();
                std::io::stdin().read_to_end(&mut job)?;
                job
            }
        };
        let jobs = match self.lines {
            true => lines(job).map_err(|why| Failure::new(INVALID_INPUT, why))?,
            false => vec![job],
        };
        let jobs: Vec<NewJob> = jobs.into_iter().map(|job| self.new_job(&job)).collect();
        let pushed = with_session(context, async |session| {
            let mut queue = session.queue(&self.name)?;
            if let Some(max) = self.capacity {
                queue = queue.capacity(max);
            }
            Ok(queue.push_all(jobs).await)
        });
        let pushed = pushed.await?;
        if let Err(Error::PartlyPushed { pushed, .. }) = &pushed {
            print_ids(pushed)?;
        }
        print_ids(&pushed?)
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

fn print_ids(jobs: &[Pushed]) -> Result<()> {
    output::print(
        jobs.iter()
            .map(|job| format!("{}\n", job.id))
            .collect::<String>(),
    )
}
