//! `batonctl once`: runs a one-time task on one of several machines.

use std::cell::Cell;
use std::ffi::OsString;
use std::os::fd::OwnedFd;
use std::time::Duration;

use baton_proto::v1::ForgetOnceRequest;
use baton_recipes::{Grant, RunOnce};
use baton_recipes_core::run_once;
use bytes::Bytes;
use clap::{Args, Subcommand};
use tokio::io::{AsyncReadExt, copy, sink};
use tokio::net::unix::pipe;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::hold::nesting::{self, Wanted};
use super::inspect::Kind;
use super::session::{Options, Session, close_after, with_session};
use super::timeout::{Timeout, timed_out};
use super::{text, verbs};
use crate::arguments::name_and_command;
use crate::context::Context;
use crate::error::{Failure, LOST, NOT_ACQUIRED, Result};
use crate::go;
use crate::output::{self, json_line};
use crate::signals::{Signals, exit_code_for};
use crate::supervise::{self, Exit, Reporter, Task, describe_loss};
use crate::supervisor::HoldKind;

/// Run a one-time task, such as a migration, on one of several machines
#[derive(Args, Debug)]
#[command(
    args_conflicts_with_subcommands = true,
    override_usage = "batonctl once [options] <NAME> -- COMMAND...\n       batonctl once status <NAME>\n       batonctl once forget <NAME>",
    after_help = "\
The first caller runs the command while the others wait. Once the command has succeeded, all waiting
and future callers exit with code 0 without running it.

If the command fails, batonctl exits with the command's exit code and the next waiter runs it. The
command may therefore start more than once, but never concurrently. Signals and lock loss are
handled as in `batonctl lock`: the command is stopped before another caller can start it.

The command's environment has BATON_LOCK_KEY and BATON_FENCING_TOKEN, for `batonctl put --fence`.
If the task is named status, forget or help, put -- before the name.

Examples:
  batonctl once migration-7 -- ./migrate.sh
  key=$(batonctl once signing-key --share -- openssl rand -hex 32)    # same key for all callers
  batonctl once forget migration-7                                    # allow it to run again"
)]
pub struct Once {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    run: Run,
}

#[derive(Args, Debug)]
struct Run {
    /// Task name
    #[arg(value_name = "NAME", hide = true)]
    arguments: Vec<OsString>,
    /// Command to run
    #[arg(last = true, hide = true)]
    command: Vec<OsString>,
    /// Store the command's standard output (up to 1 MiB) and print it for every caller. A task that completed without
    /// --share has no stored output
    #[arg(long, conflicts_with = "leave")]
    share: bool,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show whether a task has completed
    Status {
        /// Task name
        name: String,
    },
    /// Delete a task's completion record so that it can run again
    Forget {
        /// Task name
        name: String,
    },
}

/// Maximum size of the output that `--share` stores, a little below the server's request size limit.
const SHARED_MAX: usize = 1 << 20;

/// Delay before reporting that the client is waiting.
const REPORT_DELAY: Duration = Duration::from_secs(1);

impl Once {
    pub async fn run(self, context: &Context) -> Result<()> {
        match self.action {
            None => self.run.run(context).await,
            Some(Action::Status { name }) => status(context, &name).await,
            Some(Action::Forget { name }) => {
                let request = ForgetOnceRequest { once: name.clone() };
                let forgotten = context.administer(async |it| it.forget_once(request).await);
                if forgotten.await?.is_none() {
                    with_session(context, async |baton| baton.run_once(&name)?.forget().await)
                        .await?;
                }
                output::print_line(format!("{name} was reset and can run again"))
            }
        }
    }
}

pub async fn status(context: &Context, name: &str) -> Result<()> {
    let result = with_session(context, async |baton| baton.run_once(name)?.result().await);
    let result = result.await?;
    if context.output.is_json() {
        return json_line(|json| {
            json.object(|json| {
                json.field("name").text(name);
                json.field("done").plain(result.is_some());
                json.bytes("output", &result.unwrap_or_default());
            });
        });
    }
    let is = if result.is_some() { "is" } else { "is not" };
    output::print_line(format!("{name} {is} done"))
}

/// The start of the command, which ends the wait.
#[derive(Default)]
struct Start {
    has_started: Cell<bool>,
    has_timed_out: Cell<bool>,
    notify: Notify,
}

impl Run {
    async fn run(self, context: &Context) -> Result<()> {
        let words = name_and_command(&self.arguments, &self.command)?;
        let [name, command @ ..] = &words[..] else {
            return Err(Failure::arguments("once takes a name and a command"));
        };
        verbs::warn(Kind::Once, &self.arguments, &self.command);
        if command.is_empty() {
            return Err(Failure::arguments("once requires a command after --"));
        }
        let name = text(name)?;
        let mut terminations = Signals::new(true)?;
        let limit = Timeout::start(self.options.timeout);
        let start = Start::default();
        let mut outage = None;
        let done = loop {
            let session = match outage.take() {
                Some(failure) => {
                    self.options
                        .reopen(context, command, &failure, &mut terminations)
                        .await?
                }
                None => tokio::select! {
                    session = limit.prepare(self.options.open(context, command)) => session?,
                    signal = terminations.end() => return Err(Failure::silent(exit_code_for(signal))),
                },
            };
            let done = match session.baton.run_once(name) {
                Ok(once) => {
                    let waiting =
                        self.wait(&session, &once, command, &mut terminations, limit, &start);
                    let wait = nesting::Wait {
                        context,
                        session: session.id(),
                        wanted: Wanted::Exclusive(vec![run_once::lock(name)]),
                        what: format!("the run-once lock {name:?}"),
                    };
                    let deadlock = async {
                        tokio::select! {
                            biased;
                            () = start.notify.notified() => None,
                            failure = wait.deadlock() => Some(failure),
                        }
                    };
                    tokio::select! {
                        biased;
                        done = waiting => done,
                        Some(failure) = deadlock => Err(failure),
                    }
                }
                Err(error) => Err(error.into()),
            };
            let done = match done {
                Err(failure) if start.has_timed_out.get() => {
                    Err(timed_out(context, failure.text).await)
                }
                done => done,
            };
            close_after(context, session.clone(), &done).await;
            // If the session was lost before the command started, keep waiting with a new session.
            match done {
                done if start.has_started.get() => break done,
                Err(failure) if self.options.outlasts(&failure, &session) => outage = Some(failure),
                Err(failure) if failure.code == LOST => {}
                done => break done,
            }
        };
        let output = done?;
        if self.share {
            output::print_data(output)?;
        }
        Ok(())
    }

