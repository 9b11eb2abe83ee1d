//! `batonctl queue pop`: claims one job, and prints it or runs a command for it.

use std::ffi::OsString;
use std::future::pending;

use baton_recipes::{Job, LossReason};
use clap::Args;
use tokio::time::timeout;

use super::command::{COMPLETED, JobCommand, Overrides, RETURNED, describe, failure};
use crate::commands::session::{Options, Session, close_after};
use crate::commands::timeout::{ALLOWANCE, Timeout};
use crate::context::Context;
use crate::error::{Failure, LOST, NOT_ACQUIRED, Result};
use crate::output;
use crate::signals::{Signals, exit_code_for};
use crate::supervise::{Exit, Reporter, describe_loss};

/// Claim the next job, waiting if none is available
#[derive(Args, Debug)]
#[command(
    override_usage = "batonctl queue pop [options] <NAME> [-- COMMAND...]",
    after_help = "\
Without a command, prints the job and acknowledges it, which removes it from the queue.

With a command, passes the job on standard input and acknowledges it if the command exits with code
0. If the command fails, the job is retried after a backoff. If SIGTERM or SIGINT interrupts the
command, the job returns to its position and the attempt does not count. Delivery is at least once,
so the command should be idempotent.

The command's environment has BATON_JOB_ID, BATON_JOB_QUEUE, BATON_JOB_ATTEMPT, BATON_JOB_ENQUEUED
(for a scheduled job, its tick) and BATON_JOB_HEADERS (a JSON object). The headers traceparent,
tracestate and baggage also become TRACEPARENT, TRACESTATE and BAGGAGE. With BATON_LOCK_KEY and
BATON_FENCING_TOKEN, `batonctl put --fence` writes only while this worker still holds the claim.
BATON_JOB_TENANT, BATON_JOB_PART_OF and BATON_JOB_AFTER are empty unless the push has set them.
BATON_JOB_MAX_ATTEMPTS is empty if there is no limit. For a job that has waited for a set,
BATON_JOB_BATCH_TOTAL, BATON_JOB_BATCH_FINISHED and BATON_JOB_BATCH_DEAD count the parts."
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
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    options: Options,
}

impl Pop {
    pub async fn run(self, context: &Context) -> Result<()> {
        let mut signals = Signals::new(!self.command.is_empty())?;
        let limit = Timeout::start(self.options.timeout);
        let opening = self.options.open(context, &self.command);
        let mut session = limit.prepare(opening).await?;
        loop {
            let done = match self.claim(context, &session, limit, &mut signals).await {
                Ok((job, command)) => self.process(context, job, command, &mut signals).await,
                Err(failure) if !self.only_try && self.options.outlasts(&failure, &session) => {
                    let _ = timeout(ALLOWANCE, session.clone().close()).await;
                    let opening =
                        self.options
                            .reopen(context, &self.command, &failure, &mut signals);
                    session = opening.await?;
                    continue;
                }
                Err(failure) => Err(failure),
            };
            close_after(context, session, &done).await;
            return done;
        }
    }

    async fn claim(
        &self,
        context: &Context,
        session: &Session,
        limit: Timeout,
        signals: &mut Signals,
    ) -> Result<(Job, JobCommand)> {
        let command = JobCommand::new(&self.command, session, &self.options)?;
        tokio::select! {
            job = self.wait(context, session, limit) => Ok((job?, command)),
            signal = signals.end() => Err(Failure::silent(exit_code_for(signal))),
        }
    }

    async fn process(
        &self,
        context: &Context,
        job: Job,
        command: JobCommand,
        signals: &mut Signals,
    ) -> Result<()> {
        if self.command.is_empty() {
            return print(job).await;
        }
        let (id, reporter) = (job.id().to_string(), command.reporter);
        let mut tail = String::new();
        let running = command.run(&job, None, &mut tail, signals, Box::pin(pending()));
        let exit = match running.await {
            Ok(Exit::Completed(0)) => return acknowledge(context, job, reporter).await,
            exit => exit,
        };
        // A command that was asked to stop has not failed.
        let counted = exit
            .as_ref()
            .ok()
            .filter(|_| signals.last_termination().is_none());
        let is_removed = matches!(exit, Ok(Exit::Stopped(Some(LossReason::Removed))));
        let settling = async {
            match counted.and_then(|exit| failure(&job, *exit, &tail)) {
                Some(reason) => job.fail(reason).await.map(|failed| describe(&failed)),
                None => job.release().await.map(|()| RETURNED),
            }
        };
        let settled = timeout(context.flags.command_timeout, settling).await;
        // Releasing a claim that is gone succeeds, but returns no job.
        if let (Ok(Ok(status)), false) = (settled, is_removed) {
            reporter.report(format_args!("job {id} {status}"));
        }
        Err(match exit? {
            Exit::Completed(code) => Failure::silent(code),
            Exit::Stopped(reason) => Failure::new(
                LOST,
                format!(
                    "lost the claim on job {id}: {}; the command was stopped",
                    describe_loss(reason)
                ),
            ),
        })
    }

    async fn wait(&self, context: &Context, session: &Session, limit: Timeout) -> Result<Job> {
        let queue = self.overrides.queue(session, &self.name)?;
        if self.only_try || self.options.never_waits() {
            let none = || {
                Failure::new(
                    NOT_ACQUIRED,
                    format!("queue {:?} has no available job", self.name),
                )
            };
            return queue.try_pop().await?.ok_or_else(none);
        }
        let none = format!("queue {:?} had no available job", self.name);
        limit.wait(context, queue.pop(), &none).await
    }
}

/// Prints the payload and acknowledges the job.
async fn print(job: Job) -> Result<()> {
    if let Err(failure) = output::print_data([&job.payload()[..], b"\n"].concat()) {
        job.release().await?;
        return Err(failure);
    }
    job.ack().await?;
    Ok(())
}

async fn acknowledge(context: &Context, job: Job, reporter: Reporter) -> Result<()> {
    let id = job.id().to_string();
    let Ok(acked) = timeout(context.flags.command_timeout, job.ack()).await else {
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
    reporter.report(format_args!("job {id} {COMPLETED}"));
    Ok(())
}
