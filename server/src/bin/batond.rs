//! The `batond` binary. All logic is in the library, so that it is compiled only once.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// With the system allocator, large read responses fragment the heap, and their memory is never returned.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    batond::node::process::main(&baton_cli_common::build_info!())
}
