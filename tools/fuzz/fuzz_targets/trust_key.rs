//! Fuzzes PEM and private key parsing.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _ = baton_trust::fuzz::key(input);
});
