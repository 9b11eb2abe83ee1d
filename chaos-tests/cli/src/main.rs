//! The `chaos` command: Jepsen-style fault-injection tests.
#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool"
)]

mod command;

use std::process::ExitCode;

use chaos_tests::real::{fsfreeze, interrupt};
use chaos_tests::verdict::Outcome;
use clap::Parser;
use command::Command;

/// Exit code for usage errors, distinct from those of the verdicts.
const USAGE: u8 = 64;

/// Runs clusters under load and injected faults, and checks the histories that clients observed.
///
/// Exit codes: 0 for VALID, 1 for INVALID, 2 for INCONCLUSIVE and 3 for HARNESS ERROR.
#[derive(Parser)]
#[command(name = "chaos", version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

fn main() -> ExitCode {
    if cfg!(panic = "abort") {
        // In such a build a panic aborts the harness before it can write a verdict.
        let tell = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            tell(panic);
            fsfreeze::thaw_everything();
            let outcome = Outcome::HarnessError;
            eprintln!("{outcome}");
            std::process::exit(outcome.exit_code().into());
        }));
    }
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => {
            // A failure to print cannot be reported anywhere.
            let _ = error.print();
            let code = if error.use_stderr() { USAGE } else { 0 };
            return ExitCode::from(code);
        }
    };
    match arguments.command.run() {
        Ok(outcome) => ExitCode::from(outcome.exit_code()),
        Err(error) => {
            eprintln!("chaos: {error:#}");
            let outcome = match interrupt::is_requested() {
                true => Outcome::Inconclusive,
                false => Outcome::HarnessError,
            };
            ExitCode::from(outcome.exit_code())
        }
    }
}
