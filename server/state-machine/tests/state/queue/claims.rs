//! Claiming and finishing jobs under a queue's policy.

use baton_proto::log::{QueueFinished, QueueWrite};
use baton_recipes_core::job_queue::step::PROMOTE_MAX;
use baton_state_machine::{ApplyError, Archive, Rev};

use super::*;
use crate::world::{command, delete, revoke};

impl World {
    /// Ends all claims without an outcome.
    fn crash_worker(&mut self) {
        self.apply(revoke(LEASE));
        self.apply(grant(LEASE, 60));
    }

    fn take_at(&mut self, now: u64) -> Vec<pb::Job> {
        self.step(QueueStep { now, ..claim(1) }).jobs
    }
}

#[test]
fn one_step_acknowledges_writes_results_and_claims() {
    let mut world = world();
    world.step(push([job("a"), job("b")]));
    let mut next = QueueStep {
        claims: vec![worker(LEASE, 1)],
        ..finish(&world.take(1), Action::Acknowledge)
    };
    next.finish[0].results.push(QueueWrite {
        key: bytes("out"),
        value: bytes("1"),
        is_delete: false,
    });
    let outcome = world.step(next);
    assert_eq!(texts(&outcome.jobs), "b");
    assert_eq!(outcome.result.finished_at, world.kv("out").mod_revision);
    assert_eq!(
        [Dir::Job, Dir::Claim, Dir::Attempt].map(|dir| world.count(dir)),
        [1; 3]
    );
}

#[test]
fn a_stale_token_loses_only_its_own_job() {
    let mut world = world();
    world.step(push([job("a"), job("b")]));
    let mut jobs = world.take(2);
    jobs[0].fencing_token -= 1;
    let finished = world
        .step(finish(&jobs, Action::Acknowledge))
        .result
        .finished;
    assert_eq!([finished[0].is_lost, finished[1].is_lost], [true, false]);
    assert_eq!(world.state.queue_len(&keys()), 1);
}

#[test]
fn a_claim_with_an_expired_lease_acknowledges_nothing() {
    let mut world = world();
    world.step(push([job("a")]));
    let next = QueueStep {
        claims: vec![worker(99, 1)],
        ..finish(&world.take(1), Action::Acknowledge)
    };
    assert_eq!(world.rejected(next), ApplyError::LeaseNotFound);
}

#[test]
fn failures_follow_the_backoff_and_attempts_of_the_policy() {
    let mut world = world();
    world.set_policy(Policy {
        attempts: Some(3),
        backoff_ms: Some(100),
        jitter_percent: Some(0),
        ..Policy::default()
    });
    world.step(push([job("a")]));
    for (attempt, retry_ms) in [(1, 100), (2, 200), (3, 0)] {
        let jobs = world.take_at(NOW + 200);
        assert_eq!((texts(&jobs), jobs[0].attempt), ("a".into(), attempt));
        let expected = QueueFinished {
            is_lost: false,
            is_superseded: false,
            is_dead: attempt == 3,
            retry_ms,
        };
        assert_eq!(
            world.step(finish(&jobs, Action::Fail)).result.finished,
            [expected]
        );
        assert_eq!(world.take_at(NOW + 99), []);
    }
    assert_eq!(world.count(Dir::Dead), 1);
}

#[test]
fn a_job_that_crashes_its_workers_backs_off_after_its_second_attempt() {
    let mut world = world();
    world.step(push([job("bad"), job("good")]));
    for attempt in [1, 2] {
        let jobs = world.take(1);
        assert_eq!((texts(&jobs), jobs[0].attempt), ("bad".into(), attempt));
        world.crash_worker();
    }
    assert_eq!(texts(&world.take(1)), "good");
    let again = world.take_at(NOW + 2500);
    assert_eq!((texts(&again), again[0].attempt), ("bad".into(), 3));
}

#[test]
fn a_return_is_no_attempt_and_erases_none() {
    let mut world = world();
    world.step(push([job("a")]));
    for attempt in [1, 2] {
        for _ in 0..3 {
            let jobs = world.take(1);
            assert_eq!(jobs[0].attempt, attempt);
            world.step(finish(&jobs, Action::Return));
        }
        world.take(1);
        world.crash_worker();
    }
}

#[test]
fn abandoned_jobs_are_dead_lettered_over_several_steps() {
    let mut world = world();
    world.set_policy(Policy {
        attempts: Some(1),
        ..Policy::default()
    });
    world.step(push(vec![job("bad"); 120]));
    world.take(60);
    world.take(60);
    world.crash_worker();
    world.step(push([job("good")]));
    let first = world.step(claim(1));
    assert!(first.jobs.is_empty() && first.result.is_incomplete);
    assert_eq!(texts(&world.take(1)), "good");
    assert_eq!(world.count(Dir::Dead), 120);
}

