//! `batonctl queue work`: a long-running worker that runs a command for each job.

use std::ffi::OsString;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use baton_recipes::{ActiveJob, Job, LossReason, Settled, Stop, Verdict, Worker};
use clap::{Args, value_parser};
use tokio::time::sleep;

use super::capture::capture;
use super::command::{COMPLETED, JobCommand, Overrides, RETURNED, describe, failure};
use crate::commands::script::check_executable;
use crate::commands::session::{Options, Session, close};
use crate::commands::terminations::Terminations;
use crate::commands::timeout::{positive, seconds};
use crate::context::Context;
use crate::error::{Failure, Result};
use crate::go;
use crate::output::queue_stderr;
use crate::signals::Signals;
use crate::supervise::{Exit, KILL_MARGIN, Reporter};

/// Pause before a new session is opened, and after a command could not be started.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The exit code with which a command postpones its job: `EX_TEMPFAIL`.
const TRY_LATER: u8 = 75;

/// Run a command for each job until stopped
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl queue work [options] <NAME>... -- <COMMAND...>",
    after_help = "\
Each command gets a job on standard input, and the same environment as with `queue pop`. Exit code 0
acknowledges the job. After any other exit code, the job is retried with a backoff.

Several queues share --concurrency and one poll. A job that is suspected of crashing its workers
runs alone for a limited time, which grows with each crash.

On SIGTERM or SIGINT, the worker stops claiming jobs and gives the running commands --grace to
finish. It then stops them, returns their jobs without counting an attempt, and exits with code 0.
A second signal ends the grace period. The worker reconnects after a cluster outage."
)]
pub struct Work {
    /// Queue names
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Command to run, with the job on standard input
    #[arg(last = true, hide = true, required = true)]
    command: Vec<OsString>,
    /// Number of jobs to run at the same time
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = value_parser!(u16).range(1..=1000))]
    concurrency: u16,
    /// Time that running commands get to finish after SIGTERM or SIGINT
    #[arg(long, default_value = "25s", value_name = "TIME", value_parser = seconds)]
    grace: Duration,
    /// Share of one queue in the claims, relative to the other queues that have jobs; can be repeated [default: 1]
    #[arg(long, value_name = "NAME=NUMBER", value_parser = weight)]
    weight: Vec<(String, u32)>,
    /// Store the command's standard output, at most 64 KiB, as the job's output. The queue must retain completed jobs
    #[arg(long)]
    save_output: bool,
    /// If the command exits with code 75, run the job again after this time, without counting the attempt
    #[arg(long, value_name = "TIME", value_parser = positive)]
    postpone: Option<Duration>,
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

fn weight(text: &str) -> std::result::Result<(String, u32), &'static str> {
    let parsed = text
        .rsplit_once('=')
        .and_then(|(name, weight)| Some((name.to_owned(), weight.parse().ok()?)));
    parsed.ok_or("expected NAME=NUMBER")
}

impl Work {
    pub async fn run(self, context: &Context) -> Result<()> {
        // Otherwise every job would fail, and use up its attempts.
        check_executable(&self.command[0])?;
        if let Some((name, _)) = self.weight.iter().find(|it| !self.names.contains(&it.0)) {
            return Err(Failure::arguments(format!(
                "--weight names queue {name:?}, which is not one of the worker's queues"
            )));
        }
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
                    let ended = self.work(context, &session, &options, &terminations).await;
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
        context: &Context,
        session: &Session,
        options: &Options,
        terminations: &Terminations,
    ) -> Result<()> {
        if self.save_output || self.postpone.is_some() {
            let flag = if self.save_output {
                "--save-output"
            } else {
                "--postpone"
            };
            context.require_baton(flag).await?;
        }
        let command = JobCommand::new(&self.command, session, options)?;
        let reporter = command.reporter;
        let worker = self
            .worker(session)?
            .concurrency(self.concurrency.into())
            .grace(self.grace)
            .stop_timeout(command.kill_after + KILL_MARGIN)
            .on_settled(move |job, settled| report(reporter, job, settled));
        let handler = Arc::new(Handler {
            command,
            terminations: terminations.clone(),
            saves_output: self.save_output,
            postpone: self.postpone,
        });
        let handler = async move |job: ActiveJob| Ok(handler.handle(&job).await);
        let (first, second) = (terminations.clone(), terminations.clone());
        let grace = go::duration(self.grace);
        let shutdown = async move {
            first.reach(1).await;
            reporter.report(format_args!(
                "shutting down: running commands have {grace} to finish"
            ));
        };
        let worker = worker
            .until(shutdown)
            .cutoff(async move { second.reach(2).await });
        reporter.report(match &self.names[..] {
            [name] => format!("waiting for jobs in queue {name:?}"),
            names => format!("waiting for jobs in {} queues", names.len()),
        });
        Ok(worker.work(handler).await?)
    }

