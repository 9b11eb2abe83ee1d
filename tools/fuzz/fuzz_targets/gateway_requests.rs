//! Fuzzes request decoding in the JSON gateway.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond::api::gateway::fuzz::requests(input));
