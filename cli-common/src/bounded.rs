//! Size-limited reads, so that a wrong file or an endless device fails before memory runs out.
//!
//! Oversized input fails with [`io::ErrorKind::FileTooLarge`]. As with `std::fs`, the caller adds
//! the input's name to the error. `docs/limits.md` lists the limits.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;

/// Default maximum size of a file, value or line. A bundle of all public CAs is below 1 MiB.
pub const BYTES_MAX: usize = 64 << 20;

/// Reads a file, pipe or device of at most [`BYTES_MAX`] bytes.
pub fn read_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read_file_up_to(path.as_ref(), BYTES_MAX)
}

/// Reads a file, pipe or device of at most `max` bytes.
pub fn read_file_up_to(path: &Path, max: usize) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    // Only a shortcut: pipes and devices report no size, and a file can grow.
    if file.metadata().is_ok_and(|it| it.len() > max as u64) {
        return Err(too_large("the content", max));
    }
    read(file, max)
}

/// Reads all of `input`, which may have at most `max` bytes.
pub fn read(input: impl Read, max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if input.take(one_past(max)).read_to_end(&mut bytes)? > max {
        return Err(too_large("the content", max));
    }
    Ok(bytes)
}

/// Reads one line of at most `max` bytes, and its line feed if it has one.
pub fn read_line(input: impl BufRead, max: usize) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    input.take(one_past(max)).read_until(b'\n', &mut line)?;
    if line.len() > max && !line.ends_with(b"\n") {
        return Err(too_large("a line", max));
    }
    Ok(line)
}

/// Reads all of `input`: any number of lines of at most `max` bytes, which end with LF or CR.
pub fn read_lines(mut input: impl Read, max: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut line_start = 0;
    loop {
        let room = one_past(max - (bytes.len() - line_start));
        input.by_ref().take(room).read_to_end(&mut bytes)?;
        let window = &bytes[line_start..];
        if window.len() <= max {
            return Ok(bytes);
        }
        // The window has `max + 1` bytes, so every line that ends in it is short enough.
        let end = window.iter().rposition(|it| matches!(it, b'\n' | b'\r'));
        line_start += end.ok_or_else(|| too_large("a line", max))? + 1;
    }
}

/// Returns the error for `what`, such as "a line", that has more than `max` bytes.
pub fn too_large(what: &str, max: usize) -> io::Error {
    let text = format!(
        "{what} exceeds the limit of {} MiB: check that this is the intended file",
        max >> 20
    );
    io::Error::new(io::ErrorKind::FileTooLarge, text)
}

/// Returns the number of bytes that proves an input longer than `max`.
fn one_past(max: usize) -> u64 {
    (max as u64).saturating_add(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_inclusive() {
        let (fits, exceeds) = (&b"abc"[..], &b"abcd"[..]);
        for reader in [read, read_line, read_lines] {
            assert_eq!(reader(fits, 3).expect("the input"), fits);
            assert!(reader(exceeds, 3).is_err());
        }
    }

    #[test]
    fn an_endless_device_is_refused() {
        let error = read_file_up_to(Path::new("/dev/zero"), 3).expect_err("a refusal");
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }

    #[test]
    fn the_line_limit_applies_to_each_line_and_not_to_the_total() {
        let text = &b"a\nabc\r\nabc\rabc\n\nabc"[..];
        assert_eq!(read_lines(text, 3).expect("the lines"), text);
        assert!(read_lines(&b"a\nabcd\na\n"[..], 3).is_err());
    }
}
