//! Tests of `baton-chaos`. `examples/chaos/check` measures how reliably it finds bugs.

mod checkers;
mod coverage;
mod end_to_end;
mod inputs;
mod recovery;
mod scenario;
mod work;
