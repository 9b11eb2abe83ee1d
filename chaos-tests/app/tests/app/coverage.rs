//! Locks with other key layouts, and resources that no fault has hit.

use baton_chaos::check::{self, coverage};
use baton_chaos::fault_kind::FaultKind::{Kill, Pause};
use baton_chaos::history::Exit;
use baton_chaos::plan::Plan;
use baton_chaos::position::{Destination, Position};
use baton_chaos::sweep::{Connection, Sample, Sweep};
use serde_json::json;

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

#[test]
fn a_producer_without_a_kill_is_a_gap_unless_it_only_pushes_at_startup() {
    let mut run = Scenario::default();
    run.history.has_breakpoints = true;
    for gaps in [0, 1] {
        run.history.pushes.entry(1).or_default().push(0);
        assert_eq!(coverage::gaps(&run.history, &Plan::new(1, &[])).len(), gaps);
    }
}

#[test]
fn pauses_are_inconclusive_unless_another_replica_takes_over() {
    for has_waiter in [false, true] {
        let mut run = Scenario::default();
        run.history.services = vec![None; 2];
        run.join("l", 1);
        if has_waiter {
            run.join("l", 2);
        }
        run.pause(true, Scenario::expire);
        assert_eq!(
            check::coverage(&run.history).inconclusive.is_empty(),
            has_waiter
        );
    }
}

fn position(number: usize) -> Position {
    serde_json::from_value(json!({"to": "sqlite", "number": number})).unwrap()
}

/// An election with two positions, of which only the first has had a pause.
fn partly_paused() -> Scenario {
    let mut run = Scenario::default();
    run.join("l", 1);
    run.join("l", 2);
    run.pause(true, Scenario::expire);
    run.history.faults[0].position = Some(position(1));
    run.history.resources[0].positions = vec![position(1), position(2)];
    run
}

#[test]
fn a_run_is_incomplete_until_each_position_has_had_a_kill_and_a_pause() {
    assert_contains(
        &coverage::gaps(&partly_paused().history, &Plan::new(1, &[]))[0],
        "`l` had no pause before SQLite transaction 2, and no kill before SQLite transaction 1-2",
    );
}

#[test]
fn a_position_needs_only_the_faults_of_the_plan() {
    let mut run = partly_paused();
    run.history.resources[0].positions.pop();
    assert!(coverage::gaps(&run.history, &Plan::new(1, &[Pause])).is_empty());
}

#[test]
fn a_pause_without_a_successor_does_not_test_its_position() {
    let mut run = partly_paused();
    run.history.holds[1].from = run.history.faults[0].until + 1;
    assert_contains(
        &coverage::gaps(&run.history, &Plan::new(1, &[Pause]))[0],
        "no pause before SQLite transaction 1-2: a pause counts only if another replica takes over",
    );
}

#[test]
fn the_missing_kinds_of_fault_take_turns() {
    let missing = coverage::missing(&partly_paused().history, &Plan::new(1, &[]));
    let missing = missing.values().next().unwrap();
    assert_eq!(
        [0, 1, 2].map(|attempt| coverage::owed(missing, attempt).unwrap()),
        [Pause, Kill, Pause]
    );
}

fn take(run: &mut Scenario, name: &str, replica: i64) {
    run.join(name, replica);
    run.delete(&format!("{name}/{replica}"));
}

#[test]
fn a_task_is_a_gap_unless_it_finishes_during_the_start_up() {
    let mut run = Scenario::default();
    take(&mut run, "baton.recipes/once/early/line", 1);
    run.put("baton.recipes/once/early/result");
    run.history.start_up_end = Some(run.history.now);
    assert_eq!(coverage::task_gap(&run.history), None);
    take(&mut run, "baton.recipes/once/late/line", 1);
    run.put("baton.recipes/once/late/result");
    assert_contains(
        &coverage::task_gap(&run.history).unwrap(),
        "because `baton.recipes/once/late/line` did not finish",
    );
}

