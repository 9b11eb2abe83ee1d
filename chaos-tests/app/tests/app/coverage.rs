//! Locks with other key layouts, and resources that no fault has hit.

use baton_chaos::check::{self, coverage};
use baton_chaos::plan::Plan;

use crate::scenario::{Scenario, assert_contains};

#[test]
fn a_key_that_passes_between_replicas_is_a_lock() {
    let mut run = Scenario::default();
    let old = run.commit(&[("leader", Some(1))]);
    run.expire();
    let new = run.commit(&[("leader", Some(2))]);
    run.report(new, "done");
    run.report(old, "begin done");
    assert_contains(&run.effects(), "stale-token: replica 1 wrote");
    assert!(coverage::untested(&run.history).is_empty());
}

#[test]
fn keys_that_end_in_their_decimal_lease_form_a_wait_queue() {
    let mut run = Scenario::default();
    run.join("election", 10);
    run.join("election", 11);
    assert_eq!(run.history.resources[0].waiters, 1);
}

#[test]
fn a_hit_on_a_registration_alone_is_inconclusive() {
    let mut run = Scenario::default();
    run.commit(&[("members/a", Some(1))]);
    run.pause(true, Scenario::expire);
    assert_contains(
        &check::coverage(&run.history).inconclusive[0],
        "may not be locks",
    );
    assert_contains(&coverage::untested(&run.history)[0], "`members/a`");
}

#[test]
fn a_contended_lock_without_a_hit_is_a_gap_unless_it_is_only_taken_at_startup() {
    let mut run = Scenario::default();
    run.history.services = vec![None; 2];
    for (replica, gaps) in [(1, 0), (2, 0), (1, 1)] {
        run.commit(&[("counter", Some(replica))]);
        run.delete("counter");
        assert_eq!(coverage::gaps(&run.history, &Plan::new(1, &[])).len(), gaps);
    }
}
