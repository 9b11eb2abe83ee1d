//! Histories with one defect each, and legal histories that resemble them.

use baton_chaos::check;
use baton_chaos::history::{Exit, SECOND};
use serde_json::json;

use crate::scenario::{Scenario, assert_contains, job_key};

/// Replica 1 reports `before`, loses its lock in a pause during which replica 2 reports `successor`, and reports `after`.
fn takeover(was_asleep: bool, before: &str, successor: &str, after: &str) -> String {
    let mut run = Scenario::default();
    let (old, new) = (run.join("l", 1), run.join("l", 2));
    run.report(old, before);
    run.pause(was_asleep, |run| {
        run.expire();
        run.report(new, successor);
    });
    run.report(old, after);
    run.effects()
}

#[test]
fn a_write_that_begins_after_the_successors_is_stale() {
    assert_contains(
        &takeover(false, "", "done", "begin done"),
        "stale-token: replica 1 wrote to `orders` with token 1, 3.00 s after replica 2 acquired token 2 of `l`",
    );
}

#[test]
fn a_write_is_legal_until_the_successor_has_written() {
    for successor in ["", "begin", "begin unknown", "skipped"] {
        assert_eq!(takeover(true, "", successor, "begin done"), "");
    }
}

#[test]
fn only_an_applied_write_is_stale() {
    for after in ["begin", "begin skipped", "begin unknown"] {
        assert_eq!(takeover(true, "", "done", after), "");
    }
}

#[test]
fn a_pause_of_a_busy_replica_excuses_one_late_report() {
    assert_eq!(takeover(false, "begin", "done", "done"), "");
    assert_eq!(takeover(false, "", "done", "done"), "");
    assert_contains(&takeover(false, "", "done", "done done"), "stale-token");
}

#[test]
fn a_pause_of_a_sleeping_replica_excuses_nothing() {
    assert_contains(&takeover(true, "", "done", "done"), "stale-token");
    assert_contains(&takeover(true, "begin", "done", "done"), "overlap");
}

#[test]
fn a_pause_before_a_write_dates_only_an_effect_that_cannot_have_committed() {
    for (since, overlaps) in [(0, true), (SECOND, false)] {
        let mut run = Scenario::default();
        let (old, new) = (run.join("l", 1), run.join("l", 2));
        run.report(old, "begin");
        run.pause(false, |run| {
            run.expire();
            run.report(new, "done");
        });
        run.history.faults[0].unwritten_since = Some(since);
        run.report(old, "done");
        assert_eq!(run.effects().starts_with("overlap"), overlaps);
    }
}

#[test]
fn a_write_that_is_only_read_after_the_release_is_inside_its_hold() {
    let mut run = Scenario::default();
    let token = run.join("l", 1);
    run.delete("l/1");
    run.report(token, "begin done");
    run.history.lines.iter_mut().for_each(|line| line.after = 0);
    assert!(
        !check::effects(&run.history, true)[0]
            .facts
            .contains_key("writes after their hold")
    );
}

#[test]
fn an_effect_under_two_locks_is_named() {
    let mut run = Scenario::default();
    for name in ["a", "b"] {
        assert_eq!(check::under_different_locks(&run.history), None);
        let token = run.join(name, 1);
        run.report(token, "done");
    }
    assert_contains(
        &check::under_different_locks(&run.history).unwrap(),
        "`orders` (under `a`, `b`)",
    );
}

#[test]
fn a_write_to_baton_may_be_reported_late() {
    let mut run = Scenario::default();
    let (old, new) = (run.join("l", 1), run.join("l", 2));
    run.put("data");
    run.pause(true, |run| {
        run.expire();
        run.report(new, "done");
    });
    run.report(old, "done");
    assert_eq!(run.effects(), "");
}

#[test]
fn work_overlaps_only_if_it_ends_long_after_the_successors_write() {
    for (seconds, overlaps) in [(1, false), (3, true)] {
        let mut run = Scenario::default();
        let (old, new) = (run.join("l", 1), run.join("l", 2));
        run.report(old, "begin");
        run.expire();
        run.report(new, "begin done");
        run.history.now += seconds * SECOND;
        run.report(old, "done");
        assert_eq!(run.effects().starts_with("overlap"), overlaps);
    }
}

#[test]
fn readers_permits_and_separate_locks_write_in_any_order() {
    for names in [
        ["l/+readers/1"; 2],
        ["baton.recipes/semaphore/s/line/1/1"; 2],
        ["a", "b"],
    ] {
        let mut run = Scenario::default();
        run.put("baton.recipes/semaphore/s/limit");
        let (old, new) = (run.join(names[0], 1), run.join(names[1], 2));
        run.report(new, "begin done");
        run.report(old, "begin done");
        assert_eq!(run.effects(), "");
    }
}

#[test]
fn a_waiters_token_is_an_error() {
    let mut run = Scenario::default();
    run.join("l", 1);
    let waiter = run.join("l", 2);
    run.report(waiter, "done");
    assert_contains(&run.effects(), "token 2, which the cluster never granted");
}

#[test]
fn jobs_that_share_a_token_must_be_named() {
    let mut run = Scenario::default();
    let (a, b) = (job_key("claim", "a"), job_key("claim", "b"));
    let token = run.commit(&[(&a, Some(1)), (&b, Some(1))]);
    run.line(&json!({"effect": "orders", "token": token, "key": a}));
    run.line(&json!({"effect": "orders", "token": token, "job": "01000/b"}));
    assert_eq!(run.effects(), "");
    run.report(token, "done");
    assert_contains(&run.effects(), "several jobs or shards share");
}

