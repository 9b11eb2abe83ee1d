//! Fuzzes the decoder of `batonctl queue push --lines`.
#![no_main]

// Included by path, because batonctl has no library target.
#[path = "../../../ctl/src/lines.rs"]
mod lines;

libfuzzer_sys::fuzz_target!(|input: &[u8]| lines::fuzz(input));
