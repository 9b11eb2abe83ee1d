//! Fuzzes the server's command-line parser.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| batond_base::config::fuzz::arguments(input));
