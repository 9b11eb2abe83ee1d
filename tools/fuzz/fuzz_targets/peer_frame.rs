//! Fuzzes decoding of Raft messages from peers.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| batond_replication::raft::fuzz::frame(input));
