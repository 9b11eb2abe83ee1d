//! Fuzzes batonctl's parsers and formatters for Go syntax and timestamps.
#![no_main]

// Included by path, because batonctl has no library target.
#[allow(dead_code)]
#[path = "../../../ctl/src/go.rs"]
mod go;
#[path = "../../../ctl/src/timestamp.rs"]
mod timestamp;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    go::fuzz(input);
    timestamp::fuzz(input);
});
