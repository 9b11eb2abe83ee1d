//! `batonctl queue work`: a long-running worker that runs a command for each job.

use std::convert::Infallible;
use std::ffi::OsString;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_recipes::{ActiveJob, Job, LossReason, Session, Settled, Stop, Verdict};
use clap::{Args, value_parser};
use tokio::time::sleep;

use super::command::{COMPLETED, JobCommand, Overrides, RETURNED, describe, failure};
use crate::commands::script::check_executable;
use crate::commands::session::{Options, close};
use crate::commands::terminations::Terminations;
use crate::commands::timeout::seconds;
use crate::context::Context;
use crate::error::Result;
use crate::go;
use crate::output::queue_stderr;
use crate::signals::Signals;
use crate::supervise::{Exit, KILL_MARGIN, Reporter};

/// Pause before a new session is opened, and after a command could not be started.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Run a command for each job until stopped
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl queue work [options] <NAME> -- <COMMAND...>",
    after_help = "\
Each command gets a job on standard input, and the same environment as with `queue pop`. Exit code 0
acknowledges the job. After any other exit code, the job is retried with a backoff.

On SIGTERM or SIGINT, the worker stops claiming jobs and gives the running commands --grace to
finish. It then stops them, returns their jobs without counting an attempt, and exits with code 0.
A second signal ends the grace period. The worker reconnects after a cluster outage."
)]
pub struct Work {
    /// Queue name
    name: String,
    /// Command to run, with the job on standard input
    #[arg(last = true, hide = true, required = true)]
    command: Vec<OsString>,
    /// Number of jobs to run at the same time
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = value_parser!(u16).range(1..=1000))]
    concurrency: u16,
    /// Time that running commands get to finish after SIGTERM or SIGINT
    #[arg(long, default_value = "25s", value_name = "TIME", value_parser = seconds)]
    grace: Duration,
    #[command(flatten)]
    overrides: Overrides,
    /// Lease TTL, after which the jobs of a dead worker are redelivered: seconds, or a duration such as 1m30s
    #[arg(long, default_value = "10", value_name = "TIME", value_parser = seconds)]
    ttl: Duration,
    /// Label that identifies this worker to other clients [default: user, host, PID and command]
    #[arg(long)]
    label: Option<String>,
    /// Print errors only
    #[arg(short, long)]
    quiet: bool,
}

impl Work {
    pub async fn run(self, context: &Context) -> Result<()> {
        // Otherwise every job would fail, and use up its attempts.
        check_executable(&self.command[0])?;
        let terminations = Terminations::count(Signals::new(true)?);
        let options = Options {
            ttl: self.ttl,
            timeout: None,
            grace: None,
            label: self.label.clone(),
            foreground: false,
            leave: false,
            quiet: self.quiet,
        };
        let mut has_connected = false;
        loop {
            let opened = tokio::select! {
                biased;
                () = terminations.reach(1) => return Ok(()),
                opened = options.open(context, &self.command) => opened,
            };
            let ended = match opened {
                Ok(session) => {
                    has_connected = true;
                    let ended = self.work(&session, &options, &terminations).await;
                    close(context, session).await;
                    ended
                }
                Err(error) => Err(error.into()),
            };
            match ended {
                Err(failure) if failure.is_transient && has_connected => {
                    let cause = failure.text.lines().next().unwrap_or_default();
                    queue_stderr(format_args!("batonctl: {cause}; reconnecting"));
                    sleep(RETRY_PAUSE).await;
                }
                ended => return ended,
            }
        }
    }

    /// Runs jobs until a termination signal arrives or the session ends.
    async fn work(
        &self,
        session: &Session,
        options: &Options,
        terminations: &Terminations,
    ) -> Result<()> {
        let command = Arc::new(JobCommand::new(&self.command, session, options)?);
        let reporter = command.reporter;
        let worker = self.overrides.queue(session, &self.name)?.worker();
        let worker = worker
            .concurrency(self.concurrency.into())
            .grace(self.grace)
            .stop_timeout(command.kill_after + KILL_MARGIN)
            .on_settled(move |job, settled| report(reporter, job, settled));
        let for_jobs = terminations.clone();
        let handler = move |job| {
            let (command, terminations) = (Arc::clone(&command), for_jobs.clone());
            async move { Ok::<_, Infallible>(handle(&command, &job, &terminations).await) }
        };
        let shutdown = async {
            terminations.reach(1).await;
            let grace = go::duration(self.grace);
            reporter.report(format_args!(
                "shutting down: running commands have {grace} to finish"
            ));
        };
        reporter.report(format_args!("waiting for jobs in queue {:?}", self.name));
        Ok(worker.run(handler, shutdown).await?)
    }
}

async fn handle(command: &JobCommand, job: &ActiveJob, terminations: &Terminations) -> Verdict {
    let grace_ended = async {
        // The supervisor deals with a lost claim.
        if job.stopped().await != Stop::Shutdown {
            pending::<()>().await;
        }
    };
    let stop = async {
        tokio::select! {
            biased;
            () = grace_ended => {}
            () = terminations.reach(2) => {}
        }
    };
    match command.run(job, &mut Signals::none(), Box::pin(stop)).await {
        Ok(Exit::Completed(0)) => Verdict::Ack,
        // A service manager may signal the commands together with the worker.
        Ok(Exit::Completed(_)) if terminations.has_begun() => Verdict::Release,
        Ok(exit) => failure(job, exit).map_or(Verdict::Release, Verdict::Fail),
        Err(failure) => {
            queue_stderr(format_args!("batonctl: job {}: {}", job.id(), failure.text));
            sleep(RETRY_PAUSE).await;
            Verdict::Release
        }
    }
}

fn report(reporter: Reporter, job: &Job, settled: &Settled) {
    let id = job.id();
    match settled {
        Settled::Acked => reporter.report(format_args!("job {id} {COMPLETED}")),
        Settled::Released => reporter.report(format_args!("job {id} {RETURNED}")),
        Settled::Failed(failed) => reporter.report(format_args!("job {id} {}", describe(failed))),
        Settled::Lost(LossReason::Removed) => queue_stderr(format_args!(
            "batonctl: lost the claim on job {id}: the job was cancelled or purged, or its claim was removed"
        )),
        Settled::Lost(reason) => queue_stderr(format_args!(
            "batonctl: lost the claim on job {id}: {reason}"
        )),
        Settled::Error(error) => queue_stderr(format_args!(
            "batonctl: cannot report the outcome of job {id}, which may be redelivered: {error}"
        )),
        _ => {}
    }
}
