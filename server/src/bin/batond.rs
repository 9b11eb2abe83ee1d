//! The `batond` binary. All logic is in the library, so that it is compiled only once.

// Needed only for their features: see Cargo.toml.
use {anstyle as _, byteorder as _, futures_channel as _};

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// With the system allocator, large read responses fragment the heap, and their memory is never returned.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    batond::node::process::main(&baton_cli_common::build_info!())
}
