//! Every mutant that is assigned to simulation is caught by one of its checkers.
#![allow(clippy::print_stderr, reason = "shows which mutants need many runs")]

use baton_chaos_sim::episode;
use batond::base::chaos::Mutant;
use chaos_tests::mutants::{Mode, TRIALS, Trial};
use chaos_tests::plan::Plan;

/// Returns the plan with about a quarter of its requests, which dominate the CPU time of a debug build.
fn reduced(mut plan: Plan) -> Plan {
    plan.name.push_str(" reduced");
    if plan.faults.is_empty() {
        plan.duration_ms = 3000;
    } else {
        for load in &mut plan.workloads {
            load.pause_ms = 60;
        }
    }
    plan
}

/// Whether one of the trial's checkers reports a violation in the cheapest promising run or, failing that, in any full run.
fn is_caught(trial: &Trial) -> bool {
    let first = match trial.first_run {
        Some(run) => trial.plan(1, run),
        None => reduced(trial.plan(1, 1)),
    };
    let rest = (1..=trial.runs).filter(|run| Some(*run) != trial.first_run);
    let mut plans = std::iter::once(first).chain(rest.map(|run| trial.plan(1, run)));
    plans.any(|plan| {
        let episode = episode::run(&plan).expect("a run that ends");
        let judgements = &episode.verdict.judgements;
        let mut broken = judgements.iter().filter(|j| !j.violations.is_empty());
        let caught = broken.any(|judged| trial.checkers.contains(&judged.checker.as_str()));
        eprintln!("{}: caught = {caught}", plan.name);
        caught
    })
}

// One test, because the active mutant is global to the process.
#[test]
fn every_bug_that_is_tried_in_simulation_is_found() {
    let simulated = TRIALS.iter().filter(|t| t.mode == Mode::Simulation);
    let missed: Vec<&str> = simulated
        .filter(|trial| !is_caught(trial))
        .map(|trial| trial.mutant)
        .collect();
    assert_eq!(missed, [""; 0]);
}

#[test]
fn every_other_mutant_has_a_test_in_the_server() {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../../server/tests/planted");
    let files = std::fs::read_dir(directory).unwrap();
    let tests: String = files
        .map(|file| std::fs::read_to_string(file.unwrap().path()).unwrap())
        .collect();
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
