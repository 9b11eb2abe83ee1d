//! Counts the termination signals of the process.

use std::io;

use parking_lot::Mutex;
use tokio::sync::watch;

/// One count for the process, so that a signal is not missed while a worker waits for a new session.
static COUNT: Mutex<Option<watch::Receiver<u8>>> = Mutex::new(None);

/// Returns the number of signals since the first call, which installs the signal handlers.
pub(crate) fn count() -> io::Result<watch::Receiver<u8>> {
    let mut count = COUNT.lock();
    // The task ends with its runtime.
    if let Some(count) = count.as_ref().filter(|it| it.has_changed().is_ok()) {
        return Ok(count.clone());
    }
    let (mut interrupt, mut terminate) = listen()?;
    let (sender, receiver) = watch::channel(0_u8);
    tokio::spawn(async move {
        loop {
            tokio::select! {
                biased;
                Some(()) = interrupt.recv() => {}
                Some(()) = terminate.recv() => {}
                else => return,
            }
            sender.send_modify(|count| *count = count.saturating_add(1));
        }
    });
    Ok(count.insert(receiver).clone())
}

#[cfg(unix)]
fn listen() -> io::Result<(tokio::signal::unix::Signal, tokio::signal::unix::Signal)> {
    use tokio::signal::unix::{SignalKind, signal};
    Ok((
        signal(SignalKind::interrupt())?,
        signal(SignalKind::terminate())?,
    ))
}

#[cfg(windows)]
fn listen() -> io::Result<(
    tokio::signal::windows::CtrlC,
    tokio::signal::windows::CtrlBreak,
)> {
    use tokio::signal::windows::{ctrl_break, ctrl_c};
    Ok((ctrl_c()?, ctrl_break()?))
}
