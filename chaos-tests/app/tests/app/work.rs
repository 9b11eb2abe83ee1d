//! Holders that no longer work after the faults, and holders that have nothing to do.

use baton_chaos::check::{progress, recovery};
use baton_chaos::history::{Nanos, SECOND};
use chaos_tests::verdict::{Outcome, Verdict};

use crate::scenario::{Scenario, assert_contains};

const TIMEOUT: Nanos = 30 * SECOND;

fn work(run: &mut Scenario, token: i64) {
    for _ in 0..3 {
        run.wait(1);
        run.report(token, "done");
    }
}

/// Replica 1 works, is idle for `idle` seconds, and has an outage. Replica 2 then leads, and
/// replica 1 waits. Returns the new token.
fn reelection(idle: u64) -> (Scenario, i64) {
    let mut run = Scenario::default();
    let old = run.join("l", 1);
    run.join("l", 2);
    work(&mut run, old);
    run.wait(idle);
    run.outage(&["l/1", "l/2"]);
    let new = run.join("l", 2);
    run.join("l", 1);
    (run, new)
}

fn outcome(run: &mut Scenario) -> Outcome {
    let healed = run.history.now;
    run.wait(30);
    Verdict::of(vec![progress::check(&run.history, healed)], &[]).outcome
}

#[test]
fn a_leader_without_an_effect_after_the_faults_is_stuck() {
    assert_contains(
        &reelection(0).0.progress(),
        "replica 2 has acquired it, but no effect was reported",
    );
}

#[test]
fn only_an_applied_or_skipped_effect_is_progress() {
    for (phases, expected) in [
        ("done", Outcome::Valid),
        ("begin skipped", Outcome::Valid),
        ("begin unknown", Outcome::Invalid),
    ] {
        let (mut run, token) = reelection(0);
        run.report(token, phases);
        assert_eq!(outcome(&mut run), expected, "{phases}");
    }
}

#[test]
fn a_leader_that_worked_throughout_its_term_must_do_more_than_open_the_next() {
    for (delay, expected) in [(0, Outcome::Invalid), (2, Outcome::Valid)] {
        let mut run = Scenario::default();
        let old = run.join("l", 1);
        work(&mut run, old);
        work(&mut run, old);
        run.outage(&["l/1"]);
        let new = run.join("l", 1);
        run.wait(delay);
        run.report(new, "done");
        assert_eq!(outcome(&mut run), expected, "{delay}");
    }
}

#[test]
fn the_last_effect_of_the_former_leader_is_no_progress() {
    let (mut run, _) = reelection(0);
    run.report(run.history.holds[0].token, "done");
    assert_eq!(outcome(&mut run), Outcome::Invalid);
}

#[test]
fn work_that_ended_long_before_the_last_fault_is_inconclusive() {
    assert_eq!(outcome(&mut reelection(40).0), Outcome::Inconclusive);
}

#[test]
fn a_leader_that_works_only_when_elected_needs_no_further_effect() {
    let mut run = Scenario::default();
    let token = run.join("l", 1);
    run.report(token, "done");
    run.pause(true, |_| ());
    assert_eq!(outcome(&mut run), Outcome::Valid);
}

#[test]
fn a_leader_that_works_has_not_leaked_its_lock_although_others_have_resigned() {
    let mut run = Scenario::default();
    for _ in 0..4 {
        run.join("l", 1);
        run.delete("l/1");
    }
    let token = run.join("l", 1);
    run.join("l", 2);
    let healed = run.history.now;
    work(&mut run, token);
    assert!(progress::check(&run.history, healed).violations.is_empty());
}

#[test]
fn a_lock_that_is_taken_again_and_again_without_an_effect_is_stuck() {
    let mut run = Scenario::default();
    let token = run.join("l", 1);
    work(&mut run, token);
    run.outage(&["l/1"]);
    let healed = run.history.now;
    for _ in 0..3 {
        run.join("l", 1);
        run.delete("l/1");
    }
    assert_eq!(progress::check(&run.history, healed).violations.len(), 1);
}

#[test]
fn a_migration_needs_no_effect_at_a_later_start() {
    let mut run = Scenario::default();
    run.history.services = vec![None; 2];
    let token = run.join("l", 1);
    run.report(token, "done");
    run.delete("l/1");
    run.outage(&[]);
    let healed = run.history.now;
    run.join("l", 2);
    run.delete("l/2");
    assert!(progress::check(&run.history, healed).violations.is_empty());
}

#[test]
fn the_work_on_one_shard_does_not_excuse_another() {
    let mut run = Scenario::default();
    let shards = [0, 1].map(|it| format!("baton.recipes/shards/g/owners/{it}"));
    for shard in &shards {
        let token = run.join(shard, 1);
        work(&mut run, token);
    }
    run.outage(&[&format!("{}/1", shards[0]), &format!("{}/1", shards[1])]);
    let token = run.join(&shards[0], 1);
    run.join(&shards[1], 2);
    work(&mut run, token);
    assert_contains(&run.progress(), "shard `g/1` made no progress");
}

#[test]
fn a_replica_without_an_effect_is_inconclusive_if_effects_were_rare() {
    let (mut run, _) = reelection(40);
    run.wait(30);
    let group = recovery::suspects(&run.history, TIMEOUT).remove(0).group;
    let judgement = recovery::check(&run.history, TIMEOUT, Some(&group));
    assert_eq!(
        Verdict::of(vec![judgement], &[]).outcome,
        Outcome::Inconclusive
    );
}

#[test]
fn a_standby_is_judged_by_its_effects_once_it_leads() {
    for (phases, violations) in [("", 1), ("done", 0)] {
        let (mut run, token) = reelection(0);
        work(&mut run, token);
        run.wait(5);
        let suspects = recovery::suspects(&run.history, TIMEOUT);
        let check = |run: &Scenario| {
            let judgement = recovery::check(&run.history, TIMEOUT, Some(&suspects[0].group));
            judgement.violations.len()
        };
        run.wait(30);
        assert_eq!(check(&run), 0);
        run.delete("l/2");
        run.wait(2);
        run.report(run.history.holds.last().unwrap().token, phases);
        run.wait(30);
        assert_eq!(check(&run), violations);
    }
}
