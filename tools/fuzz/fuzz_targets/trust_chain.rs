//! Fuzzes X.509 parsing and path validation.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _ = baton_trust::fuzz::chain(input);
});
