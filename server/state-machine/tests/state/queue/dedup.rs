//! The deduplication modes.

use baton_proto::v1::OnDuplicate::{self, Replace, RunAfter, Skip};

use super::*;

pub(super) fn keyed(payload: &str, mode: OnDuplicate) -> QueuePush {
    QueuePush {
        key: "k".into(),
        on_duplicate: mode.into(),
        ..job(payload)
    }
}

fn delayed(after: u64, job: QueuePush) -> QueuePush {
    QueuePush {
        due: NOW + after,
        ..job
    }
}

impl World {
    /// Runs and acknowledges all jobs that are available at one time, and returns their payloads in batches.
    pub(super) fn drain(&mut self, after: u64) -> Vec<String> {
        let mut batches = Vec::new();
        loop {
            let jobs = self.take_after(after);
            if jobs.is_empty() {
                return batches;
            }
            self.step_after(after, finish(&jobs, Action::Acknowledge));
            batches.push(texts(&jobs));
        }
    }
}

#[test]
fn pushes_during_a_run_add_one_job_that_starts_when_the_run_has_ended() {
    for (mode, expected) in [(Skip, &[][..]), (RunAfter, &["b"]), (Replace, &["c"])] {
        for group in ["", "g"] {
            let mut world = world();
            let keyed = |payload, mode| QueuePush {
                group: group.into(),
                ..keyed(payload, mode)
            };
            world.step_after(0, push([keyed("a", Skip)]));
            let running = world.take_after(0);
            world.step_after(0, push([keyed("b", mode)]));
            world.step_after(0, push([keyed("c", mode)]));
            assert_eq!(world.take_after(60_000), []);
            world.step_after(60_000, finish(&running, Action::Acknowledge));
            assert_eq!(world.drain(60_000), expected, "{mode:?} in {group:?}");
            assert_eq!(world.state.key_count(), 0);
        }
    }
}

#[test]
fn a_push_is_not_lost_with_a_job_that_was_abandoned_on_its_last_attempt() {
    for mode in [RunAfter, Replace] {
        let mut world = world();
        world.step_after(
            0,
            push([QueuePush {
                attempts: 1,
                ..keyed("a", Skip)
            }]),
        );
        world.take_after(0);
        world.crash();
        world.step_after(0, push([keyed("b", mode)]));
        // One claim dead-letters the abandoned job, and finds nothing else.
        let mut runs = world.drain(0);
        runs.extend(world.drain(0));
        assert_eq!(runs, ["b"], "{mode:?}");
    }
}

#[test]
fn a_successor_waits_for_the_retry_of_its_predecessor() {
    let mut world = world();
    world.step_after(0, push([keyed("a", Skip)]));
    let running = world.take_after(0);
    world.step_after(0, push([keyed("b", RunAfter)]));
    world.step_after(0, finish(&running, Action::Fail));
    assert_eq!(world.drain(60_000), ["a", "b"]);
}

#[test]
fn a_replacement_does_not_wait_for_the_backoff_of_the_predecessor() {
    let mut world = world();
    world.step(push([keyed("a", Skip)]));
    let running = world.take(1);
    world.step(push([keyed("b", RunAfter)]));
    world.step(finish(&running, Action::Fail));
    world.step(push([keyed("c", Replace)]));
    assert!(world.step(claim(1)).result.is_incomplete);
    assert_eq!(world.drain(0), ["c"]);
    assert_eq!(world.count(Dir::Dead), 0);
}

#[test]
fn a_job_that_level_17_superseded_is_revived_with_its_own_limit_on_attempts() {
    for (attempts, limit) in [(0, 25), (5, 5)] {
        let mut world = world();
        world.step(push([QueuePush {
            attempts,
            ..keyed("a", Skip)
        }]));
        let running = world.take(1);
        world.step(at_level(17, push([keyed("b", Replace)])));
        world.step(at_level(17, finish(&running, Action::Fail)));
        assert_eq!(world.drain(0), ["b"]);
        world.revive(&running[0].id);
        assert_eq!(world.take(1)[0].max_attempts, limit);
    }
}

#[test]
fn a_successor_runs_although_an_earlier_level_finished_its_predecessor() {
    let mut world = world();
    world.step_after(0, push([keyed("a", Skip)]));
    let running = world.take_after(0);
    world.step_after(0, push([keyed("b", RunAfter)]));
    world.step(at_level(12, finish(&running, Action::Acknowledge)));
    assert_eq!(world.drain(10_000), ["b"]);
}

#[test]
fn a_successor_keeps_its_own_start_time() {
    let mut world = world();
    world.step_after(0, push([keyed("a", Skip)]));
    let running = world.take_after(0);
    world.step_after(0, push([delayed(500, keyed("b", RunAfter))]));
    world.step_after(0, finish(&running, Action::Acknowledge));
    assert_eq!(world.take_after(499), []);
    assert_eq!(world.drain(500), ["b"]);
}

