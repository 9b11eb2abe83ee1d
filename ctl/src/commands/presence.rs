//! Keeps a service instance or a group member registered while a command runs.

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Fuse, FusedFuture, LocalBoxFuture};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::time::{sleep, timeout};

use crate::context::Context;
use crate::error::{Failure, Result};
use crate::output::queue_stderr;
use crate::signals::{Signals, exit_code_for};

/// How long a pending registration delays the start of the command, and the exit after it.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(2);

/// The deregistration of a registered key. Nothing happens until it is polled or dropped.
pub type Leave = LocalBoxFuture<'static, std::result::Result<(), baton_recipes::Error>>;

/// A registration that is pending, complete or over.
struct Registration<'a> {
    registering: Fuse<LocalBoxFuture<'a, Result<Leave>>>,
    leave: Option<Leave>,
    leave_timeout: Duration,
}

impl Registration<'_> {
    /// Waits until the registration is no longer pending. Cancel safe.
    async fn complete(&mut self) -> Result<()> {
        if !self.registering.is_terminated() {
            self.leave = Some((&mut self.registering).await?);
        }
        Ok(())
    }

    /// Resolves if the registration is rejected. Cancel safe.
    async fn rejected(&mut self) -> Failure {
        match self.complete().await {
            Ok(()) => std::future::pending().await,
            Err(failure) => failure,
        }
    }

    /// Deregisters, after waiting briefly for a pending registration. Returns whether there was a registration.
    async fn end(&mut self) -> Result<bool> {
        let completed = timeout(REGISTRATION_TIMEOUT, self.complete()).await;
        self.registering = Fuse::terminated();
        match completed {
            Ok(completed) => completed?,
            Err(_) => queue_stderr("batonctl: never registered: no server responded"),
        }
        let Some(leave) = self.leave.take() else {
            return Ok(false);
        };
        let cause = match timeout(self.leave_timeout, leave).await {
            Ok(Ok(())) => return Ok(true),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no server responded".to_owned(),
        };
        queue_stderr(format_args!(
            "batonctl: cannot deregister ({cause}): the registration is listed until its lease expires"
        ));
        Ok(true)
    }
}

/// Registers, runs a command, and deregisters when the command exits. On SIGINT or SIGTERM, deregisters and waits for
/// `shutdown_delay` before forwarding the signal. Without a command, stays registered until a termination signal arrives.
pub async fn while_registered(
    context: &Context,
    command: &[OsString],
    shutdown_delay: Duration,
    registering: impl Future<Output = Result<Leave>>,
) -> Result<()> {
    let mut signals = Signals::new(!command.is_empty())?;
    let mut registration = Registration {
        registering: registering.boxed_local().fuse(),
        leave: None,
        leave_timeout: context.flags.command_timeout,
    };
    let outcome = match command.split_first() {
        Some((program, arguments)) => {
            let mut command = tokio::process::Command::new(program);
            // Use a separate process group, so that signals from the terminal reach this process first.
            command.args(arguments).process_group(0);
            run(command, &mut registration, &mut signals, shutdown_delay).await
        }
        None => tokio::select! {
            failure = registration.rejected() => Err(failure),
            signal = signals.end() => Err(Failure::silent(exit_code_for(signal))),
        },
    };
    registration.end().await?;
    outcome
}

async fn run(
    mut command: tokio::process::Command,
    registration: &mut Registration<'_>,
    signals: &mut Signals,
    shutdown_delay: Duration,
) -> Result<()> {
    // A rejected registration must not start the command, but an unreachable cluster must not keep it from starting.
    tokio::select! {
        biased;
        completed = registration.complete() => completed?,
        signal = signals.end() => return Err(Failure::silent(exit_code_for(signal))),
        () = sleep(REGISTRATION_TIMEOUT) => {}
    }
    let mut command = command
        .spawn()
        .map_err(|error| Failure::error(format!("cannot start the command: {error}")))?;
    let group = command.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    let forward = |signal| {
        // The command may have exited.
        let _ = group.map(|group| kill_process_group(group, signal));
    };
    let failure = loop {
        let signal = tokio::select! {
            biased;
            status = command.wait() => return match code(status?) {
                0 => Ok(()),
                code => Err(Failure::silent(code)),
            },
            signal = signals.next() => signal,
            failure = registration.rejected() => break failure,
        };
        if matches!(signal, Signal::INT | Signal::TERM) {
            match registration.end().await {
                // Clients keep sending requests until they have seen the change.
                Ok(true) => tokio::select! {
                    () = sleep(shutdown_delay) => {}
                    _ = signals.end() => {}
                    _ = command.wait() => {}
                },
                Ok(false) => {}
                Err(failure) => break failure,
            }
        }
        forward(signal);
    };
    // Now, because the command may take long to exit.
    queue_stderr("batonctl: the registration was rejected; stopping the command");
    forward(Signal::TERM);
    let _ = command.wait().await;
    Err(failure)
}

/// Returns the exit code, or 128 plus the signal number, as shells do.
fn code(status: ExitStatus) -> u8 {
    let signal = status.signal().map(|signal| 128 + signal);
    let code = status.code().or(signal).unwrap_or(1);
    u8::try_from(code).unwrap_or(1)
}
