//! Replicas that give up after a fault, and replicas that are silent by design.

use baton_chaos::check::recovery;
use baton_chaos::history::{Exit, Nanos, SECOND};

use crate::scenario::{Scenario, assert_contains, job_key};

const TIMEOUT: Nanos = 30 * SECOND;

/// Returns the violations if the rivals are cut off, and nothing more happens.
fn violations(run: &mut Scenario) -> Vec<String> {
    run.wait(5);
    let mut suspects = recovery::suspects(&run.history, TIMEOUT);
    let group = suspects.pop().map(|it| it.group);
    run.history.now += TIMEOUT;
    let judgement = recovery::check(&run.history, TIMEOUT, group.as_ref());
    judgement.violations.into_iter().map(|it| it.what).collect()
}

#[track_caller]
fn assert_reports(run: &mut Scenario, expected: &str) {
    let found = violations(run);
    assert_eq!(found.len(), 1, "{found:?}");
    assert_contains(&found[0], expected);
}

#[track_caller]
fn assert_passes(run: &mut Scenario) {
    assert_eq!(violations(run), [""; 0]);
}

fn lock_once(run: &mut Scenario, name: &str, replica: i64) {
    run.join(name, replica);
    run.delete(&format!("{name}/{replica}"));
}

fn lock_every(run: &mut Scenario, seconds: u64, replica: i64) {
    for _ in 0..4 {
        run.wait(seconds);
        lock_once(run, "l", replica);
    }
}

/// Lets a replica come back for good, until the cut-off ends its hold.
fn come_back(run: &mut Scenario, name: &str, replica: i64) {
    run.join(name, replica);
    run.wait(3);
    run.delete(&format!("{name}/{replica}"));
}

fn exit(run: &mut Scenario, replica: u8) {
    run.wait(1);
    run.history.exits.push(Exit {
        replica,
        at: run.history.now,
        code: 1,
        is_crash: true,
    });
}

/// Replica 1 has led and replica 2 has waited, until an outage.
fn election() -> Scenario {
    let mut run = Scenario::default();
    run.join("l", 1);
    run.join("l", 2);
    run.outage(&["l/1", "l/2"]);
    run
}

#[test]
fn a_leader_that_gives_up_is_reported_although_another_leads() {
    let mut run = election();
    come_back(&mut run, "l", 2);
    assert_reports(
        &mut run,
        "replica 1 is running, but has stopped locking or campaigning for `l` since the outage",
    );
}

#[test]
fn a_standby_that_gives_up_is_reported() {
    let mut run = election();
    come_back(&mut run, "l", 1);
    assert_reports(&mut run, "replica 2");
}

#[test]
fn every_replica_that_gives_up_is_reported() {
    assert_eq!(violations(&mut election()).len(), 2);
}

#[test]
fn a_standby_that_waits_has_recovered() {
    let mut run = election();
    run.join("l", 1);
    run.join("l", 2);
    run.wait(5);
    assert!(recovery::suspects(&run.history, TIMEOUT).is_empty());
}

#[test]
fn a_candidate_with_a_priority_is_a_suspect_unless_it_waits() {
    let key = "baton.recipes/candidates/l/00007/2";
    let mut run = Scenario::default();
    run.join("l", 1);
    run.commit(&[(key, Some(2))]);
    run.outage(&[key]);
    run.wait(5);
    assert_eq!(recovery::suspects(&run.history, TIMEOUT)[0].replica, 2);
    run.commit(&[(key, Some(2))]);
    assert_passes(&mut run);
}

#[test]
fn a_replica_that_is_restarted_has_recovered() {
    let mut run = election();
    come_back(&mut run, "l", 2);
    exit(&mut run, 1);
    assert_passes(&mut run);
}

#[test]
fn the_restart_of_another_replica_is_no_excuse() {
    let mut run = election();
    exit(&mut run, 2);
    assert_reports(&mut run, "replica 1");
}

#[test]
fn a_restart_before_the_outage_is_no_excuse() {
    let mut run = Scenario::default();
    exit(&mut run, 1);
    run.join("l", 1);
    run.outage(&["l/1"]);
    assert_reports(&mut run, "replica 1");
}

#[test]
fn a_replica_is_not_judged_before_its_rivals_are_cut_off() {
    let mut run = election();
    run.wait(60);
    assert_eq!(recovery::check(&run.history, TIMEOUT, None).violations, []);
}

#[test]
fn a_replica_is_not_judged_while_the_rivals_of_another_lock_are_cut_off() {
    let mut run = Scenario::default();
    run.join("a", 1);
    run.join("b", 1);
    run.outage(&["a/1", "b/1"]);
    assert_reports(&mut run, "`b`");
}

