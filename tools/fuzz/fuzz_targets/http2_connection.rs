//! Fuzzes `:authority` repair on a whole HTTP/2 byte stream.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond::api::transport::fuzz::connection(input));
