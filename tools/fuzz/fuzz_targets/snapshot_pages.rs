//! Fuzzes the page reader for snapshot files.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let name = format!("baton-fuzz-{}", std::process::id());
    baton_snapshot::fuzz::pages(input, &std::env::temp_dir().join(name));
});
