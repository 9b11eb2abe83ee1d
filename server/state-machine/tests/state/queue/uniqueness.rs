//! Uniqueness for a period.

use baton_proto::v1::OnDuplicate::{Replace, RunAfter, Skip};

use super::completion::continue_with;
use super::dedup::keyed;
use super::sets::{part, waiter};
use super::*;

const PERIOD_MS: u64 = 60_000;

fn unique() -> World {
    let mut world = world();
    world.set_policy(Policy {
        unique_for_ms: Some(PERIOD_MS),
        ..Policy::default()
    });
    world
}

/// Returns a world in which the job with the key has been acknowledged, and that job's ID.
fn completed() -> (World, String) {
    let mut world = unique();
    world.step(push([keyed("first", Skip), job("without a key")]));
    let jobs = world.take(9);
    world.step(finish(&jobs, Action::Acknowledge));
    (world, jobs[0].id.clone())
}

#[test]
fn a_completed_job_is_the_duplicate_until_the_period_ends() {
    let (mut world, id) = completed();
    let result = world
        .step_after(PERIOD_MS - 1, push([keyed("early", Skip)]))
        .result;
    assert_eq!(result.duplicates[0].id, id);
    world.step_after(PERIOD_MS, push([keyed("late", Skip)]));
    assert_eq!(world.drain(PERIOD_MS), ["late"]);
}

#[test]
fn only_jobs_with_a_key_are_retained() {
    assert_eq!(completed().0.count(Dir::Done), 1);
}

#[test]
fn the_other_modes_ignore_a_completed_job() {
    for mode in [RunAfter, Replace] {
        let (mut world, _) = completed();
        world.step(push([keyed("again", mode)]));
        assert_eq!(world.drain(0), ["again"]);
    }
}

#[test]
fn deleting_the_completed_job_frees_its_key() {
    let (mut world, _) = completed();
    world.purge(&[pb::JobState::Completed]);
    world.step(push([keyed("again", Skip)]));
    assert_eq!(world.drain(0), ["again"]);
}

#[test]
fn a_chain_of_follow_ups_keeps_its_key() {
    let mut world = unique();
    world.step(push([keyed("link", Skip)]));
    for seed in 0..3 {
        let mut step = continue_with(&world.take(1), [keyed("link", Skip)]);
        step.finish[0].follow_ups[0].seed += seed;
        world.step(step);
    }
    assert_eq!(world.drain(0), ["link"]);
}

#[test]
fn a_follow_up_is_the_duplicate_of_a_job_that_the_same_step_acknowledges() {
    let mut world = unique();
    world.step(push([job("other"), keyed("first", Skip)]));
    let jobs = world.take(9);
    let mut step = continue_with(&jobs, [keyed("again", Skip)]);
    step.finish.push(end(&jobs[1], Action::Acknowledge));
    world.step(step);
    assert_eq!(world.take(9), []);
}

fn batch(parts: &[&str]) -> QueueStep {
    let with_key = |job: QueuePush| QueuePush {
        key: String::from_utf8_lossy(&job.payload).into(),
        allows_empty_set: true,
        ..job
    };
    push(
        parts
            .iter()
            .map(|it| part(job(it)))
            .chain([waiter()])
            .map(with_key),
    )
}

#[test]
fn a_repeated_batch_reruns_nothing_and_leaves_only_its_records() {
    let mut world = unique();
    world.step(batch(&["a", "b"]));
    world.drain(0);
    assert_eq!(world.step(batch(&["a", "b"])).result.duplicates.len(), 3);
    assert_eq!(world.state.key_count(), 1 + world.count(Dir::Done));
}

#[test]
fn a_dead_part_does_not_make_a_repeated_waiting_job_run_again() {
    let (mut world, mut step) = (unique(), batch(&["a"]));
    step.push[1].allows_dead_parts = true;
    world.step(step.clone());
    let running = world.take(9);
    world.step(fail_fatally(&running));
    assert_eq!(world.drain(0), ["waiter"]);
    step.push.remove(0);
    assert_eq!(world.step(step).result.duplicates.len(), 1);
}

#[test]
fn a_half_pushed_batch_completes() {
    let (mut world, mut half) = (unique(), batch(&["a", "b"]));
    half.push.truncate(1);
    world.step(half);
    world.drain(0);
    world.step(batch(&["a", "b"]));
    assert_eq!(world.drain(0), ["b", "waiter"]);
}

#[test]
fn a_batch_with_a_new_part_runs_its_waiting_job_again() {
    let mut world = unique();
    world.step(batch(&["a"]));
    world.drain(0);
    world.step(batch(&["a", "b"]));
    assert_eq!(world.drain(0), ["b", "waiter"]);
}