#[test]
fn a_brief_hold_of_another_client_is_no_excuse() {
    let mut run = election();
    run.wait(30);
    run.join("l", 2);
    let group = recovery::suspects(&run.history, TIMEOUT).remove(0).group;
    let judgement = recovery::check(&run.history, TIMEOUT, Some(&group));
    assert_eq!(judgement.violations.len(), 1);
}

#[test]
fn a_poller_is_not_judged_while_another_client_keeps_the_lock() {
    let mut run = election();
    run.join("l", 2);
    assert_passes(&mut run);
}

#[test]
fn a_leader_that_gave_up_at_an_earlier_fault_is_reported() {
    let mut run = Scenario::default();
    run.join("l", 1);
    run.join("l", 2);
    run.pause(true, |run| run.delete("l/1"));
    run.outage(&["l/2"]);
    come_back(&mut run, "l", 2);
    assert_reports(&mut run, "`l` since the pause");
}

/// Replicas 1 and 2 have each lost their only hold to a pause, long before the outage.
fn lost_by_all(acquire: fn(&mut Scenario, i64)) -> Scenario {
    let mut run = Scenario::default();
    for replica in 1..=2 {
        acquire(&mut run, replica.into());
        run.pause(true, Scenario::expire);
        run.history.faults.last_mut().unwrap().replica = Some(replica);
    }
    run.wait(30);
    run.outage(&[]);
    run
}

#[test]
fn leaders_that_all_gave_up_before_the_outage_are_reported() {
    let mut run = lost_by_all(|run, replica| _ = run.join("l", replica));
    assert_eq!(violations(&mut run).len(), 2);
}

#[test]
fn workers_that_all_lost_their_only_job_are_not_suspects() {
    let run = lost_by_all(|run, replica| _ = run.claim("a", replica));
    assert!(recovery::suspects(&run.history, TIMEOUT).is_empty());
}

#[test]
fn a_replica_that_stopped_without_a_fault_is_finished() {
    let mut run = Scenario::default();
    run.pause(true, |_| ());
    lock_every(&mut run, 1, 1);
    lock_every(&mut run, 1, 2);
    run.join("l", 2);
    run.outage(&["l/2"]);
    come_back(&mut run, "l", 2);
    assert_passes(&mut run);
}

#[test]
fn a_replica_that_stopped_during_the_fault_of_another_is_finished() {
    let mut run = Scenario::default();
    run.pause(true, |run| lock_every(run, 1, 2));
    lock_every(&mut run, 1, 1);
    run.join("l", 1);
    run.outage(&["l/1"]);
    come_back(&mut run, "l", 1);
    assert_passes(&mut run);
}

#[test]
fn the_time_between_two_terms_of_a_poller_is_not_its_period() {
    let mut run = Scenario::default();
    run.join("l", 1);
    run.pause(true, Scenario::expire);
    run.join("l", 2);
    run.wait(40);
    run.expire();
    run.join("l", 1);
    run.outage(&["l/1"]);
    come_back(&mut run, "l", 2);
    assert_reports(&mut run, "replica 1");
}

#[test]
fn a_first_hold_that_the_outage_interrupts_at_once_is_not_a_leadership() {
    let mut run = Scenario::default();
    run.join("l", 1);
    run.outage(&["l/1"]);
    run.history.requests[0].from += 2 * SECOND;
    assert_passes(&mut run);
}

#[test]
fn a_pause_after_the_outage_is_not_a_period() {
    let mut run = Scenario::default();
    lock_every(&mut run, 1, 1);
    lock_every(&mut run, 1, 2);
    lock_once(&mut run, "l", 1);
    run.outage(&[]);
    come_back(&mut run, "l", 2);
    assert_reports(&mut run, "replica 1");
}

#[test]
fn short_requests_beside_a_long_one_leave_no_pause() {
    let mut run = Scenario::default();
    run.join("l", 1);
    for _ in 0..2 {
        run.wait(20);
        lock_once(&mut run, "l", 2);
    }
    run.outage(&["l/1"]);
    assert_reports(&mut run, "replica 1");
}

#[test]
fn a_periodic_job_is_judged_only_if_the_timeout_spans_two_periods() {
    for (period, reported) in [(10, 1), (20, 0)] {
        let mut run = Scenario::default();
        lock_every(&mut run, period, 1);
        run.outage(&[]);
        assert_eq!(violations(&mut run).len(), reported, "{period}");
    }
}

#[test]
fn a_rare_user_of_a_busy_lock_is_not_judged() {
    let mut run = Scenario::default();
    for _ in 0..4 {
        lock_every(&mut run, 5, 2);
        lock_once(&mut run, "l", 1);
    }
    run.outage(&[]);
    come_back(&mut run, "l", 2);
    assert_passes(&mut run);
}

