//! The catalog, the patches and the tests name the same mutants.

use std::collections::BTreeSet;
use std::path::Path;

use baton_mutants::Mutant;
use batond_base::chaos::arm;
use chaos_tests::mutants::{Mode, TRIALS};

/// Returns the text of all files in a directory of this crate.
fn read_all(directory: &str) -> String {
    let files = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(directory)
        .read_dir()
        .unwrap();
    files
        .map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap())
        .collect()
}

#[test]
fn names_are_unique() {
    let names: BTreeSet<_> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
    assert_eq!(names.len(), Mutant::ALL.len());
}

#[test]
fn every_mutant_is_in_a_patch() {
    let patches = read_all("patches").replace("mutant!(once ", "mutant!(");
    for mutant in Mutant::ALL {
        assert!(
            patches.contains(&format!("mutant!({mutant:?})")),
            "{mutant:?}"
        );
    }
}

#[test]
fn every_mutant_has_a_simulated_trial_or_a_test() {
    let tests = read_all("tests/mutants");
    for mutant in Mutant::ALL {
        let is_simulated = TRIALS
            .iter()
            .any(|trial| trial.mutant == mutant.name() && trial.mode == Mode::Simulation);
        assert!(
            is_simulated || tests.contains(&format!("Mutant::{mutant:?}")),
            "no test catches {}",
            mutant.name()
        );
    }
}

#[test]
#[ignore = "needs the mutants"]
fn a_one_shot_mutant_takes_effect_once_after_it_is_armed() {
    let _serial = crate::SERIAL.lock();
    arm("skip-entry=plant").expect("a mutant");
    let checks = [Mutant::ApplyTwice, Mutant::SkipEntry, Mutant::SkipEntry];
    assert_eq!(checks.map(Mutant::take), [false, true, false]);
}
