//! The `batond` binary. All logic is in the library, so that it is compiled only once.

#[path = "../built.rs"]
mod built;

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// The system's allocator keeps what answers to large reads have used: small values stored since lie between the gaps.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    batond::node::process::main(&built::lines())
}
