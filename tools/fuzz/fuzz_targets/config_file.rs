//! Fuzzes the server's configuration file parser.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| batond_base::config::fuzz::file(input));