#[test]
fn a_task_whose_hold_ends_without_a_result_has_not_finished() {
    let mut run = Scenario::default();
    take(&mut run, "baton.recipes/once/task/line", 1);
    run.history.start_up_end = Some(run.history.now);
    assert!(coverage::task_gap(&run.history).is_some());
}

#[test]
fn a_rare_position_that_a_pause_has_hit_needs_a_kill_too() {
    let mut run = partly_paused();
    let lock = &mut run.history.resources[0];
    lock.rare_positions = std::mem::take(&mut lock.positions);
    assert_contains(
        &coverage::gaps(&run.history, &Plan::new(1, &[]))[0],
        "`l` had no kill before SQLite transaction 1:",
    );
}

#[test]
fn recurring_tasks_need_only_a_kill_of_one_of_them() {
    let mut run = Scenario::default();
    run.history.start_up_end = Some(0);
    for order in 0..3 {
        take(
            &mut run,
            &format!("baton.recipes/once/order-{order}/line"),
            1,
        );
    }
    assert!(coverage::task_gap(&run.history).is_some());
    run.pause(true, |_| ());
    run.history.faults[0].kind = Kill;
    assert_eq!(coverage::task_gap(&run.history), None);
}

#[test]
fn a_lock_needs_its_faults_unless_each_process_takes_it_once_at_its_start() {
    for (is_restarted, replica, delay, gaps) in [
        (false, 2, 1, 0),
        (true, 1, 1, 0),
        (false, 1, 1, 1),
        (false, 2, 30, 1),
    ] {
        let mut run = Scenario::default();
        run.history.services = vec![None; 3];
        take(&mut run, "l", 1);
        run.history.resources[0].positions = vec![position(1)];
        run.history.exits.extend(is_restarted.then_some(Exit {
            replica: 1,
            at: run.history.now,
            code: 137,
            is_crash: false,
        }));
        run.wait(delay);
        take(&mut run, "l", replica);
        let found = coverage::gaps(&run.history, &Plan::new(1, &[]));
        assert_eq!(found.len(), gaps, "{is_restarted} {replica} {delay}");
    }
}

#[test]
fn a_position_that_few_holds_reach_is_found_once_a_process_has_reached_it_twice() {
    let connection = Connection {
        replica: 1,
        service: None,
        destination: Destination::Sqlite,
        descriptor: 0,
    };
    let mut sweep = Sweep::default();
    // Two processes send three messages once each, and one of them later sends two.
    for (length, start) in [(3, 0), (3, 1), (2, 1)].into_iter().chain([(1, 1); 100]) {
        let mut sample = Sample::default();
        for _ in 0..length {
            sweep.count(&connection, true);
            sample.add(&connection, None);
        }
        sweep.learn(sample, (Some(1), start));
    }
    assert_eq!(
        sweep.found(false),
        [vec![position(1), position(2)], vec![position(3)]]
    );
}

#[test]
fn a_contended_lock_is_named_even_if_a_similar_one_was_hit() {
    let mut run = Scenario::default();
    for name in ["orders/1", "orders/2"] {
        run.join(name, 1);
        run.join(name, 2);
    }
    run.expire();
    assert_eq!(
        coverage::untested(&run.history),
        ["No fault hit a holder of `orders/1`."]
    );
}

#[test]
fn busy_locks_form_a_group_only_if_they_are_numbered_or_many() {
    for (names, groups) in [
        ("s/v1/stock s/v1/billing", 2),
        ("s/1/a s/2/a", 1),
        ("t/a t/b t/c t/d t/e t/f t/g t/h t/i", 1),
    ] {
        let mut run = Scenario::default();
        for name in names.split(' ').flat_map(|it| [it; 3]) {
            run.join(name, 1);
            run.delete(&format!("{name}/1"));
        }
        assert_eq!(run.history.groups().len(), groups, "{names}");
    }
}
