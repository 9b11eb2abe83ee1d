//! Session options of the recipe commands, and opening and closing a session.

use std::ffi::OsString;
use std::ops::Deref;
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use baton_recipes::{Baton, BatonBuilder, Error, LossReason, SessionState};
use clap::Args;

use super::timeout::{ALLOWANCE, seconds};
use crate::context::Context;
use crate::error::{Failure, LOST, NOT_ACQUIRED, Result};
use crate::go::{self, rounded};
use crate::signals::{Signals, exit_code_for};
use crate::supervise::Reporter;

/// The TTL of a session that holds nothing.
const TEMPORARY_TTL: Duration = Duration::from_secs(10);

/// Upper bound on the default grace period.
const DEFAULT_GRACE_MAX: Duration = Duration::from_secs(5);

/// Pause before each attempt to replace a session, so that a cluster that is down is not flooded.
const REOPEN_DELAY: Duration = Duration::from_millis(500);

/// An open session, and the handle whose recipes end with it. The commands replace a lost session
/// themselves, because they report that.
#[derive(Clone, Debug)]
pub struct Session {
    pub baton: Baton,
    view: baton_recipes::Session,
}

impl Deref for Session {
    type Target = baton_recipes::Session;

    fn deref(&self) -> &Self::Target {
        &self.view
    }
}

impl Session {
    pub async fn open(builder: BatonBuilder) -> std::result::Result<Self, Error> {
        let baton = builder.single_session().build();
        let view = baton.session().await?;
        Ok(Self { baton, view })
    }

    /// Opens a session that will hold nothing.
    pub async fn temporary(context: &Context) -> std::result::Result<Self, Error> {
        Self::open(Baton::builder(&context.client).ttl(TEMPORARY_TTL)).await
    }

    /// Revokes the lease. Drop all guards and grants first, because this waits for them.
    pub async fn close(self) -> std::result::Result<(), Error> {
        self.baton.shutdown().await
    }
}

/// Options shared by all commands that acquire and hold something.
#[derive(Args, Debug)]
pub struct Options {
    /// Lease TTL, after which an unrenewed hold is released: seconds, or a duration such as 1m30s. The server enforces
    /// a minimum (2s by default)
    #[arg(long, default_value = "10", value_name = "TIME", value_parser = seconds)]
    pub ttl: Duration,
    /// Give up waiting after this long and exit with code 75
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub timeout: Option<Duration>,
    /// Time between SIGTERM and SIGKILL when the command must be stopped [default: a quarter of the TTL, at most 5s]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    pub grace: Option<Duration>,
    /// Label that identifies this session to other clients [default: user, host, PID and command]
    #[arg(long)]
    pub label: Option<String>,
    /// Let the command read from the terminal. Implies --leave if the command exits by itself
    #[arg(long)]
    pub foreground: bool,
    /// Keep the command's background processes running after it exits
    #[arg(long)]
    pub leave: bool,
    /// Print errors only
    #[arg(short, long)]
    pub quiet: bool,
}

impl Options {
    /// Returns a builder for sessions with this TTL and label.
    pub fn builder(&self, context: &Context, command: &[OsString]) -> BatonBuilder {
        let label = self.label.clone().unwrap_or_else(|| label(command));
        Baton::builder(&context.client).ttl(self.ttl).label(label)
    }

    /// Opens a session with this TTL and label, and reports if the server raised the TTL.
    pub async fn open(
        &self,
        context: &Context,
        command: &[OsString],
    ) -> std::result::Result<Session, Error> {
        let session = Session::open(self.builder(context, command)).await?;
        if session.ttl() > self.ttl {
            let reporter = Reporter { quiet: self.quiet };
            reporter.report(format_args!(
                "the server rounded --ttl={} up to {}",
                go::duration(self.ttl),
                go::duration(session.ttl())
            ));
        }
        Ok(session)
    }