/// One job reports `normal`. The job `b` reports `first`, loses its worker, and reports `second` on the next.
fn redelivery(normal: &str, first: &str, second: &str) -> Scenario {
    let mut run = Scenario::default();
    let token = run.claim("a", 1);
    run.report(token, normal);
    run.acknowledge("a");
    let token = run.claim("b", 1);
    run.report(token, first);
    run.expire();
    let token = run.claim("b", 2);
    run.report(token, second);
    run
}

fn acknowledged(normal: &str, first: &str, second: &str) -> String {
    let mut run = redelivery(normal, first, second);
    run.acknowledge("b");
    run.effects()
}

#[test]
fn an_effect_in_two_attempts_is_repeated() {
    assert_contains(
        &acknowledged("done", "done", "done"),
        "repeated-job: job 01000/b of queue `q` wrote to `orders` twice",
    );
}

#[test]
fn a_deduplicated_effect_is_not_repeated() {
    assert_eq!(acknowledged("done done", "done", "skipped"), "");
}

#[test]
fn an_attempt_without_an_outcome_may_or_may_not_have_written() {
    assert_eq!(acknowledged("begin done", "begin", "begin done"), "");
    assert_eq!(acknowledged("begin done", "begin", "begin skipped"), "");
    assert_eq!(acknowledged("done", "", ""), "");
}

#[test]
fn a_job_that_no_attempt_applied_is_lost() {
    for second in ["", "begin skipped"] {
        assert_contains(
            &acknowledged("begin done", "", second),
            "lost-job: replica 2 acknowledged job 01000/b",
        );
    }
}

#[test]
fn a_job_is_not_lost_if_a_newer_one_has_its_key() {
    for (owner, is_lost) in [("01000/b", true), ("01000/c", false)] {
        let mut run = Scenario::default();
        let token = run.claim("a", 1);
        run.report(token, "begin done");
        run.acknowledge("a");
        run.claim("b", 1);
        run.expire();
        run.claim("b", 2);
        for id in ["01000/b", owner] {
            run.commit_value(&[("baton.recipes/queue/q/dedup/k", Some(0))], id);
        }
        run.acknowledge("b");
        assert_eq!(run.effects().contains("lost-job"), is_lost);
    }
}

#[test]
fn a_job_is_not_lost_if_others_need_no_write_either() {
    for normal in ["", "begin skipped"] {
        assert_eq!(acknowledged(normal, "", "begin skipped"), "");
    }
}

#[test]
fn dead_and_cancelled_jobs_are_not_lost() {
    let [dead, job, claim] = ["dead", "job", "claim"].map(|it| job_key(it, "b"));
    let mut run = redelivery("begin done", "", "");
    run.commit(&[(&dead, Some(0)), (&job, None), (&claim, None)]);
    assert_eq!(run.effects(), "");
    let mut run = redelivery("begin done", "", "");
    run.expire();
    run.delete(&job);
    assert_eq!(run.effects(), "");
}

fn lock_released_three_times() -> Scenario {
    let mut run = Scenario::default();
    for _ in 0..3 {
        run.join("l", 1);
        run.delete("l/1");
    }
    run
}

#[test]
fn an_idle_lock_and_an_empty_queue_are_not_stuck() {
    let mut run = lock_released_three_times();
    run.claim("a", 1);
    run.acknowledge("a");
    assert_eq!(run.progress(), "");
}

#[test]
fn a_leaked_lock_is_stuck() {
    let mut run = lock_released_three_times();
    run.join("l", 1);
    run.join("l", 2);
    assert_contains(
        &run.progress(),
        "replica 1 still holds it with token 7, and blocks 1 waiter",
    );
}

#[test]
fn a_leader_may_keep_its_followers_waiting() {
    let mut run = Scenario::default();
    for replica in 1..=5 {
        run.join("l", replica);
    }
    (0..3).for_each(|_| run.expire());
    assert_eq!(run.progress(), "");
}

#[test]
fn an_election_that_every_former_leader_has_left_is_stuck() {
    let mut run = Scenario::default();
    for replica in 1..=2 {
        run.join("l", replica);
        run.expire();
    }
    assert_contains(&run.progress(), "campaigned again");
}

#[test]
fn the_lock_of_a_finished_entity_is_not_stuck() {
    let mut run = Scenario::default();
    for replica in 1..=2 {
        run.join("users/alice", replica);
        run.expire();
    }
    run.join("users/bob", 1);
    assert_eq!(run.progress(), "");
}

#[test]
fn a_queue_with_a_ready_job_is_stuck_unless_paused() {
    let mut run = redelivery("", "", "");
    assert_contains(&run.progress(), "queue `q` made no progress");
    run.put("baton.recipes/queue/q/config/paused");
    assert_eq!(run.progress(), "");
}

#[test]
fn a_shard_is_stuck_until_it_has_an_owner() {
    let mut run = Scenario::default();
    run.join("baton.recipes/shards/g/owners/0", 1);
    run.expire();
    assert_contains(&run.progress(), "shard `g/0` made no progress");
    run.join("baton.recipes/shards/g/owners/0", 2);
    assert_eq!(run.progress(), "");
}

#[test]
fn a_crash_loop_is_not_idleness() {
    let mut run = lock_released_three_times();
    let crash = |at| Exit {
        replica: 1,
        at: at * SECOND,
        code: 1,
        is_crash: true,
    };
    run.history.exits.extend((1..=3).map(crash));
    assert_contains(&run.progress(), "replica 1 keeps exiting with status 1");
}

#[test]
fn a_member_failure_alone_is_inconclusive() {
    let mut run = Scenario::default();
    run.pause(true, |_| ());
    assert!(check::coverage(&run.history).inconclusive.is_empty());
    run.history.faults[0].replica = None;
    assert_contains(
        &check::coverage(&run.history).inconclusive[0],
        "no fault hit a holder",
    );
}
