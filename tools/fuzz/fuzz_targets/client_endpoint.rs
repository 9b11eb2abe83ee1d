//! Fuzzes the client's endpoint parser.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| baton_client::fuzz(input));
