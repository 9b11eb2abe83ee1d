//! Fuzzes JWT key parsing.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond_base::auth::fuzz::key(input));