    /// Returns a worker for all queues.
    fn worker(&self, session: &Session) -> Result<Worker> {
        let weight = |name: &str| {
            self.weight
                .iter()
                .rfind(|it| it.0 == name)
                .map_or(1, |it| it.1)
        };
        let (first, queue) = (&self.names[0], |name| self.overrides.queue(session, name));
        let worker = queue(first)?.worker().weight(weight(first));
        self.names[1..].iter().try_fold(worker, |worker, name| {
            Ok(worker.add_queue(&queue(name)?, weight(name)))
        })
    }
}

/// Runs the command for a job, and derives the job's outcome from its exit.
struct Handler {
    command: JobCommand,
    terminations: Terminations,
    saves_output: bool,
    postpone: Option<Duration>,
}

impl Handler {
    async fn handle(&self, job: &ActiveJob) -> Verdict {
        let mut tail = String::new();
        let stderr = &mut tail;
        let run = |stdout| async move {
            let grace_ended = Box::pin(async {
                // The supervisor deals with a lost claim.
                if job.stopped().await != Stop::Shutdown {
                    pending::<()>().await;
                }
            });
            self.command
                .run(job, stdout, stderr, &mut Signals::none(), grace_ended)
                .await
        };
        let ended = match self.saves_output {
            true => capture(|stdout| run(Some(stdout))).await,
            false => run(None).await.map(|exit| (exit, None)),
        };
        match (ended, self.postpone) {
            (Ok((Exit::Completed(0), output)), _) if self.saves_output => save(job, output),
            (Ok((Exit::Completed(0), _)), _) => Verdict::Ack,
            (Ok((Exit::Completed(TRY_LATER), _)), Some(delay)) => Verdict::Postpone(delay),
            // A service manager may signal the commands together with the worker.
            (Ok((Exit::Completed(_), _)), _) if self.terminations.has_begun() => Verdict::Release,
            (Ok((exit, _)), _) => failure(job, exit, &tail).map_or(Verdict::Release, Verdict::Fail),
            (Err(failure), _) => {
                queue_stderr(format_args!("batonctl: job {}: {}", job.id(), failure.text));
                sleep(RETRY_PAUSE).await;
                Verdict::Release
            }
        }
    }
}

/// Acknowledges a job with its output, which is `None` if it is too large.
fn save(job: &Job, output: Option<Vec<u8>>) -> Verdict {
    match output.map(|output| job.set_output(output)) {
        Some(Ok(())) => Verdict::Ack,
        Some(Err(error)) => Verdict::Fail(error.to_string()),
        None => Verdict::Fail(format!(
            "the command printed more than the {} bytes that --save-output allows: store the result elsewhere, and print a \
             reference",
            Job::OUTPUT_BYTES_MAX
        )),
    }
}

fn report(reporter: Reporter, job: &Job, settled: &Settled) {
    let id = job.id();
    match settled {
        Settled::Acked => reporter.report(format_args!("job {id} {COMPLETED}")),
        Settled::Released => reporter.report(format_args!("job {id} {RETURNED}")),
        Settled::Postponed => reporter.report(format_args!("job {id} was postponed")),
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
