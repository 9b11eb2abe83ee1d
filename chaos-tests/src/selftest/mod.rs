//! Mutation testing of the checkers: each must reject specific corruptions of a correct history.
//!
//! The baseline histories come from VALID simulated runs and are stored beside their plans. To record them again, run this at
//! the top of the repository:
//!
//! ```sh
//! for run in keys coordination roles members recipes; do
//!     plan=chaos-tests/src/selftest/$run
//!     chaos sim --plan $plan.json && gzip -9nc out/sim-replay/history.jsonl > $plan.jsonl.gz
//! done
//! ```
//!
//! Change a plan's seed if the tests report that a mutation does not apply to its history, or if a member is dead at its end.

/// Defines `MUTATIONS` from the recorded run to mutate and, for each checker, the mutations that it must catch.
macro_rules! mutations {
    ($run:ident: $($checker:path { $($name:literal => $mutate:expr,)* })*) => {
        pub const MUTATIONS: &[super::Mutation] = &[$($(super::Mutation {
            name: $name,
            checker: $checker,
            correct: || &super::$run,
            mutate: $mutate,
        },)*)*];
    };
}

mod append;
mod cluster;
mod coordination;
mod edit;
mod events;
mod members;
mod reads;
mod recipes;
mod responses;
mod roles;
mod watch;

use std::io::BufReader;
use std::sync::LazyLock;

use flate2::read::GzDecoder;
use rand::rngs::SmallRng;

use crate::check;
use crate::history::History;
use crate::plan::Plan;
use crate::seed;
use crate::verdict::{Outcome, Verdict};

/// A run that kept every promise.
#[derive(Debug)]
pub struct Baseline {
    /// What it was to do, and has to have shown.
    pub plan: Plan,
    /// What was seen.
    pub history: History,
    /// What the checkers say of it as it is.
    pub verdict: Verdict,
}

impl Baseline {
    fn read(plan: &str, history: &[u8]) -> Self {
        let plan = serde_json::from_str(plan).expect("a plan that was stored");
        let history = History::read(BufReader::new(GzDecoder::new(history)));
        let history = history.expect("a history that was stored");
        Self {
            verdict: check::verdict(&history, &plan),
            plan,
            history,
        }
    }
}

/// A run about keys: read, written, watched and compacted, while leaders are lost and answers with them.
pub static KEYS: LazyLock<Baseline> =
    LazyLock::new(|| Baseline::read(include_str!("keys.json"), include_bytes!("keys.jsonl.gz")));

/// A run about what is built of keys: leases, locks, elections, queues and barriers.
pub static COORDINATION: LazyLock<Baseline> = LazyLock::new(|| {
    Baseline::read(
        include_str!("coordination.json"),
        include_bytes!("coordination.jsonl.gz"),
    )
});

/// A run about users whose rights come and go.
pub static ROLES: LazyLock<Baseline> =
    LazyLock::new(|| Baseline::read(include_str!("roles.json"), include_bytes!("roles.jsonl.gz")));

/// A run in which members come and go.
pub static MEMBERS: LazyLock<Baseline> = LazyLock::new(|| {
    Baseline::read(
        include_str!("members.json"),
        include_bytes!("members.jsonl.gz"),
    )
});

/// A run of programs that use the recipes.
pub static RECIPES: LazyLock<Baseline> = LazyLock::new(|| {
    Baseline::read(
        include_str!("recipes.json"),
        include_bytes!("recipes.jsonl.gz"),
    )
});

/// All of them.
pub fn correct() -> [&'static Baseline; 5] {
    [&KEYS, &COORDINATION, &ROLES, &MEMBERS, &RECIPES]
}

/// Makes a history wrong somewhere; `false` if there is no place for it.
pub type Mutate = fn(&mut History, &mut SmallRng) -> bool;

/// A way in which a correct history can be made wrong.
#[derive(Debug, Clone, Copy)]
pub struct Mutation {
    /// What the server would have done, in a few words.
    pub name: &'static str,
    /// The checker that has to catch it.
    pub checker: &'static str,
    /// The history it is made in.
    pub correct: fn() -> &'static Baseline,
    /// Makes it wrong.
    pub mutate: Mutate,
}

/// What became of a mutation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detection {
    /// The checker that has to catch it did.
    Caught,
    /// It did not.
    Missed,
    /// There was no place for it where it was tried.
    NotApplicable,
}

/// All mutations there are.
pub fn mutations() -> Vec<Mutation> {
    let tables = [
        events::MUTATIONS,
        responses::MUTATIONS,
        coordination::MUTATIONS,
        append::MUTATIONS,
        reads::MUTATIONS,
        members::MUTATIONS,
        recipes::MUTATIONS,
        roles::MUTATIONS,
        watch::MUTATIONS,
        cluster::MUTATIONS,
    ];
    tables.concat()
}

/// Makes a history wrong, at a place drawn from `seed`, and has it judged.
pub fn attempt(mutation: &Mutation, seed: u64) -> Detection {
    let correct = (mutation.correct)();
    let mut history = correct.history.clone();
    let mut rng = seed::stream(seed, mutation.name);
    if !(mutation.mutate)(&mut history, &mut rng) {
        return Detection::NotApplicable;
    }
    let judged = check::judge(mutation.checker, &history, &correct.plan);
    if judged.is_some_and(|judged| !judged.violations.is_empty()) {
        Detection::Caught
    } else {
        Detection::Missed
    }
}

/// What became of a mutation at many places.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Trial {
    /// How many of the histories that it was made in are VALID without it: the one, or none.
    pub correct: u64,
    /// How often it was caught by the checker that has to.
    pub caught: u64,
    /// How often it was not.
    pub missed: u64,
    /// How often there was no place for it.
    pub no_place: u64,
    /// The first of what should not have been found, or was not found.
    pub complaints: Vec<String>,
}

impl Trial {
    /// Tries a mutation at the places that these seeds give.
    pub fn of(mutation: &Mutation, seeds: std::ops::Range<u64>) -> Self {
        const COMPLAINTS_MAX: usize = 3;
        let Baseline { plan, verdict, .. } = (mutation.correct)();
        let mut trial = Self::default();
        if verdict.outcome == Outcome::Valid {
            trial.correct = 1;
        } else {
            let what = format!("the run `{}` is {}", plan.name, verdict.outcome);
            trial.complaints.push(what);
        }
        for seed in seeds {
            match attempt(mutation, seed) {
                Detection::Caught => trial.caught += 1,
                Detection::NotApplicable => trial.no_place += 1,
                Detection::Missed => {
                    trial.missed += 1;
                    trial.complaints.push(format!("seed {seed}, missed"));
                }
            }
        }
        trial.complaints.truncate(COMPLAINTS_MAX);
        trial
    }

    /// Whether the history is correct without the mutation, and something was caught and nothing missed.
    pub fn passed(&self) -> bool {
        self.correct > 0 && self.caught > 0 && self.missed == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runs_are_valid_and_show_what_their_gates_ask_for() {
        for correct in correct() {
            let verdict = &correct.verdict;
            assert_eq!(verdict.outcome, Outcome::Valid, "{verdict:#?}");
        }
    }

    #[test]
    fn every_mutation_is_caught_by_its_checker() {
        // One position per mutation; `chaos quick` tries ten.
        let mut failed = mutations();
        failed.retain(|mutation| {
            let mut results = (0..3).map(|seed| attempt(mutation, seed));
            results.find(|result| *result != Detection::NotApplicable) != Some(Detection::Caught)
        });
        assert!(failed.is_empty(), "{failed:#?}");
    }
}
