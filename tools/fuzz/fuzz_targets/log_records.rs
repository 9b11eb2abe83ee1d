//! Fuzzes WAL record decoding.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond::storage::wal::fuzz::records(input));
