//! Recognizes a verb where a command expects the name of a resource, as in `batonctl lock status`.
//!
//! Any word is a valid name, so the command still runs: the user only gets a warning.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use super::inspect::Kind;
use crate::arguments::Program;
use crate::help::is_typo;
use crate::output::{print_stderr, word};

/// Warns if the name in `arguments`, the words before `--`, was probably meant as a subcommand.
pub fn warn(kind: Kind, arguments: &[OsString], command: &[OsString]) {
    if Program::current() == Program::Batonctl
        && let Some(meant) = meant(kind, arguments, command)
    {
        let (name, noun) = (&arguments[0], kind.noun());
        print_stderr(format_args!(
            "Warning: {name:?} is taken as the name of the {noun}. Did you mean `batonctl {meant}`?"
        ));
    }
}

/// Returns the command line that the user probably meant, if it is another.
fn meant(kind: Kind, arguments: &[OsString], command: &[OsString]) -> Option<String> {
    let (verb, rest) = arguments.split_first()?;
    let name = match rest.first() {
        None if !command.is_empty() => return None,
        // An election's second word is a value.
        Some(program) if kind != Kind::Election && is_program(program) => return None,
        name => name.map(|name| word(name.to_string_lossy().as_ref())),
    };
    let (own, subcommands): (_, &[&str]) = match kind {
        Kind::Election => ("elect", &[]),
        Kind::Semaphore => ("semaphore", &["show", "limit"]),
        Kind::Once => ("once", &["status", "forget"]),
        Kind::Rate => ("rate", &[]),
        _ => ("lock", &["list", "show", "release"]),
    };
    let (verb, has_name) = (verb.to_str()?, name.is_some());
    let name = name.unwrap_or_else(|| "NAME".to_owned());
    Some(match verb {
        "list" | "ls" => format!("list {}s", kind.name()),
        "watch" | "listen" | "observe" if kind == Kind::Election => {
            format!("elect --listen {name}")
        }
        "status" | "show" | "describe" | "get" | "info" | "inspect" | "holders" | "waiters"
        | "candidates" | "watch" => match has_name {
            true => format!("describe {} {name}", kind.name()),
            false => format!("list {}s", kind.name()),
        },
        "release" | "unlock" | "resign" | "delete" | "del" | "rm" | "remove" | "reset" => {
            match kind {
                Kind::Once => format!("once forget {name}"),
                Kind::Semaphore if !matches!(verb, "release" | "unlock" | "resign") => {
                    format!("semaphore --delete {name}")
                }
                Kind::Semaphore | Kind::Rate => format!("{own} --help"),
                _ => format!("lock release {name} --token=TOKEN"),
            }
        }
        "acquire" | "campaign" | "create" | "run" | "try" | "wait" | "help" => {
            format!("{own} --help")
        }
        _ => format!("{own} {}", subcommands.iter().find(|it| is_typo(verb, it))?),
    })
}

/// Whether `name` is the path of a file, or a file in `PATH`.
pub fn is_program(name: &OsStr) -> bool {
    if name.as_encoded_bytes().contains(&b'/') {
        return Path::new(name).exists();
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(name).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meant_by(kind: Kind, line: &str) -> Option<String> {
        let (arguments, command) = line.split_once("--").unwrap_or((line, ""));
        let words = |text: &str| Vec::from_iter(text.split_whitespace().map(OsString::from));
        meant(kind, &words(arguments), &words(command))
    }

    #[test]
    fn a_verb_suggests_the_command_that_does_it() {
        for (kind, line, expected) in [
            (Kind::Semaphore, "list", "list semaphores"),
            (Kind::Semaphore, "delete a/b", "semaphore --delete a/b"),
            (Kind::Lock, "status", "list locks"),
            (Kind::Lock, "status a/b", "describe lock a/b"),
            (Kind::Lock, "shwo", "lock show"),
            (Kind::Election, "status sh", "describe election sh"),
            (Kind::Election, "watch a/b", "elect --listen a/b"),
            (Kind::Once, "rm a/b", "once forget a/b"),
        ] {
            assert_eq!(meant_by(kind, line).as_deref(), Some(expected), "{line}");
        }
    }

    #[test]
    fn a_verb_that_precedes_a_command_or_follows_the_dashes_is_a_name() {
        for line in ["status -- a/b", "status sh", "-- status", "deploy"] {
            assert_eq!(meant_by(Kind::Lock, line), None, "{line}");
        }
    }
}
