//! The controlling terminal, and password prompts on it.

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Read, Write};
use std::os::fd::AsFd;

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::error::{Failure, Result};

/// Exit code after an interrupt: 128 plus SIGINT.
const INTERRUPTED: u8 = 130;

/// Whether this process has a controlling terminal.
pub fn exists() -> bool {
    open().is_ok()
}

fn open() -> std::io::Result<File> {
    OpenOptions::new().read(true).write(true).open("/dev/tty")
}

/// Prompts for a secret on the terminal, with echo disabled.
pub fn prompt_secret(prompt: &str) -> Result<String> {
    let cannot = |error: &dyn std::fmt::Display| {
        Failure::error(format!(
            "cannot prompt for a password ({error}): pass it with --user NAME:PASSWORD or --password"
        ))
    };
    let mut terminal = open().map_err(|error| cannot(&error))?;
    write!(terminal, "{}", crate::output::on_one_line(prompt))?;
    let shown = tcgetattr(terminal.as_fd()).map_err(|error| cannot(&error))?;
    let mut hidden = shown.clone();
    // Read Ctrl-C and Ctrl-Z as input, so that the process is not killed or suspended while echo is disabled.
    let modes = LocalModes::ECHO | LocalModes::ISIG | LocalModes::ICANON;
    hidden.local_modes.remove(modes);
    tcsetattr(terminal.as_fd(), OptionalActions::Flush, &hidden).map_err(|error| cannot(&error))?;
    let line = read_line(&mut terminal);
    tcsetattr(terminal.as_fd(), OptionalActions::Flush, &shown).map_err(|error| cannot(&error))?;
    writeln!(terminal)?;
    match line {
        Ok(line) => Ok(String::from_utf8_lossy(&line).into_owned()),
        Err(error) if error.kind() == ErrorKind::Interrupted => Err(Failure::silent(INTERRUPTED)),
        Err(error) => Err(error.into()),
    }
}

/// Reads a line byte by byte and handles the editing keys, because canonical mode is off.
fn read_line(terminal: &mut File) -> std::io::Result<Vec<u8>> {
    let mut line = Vec::new();
    loop {
        let mut key = [0];
        if terminal.read(&mut key)? == 0 {
            return Ok(line);
        }
        match key[0] {
            b'\n' | b'\r' => return Ok(line),
            // Ctrl-C, Ctrl-\, and Ctrl-D on an empty line.
            0x03 | 0x1c => return Err(ErrorKind::Interrupted.into()),
            0x04 if line.is_empty() => return Err(ErrorKind::Interrupted.into()),
            // Backspace and Ctrl-U.
            0x08 | 0x7f => drop(line.pop()),
            0x15 => line.clear(),
            key => line.push(key),
        }
    }
}
