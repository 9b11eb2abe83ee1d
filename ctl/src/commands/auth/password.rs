//! Reads a new password, which is either kept whole or refused.

use std::io::{IsTerminal, stdin};

use baton_cli_common::bounded::{self, BYTES_MAX};
use baton_cli_common::text::{decode, padded_password_warning};

use crate::error::{Failure, Result, unreadable_stdin};
use crate::output::print_stderr;
use crate::terminal;

/// Prompts for a password twice or, if not `interactive`, reads it from standard input.
pub fn ask(name: &str, interactive: bool) -> Result<String> {
    if !interactive {
        return from_stdin();
    }
    let password = terminal::prompt_secret(&format!("Password of {name}: "))?;
    if password.is_empty() {
        return Err(Failure::arguments("empty password"));
    }
    let again =
        terminal::prompt_secret(&format!("Type password of {name} again for confirmation: "))?;
    if password != again {
        return Err(Failure::arguments("given passwords are different"));
    }
    Ok(password)
}

fn from_stdin() -> Result<String> {
    // A file or pipe is read to its end, so that a second line is refused and not dropped.
    let input = match stdin().is_terminal() {
        true => bounded::read_line(stdin().lock(), BYTES_MAX),
        false => bounded::read(stdin().lock(), BYTES_MAX),
    };
    let input = decode(input.map_err(unreadable_stdin)?).map_err(Failure::arguments)?;
    let text = String::from_utf8(input)
        .map_err(|_| Failure::arguments("the password is not valid UTF-8: save it as UTF-8"))?;
    only_line("standard input", text.trim_start_matches('\u{feff}'))
}

/// Returns the only line of `text`, without its line ending. `source` names the text in messages.
pub fn only_line(source: &str, text: &str) -> Result<String> {
    let password = text.trim_end_matches(['\r', '\n']);
    if password.is_empty() || password.contains(['\r', '\n']) {
        return Err(Failure::arguments(format!(
            "{source} must contain a password, on one line"
        )));
    }
    if let Some(warning) = padded_password_warning(password) {
        print_stderr(format_args!("Warning: {source}: {warning}"));
    }
    Ok(password.to_owned())
}
