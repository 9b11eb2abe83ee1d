//! Fuzzes the parser of cron expressions and the search for their ticks.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &str| baton_recipes_core::cron::fuzz(input));
