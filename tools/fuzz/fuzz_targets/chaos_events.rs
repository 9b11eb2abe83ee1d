//! Fuzzes the parsers of `baton-chaos`: an application's events and messages, and the value of `--service`.
#![no_main]
#![allow(dead_code, reason = "only the parsers are used")]

// Included by path, so that the fuzz build need not compile the whole harness.
#[path = "../../../chaos-tests/app/src/events.rs"]
mod events;
#[path = "../../../chaos-tests/app/src/service.rs"]
mod service;
#[path = "../../../chaos-tests/app/src/statement.rs"]
mod statement;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    drop(events::parse(input));
    drop(service::parse(&String::from_utf8_lossy(input)));
    statement::Statement::classify(input);
});