    /// Returns the task's stored output once this client or another has completed the task.
    async fn wait(
        &self,
        session: &Session,
        once: &RunOnce,
        command: &[OsString],
        terminations: &mut Signals,
        limit: Timeout,
        start: &Start,
    ) -> Result<Bytes> {
        let has_started = &start.has_started;
        let reporter = Reporter {
            quiet: self.options.quiet,
        };
        // A separate stream for the command, so that it also receives signals that arrive before it starts.
        let mut signals = Signals::new(true)?;
        let work = async |grant| {
            has_started.set(true);
            start.notify.notify_one();
            Ok(self
                .work(session, once.name(), command, grant, &mut signals)
                .await?)
        };
        let done = async {
            if !self.options.never_waits() {
                return Ok(once.run(work).await?);
            }
            once.try_run(work).await?.ok_or_else(|| {
                let text = format!("another client is running {:?}", once.name());
                Failure::new(NOT_ACQUIRED, text)
            })
        };
        let mut done = std::pin::pin!(done);
        let timeout = async {
            match limit.deadline() {
                Some(until) => tokio::time::sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        let mut timeout = std::pin::pin!(timeout);
        let mut is_reported = false;
        loop {
            tokio::select! {
                biased;
                done = &mut done => {
                    if done.is_ok() && !has_started.get() {
                        reporter.report(format_args!("{:?} has already completed", once.name()));
                    }
                    return done;
                }
                signal = terminations.end(), if !has_started.get() => if !has_started.get() {
                    return Err(Failure::silent(exit_code_for(signal)));
                },
                () = &mut timeout, if !has_started.get() => if !has_started.get() {
                    start.has_timed_out.set(true);
                    return Err(Failure::new(NOT_ACQUIRED, format!(
                        "{:?} did not complete within {}",
                        once.name(),
                        go::duration(self.options.timeout.unwrap_or_default())
                    )));
                },
                () = tokio::time::sleep(REPORT_DELAY), if !is_reported => {
                    is_reported = true;
                    if !has_started.get() {
                        reporter.report(format_args!("waiting for {:?} to complete", once.name()));
                    }
                }
            }
        }
    }

    /// Runs the command and returns the output to store, which is empty without `--share`.
    async fn work(
        &self,
        session: &Session,
        name: &str,
        command: &[OsString],
        grant: Grant,
        signals: &mut Signals,
    ) -> Result<Vec<u8>> {
        let reporter = Reporter {
            quiet: self.options.quiet,
        };
        reporter.report(format_args!(
            "running {name:?} with token {}",
            grant.token()
        ));
        let (stdout, printed) = match self.share {
            true => capture_stdout().map(|(stdout, printed)| (Some(stdout), Some(printed)))?,
            false => (None, None),
        };
        let task = Task {
            command,
            environment: vec![
                ("BATON_LOCK_KEY", grant.fence().key.clone()),
                ("BATON_FENCING_TOKEN", grant.token().to_string()),
                nesting::variable(&grant),
            ],
            grace: self.options.grace_period(session.remaining())?,
            time_limit: None,
            foreground: self.options.foreground,
            leave: self.options.leave,
            stdin: None,
            stdout,
            stderr_tail: None,
            what: format!("the run-once lock {name:?}"),
            kind: HoldKind::Turn,
            requested: Box::pin(std::future::pending()),
        };
        match supervise::run(session, grant.lost(), task, reporter, signals).await? {
            Exit::Completed(0) => {}
            Exit::Completed(code) => return Err(Failure::silent(code)),
            Exit::Stopped(reason) => {
                let why = describe_loss(reason);
                let text =
                    format!("lost the run-once lock {name:?}: {why}; the command was stopped");
                return Err(Failure::new(LOST, text));
            }
        }
        let Some(printed) = printed else {
            return Ok(Vec::new());
        };
        let printed = printed
            .await
            .map_err(|error| Failure::error(error.to_string()))??;
        match printed.len() > SHARED_MAX {
            true => Err(Failure::error(format!(
                "the command's output exceeds the 1 MiB limit of --share, so {name:?} was not marked as done: omit --share or \
                 reduce the output"
            ))),
            false => Ok(printed),
        }
    }
}

/// Returns a pipe for the command's standard output, and a task that collects up to `SHARED_MAX + 1` bytes and discards the rest.
fn capture_stdout() -> Result<(OwnedFd, JoinHandle<std::io::Result<Vec<u8>>>)> {
    let (sender, mut receiver) = pipe::pipe()?;
    let printed = tokio::spawn(async move {
        let mut printed = Vec::new();
        let max = u64::try_from(SHARED_MAX).unwrap_or(u64::MAX) + 1;
        (&mut receiver).take(max).read_to_end(&mut printed).await?;
        copy(&mut receiver, &mut sink()).await?;
        Ok(printed)
    });
    Ok((sender.into_blocking_fd()?, printed))
}