#[test]
fn a_step_promotes_a_bounded_number_of_due_jobs() {
    let mut world = world();
    let due = QueuePush {
        due: NOW,
        ..job("j")
    };
    world.step(push(vec![due; PROMOTE_MAX + 10]));
    assert_eq!(world.take(1).len(), 1);
    assert_eq!(world.count(Dir::Later), 10);
}

#[test]
fn an_empty_step_makes_due_jobs_available() {
    let mut world = world();
    world.step(push([1, 2].map(|delay| QueuePush {
        due: NOW + delay,
        ..job("j")
    })));
    world.step_after(1, step());
    assert_eq!([Dir::Item, Dir::Later].map(|dir| world.count(dir)), [1, 1]);
}

#[test]
fn an_urgent_due_job_overtakes_more_due_jobs_than_a_step_promotes() {
    let mut world = world();
    let due = |due, priority, payload| QueuePush {
        due,
        priority,
        ..job(payload)
    };
    world.step(push(vec![due(NOW + 1, 5000, "bulk"); 2 * PROMOTE_MAX]));
    world.step(push([
        due(NOW + 2, 1, "urgent"),
        due(NOW + 3, 0, "not due"),
    ]));
    assert_eq!(texts(&world.take_at(NOW + 2)), "urgent");
}

#[test]
fn a_paused_queue_delivers_nothing_until_it_is_resumed() {
    let (mut world, paused) = (world(), keys().path(Dir::Config, "paused"));
    world.apply(put(&paused, ""));
    world.step(push([job("a")]));
    assert_eq!(world.take(1), []);
    assert_eq!(
        world
            .state
            .queue_outlook(&keys(), NOW, 9, &world.rows)
            .slots,
        0
    );
    world.apply(delete(&paused));
    assert_eq!(texts(&world.take(1)), "a");
}

#[test]
fn claims_stop_at_the_concurrency_limit() {
    let mut world = world();
    world.set_policy(Policy {
        concurrency: Some(2),
        ..Policy::default()
    });
    world.step(push(["a", "b", "c", "d"].map(job)));
    let jobs = world.take(9);
    assert_eq!((texts(&jobs), world.take(9)), ("a b".into(), vec![]));
    let next = QueueStep {
        claims: vec![worker(LEASE, 9)],
        ..finish(&jobs[..1], Action::Acknowledge)
    };
    assert_eq!(texts(&world.step(next).jobs), "c");
}

#[test]
fn a_claim_is_bounded_in_payload_bytes() {
    let mut world = world();
    world.step(push(
        [4 << 20, 2 << 20, 1 << 20, 1].map(|len| job(&"x".repeat(len))),
    ));
    assert_eq!([(); 3].map(|()| world.take(9).len()), [1, 2, 1]);
}

#[test]
fn a_claim_is_bounded_in_label_bytes() {
    let mut world = world();
    world.step(push(["a", "b", "c"].map(job)));
    let mut step = claim(3);
    step.claims[0].label = bytes(&"w".repeat(600_000));
    assert_eq!(texts(&world.step(step).jobs), "a b");
}

#[test]
fn only_the_member_that_awaits_the_response_reads_payloads() {
    struct Unreadable;
    impl Archive for Unreadable {
        fn read(&self, rev: Rev) -> baton_proto::mvccpb::KeyValue {
            panic!("read the value at {rev:?}")
        }
    }
    let mut world = World::with_tiny_cache();
    world.apply(grant(LEASE, 60));
    world.step(push([job("a payload that is not cached")]));
    let mut follower = world.reloaded();
    let mut command = command(claim(1));
    command.caller = Some(identified("r"));
    let applied = follower.apply_reading(0, &command, &Unreadable, false);
    assert_eq!(applied.events.len(), 1);
}

#[test]
fn a_retry_finds_the_claims_and_lost_jobs_of_a_full_batch() {
    let mut world = world();
    world.step(push(vec![job("j"); 120]));
    let mut jobs = world.take(60);
    jobs[5].fencing_token += 1;
    let next = QueueStep {
        claims: vec![worker(LEASE, 60)],
        ..finish(&jobs, Action::Acknowledge)
    };
    world.caller = Some(identified("r"));
    let first = world.step(next.clone());
    assert_eq!(world.rejected(next), ApplyError::RetryDiffers);
    world.state = world.reloaded();
    let stored = world.stored(&identified("r")).unwrap().result;
    assert_eq!(stored, first.result);
    let jobs = world
        .state
        .delivered_jobs(&keys(), &stored.deliveries[0], &world.rows);
    assert_eq!((jobs.len(), jobs), (60, first.jobs));
}

#[test]
fn an_empty_claim_does_not_use_up_its_request_id() {
    let mut world = world();
    world.caller = Some(identified("r"));
    world.take(1);
    assert_eq!(world.stored(&identified("r")), None);
}
