//! The cost of queue steps: its estimate, and how it scales with the queue's length, its claims and its priorities.

use super::*;
use crate::cost::assert_heavy_and_accurate;
use crate::waiters_cost::mean;
use crate::world::command;

#[test]
fn the_estimate_of_a_large_step_matches_its_work() {
    const WORKERS: usize = 10;
    let kinds: [fn(usize) -> QueuePush; 3] = [
        |_| job("a plain job"),
        |number| QueuePush {
            group: number.to_string(),
            ..job("a grouped job")
        },
        |number| QueuePush {
            group: number.to_string(),
            key: number.to_string(),
            ..job("a unique job")
        },
    ];
    for kind in kinds {
        for action in [Action::Acknowledge, Action::Fail, Action::Return] {
            for new in [World::new, World::with_tiny_cache] {
                let mut world = new();
                world.apply(grant(LEASE, 60));
                world.step_after(0, push((0..WORKERS * 60).map(kind)));
                assert_heavy_and_accurate(&world, "a push");
                let claims = QueueStep {
                    claims: vec![worker(LEASE, 60); WORKERS],
                    ..step()
                };
                let jobs = world.step_after(0, claims).jobs;
                assert_heavy_and_accurate(&world, "claims");
                world.step_after(0, finish(&jobs, action));
                assert_heavy_and_accurate(&world, action.as_str_name());
            }
        }
    }
}

#[test]
fn a_claim_from_an_empty_queue_is_estimated_as_empty() {
    let mut world = world();
    world.take(60);
    assert!(!world.cost.is_overestimated(), "{:?}", world.cost);
}

/// Applies a step without the fixture's checks, which visit the whole state.
fn apply(world: &mut World, mut step: QueueStep) -> Vec<pb::Job> {
    step.seed = world.state.revision().cast_unsigned();
    step.now += step.seed;
    match world
        .state
        .apply(1, &command(step), Some(&world.rows))
        .outcome
    {
        Ok(Response::QueueStep(outcome)) => outcome.jobs,
        other => panic!("{other:?}"),
    }
}

#[test]
#[ignore = "measures: run it with --release -- --ignored --nocapture job_cost"]
#[allow(clippy::print_stdout, reason = "benchmark")]
fn job_cost() {
    println!("   jobs claims priorities   push  acknowledge and claim (in us each)");
    for (jobs, claims, priorities) in [
        (20_000, 60, 1),
        (20_000, 6000, 1),
        (20_000, 6000, 10_000),
        (2_000_000, 60, 1),
        (2_000_000, 6000, 200),
    ] {
        let mut world = world();
        let ranked = |n: u32| QueuePush {
            priority: n % priorities,
            ..job("j")
        };
        for batch in 0..jobs / 1000 {
            apply(
                &mut world,
                push((0..1000).map(|n| ranked(batch * 1000 + n))),
            );
        }
        for _ in 0..claims / 60 {
            apply(&mut world, claim(60));
        }
        let pushed = mean(5000, |n| drop(apply(&mut world, push([ranked(n)]))));
        let mut held = Vec::new();
        let worked = mean(5000, |_| {
            let next = QueueStep {
                claims: vec![worker(LEASE, 1)],
                ..finish(&held, Action::Acknowledge)
            };
            held = apply(&mut world, next);
            assert_eq!(held.len(), 1);
        });
        println!("{jobs:7} {claims:6} {priorities:10} {pushed:6.1} {worked:6.1}");
    }
}