#[test]
fn a_rare_job_whose_every_run_was_interrupted_is_not_a_leader() {
    let mut run = Scenario::default();
    run.join("l", 1);
    run.pause(true, Scenario::expire);
    run.wait(50);
    run.join("l", 1);
    run.outage(&["l/1"]);
    assert_passes(&mut run);
}

#[test]
fn a_lock_that_is_taken_once_is_not_expected_again() {
    let mut run = Scenario::default();
    lock_every(&mut run, 1, 2);
    run.join("l", 1);
    run.outage(&["l/1"]);
    come_back(&mut run, "l", 2);
    assert_passes(&mut run);
}

#[test]
fn a_lock_that_each_process_takes_at_its_start_is_not_expected_again() {
    let mut run = Scenario::default();
    for _ in 0..4 {
        exit(&mut run, 1);
        run.wait(4);
        lock_once(&mut run, "l", 1);
    }
    run.outage(&[]);
    assert_passes(&mut run);
}

#[test]
fn a_lock_that_all_replicas_are_done_with_is_not_expected_again() {
    let mut run = Scenario::default();
    lock_every(&mut run, 1, 1);
    run.join("l", 1);
    run.pause(true, Scenario::expire);
    run.outage(&[]);
    assert_passes(&mut run);
}

#[test]
fn a_replica_may_move_on_to_a_new_lock() {
    let mut run = election();
    come_back(&mut run, "l", 2);
    lock_once(&mut run, "next", 1);
    assert_passes(&mut run);
}

#[test]
fn neither_a_new_queue_nor_the_new_lock_of_another_replica_is_a_next_phase() {
    let mut run = election();
    come_back(&mut run, "l", 2);
    lock_once(&mut run, "next", 2);
    run.claim("a", 1);
    assert_reports(&mut run, "replica 1");
}

#[test]
fn another_lock_does_not_hide_a_stopped_candidate() {
    let mut run = Scenario::default();
    run.join("other", 1);
    run.join("l", 1);
    run.outage(&["l/1", "other/1"]);
    come_back(&mut run, "other", 1);
    assert_reports(&mut run, "`l`");
}

#[test]
fn a_run_once_task_and_a_registration_are_not_expected_again() {
    for key in ["baton.recipes/once/task/line/1", "members/a"] {
        let mut run = Scenario::default();
        run.commit(&[(key, Some(1))]);
        run.outage(&[key]);
        assert_passes(&mut run);
    }
}

fn polling_worker() -> Scenario {
    let mut run = Scenario::default();
    for job in ["a", "b", "c"] {
        run.wait(5);
        run.claim(job, 1);
        run.acknowledge(job);
    }
    run.outage(&[]);
    run
}

#[test]
fn a_worker_that_polls_is_reported_only_if_it_leaves_a_job() {
    let mut run = polling_worker();
    assert_passes(&mut run);
    run.put(&job_key("job", "d"));
    assert_reports(&mut run, "stopped claiming jobs of queue `q`");
}

#[test]
fn a_worker_that_polls_gets_time_to_find_a_job() {
    let mut run = polling_worker();
    run.wait(30);
    run.put(&job_key("job", "d"));
    let group = recovery::suspects(&run.history, TIMEOUT).remove(0).group;
    let judgement = recovery::check(&run.history, TIMEOUT, Some(&group));
    assert_eq!(judgement.violations, []);
}

#[test]
fn a_paused_queue_needs_no_worker() {
    let mut run = polling_worker();
    run.put(&job_key("job", "d"));
    run.put("baton.recipes/queue/q/config/paused");
    assert_passes(&mut run);
}

#[test]
fn an_idle_worker_is_reported_unless_it_waits_again() {
    let key = "baton.recipes/queue/q/line/1";
    let mut run = Scenario::default();
    run.commit(&[(key, Some(1))]);
    run.outage(&[key]);
    assert_reports(&mut run, "stopped claiming jobs of queue `q`");
    run.commit(&[(key, Some(1))]);
    assert_passes(&mut run);
}

#[test]
fn a_shard_worker_is_reported_unless_it_registers_again() {
    let owner = "baton.recipes/shards/g/owners/0";
    let mut run = Scenario::default();
    for _ in 0..2 {
        lock_once(&mut run, owner, 2);
    }
    run.join(owner, 1);
    run.outage(&[&format!("{owner}/1")]);
    assert_reports(&mut run, "the group of shard `g/0`");
    run.commit(&[("baton.recipes/shards/g/workers/a", Some(1))]);
    assert_passes(&mut run);
}

#[test]
fn exits_during_the_outage_are_not_a_crash_loop() {
    let mut run = Scenario::default();
    lock_every(&mut run, 1, 1);
    (0..3).for_each(|_| exit(&mut run, 1));
    run.outage(&[]);
    assert_eq!(run.progress(), "");
}
