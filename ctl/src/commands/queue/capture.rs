//! Collects a command's standard output as the output of its job.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::os::fd::OwnedFd;
use std::pin::pin;

use baton_recipes::Job;
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;

use crate::error::Result;

/// Runs a command with a pipe as its standard output. Returns its result, and its output unless that is too large for a job.
pub async fn capture<T, F>(run: impl FnOnce(OwnedFd) -> F) -> Result<(T, Option<Vec<u8>>)>
where
    F: Future<Output = Result<T>>,
{
    let (sender, mut receiver) = pipe::pipe()?;
    let mut running = pin!(run(sender.into_blocking_fd()?));
    let (mut output, mut is_open) = (Vec::new(), true);
    let result = loop {
        tokio::select! {
            biased;
            result = &mut running => break result?,
            read = receiver.read_buf(&mut output), if is_open => is_open = read.is_ok_and(|len| len > 0),
        }
        // The rest is read and dropped, so that the command does not block.
        output.truncate(Job::OUTPUT_BYTES_MAX + 1);
    };
    // A process that the command has left behind may keep the pipe open.
    let mut rest =
        File::from(receiver.into_nonblocking_fd()?).take(Job::OUTPUT_BYTES_MAX as u64 + 1);
    match rest.read_to_end(&mut output) {
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error.into()),
        _ => Ok((
            result,
            Some(output).filter(|it| it.len() <= Job::OUTPUT_BYTES_MAX),
        )),
    }
}
