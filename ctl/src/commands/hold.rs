//! The life cycle of a hold, shared by `lock`, `semaphore` and `elect`. This module opens the session and releases the hold;
//! its submodules acquire the hold and run the command.

mod acquire;
pub mod blockers;
pub mod nesting;
mod run;

use std::ffi::OsString;
use std::io::IsTerminal;
use std::time::Duration;

use baton_client::Refusal;
use baton_recipes::{
    Error, Grant, Leadership, LossReason, MultiGuard, MutexGuard, Permit, ReadGuard,
};
use futures_util::TryFutureExt;

use self::nesting::Wanted;
use super::session::{self, Options, Session};
use super::timeout::Timeout;
use crate::arguments::Program;
use crate::context::Context;
use crate::error::{Failure, NOT_ACQUIRED, Result};
use crate::go;
use crate::output::word;
use crate::signals::{Signals, exit_code_for};
use crate::supervise::Reporter;
use crate::supervisor::HoldKind;

/// Prefix of a release request that asks for a handover, followed by the successor's session. Other programs may honor it, too.
pub const HAND_OVER: &str = "hand over to session ";

/// Timeout for cleanup after the server has already failed to respond.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The guard of any kind of hold.
pub enum Held {
    Lock(MutexGuard),
    Locks(MultiGuard),
    Read(ReadGuard),
    Permit(Permit),
    Lead(Leadership),
}

impl Held {
    pub fn grant(&self) -> &Grant {
        match self {
            Self::Lock(guard) => guard.grant(),
            Self::Locks(guard) => guard.grant(),
            Self::Read(guard) => guard.grant(),
            Self::Permit(permit) => permit.grant(),
            Self::Lead(leadership) => leadership.grant(),
        }
    }

    async fn release(self) -> std::result::Result<i64, Error> {
        match self {
            Self::Lock(guard) => guard.release().await,
            Self::Locks(guard) => guard.release().await,
            Self::Read(guard) => guard.release().await,
            Self::Permit(permit) => permit.release().await,
            Self::Lead(leadership) => leadership.resign().await,
        }
    }
}

macro_rules! held_from {
    ($($kind:ident($guard:ty)),*) => {
        $(impl From<$guard> for Held {
            fn from(guard: $guard) -> Self {
                Self::$kind(guard)
            }
        })*
    };
}

held_from!(
    Lock(MutexGuard),
    Locks(MultiGuard),
    Read(ReadGuard),
    Permit(Permit),
    Lead(Leadership)
);

/// The wording of a command's messages.
#[derive(Clone, Copy, Debug)]
pub struct Wording {
    /// `the lock` or `the leadership of`.
    pub what: &'static str,
    /// `acquired the lock` or `elected leader of`.
    pub acquired: &'static str,
    /// `released the lock` or `resigned from`.
    pub released: &'static str,
    /// The kind of hold, for the supervisor's messages.
    pub kind: HoldKind,
}

/// The session and settings of one acquisition.
pub struct Holding<'a> {
    pub context: &'a Context,
    pub options: &'a Options,
    pub name: &'a str,
    pub words: Wording,
    pub session: Session,
    /// Initially the exclusive lock `name`.
    pub wanted: Wanted,
    /// Whether to release on request (`--yield`).
    pub yields: bool,
    pub reporter: Reporter,
    command: &'a [OsString],
    /// Registered from the start, so that no signal is missed between two steps.
    signals: &'a mut Signals,
    grace: Duration,
    timeout: Timeout,
}

fn is_denied(error: &Error) -> bool {
    let Error::Client(error) = error else {
        return false;
    };
    error.refusal().is_some_and(Refusal::is_permission_denied)
}

/// Gives an outage during `--timeout` the exit code of a timeout, without blaming a holder.
fn not_acquired_in_outage(failure: Failure, words: Wording, name: &str) -> Failure {
    let what = format!(
        "{} {name:?} was not acquired, because the cluster is unavailable",
        words.what
    );
    failure.about(&what).with_code(NOT_ACQUIRED)
}

impl<'a> Holding<'a> {
    /// Opens a session, unless a signal comes first.
    pub async fn open(
        context: &'a Context,
        options: &'a Options,
        name: &'a str,
        words: Wording,
        command: &'a [OsString],
        signals: &'a mut Signals,
    ) -> Result<Self> {
        let timeout = Timeout::start(options.timeout);
        let opening = options.open(context, command).map_err(Failure::from);
        let session = tokio::select! {
            session = timeout.prepare(opening) => match session {
                Err(failure) if failure.is_transient && options.timeout.is_some() => {
                    return Err(not_acquired_in_outage(failure, words, name));
                }
                session => session?,
            },
            signal = signals.end() => return Err(Failure::silent(exit_code_for(signal))),
        };
        let grace = match options.grace_period(session.remaining()) {
            Ok(grace) => grace,
            Err(failure) => {
                let _ = session.close().await;
                return Err(failure);
            }
        };
        Ok(Self {
            context,
            options,
            name,
            words,
            session,
            wanted: Wanted::Exclusive(vec![name.to_owned()]),
            yields: false,
            reporter: Reporter {
                // etcdctl prints no progress, and cron mails whatever a job prints.
                quiet: options.quiet
                    || Program::current() == Program::Etcdctl && !std::io::stderr().is_terminal(),
            },
            command,
            signals,
            grace,
            timeout,
        })
    }

    async fn release(self, held: Held) {
        let manual_release = match self.wanted {
            Wanted::Permits(..) => format!("lease revoke {}", self.session.id()),
            _ => format!(
                "lock release {} --token={}",
                word(self.name),
                held.grant().token()
            ),
        };
        let limit = self.context.flags.command_timeout;
        let released = tokio::time::timeout(limit, held.release()).await;
        // A hold that another client has just removed needs no manual release either.
        if let Ok(
            Ok(_)
            | Err(Error::Lost {
                reason: LossReason::Removed | LossReason::Revoked,
                ..
            }),
        ) = released
        {
            self.reporter
                .report(format_args!("{} {:?}", self.words.released, self.name));
            self.close().await;
        } else {
            self.reporter.report(format_args!(
                "the server did not confirm the release of {} {:?}. It is released when the TTL of {} expires; to release it \
                 sooner, run: batonctl {manual_release}",
                self.words.what,
                self.name,
                go::duration(self.session.ttl())
            ));
            let _ = tokio::time::timeout(CLEANUP_TIMEOUT, self.close()).await;
        }
    }

    /// Best-effort release: the hold may be gone and the server unreachable.
    async fn release_quietly(self, held: Held) {
        let gone = async {
            let _ = held.release().await;
            let _ = self.session.clone().close().await;
        };
        let _ = tokio::time::timeout(CLEANUP_TIMEOUT, gone).await;
    }

    async fn close(&self) {
        session::close(self.context, self.session.clone()).await;
    }
}
