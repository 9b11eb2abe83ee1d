//! Fuzzes WAL recovery from a damaged log.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond_storage::wal::fuzz::damage(input));
