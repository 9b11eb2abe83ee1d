//! Fuzzes WAL sector decoding.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond_storage::wal::fuzz::sectors(input));
