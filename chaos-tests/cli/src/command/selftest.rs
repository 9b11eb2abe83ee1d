//! `chaos selftest`: verifies that the checkers reject mutated histories.

use anyhow::Result;
use chaos_tests::selftest::{self, Trial};
use chaos_tests::verdict::Outcome;

/// Options of `chaos selftest`.
#[derive(clap::Args)]
pub struct Selftest {
    /// Number of positions at which each mutation is tried.
    #[arg(long, default_value_t = 50)]
    seeds: u64,
    /// Tests only the checkers and mutations whose names contain this text.
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
}

impl Selftest {
    /// Tries all mutations and prints the result of each.
    pub fn run(self) -> Result<Outcome> {
        let mutations: Vec<_> = selftest::mutations()
            .into_iter()
            .filter(|mutation| {
                mutation.name.contains(&self.only) || mutation.checker.contains(&self.only)
            })
            .collect();
        let checkers = mutations.iter().map(|m| m.checker.len());
        let names = mutations.iter().map(|m| m.name.chars().count());
        let (checker, name) = (checkers.max().unwrap_or(0), names.max().unwrap_or(0));
        println!(
            "{:checker$}  {:name$}  correct  caught  missed   skipped",
            "checker", "mutation"
        );
        let mut bad = 0;
        for mutation in &mutations {
            let trial = Trial::of(mutation, 0..self.seeds);
            let verdict = if trial.passed() { "" } else { "  FAILED" };
            println!(
                "{:checker$}  {:name$}  {:7}  {:6}  {:6}  {:8}{verdict}",
                mutation.checker,
                mutation.name,
                trial.correct,
                trial.caught,
                trial.missed,
                trial.no_place
            );
            for why in &trial.complaints {
                println!("    {why}");
            }
            bad += usize::from(!trial.passed());
        }
        println!("{} mutations, {bad} failed", mutations.len());
        let nothing_proved = mutations.is_empty() || bad > 0;
        Ok(if nothing_proved {
            Outcome::HarnessError
        } else {
            Outcome::Valid
        })
    }
}
