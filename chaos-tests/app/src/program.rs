//! The `main` function of both `chaos` and `baton-chaos`.

use std::process::ExitCode;

use anyhow::Result;
use chaos_tests::real::{fsfreeze, interrupt};
use chaos_tests::verdict::Outcome;
use clap::Parser;

/// Exit code for usage errors, distinct from those of the verdicts.
const USAGE: u8 = 64;

/// Parses the command line, calls `run`, and maps its result to an exit code.
#[allow(clippy::print_stderr, reason = "a command line tool")]
pub fn run_program<A: Parser>(run: fn(A) -> Result<Outcome>) -> ExitCode {
    if cfg!(panic = "abort") {
        // In such a build a panic aborts the harness before it can write a verdict.
        let previous_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            previous_hook(panic);
            fsfreeze::thaw_everything();
            let outcome = Outcome::HarnessError;
            eprintln!("{outcome}");
            std::process::exit(outcome.exit_code().into());
        }));
    }
    let arguments = match A::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            // A failure to print cannot be reported anywhere.
            let _ = error.print();
            let code = if error.use_stderr() { USAGE } else { 0 };
            return ExitCode::from(code);
        }
    };
    match run(arguments) {
        Ok(outcome) => ExitCode::from(outcome.exit_code()),
        Err(error) => {
            eprintln!("{}: {error:#}", A::command().get_name());
            let outcome = match interrupt::is_requested() {
                true => Outcome::Inconclusive,
                false => Outcome::HarnessError,
            };
            ExitCode::from(outcome.exit_code())
        }
    }
}