#[test]
fn a_replaced_job_keeps_its_position() {
    let mut world = world();
    world.step_after(0, push([keyed("a", Skip), job("b")]));
    world.step_after(0, push([keyed("c", Replace)]));
    assert_eq!(world.drain(0), ["c b"]);
}

#[test]
fn replacing_a_delayed_job_moves_its_start_time() {
    let mut world = world();
    let others = (0..600).map(|n| QueuePush {
        key: n.to_string(),
        ..delayed(9000, job("x"))
    });
    world.step_after(0, push(others.chain([delayed(9500, keyed("a", Skip))])));
    for (after, payload) in [(100, "b"), (100, "c"), (300, "d")] {
        world.step_after(0, push([delayed(after, keyed(payload, Replace))]));
    }
    assert_eq!(world.take_after(299), []);
    assert_eq!(world.drain(300), ["d"]);
}

#[test]
fn replacing_a_job_in_retry_backoff_resets_its_attempts() {
    let mut world = world();
    world.step_after(0, push([keyed("a", Skip)]));
    let running = world.take_after(0);
    world.step_after(0, finish(&running, Action::Fail));
    world.step_after(0, push([keyed("b", Replace)]));
    let jobs = world.take_after(0);
    assert_eq!(
        (texts(&jobs), jobs[0].attempt, &jobs[0].id),
        ("b".into(), 1, &running[0].id)
    );
}

#[test]
fn the_last_replacement_of_a_batch_wins() {
    let mut world = world();
    let batch = [("a", Skip), ("b", Replace), ("c", Replace), ("d", RunAfter)];
    world.step_after(0, push(batch.map(|(payload, mode)| keyed(payload, mode))));
    assert_eq!(world.drain(0), ["c"]);
}

/// Returns a running job `v1`, which a step of this level has replaced with `v2`.
fn replaced(level: u32) -> (World, Vec<pb::Job>) {
    let mut world = world();
    world.step(push([keyed("v1", Skip)]));
    let running = world.take(1);
    world.step(at_level(level, push([keyed("v2", Replace)])));
    (world, running)
}

#[test]
fn a_replaced_job_is_deleted_whether_it_fails_is_returned_or_is_postponed() {
    let endings = [
        (Action::Fail, 0, None),
        (Action::Fail, 1, None),
        (Action::Return, 0, None),
        (Action::Return, 0, Some(1000)),
    ];
    for level in [17, 20] {
        for (action, attempts, retry_ms) in endings {
            let (mut world, running) = replaced(level);
            let mut step = finish(&running, action);
            (step.finish[0].attempts, step.finish[0].retry_ms) = (attempts, retry_ms);
            assert!(world.step(step).result.finished[0].is_superseded);
            assert_eq!(world.drain(0), ["v2"]);
            assert_eq!(world.state.key_count(), 0);
        }
    }
}

#[test]
fn a_due_successor_starts_as_soon_as_a_claim_has_ended_its_abandoned_predecessor() {
    let (mut world, _) = replaced(20);
    world.crash();
    assert!(world.step_after(60_000, claim(9)).result.is_incomplete);
    assert_eq!(world.drain(60_000), ["v2"]);
}

#[test]
fn cancelling_a_replacement_restores_the_retries_of_the_original() {
    let (mut world, running) = replaced(20);
    world.cancel(&world.value(&keys().path(Dir::Dedup, "k")).unwrap());
    world.step(finish(&running, Action::Fail));
    assert_eq!(world.drain(60_000), ["v1"]);
}

#[test]
fn a_bulk_revival_runs_only_the_newest_dead_payload_of_a_key() {
    for (level, mode) in [(17, Replace), (20, Replace), (20, Skip)] {
        let mut world = world();
        for payload in ["v1", "v2", "v3"] {
            world.step(at_level(level, push([keyed(payload, mode)])));
            let jobs = world.take(1);
            world.step(at_level(level, fail_fatally(&jobs)));
        }
        world.revive_all();
        assert_eq!(world.drain(0), ["v3"]);
        assert_eq!(world.revive_all(), 0);
    }
}

#[test]
fn a_dead_job_whose_key_was_pushed_again_is_revived_only_by_its_id() {
    let mut world = world();
    world.step(push([keyed("v1", Skip)]));
    let dead = world.take(1);
    world.step(fail_fatally(&dead));
    world.step(push([keyed("v2", Skip)]));
    world.drain(0);
    assert_eq!(world.revive_all(), 0);
    world.revive(&dead[0].id);
    assert_eq!(world.drain(0), ["v1"]);
}

#[test]
fn a_successor_writes_nothing_until_its_predecessor_is_cancelled() {
    let (mut world, running) = replaced(RULES_LEVEL);
    let revision = world.state.revision();
    assert_eq!(world.take_after(3_600_000), []);
    assert_eq!(world.state.revision(), revision);
    world.cancel(&running[0].id);
    world.state = world.reloaded();
    assert_eq!(world.drain(0).len(), 1);
    assert_eq!(world.state.key_count(), 0);
}
