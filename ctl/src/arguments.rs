//! Adapts the command line to clap where etcdctl and etcdutl read it differently.

use std::ffi::OsString;
use std::path::Path;

use clap::{Arg, Command};

use crate::commands::verbs::is_program;
use crate::error::{Failure, Result};
use crate::output::print_stderr;
use crate::supervisor::NOT_FOUND;

/// The name under which this program was started, e.g. through a symbolic link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    Batonctl,
    Etcdctl,
    Etcdutl,
}

impl Program {
    pub fn current() -> Self {
        let path = std::env::args_os().next().unwrap_or_default();
        let name = Path::new(&path).file_stem().unwrap_or_default();
        let mut aliases = [Self::Etcdctl, Self::Etcdutl].into_iter();
        aliases
            .find(|alias| alias.name() == name)
            .unwrap_or(Self::Batonctl)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Batonctl => "batonctl",
            Self::Etcdctl => "etcdctl",
            Self::Etcdutl => "etcdutl",
        }
    }

    /// Whether environment variables set flags. etcdutl works offline, so the connection settings must not affect it.
    pub fn reads_environment(self) -> bool {
        self != Self::Etcdutl
    }
}

/// Rewrites `arguments`, which start with the program's path, so that `root` parses them as `program` would.
///
/// Cobra accepts a command's flags before its name, as in `--data-dir DIR snapshot restore FILE`, so they are moved after it.
pub fn normalize(root: &Command, program: Program, arguments: &[OsString]) -> Vec<OsString> {
    let mut known: Vec<&Arg> = root.get_arguments().collect();
    let mut command = root;
    let (path, mut rest) = arguments.split_at(arguments.len().min(1));
    if rest == ["--version"] && program == Program::Batonctl {
        return [path, &["version".into()]].concat();
    }
    let (mut kept, mut moved) = (path.to_vec(), Vec::new());
    while command.has_subcommands()
        && let Some(word) = rest.first().and_then(|word| word.to_str())
    {
        let (count, is_known) = match command.find_subcommand(word) {
            Some(subcommand) => {
                command = subcommand;
                known.extend(command.get_arguments());
                (1, true)
            }
            None if word.starts_with('-') && !matches!(word, "-" | "--") => {
                measure_flag(word, &known)
            }
            None => break,
        };
        let (words, later) = rest.split_at(count.min(rest.len()));
        if is_known { &mut kept } else { &mut moved }.extend_from_slice(words);
        rest = later;
        if program == Program::Etcdctl && command.get_name() == "lock" {
            // etcdctl's `lock` has no subcommands, and clap looks for none after a flag.
            kept.push("--try=false".into());
            break;
        }
    }
    // Without a complete command, the flags stay in place so that the error names the first unknown one.
    if command.has_subcommands() && command.get_positionals().next().is_none() {
        return arguments.to_vec();
    }
    kept.extend(moved);
    kept.extend_from_slice(rest);
    match program {
        Program::Etcdutl => without_lock_timeout(kept),
        _ => kept,
    }
}

/// Returns the number of words that a flag occupies, and whether it is `known`. Like Cobra, assumes that an unknown flag takes
/// a value.
fn measure_flag(word: &str, known: &[&Arg]) -> (usize, bool) {
    let (flag, has_value) = match word.strip_prefix("--") {
        Some(long) => {
            let name = long.split('=').next();
            let flag = known.iter().find(|flag| flag.get_long() == name);
            (flag, long.contains('='))
        }
        None => {
            let letter = word.chars().nth(1);
            let flag = known
                .iter()
                .find(|flag| letter.is_some() && flag.get_short() == letter);
            (flag, word.len() != 2)
        }
    };
    let is_help = word == "--help" || word == "-h";
    let is_alone = has_value || is_help || flag.is_some_and(|flag| flag.is_require_equals_set());
    (if is_alone { 1 } else { 2 }, flag.is_some() || is_help)
}

/// Drops etcdutl's `--timeout`, which limits the wait for a file lock that `batonctl` does not take.
fn without_lock_timeout(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let flags = arguments.iter().take_while(|word| *word != "--");
    let mut flags = flags.map(|word| word.to_str().unwrap_or_default());
    if let Some(at) = flags.position(|word| word.split('=').next() == Some("--timeout")) {
        let count = if arguments[at] == "--timeout" { 2 } else { 1 };
        arguments.drain(at..arguments.len().min(at + count));
    }
    arguments
}

/// Joins the words before and after `--` into a name followed by a command. A name that is also a subcommand must come after
/// `--`, and a second `--` may then precede the command.
///
/// # Errors
/// The name is evidently missing, as in `lock $EMPTY -- echo hi`.
pub fn name_and_command(before: &[OsString], after: &[OsString]) -> Result<Vec<OsString>> {
    let mut words = [before, after].concat();
    if before.is_empty() && words.get(1).is_some_and(|word| word == "--") {
        words.remove(1);
    } else if let ([], [name, command @ ..]) = (before, after)
        && Program::current() == Program::Batonctl
        && is_program(name)
    {
        let advice = format!(
            "no name precedes --, so {name:?} is taken as the name. Is a variable empty? If the \
             name is intended, put another -- after it"
        );
        match command.first().filter(|program| !is_program(program)) {
            Some(program) => {
                let text = format!("program {program:?} not found: {advice}");
                return Err(Failure::new(NOT_FOUND, text));
            }
            None => print_stderr(format_args!("Warning: {advice}")),
        }
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normalized(program: Program, line: &str) -> String {
        let words: Vec<OsString> = ["ctl"]
            .into_iter()
            .chain(line.split(' '))
            .map(Into::into)
            .collect();
        let words = normalize(&crate::cli::command_tree(), program, &words);
        words[1..]
            .join(std::ffi::OsStr::new(" "))
            .into_string()
            .unwrap()
    }

    #[test]
    fn flags_of_a_command_may_precede_its_name() {
        for (line, expected) in [
            (
                "--data-dir d snapshot restore f",
                "snapshot restore --data-dir d f",
            ),
            (
                "snapshot --name=get restore f",
                "snapshot restore --name=get f",
            ),
            (
                "--name get --debug -w json snapshot restore f",
                "--debug -w json snapshot restore --name get f",
            ),
            ("--ttl 5 lock a -- b", "lock --ttl 5 a -- b"),
            ("--prefix=true get -- a", "get --prefix=true -- a"),
        ] {
            assert_eq!(normalized(Program::Batonctl, line), expected);
        }
    }

    #[test]
    fn other_command_lines_are_unchanged() {
        for line in [
            "--endpoints get -wjson put a b",
            "--help get",
            "--unknown get a",
            "--unknown x snapshot",
            "--data-dir",
            "- get",
            "lock list -- a",
            "lock --ttl 5 a -- b --c",
        ] {
            assert_eq!(normalized(Program::Batonctl, line), line);
        }
    }

    #[test]
    fn etcdutl_accepts_a_lock_timeout() {
        for line in [
            "--timeout 1s snapshot status f",
            "snapshot status f --timeout=1s",
        ] {
            assert_eq!(normalized(Program::Etcdutl, line), "snapshot status f");
        }
    }
}
