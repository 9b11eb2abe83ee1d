//! `batonctl`, the command-line client. It implements etcdctl's commands and output formats, and adds commands for
//! locks, elections, queues and the other recipes.

mod arguments;
mod cli;
mod commands;
mod context;
mod env_file;
mod error;
mod files;
mod flags;
mod go;
mod help;
mod lines;
mod missing;
mod outage;
mod output;
mod platform;
mod process_set;
mod progress;
mod signals;
mod stderr_tail;
mod supervise;
mod supervisor;
mod target;
mod terminal;
mod timestamp;

use std::process::ExitCode;

fn main() -> ExitCode {
    // Abort even in builds that unwind: a command must not keep running under a lock whose renewal task has panicked.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
    if let Some(code) = supervisor::run_if_invoked() {
        return ExitCode::from(code);
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let outcome = match runtime {
        Ok(runtime) => {
            let outcome = runtime.block_on(cli::run());
            // Do not wait for a thread that is blocked on standard input.
            runtime.shutdown_background();
            outcome
        }
        Err(error) => Err(error::Failure::from(error)),
    };
    output::flush_stderr();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            if !failure.text.is_empty() {
                output::print_stderr(format_args!("Error: {}", failure.text));
                cli::print_usage_hint(&failure);
            }
            ExitCode::from(failure.code)
        }
    }
}
