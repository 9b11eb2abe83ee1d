//! Fuzzes the repair of HTTP/2 `:authority` headers.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond::api::transport::fuzz::authority(input));
