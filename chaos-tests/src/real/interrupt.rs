//! Signal handling for this process and its child processes.
//!
//! The first SIGINT or SIGTERM requests a graceful early end, and the second an immediate one. Each child has its own process
//! group and gets the signals forwarded; the third becomes SIGKILL. A child exits whenever its parent does; in a
//! [sandbox](super::sandbox), SIGHUP reports that.

use std::future::pending;
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt;
use std::process::{self, Command, ExitStatus, Stdio};
use std::sync::{LazyLock, OnceLock};
use std::thread;

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group, set_parent_process_death_signal};
use tokio::runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

use super::{fsfreeze, host};
use crate::verdict::Outcome;

/// Environment variable that marks a child process of the harness.
const PART: &str = "CHAOS_PART";

/// Number of interrupts received.
static REQUESTS: LazyLock<watch::Sender<u32>> = LazyLock::new(|| watch::Sender::new(0));

/// The running children.
static UNDER_WAY: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// Starts handling signals on a dedicated thread, which works even if all others are blocked.
pub fn listen() -> io::Result<()> {
    static LISTENS: OnceLock<()> = OnceLock::new();
    if LISTENS.set(()).is_err() {
        return Ok(());
    }
    let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
    let mut signals = vec![Signal::INT, Signal::TERM];
    if host::in_sandbox() {
        signals.push(Signal::HUP);
    }
    for number in signals {
        let context = runtime.enter();
        let mut heard = signal(SignalKind::from_raw(number.as_raw()))?;
        drop(context);
        runtime.spawn(async move {
            while heard.recv().await.is_some() {
                hear(number);
            }
        });
    }
    thread::spawn(move || runtime.block_on(pending::<()>()));
    if host::in_sandbox() {
        // Replaces the SIGKILL that `unshare` sets, because a frozen filesystem must be thawed before exit.
        set_parent_process_death_signal(Some(Signal::HUP))?;
    }
    Ok(())
}

fn hear(signal: Signal) {
    let before = *REQUESTS.borrow();
    REQUESTS.send_replace(before.saturating_add(1));
    if !is_child() && !host::in_sandbox() {
        let what = match before {
            0 => {
                "Interrupted: stopping the run and checking its partial history. Interrupt again to exit immediately."
            }
            _ => "Interrupted: exiting immediately.",
        };
        // Standard error may be closed.
        let _ = writeln!(io::stderr(), "\n{what}");
    }
    let under_way = UNDER_WAY.lock();
    for part in under_way.iter() {
        let signal = if before > 1 { Signal::KILL } else { signal };
        // The child may have exited.
        let _ = kill_process_group(*part, signal);
    }
    if under_way.is_empty() && (before > 0 || signal == Signal::HUP) {
        fsfreeze::thaw_everything();
        process::exit(Outcome::Inconclusive.exit_code().into());
    }
}

/// Returns whether an interrupt was received.
pub fn is_requested() -> bool {
    *REQUESTS.borrow() > 0
}

/// Waits for an interrupt.
pub async fn requested() {
    // The sender is never dropped.
    let _ = REQUESTS
        .subscribe()
        .wait_for(|requests| *requests > 0)
        .await;
}

/// Returns whether this is a child process of the harness.
pub fn is_child() -> bool {
    std::env::var_os(PART).is_some()
}

/// Makes this child process exit as soon as its parent does.
pub fn end_with_parent() -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let parent = std::env::var(PART).unwrap_or_default();
    if std::os::unix::process::parent_id().to_string() == parent {
        Ok(())
    } else {
        Err(io::Error::other("the parent process has exited"))
    }
}

/// Marks a command as a child process of the harness.
pub fn mark_as_child(command: &mut Command) -> &mut Command {
    command.env(PART, process::id().to_string())
}

/// Runs a command as a child process of the harness, and waits for it.
pub fn run_child(command: &mut Command) -> io::Result<ExitStatus> {
    listen()?;
    mark_as_child(command).process_group(0).stdin(Stdio::null());
    let mut under_way = UNDER_WAY.lock();
    if is_requested() {
        return Err(io::Error::other("interrupted"));
    }
    let mut part = command.spawn()?;
    let pid = Pid::from_raw(part.id().cast_signed());
    under_way.extend(pid);
    drop(under_way);
    let status = part.wait();
    UNDER_WAY.lock().retain(|other| Some(*other) != pid);
    status
}
