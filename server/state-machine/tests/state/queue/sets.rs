//! Fan-in: jobs that wait for a set, and the pushes that are refused.

use baton_proto::v1::OnDuplicate::{Replace, RunAfter, Skip};
use baton_state_machine::ApplyError;

use super::completion::continue_with;
use super::dedup::keyed;
use super::*;

const WEEK_MS: u64 = 7 * 86_400_000;

pub(super) fn part(job: QueuePush) -> QueuePush {
    QueuePush {
        part_of: "s".into(),
        ..job
    }
}

pub(super) fn waiter() -> QueuePush {
    QueuePush {
        after: "s".into(),
        ..job("waiter")
    }
}

/// Returns a running part with a deduplication key, for which a job waits.
fn awaited() -> (World, Vec<pb::Job>) {
    let mut world = world();
    world.step(push([part(keyed("part", Skip)), waiter()]));
    let running = world.take(9);
    (world, running)
}

fn assert_refuses(world: &mut World, step: QueueStep, reason: &str) {
    match world.rejected(step) {
        ApplyError::InvalidPush(why) => assert!(why.contains(reason), "{why}"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_job_waits_for_a_part_that_the_last_part_adds() {
    let (mut world, running) = awaited();
    world.step(continue_with(&running, [part(job("added"))]));
    assert_eq!(world.drain(0), ["added", "waiter"]);
}

#[test]
fn a_job_can_wait_for_a_set_whose_parts_have_all_finished() {
    let mut world = world();
    world.step(push([part(job("part"))]));
    world.drain(0);
    world.step(push([waiter()]));
    assert_eq!(world.drain(0), ["waiter"]);
    assert_eq!(world.state.key_count(), 0);
}

#[test]
fn a_dead_part_outlives_the_retention_and_blocks_its_set_until_it_is_revived() {
    let (mut world, running) = awaited();
    world.set_policy(Policy {
        dead_retention_ms: Some(1),
        ..Policy::default()
    });
    world.step(fail_fatally(&running));
    world.expire_dead(NOW + WEEK_MS);
    assert_eq!(world.take_after(WEEK_MS), []);
    world.revive_all();
    assert_eq!(world.drain(WEEK_MS), ["part", "waiter"]);
}

#[test]
fn a_job_outside_a_set_cannot_supersede_a_part_through_its_successor() {
    let (mut world, running) = awaited();
    for mode in [RunAfter, Replace] {
        world.apply(push([keyed("outsider", mode)]));
    }
    assert!(!world.step(finish(&running, Action::Fail)).result.finished[0].is_superseded);
}

#[test]
fn a_set_that_no_job_waits_for_is_forgotten_after_a_week() {
    let mut world = world();
    world.step(push([part(job("part"))]));
    world.drain(0);
    for (after, keys) in [(WEEK_MS - 1, 2), (WEEK_MS, 1), (WEEK_MS, 0)] {
        world.step_after(after, step());
        assert_eq!(world.state.key_count(), keys);
    }
}

#[test]
fn a_job_cannot_wait_for_an_unknown_set() {
    assert_refuses(
        &mut world(),
        push([waiter(), part(job("a"))]),
        "no such set",
    );
}

#[test]
fn a_part_cannot_follow_the_waiting_job_in_one_push() {
    let step = push([part(job("a")), waiter(), part(job("b"))]);
    assert_refuses(&mut world(), step, "push that job last");
}

#[test]
fn a_part_cannot_have_the_key_of_a_job_outside_its_set() {
    let mut world = world();
    world.step(push([keyed("outsider", Skip)]));
    for mode in [Skip, RunAfter, Replace] {
        assert_refuses(
            &mut world,
            push([part(keyed("a", mode))]),
            "another part_of",
        );
    }
}

#[test]
fn a_waiting_job_cannot_have_a_set_a_group_a_delay_or_a_deduplication_mode() {
    let grouped = QueuePush {
        group: "g".into(),
        ..job("a")
    };
    let delayed = QueuePush {
        due: NOW + 1,
        ..job("a")
    };
    for mut job in [part(job("a")), grouped, delayed, keyed("a", Replace)] {
        job.after = "s".into();
        assert_eq!(awaited().0.rejected(push([job])), ApplyError::Malformed);
    }
}

#[test]
fn pushing_a_dead_part_again_continues_its_set() {
    let (mut world, running) = awaited();
    world.step(fail_fatally(&running));
    world.step(push([part(keyed("again", Skip))]));
    assert_eq!(world.drain(0), ["again", "waiter"]);
}

#[test]
fn the_waiting_job_of_an_empty_batch_starts_at_once() {
    let mut world = world();
    let mut job = waiter();
    job.allows_empty_set = true;
    world.step(push([job]));
    assert_eq!(world.drain(0), ["waiter"]);
    assert_eq!(world.state.key_count(), 0);
}

#[test]
fn a_repeated_batch_runs_its_waiting_job_last_although_the_first_was_released() {
    let mut world = world();
    let mut last = waiter();
    last.key = "last".into();
    for _ in 0..3 {
        world.step(push([part(job("part")), last.clone()]));
        let jobs = world.take(9);
        let parts: Vec<_> = jobs
            .into_iter()
            .filter(|it| !it.part_of.is_empty())
            .collect();
        world.step(finish(&parts, Action::Acknowledge));
    }
    world.crash();
    world.step(push([part(job("late")), last]));
    assert_eq!(
        world.drain(WEEK_MS),
        ["waiter late", "waiter", "waiter", "waiter"]
    );
    assert_eq!(world.state.key_count(), 0);
}

#[test]
fn a_part_cannot_add_a_part_in_another_queue() {
    let (mut world, running) = awaited();
    let mut step = continue_with(&running, [part(job("elsewhere"))]);
    step.finish[0].follow_ups[0].queue = "other".into();
    assert_refuses(&mut world, step, "cannot span queues");
}

#[test]
fn a_dead_part_expires_once_no_job_waits_for_its_set() {
    let (mut world, running) = awaited();
    world.set_policy(Policy {
        dead_retention_ms: Some(1),
        ..Policy::default()
    });
    world.step(fail_fatally(&running));
    world.purge(&[pb::JobState::Blocked]);
    world.expire_dead(NOW + 1);
    assert_eq!(world.count(Dir::Dead), 0);
}

#[test]
fn a_purge_of_a_set_or_a_tenant_spares_the_other_jobs() {
    let mut world = world();
    let mut tenants = job("tenant's");
    tenants.tenant = "t".into();
    world.step(push([job("other"), tenants, part(job("part")), waiter()]));
    assert_eq!(world.purge_matching("t", "s"), 0);
    assert_eq!(
        [world.purge_matching("", "s"), world.purge_matching("t", "")],
        [2, 1]
    );
    assert_eq!(world.drain(0), ["other"]);
}
