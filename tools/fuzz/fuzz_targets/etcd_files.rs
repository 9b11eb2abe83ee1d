//! Fuzzes the readers of etcd's WAL and Raft snapshot files.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond_storage::etcd::fuzz::files(input));
