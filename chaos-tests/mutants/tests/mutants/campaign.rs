//! Tests of the mutants that only faults on real processes expose. They need root, and a build of `chaos`.

use std::process::Command;

use baton_mutants::Mutant;

use crate::SERIAL;

/// Asserts that the campaign's checker catches the mutant. The same plan must pass without the mutant.
fn is_caught(mutant: Mutant) {
    let _serial = SERIAL.lock();
    let program = baton_test_cluster::programs::baton();
    let server = program.path();
    let logs = baton_test_cluster::logs::create_directory()
        .unwrap()
        .unwrap();
    let status = Command::new(server.with_file_name("chaos"))
        .args(["mutants", mutant.name(), "--bin"])
        .arg(server)
        .arg("--out")
        .arg(&logs)
        .status()
        .expect("cannot run chaos: run chaos-tests/mutants/test");
    assert!(status.success(), "not caught: see {}", logs.display());
}

#[test]
#[ignore = "needs the mutants"]
fn writes_continue_while_the_leaders_disk_hangs() {
    is_caught(Mutant::StalledMemberServes);
}

#[test]
#[ignore = "needs the mutants"]
fn the_raft_log_stays_bounded_with_a_slow_follower() {
    is_caught(Mutant::SlowFollowerPinsLog);
}

#[test]
#[ignore = "needs the mutants"]
fn a_wiped_member_does_not_rejoin() {
    is_caught(Mutant::EmptyMemberVotes);
}

#[test]
#[ignore = "needs the mutants"]
fn members_regain_quorum_after_swapping_addresses() {
    is_caught(Mutant::StaleAddressKept);
}

#[test]
#[ignore = "needs the mutants"]
fn one_wrong_clock_makes_nothing_due() {
    is_caught(Mutant::OutlierClockUsed);
}

#[test]
#[ignore = "needs the mutants"]
fn autopilot_never_creates_a_second_cluster() {
    is_caught(Mutant::AutopilotCreates);
}

#[test]
#[ignore = "needs the mutants"]
fn autopilot_loses_no_write_when_a_majority_is_wiped() {
    is_caught(Mutant::AutopilotKeepsId);
}

#[test]
#[ignore = "needs the mutants"]
fn watch_progress_never_moves_backwards() {
    is_caught(Mutant::ProgressBehind);
}
