//! Runs a command under a supervisor for as long as a hold lasts. Status messages go to standard error; standard output
//! belongs to the command.

use std::ffi::OsString;
use std::future::pending;
use std::os::fd::OwnedFd;
use std::time::Duration;

use baton_recipes::{BootInstant, LossReason, Lost, Session, SessionState};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::sync::watch;

use crate::error::{Failure, Result};
use crate::go::{self, rounded};
use crate::output::queue_stderr;
use crate::signals::Signals;
use crate::supervisor::{
    Cause, Deadline, Directive, HoldKind, Report, Supervisor, SupervisorOptions, now,
};

/// Environment variable with the keys of a multi-lock's other locks, one per line.
pub const OTHER_KEYS: &str = "BATON_OTHER_LOCK_KEYS";

/// Prints status messages to standard error.
#[derive(Clone, Copy, Debug)]
pub struct Reporter {
    /// Suppresses the messages.
    pub quiet: bool,
}

impl Reporter {
    /// Prints one message without blocking.
    pub fn report(self, text: impl std::fmt::Display) {
        if !self.quiet {
            queue_stderr(format_args!("batonctl: {text}"));
        }
    }
}

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// It exited while the hold was valid, with this code (128 plus the number for a signal).
    Completed(u8),
    /// It was stopped because the hold was lost, was about to be, or was requested by another client.
    Stopped(Option<LossReason>),
}

