//! Keeps a service instance or a group member registered while a command runs.

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::pin::Pin;
use std::process::ExitStatus;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::FusedFuture;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::error::{Failure, Result};
use crate::signals::{Signals, exit_code_for};

/// Timeout for deregistration, which delays forwarding a termination signal to the command.
pub const DEREGISTRATION_TIMEOUT: Duration = Duration::from_secs(2);

/// Registers while running a command, and deregisters when the command exits. On SIGINT or SIGTERM, deregisters before
/// forwarding the signal. Without a command, stays registered until a termination signal arrives.
pub async fn while_registered<P>(
    command: &[OsString],
    registering: impl Future<Output = Result<P>>,
    leave: impl AsyncFn(P),
) -> Result<()> {
    let mut signals = Signals::new(!command.is_empty())?;
    let mut registration = None;
    let mut registering = std::pin::pin!(registering.fuse());
    let Some((program, arguments)) = command.split_first() else {
        loop {
            tokio::select! {
                registered = &mut registering, if registration.is_none() => registration = Some(registered?),
                signal = signals.end() => {
                    end(registration.take(), registering, &leave).await;
                    return Err(Failure::silent(exit_code_for(signal)));
                }
            }
        }
    };
    let mut command = tokio::process::Command::new(program);
    // Use a separate process group, so that signals from the terminal reach this process first.
    let command = command.args(arguments).process_group(0).spawn();
    let mut command =
        command.map_err(|error| Failure::error(format!("cannot start the command: {error}")))?;
    let group = command.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    let mut is_terminating = false;
    let status = loop {
        tokio::select! {
            biased;
            status = command.wait() => break status?,
            signal = signals.next() => {
                if matches!(signal, Signal::INT | Signal::TERM) {
                    is_terminating = true;
                    end(registration.take(), registering.as_mut(), &leave).await;
                }
                if let Some(group) = group {
                    // The command may have exited.
                    let _ = kill_process_group(group, signal);
                }
            }
            registered = &mut registering, if registration.is_none() && !is_terminating => match registered {
                Ok(registered) => registration = Some(registered),
                Err(failure) => {
                    if let Some(group) = group {
                        let _ = kill_process_group(group, Signal::TERM);
                    }
                    let _ = command.wait().await;
                    return Err(failure);
                }
            },
        }
    };
    end(registration, registering, &leave).await;
    match code(status) {
        0 => Ok(()),
        code => Err(Failure::silent(code)),
    }
}

/// Deregisters, after waiting briefly for a pending registration: a command may exit before its registration completes.
async fn end<P>(
    registration: Option<P>,
    registering: Pin<&mut impl FusedFuture<Output = Result<P>>>,
    leave: &impl AsyncFn(P),
) {
    let registration = match registration {
        None if !registering.is_terminated() => {
            let registered = tokio::time::timeout(DEREGISTRATION_TIMEOUT, registering).await;
            registered.ok().and_then(Result::ok)
        }
        registration => registration,
    };
    if let Some(registration) = registration {
        leave(registration).await;
    }
}

/// Returns the exit code, or 128 plus the signal number, as shells do.
fn code(status: ExitStatus) -> u8 {
    let signal = status.signal().map(|signal| 128 + signal);
    let code = status.code().or(signal).unwrap_or(1);
    u8::try_from(code).unwrap_or(1)
}
