//! Tests of the mutants in server schedules.

#[path = "../../../../server/tests/simulation/schedules/scenario.rs"]
mod scenario;

use baton_mutants::Mutant;

use crate::is_broken_by;

#[test]
fn a_new_leader_repeats_no_tick() {
    is_broken_by(Mutant::TickRepeated, || {
        scenario::each_tick_pushes_one_job_across_leader_changes(1)
    });
}