/// A command and how to run it.
pub struct Task<'a> {
    /// Program and arguments.
    pub command: &'a [OsString],
    /// Added to the environment.
    pub environment: Vec<(&'static str, String)>,
    /// Time between SIGTERM and SIGKILL.
    pub grace: Duration,
    /// The timeout, and then each change of it.
    pub time_limit: Option<(TimeLimit, BoxStream<'a, TimeLimit>)>,
    /// Keeps the command in this process group.
    pub foreground: bool,
    /// Lets processes that outlive the command keep running.
    pub leave: bool,
    /// Replaces the inherited standard input.
    pub stdin: Option<OwnedFd>,
    /// Replaces the inherited standard output.
    pub stdout: Option<OwnedFd>,
    /// Receives the end of a job's standard error.
    pub stderr_tail: Option<&'a mut String>,
    /// Description of the hold, for messages.
    pub what: String,
    pub kind: HoldKind,
    /// Resolves when another client requests the hold.
    pub requested: BoxFuture<'a, ()>,
}

/// A timeout after which the hold ends even if the session is renewed.
#[derive(Clone, Copy, Debug)]
pub struct TimeLimit {
    /// Remaining time.
    pub left: Duration,
    /// Time between SIGTERM and SIGKILL, included in `left`.
    pub grace: Duration,
}

/// Time that the supervisor gets to report the end of a command that it has killed.
pub const KILL_MARGIN: Duration = Duration::from_secs(10);

/// The command is killed this long before the session counts as lost.
const SAFETY_MARGIN: Duration = Duration::from_millis(50);

/// Runs a command to its end, forwarding signals, and stops it before the hold can be lost.
pub async fn run(
    session: &Session,
    lost: Lost,
    task: Task<'_>,
    reporter: Reporter,
    signals: &mut Signals,
) -> Result<Exit> {
    run_until(session.state(), lost, pending(), task, reporter, signals).await
}

/// Like [`run`], with the deadlines in `state`. When `handoff` resolves, the command gets SIGTERM, and may keep running for as
/// long as the hold lasts.
pub async fn run_until(
    mut state: watch::Receiver<SessionState>,
    mut lost: Lost,
    handoff: impl Future<Output = ()>,
    task: Task<'_>,
    reporter: Reporter,
    signals: &mut Signals,
) -> Result<Exit> {
    let to_deadline = |TimeLimit { left, grace }| {
        let kill = (now() + left).saturating_sub(SAFETY_MARGIN);
        deadline(kill, grace, Cause::TimeLimit)
    };
    let (limit, changes) = task.time_limit.unzip();
    let mut limit = limit.map(to_deadline);
    let mut changes = changes.unwrap_or_else(|| stream::pending().boxed());
    let Some(until) = until(*state.borrow_and_update(), task.grace, limit) else {
        return Ok(Exit::Stopped(lost.now()));
    };
    let options = SupervisorOptions {
        quiet: reporter.quiet,
        foreground: task.foreground,
        leave: task.leave,
        kind: task.kind,
    };
    let mut environment = task.environment;
    // Do not inherit the keys of an outer `batonctl lock`.
    if !environment.iter().any(|(name, _)| *name == OTHER_KEYS) {
        environment.push((OTHER_KEYS, String::new()));
    }
    let supervisor = Supervisor::start(
        task.command,
        environment,
        task.stdin,
        task.stdout,
        until,
        options,
    );
    let mut supervisor =
        supervisor.map_err(|error| Failure::error(format!("cannot start the command: {error}")))?;
    let mut command = None;
    let mut in_jeopardy = false;
    let mut reason = None;
    let mut requested = task.requested;
    let mut is_yielding = false;
    let mut handoff = std::pin::pin!(handoff.fuse());
    loop {
        tokio::select! {
            biased;
            report = supervisor.report() => match report {
                Some(Report::Started(pid)) => command = Some(pid),
                Some(Report::Suspended) if !task.foreground => reporter.report(
                    "the command was suspended (SIGCONT resumes it); a command that reads from the terminal needs --foreground"
                ),
                Some(Report::Suspended) => {}
                Some(Report::Ended { code, stopped_for }) => {
                    let tail = supervisor.wait().await;
                    if let Some(wanted) = task.stderr_tail {
                        *wanted = tail;
                    }
                    return Ok(match reason.or(lost.now()) {
                        None if stopped_for == Some(Cause::TimeLimit) => Exit::Stopped(Some(LossReason::TimeLimit)),
                        reason if stopped_for.is_some() => Exit::Stopped(reason),
                        Some(reason @ (LossReason::Removed | LossReason::Revoked)) => Exit::Stopped(Some(reason)),
                        _ => Exit::Completed(code),
                    });
                }
                None => {
                    supervisor_died(supervisor, command, task.foreground).await;
                    return Ok(match task.kind {
                        // The job may be the cause, so the attempt must count.
                        HoldKind::Job => Exit::Completed(128 + Signal::KILL.as_raw() as u8),
                        _ => Exit::Stopped(None),
                    });
                }
            },
            why = &mut lost, if reason.is_none() => {
                reason = Some(why);
                supervisor.send(Directive::Kill);
                // The supervisor may be stopped.
                kill_group(command, task.foreground);
                supervisor.wake();
            }
            Ok(()) = state.changed(), if reason.is_none() => {
                let state = *state.borrow_and_update();
                let until = self::until(state, task.grace, limit);
                if let Some(until) = until.filter(|_| !is_yielding) {
                    supervisor.send(Directive::Until(until));
                }
                report_renewals(reporter, state, &task.what, &mut in_jeopardy);
            }
            Some(changed) = changes.next(), if reason.is_none() && !is_yielding => {
                limit = Some(to_deadline(changed));
                if let Some(until) = self::until(*state.borrow(), task.grace, limit) {
                    supervisor.send(Directive::Until(until));
                }
            }
            () = &mut handoff, if reason.is_none() => supervisor.send(Directive::Signal(Signal::TERM.as_raw())),
            () = &mut requested, if !is_yielding && reason.is_none() => {
                is_yielding = true;
                if let Some(until) = self::until(*state.borrow(), task.grace, limit) {
                    let kill = until.kill.min(now() + task.grace);
                    supervisor.send(Directive::Until(deadline(kill, task.grace, Cause::Requested)));
                }
            }
            signal = signals.next() => {
                // The terminal sends these to the whole foreground group.
                let is_shared = matches!(signal, Signal::INT | Signal::QUIT) && task.foreground;
                if !is_shared {
                    supervisor.send(Directive::Signal(signal.as_raw()));
                }
            }
        }
    }
}

/// Describes why a command was stopped.
pub fn describe_loss(reason: Option<LossReason>) -> String {
    reason.map_or_else(
        || "the lease was not renewed in time (this process was paused, or the cluster was unavailable)".to_owned(),
        |reason| reason.to_string(),
    )
}

/// Reports when renewals start to fail and when they recover.
pub fn report_renewals(
    reporter: Reporter,
    state: SessionState,
    what: &str,
    in_jeopardy: &mut bool,
) {
    match state {
        SessionState::Jeopardy { until } if !*in_jeopardy => {
            *in_jeopardy = true;
            let left = go::duration(rounded(until.remaining()));
            reporter.report(format_args!(
                "lease renewal is overdue; {what} is guaranteed to be held for another {left}"
            ));
        }
        SessionState::Safe { .. } if *in_jeopardy => {
            *in_jeopardy = false;
            reporter.report("lease renewals have recovered");
        }
        _ => {}
    }
}

/// Returns the command's deadline, which precedes the session's and respects the timeout. `None` if the session is lost.
fn until(state: SessionState, grace: Duration, limit: Option<Deadline>) -> Option<Deadline> {
    let until: BootInstant = match state {
        SessionState::Safe { until } | SessionState::Jeopardy { until } => until,
        _ => return None,
    };
    // Read the clock first: a pause between the two reads then makes the deadline earlier, never later.
    let now = now();
    let kill = (now + until.remaining()).saturating_sub(SAFETY_MARGIN);
    let limit = limit.filter(|limit| limit.kill < kill);
    Some(limit.unwrap_or_else(|| deadline(kill, grace, Cause::Loss)))
}

fn deadline(kill: Duration, grace: Duration, cause: Cause) -> Deadline {
    Deadline {
        terminate: kill.saturating_sub(grace),
        kill,
        cause,
    }
}

/// Kills the command's process group, or only its process with `--foreground`.
fn kill_group(command: Option<Pid>, foreground: bool) {
    // It may have exited.
    let _ = match command {
        Some(command) if foreground => kill_process(command, Signal::KILL),
        Some(command) => kill_process_group(command, Signal::KILL),
        None => Ok(()),
    };
}

/// Kills the descendants of the command. The kernel has killed only the command itself.
async fn supervisor_died(supervisor: Supervisor, command: Option<Pid>, foreground: bool) {
    kill_group(command, foreground);
    supervisor.wait().await;
    queue_stderr("batonctl: the supervisor was killed, so the command was killed too");
}
