//! Fuzzes the server's flag value parsers.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| batond_base::config::fuzz::values(input));
