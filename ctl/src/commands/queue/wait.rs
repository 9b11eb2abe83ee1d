//! `batonctl queue wait`: waits for the outcome of a job, and prints its output.

use std::io::IsTerminal;
use std::time::Duration;

use baton_recipes::{JobId, Queue, WaitError};
use clap::Args;

use crate::commands::timeout::{Timeout, seconds, timed_out};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::{self, json_line};

/// Wait until a job has completed, and print its output
#[derive(Args, Debug)]
#[command(after_help = "\
The queue must retain completed jobs: see `batonctl queue policy --completed-retention`.

Exits with code 1 if the job is dead-lettered or not found, and with code 75 on timeout.")]
pub struct Wait {
    /// Queue name
    name: String,
    /// Job ID
    job: JobId,
    /// Maximum time to wait; the job stays in the queue [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    timeout: Option<Duration>,
}

impl Wait {
    pub async fn run(self, context: &Context) -> Result<()> {
        let queue = context.handle().queue(&self.name)?;
        // The wait itself would retry an unreachable endpoint forever.
        let check = context.require_baton("`queue wait`");
        Timeout::start(self.timeout).prepare(check).await?;
        print_output(context, &queue, &self.job, self.timeout).await
    }
}

/// Waits for a job and prints its output.
pub async fn print_output(
    context: &Context,
    queue: &Queue,
    job: &JobId,
    timeout: Option<Duration>,
) -> Result<()> {
    let output = queue.wait(job, timeout.unwrap_or(Duration::MAX)).await;
    let output = match output {
        Ok(output) => output,
        Err(WaitError::Other(error)) => return Err(error.into()),
        Err(error @ WaitError::TimedOut(..)) => {
            return Err(timed_out(context, error.to_string()).await);
        }
        Err(error) => return Err(Failure::error(output::on_one_line(&error.to_string()))),
    };
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("job").text(&job.to_string());
                json.field("output").base64(&output);
            });
        });
    }
    output::print_data(&output)?;
    // A pipe gets the exact bytes.
    match output.last() {
        Some(last) if *last != b'\n' && std::io::stdout().is_terminal() => output::print("\n"),
        _ => Ok(()),
    }
}