    /// Whether a wait that has ended with `failure` continues in a [new session](Self::reopen).
    /// Without a timeout, a wait outlasts any outage, but not its removal by another client.
    pub fn outlasts(&self, failure: &Failure, session: &Session) -> bool {
        let state = *session.state().borrow();
        let is_cut_off = matches!(state, SessionState::Lost(LossReason::DeadlinePassed));
        let is_removed = matches!(failure.code, LOST | NOT_ACQUIRED) && !is_cut_off;
        self.timeout.is_none() && failure.is_outage() && !is_removed
    }

    /// Opens the next session of a wait that has ended with `failure`, however long the cluster is
    /// unavailable.
    pub async fn reopen(
        &self,
        context: &Context,
        command: &[OsString],
        failure: &Failure,
        signals: &mut Signals,
    ) -> Result<Session> {
        // The other lines are advice about misspelt endpoints.
        let cause = failure.text.lines().next().unwrap_or_default();
        let reporter = Reporter { quiet: self.quiet };
        reporter.report(format_args!("{cause}; waiting again with a new session"));
        let opening = async {
            loop {
                tokio::time::sleep(REOPEN_DELAY).await;
                match Session::open(self.builder(context, command))
                    .await
                    .map_err(Failure::from)
                {
                    Err(failure) if failure.is_outage() => {}
                    opened => return opened,
                }
            }
        };
        tokio::select! {
            opened = opening => opened,
            signal = signals.end() => Err(Failure::silent(exit_code_for(signal))),
        }
    }

    /// Whether `--timeout` is 0, which is equivalent to `--try`.
    pub fn never_waits(&self) -> bool {
        self.timeout == Some(Duration::ZERO)
    }

    /// Returns the time between SIGTERM and SIGKILL, given how long the session is safe without renewals.
    pub fn grace_period(&self, safe: Duration) -> Result<Duration> {
        let Some(grace) = self.grace else {
            return Ok((safe / 4).min(DEFAULT_GRACE_MAX));
        };
        if grace > safe / 2 {
            return Err(Failure::arguments(format!(
                "--grace={} exceeds the maximum of {} for this TTL: raise --ttl",
                go::duration(grace),
                go::duration(rounded(safe / 2))
            )));
        }
        Ok(grace)
    }
}

/// Runs a request in a temporary session.
pub async fn with_session<T>(
    context: &Context,
    query: impl AsyncFnOnce(&Baton) -> std::result::Result<T, Error>,
) -> Result<T> {
    let session = Session::temporary(context).await?;
    let response = query(&session.baton).await;
    close(context, session).await;
    Ok(response?)
}

/// Closes a session. If the server does not respond, the lease expires.
pub async fn close(context: &Context, session: Session) {
    let _ = tokio::time::timeout(context.flags.command_timeout, session.close()).await;
}

/// Closes a session after its work, but only briefly if that has met an outage.
pub async fn close_after<T>(context: &Context, session: Session, work: &Result<T>) {
    match work {
        Err(failure) if failure.is_transient => {
            let _ = tokio::time::timeout(ALLOWANCE / 2, session.close()).await;
        }
        _ => close(context, session).await,
    }
}

/// Returns a handle whose leases have the default label.
pub fn labeled_handle(context: &Context, command: &[OsString]) -> Baton {
    Baton::builder(&context.client)
        .label(label(command))
        .build()
}

/// Returns the default session label, such as `alice@web1 pid 4711: ./report.sh`.
fn label(command: &[OsString]) -> String {
    let mut label = BatonBuilder::process_label();
    if !command.is_empty() {
        let words: Vec<_> = command
            .iter()
            .map(|word| String::from_utf8_lossy(word.as_bytes()))
            .collect();
        let words = words.join(" ");
        let shown: String = words.chars().take(60).collect();
        let more = if shown.len() < words.len() { "…" } else { "" };
        label = format!("{label}: {shown}{more}");
    }
    label
}
