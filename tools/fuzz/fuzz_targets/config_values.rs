#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| batond::config::fuzz::values(input));
