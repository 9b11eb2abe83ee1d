//! Detects a script that cannot start because of its `#!` line.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Linux reads this many bytes of a `#!` line.
const LINE_MAX: u64 = 256;

/// Returns the reason for which `program` cannot start, if it is a script with an unusable `#!` line.
pub fn start_problem(program: &Path) -> Option<String> {
    let mut head = Vec::new();
    let file = File::open(program).ok()?;
    file.take(LINE_MAX).read_to_end(&mut head).ok()?;
    let line = head.split(|byte| *byte == b'\n').next()?;
    line_problem(std::str::from_utf8(line).ok()?)
}

fn line_problem(line: &str) -> Option<String> {
    let words = line.strip_prefix("#!")?.split([' ', '\t']);
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let program = match words[..] {
        [env, program] if env.ends_with("/env") => program,
        _ => *words.first()?,
    };
    if program.ends_with('\r') {
        return Some("the script has Windows line endings; convert them with dos2unix".to_owned());
    }
    let interpreter = words[0];
    let is_missing = !Path::new(interpreter).exists();
    is_missing.then(|| format!("its interpreter {interpreter:?} does not exist"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_line_endings_are_reported() {
        for line in ["#!/bin/sh\r", "#!/usr/bin/env bash\r"] {
            assert!(line_problem(line).unwrap().contains("line endings"));
        }
    }

    #[test]
    fn a_missing_interpreter_is_reported() {
        let problem = line_problem("#! /no/such/shell -e").unwrap();
        assert!(problem.contains("\"/no/such/shell\""), "{problem}");
    }

    #[test]
    fn other_programs_are_accepted() {
        for line in ["#!/bin/sh", "#! /bin/sh -e", "#!", "", "\x7fELF"] {
            assert_eq!(line_problem(line), None, "{line:?}");
        }
    }
}
