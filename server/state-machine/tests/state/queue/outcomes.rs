//! The outcome of a set: its counts, dead parts, and parts that a purge has deleted.

use baton_proto::v1::OnDuplicate::Skip;
use baton_recipes_core::job_queue::JobMetadata;

use super::completion::continue_with;
use super::dedup::keyed;
use super::sets::{part, waiter};
use super::*;

fn outcome(total: u64, finished: u64, dead: u64) -> pb::BatchOutcome {
    pb::BatchOutcome {
        total,
        finished,
        dead,
    }
}

/// Returns a world in which one of three parts has finished and one is dead, and the running third.
fn with_dead_part(allows_dead_parts: bool) -> (World, Vec<pb::Job>) {
    let mut world = world();
    world.step(push([part(job("a")), part(keyed("b", Skip))]));
    world.step(push([
        part(job("c")),
        QueuePush {
            allows_dead_parts,
            ..waiter()
        },
    ]));
    let jobs = world.take(9);
    world.step(finish(&jobs[..1], Action::Acknowledge));
    world.step(fail_fatally(&jobs[1..2]));
    (world, jobs[2..].to_vec())
}

#[test]
fn a_set_counts_its_parts_while_a_job_waits() {
    let (world, _) = with_dead_part(false);
    let set = &world.state.awaited_sets(&keys(), &world.rows)[0];
    assert_eq!((set.total, set.finished, set.dead), (3, 1, 1));
}

#[test]
fn a_job_that_allows_dead_parts_starts_with_the_outcome_once_the_others_have_finished() {
    let (mut world, running) = with_dead_part(true);
    assert_eq!(world.take(9), []);
    world.step(finish(&running, Action::Acknowledge));
    assert_eq!(world.take(9)[0].batch, Some(outcome(3, 2, 1)));
}

#[test]
fn a_part_that_replaces_a_dead_one_is_not_counted_again() {
    let (mut world, _) = with_dead_part(false);
    world.step(push([part(keyed("again", Skip))]));
    let current = world
        .state
        .batch_outcome(&keys(), Tags::hash("s"), &world.rows);
    assert_eq!(current, outcome(3, 1, 0));
}

#[test]
fn the_total_includes_the_parts_that_several_acknowledgements_of_one_step_push() {
    let mut world = world();
    world.step(push([job("a"), job("b")]));
    let jobs = world.take(9);
    let mut step = continue_with(&jobs, [part(job("c"))]);
    step.finish
        .extend(continue_with(&jobs[1..], [part(job("d")), waiter()]).finish);
    step.finish[1].follow_ups[0].seed += 1;
    world.step(step);
    let parts = world.take(9);
    world.step(finish(&parts, Action::Acknowledge));
    assert_eq!(world.take(9)[0].batch, Some(outcome(2, 2, 0)));
}

#[test]
fn a_set_of_earlier_rules_counts_from_its_unfinished_parts() {
    let mut world = world();
    world.step(at_level(21, push([part(job("a")), part(job("b"))])));
    world.step(push([part(job("c")), waiter()]));
    let parts = world.take(9);
    world.step(finish(&parts, Action::Acknowledge));
    assert_eq!(world.take(9)[0].batch, Some(outcome(3, 3, 0)));
}

/// Returns the reason of the only dead job.
fn reason(world: &World) -> String {
    let dead = world.range(keys().all(Dir::Dead)).unwrap().kvs;
    assert_eq!(dead.len(), 1);
    JobMetadata::decode(&dead[0].value).error.unwrap()
}

#[test]
fn a_purge_of_parts_dead_letters_the_waiting_job() {
    for allows_dead_parts in [false, true] {
        let (mut world, running) = with_dead_part(allows_dead_parts);
        world.purge(&[pb::JobState::Dead]);
        world.step(finish(&running, Action::Acknowledge));
        assert_eq!(world.take(9), []);
        assert!(reason(&world).contains("purge"));
    }
}

#[test]
fn a_revived_waiting_job_does_not_count_purged_parts_as_finished() {
    let (mut world, _) = with_dead_part(false);
    let waiting = world.state.awaited_sets(&keys(), &world.rows).remove(0);
    world.purge(&[pb::JobState::Claimed, pb::JobState::Dead]);
    world.step(step());
    world.revive(&waiting.waiting_job);
    assert_eq!(world.take(9)[0].batch, Some(outcome(3, 1, 0)));
}

/// Returns a world in which the set has ended with a dead part.
fn with_ended_set() -> World {
    let (mut world, running) = with_dead_part(true);
    world.step(finish(&running, Action::Acknowledge));
    world
}

#[test]
fn a_batch_that_reuses_a_name_ignores_the_dead_parts_of_the_earlier_one() {
    for (has_upkeep, has_purge) in [(false, false), (true, false), (true, true)] {
        let mut world = with_ended_set();
        if has_upkeep {
            world.step(step());
        }
        world.step(push([part(job("d")), waiter()]));
        if has_purge {
            world.purge(&[pb::JobState::Dead]);
        }
        let jobs = world.take(9);
        world.step(finish(&jobs, Action::Acknowledge));
        assert_eq!(world.take(9)[0].batch, Some(outcome(1, 1, 0)));
    }
}

#[test]
fn a_job_that_is_pushed_alone_waits_for_the_dead_parts_of_an_ended_set() {
    let mut world = with_ended_set();
    world.step(push([waiter()]));
    assert_eq!(world.take(9).len(), 1, "only the first waiting job runs");
}

#[test]
fn a_part_that_is_added_to_a_set_of_earlier_rules_keeps_its_dead_parts() {
    let mut world = world();
    world.step(at_level(21, push([part(job("a")), waiter()])));
    let first = world.take(9);
    world.step(fail_fatally(&first));
    world.step(push([part(job("b"))]));
    assert_eq!(world.drain(0), ["b"]);
}

#[test]
fn a_purge_of_parts_dead_letters_a_waiting_job_that_is_pushed_later() {
    let mut world = world();
    world.step(push([part(job("a"))]));
    world.purge(&[pb::JobState::Available]);
    world.step(push([waiter()]));
    assert!(reason(&world).contains("purge"));
}

#[test]
fn the_name_of_a_broken_set_can_be_used_again_once_the_set_has_ended() {
    let mut world = world();
    world.step(push([part(job("a")), waiter()]));
    world.purge(&[pb::JobState::Available]);
    world.step(step());
    world.step(push([part(job("b")), waiter()]));
    assert_eq!(world.drain(0), ["b", "waiter"]);
}
