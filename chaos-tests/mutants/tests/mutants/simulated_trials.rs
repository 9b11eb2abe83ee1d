//! Every mutant that is assigned to simulation is caught by one of its checkers, which report nothing without the mutant.
#![allow(clippy::print_stderr, reason = "shows which mutants need many runs")]

use baton_chaos_sim::episode;
use chaos_tests::mutants::{Mode, TRIALS, Trial, TrialResult};
use chaos_tests::plan::Plan;
use chaos_tests::verdict::Outcome;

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

/// Conducts a trial, starting with the cheapest promising run.
fn conduct(trial: &Trial) -> TrialResult {
    let first = match trial.first_run {
        Some(run) => trial.plan(1, run),
        None => reduced(trial.plan(1, 1)),
    };
    // A reduced run comes on top of the full runs that the trial allows.
    let runs = trial.runs + u64::from(trial.first_run.is_none());
    let rest = trial.plans(1).filter(|plan| *plan != first);
    let plans = std::iter::once(first.clone()).chain(rest);
    let play = |plan: &Plan| Ok(Some(episode::run(plan)?.verdict));
    let mut trial = *trial;
    trial.runs = runs;
    let result = trial.conduct(plans, true, play).expect("runs that end");
    eprintln!("{}: {result}", trial.mutant);
    result
}

// One test, because the active mutant is global to the process.
#[test]
#[ignore = "needs the mutants"]
fn every_bug_that_is_tried_in_simulation_is_found() {
    let _serial = crate::SERIAL.lock();
    let simulated = TRIALS.iter().filter(|t| t.mode == Mode::Simulation);
    let failed: Vec<_> = simulated
        .map(|trial| (trial.mutant, conduct(trial)))
        .filter(|(_, result)| result.outcome() != Outcome::Valid)
        .collect();
    assert_eq!(failed, []);
}
