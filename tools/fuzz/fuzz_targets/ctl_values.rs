#![no_main]

/// Of a program, which is no library.
#[allow(dead_code)]
#[path = "../../../ctl/src/go.rs"]
mod go;

libfuzzer_sys::fuzz_target!(|input: &[u8]| go::fuzz(input));
