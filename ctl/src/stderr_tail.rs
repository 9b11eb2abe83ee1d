//! Passes a command's standard error through, and keeps its end for the report of a failure.
//!
//! The supervisor does this, so that the command can still write while `batonctl` is stopped or dead.

use std::io::{self, PipeWriter, Read, Write};
use std::time::Duration;

use tokio::sync::oneshot;

/// Maximum length of a tail. It fits into a job's error.
pub const TAIL_BYTES_MAX: usize = 512;
/// The pipe outlasts the command if its output is blocked, or if a descendant has survived.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);

/// The end of a command's standard error.
pub struct StderrTail(oneshot::Receiver<Vec<u8>>);

impl StderrTail {
    /// Starts to copy. Also returns the standard error for the command.
    #[expect(clippy::disallowed_methods, reason = "the copy may block for good")]
    pub fn start() -> io::Result<(Self, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        let (sender, receiver) = oneshot::channel();
        std::thread::Builder::new().spawn(move || sender.send(copy(reader, io::stderr())))?;
        Ok((Self(receiver), writer))
    }

    /// Returns the last lines. Call it after the command has exited.
    pub async fn end(self) -> Vec<u8> {
        let tail = tokio::time::timeout(DRAIN_TIMEOUT, self.0).await;
        tail.ok().and_then(Result::ok).unwrap_or_default()
    }
}

fn copy(mut reader: impl Read, mut writer: impl Write) -> Vec<u8> {
    let (mut buffer, mut tail, mut is_cut) = ([0; 8192], Vec::new(), false);
    loop {
        let len = match reader.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => break,
            Ok(len) => len,
        };
        let _ = writer.write_all(&buffer[..len]);
        tail.extend_from_slice(&buffer[..len]);
        is_cut |= tail.len() > TAIL_BYTES_MAX;
        tail.drain(..tail.len().saturating_sub(TAIL_BYTES_MAX));
    }
    let tail = tail.trim_ascii_end();
    let cut_line = tail.iter().position(|byte| is_cut && *byte == b'\n');
    tail[cut_line.map_or(0, |end| end + 1)..].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn everything_is_copied_and_the_last_whole_lines_are_kept() {
        let text = format!("{}\nsecond\nthird\n", "x".repeat(20_000));
        let mut copied = Vec::new();
        assert_eq!(copy(text.as_bytes(), &mut copied), b"second\nthird");
        assert_eq!(copied, text.as_bytes());
    }
}
