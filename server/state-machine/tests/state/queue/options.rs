//! Time limits, isolation, postponement, per-job attempts, the failure history and the rate limit.

use baton_recipes_core::job_queue::JobMetadata;

use super::*;

const MINUTE: u64 = 60_000;

fn claim_with(change: impl FnOnce(&mut QueueClaim)) -> QueueStep {
    let mut step = claim(60);
    change(&mut step.claims[0]);
    step
}

fn limited(time_limit_ms: u32) -> QueuePush {
    QueuePush {
        time_limit_ms,
        ..job("j")
    }
}

fn finish_with(
    jobs: &[pb::Job],
    action: Action,
    change: impl FnOnce(&mut QueueFinish),
) -> QueueStep {
    let mut step = finish(jobs, action);
    change(&mut step.finish[0]);
    step
}

impl World {
    fn expires(&mut self, after: u64, jobs: &[pb::Job]) -> bool {
        !self
            .step_after(after, finish(jobs, Action::Expire))
            .result
            .finished[0]
            .is_lost
    }

    /// Claims as a worker that isolates suspects and allows this many attempts.
    fn take_isolating(&mut self, after: u64, attempts: u32) -> Vec<pb::Job> {
        let step = claim_with(|claim| (claim.isolate, claim.attempts) = (true, attempts));
        self.step_after(after, step).jobs
    }
}

#[test]
fn an_attempt_expires_at_its_deadline_and_not_before() {
    let mut world = world();
    world.step_after(0, push([limited(500)]));
    let jobs = world.take_after(100);
    assert!(!world.expires(599, &jobs));
    assert!(world.expires(600, &jobs));
    let again = &world.take_after(MINUTE)[0];
    assert_eq!(
        (again.attempt, &again.last_error[..]),
        (2, "exceeded its time limit of 500 ms")
    );
}

#[test]
fn the_limit_of_the_policy_is_enforced_only_for_a_worker_that_requests_it() {
    for enforces in [false, true] {
        let mut world = world();
        world.set_policy(Policy {
            time_limit_ms: Some(500),
            ..Policy::default()
        });
        world.step_after(0, push([job("a")]));
        let jobs = world
            .step_after(0, claim_with(|it| it.enforce_time_limit = enforces))
            .jobs;
        assert_eq!(world.expires(MINUTE, &jobs), enforces);
    }
}

#[test]
fn an_extension_moves_the_deadline() {
    let mut world = world();
    world.step_after(0, push([limited(500)]));
    let jobs = world.take_after(0);
    world.step_after(
        400,
        finish_with(&jobs, Action::Extend, |it| it.retry_ms = Some(1000)),
    );
    assert!(!world.expires(1399, &jobs));
    assert!(world.expires(1400, &jobs));
}

#[test]
fn a_run_that_a_plain_transaction_left_behind_does_not_limit_the_next_claim() {
    let mut world = world();
    world.step_after(0, push([job("a")]));
    let step = claim_with(|it| (it.enforce_time_limit, it.time_limit_ms) = (true, 1));
    let id = &world.step_after(0, step).jobs[0].id;
    world.apply(crate::world::delete(&keys().path(Dir::Claim, id)));
    let jobs = world.take_after(0);
    assert!(!world.expires(MINUTE, &jobs));
}

#[test]
fn a_job_that_crashes_its_workers_is_dead_lettered_alone() {
    for attempts in 2..6 {
        let mut world = world();
        world.step_after(0, push(["a", "poison", "b"].map(job)));
        let mut acknowledged = Vec::new();
        for round in 0..20 {
            let now = round * MINUTE;
            let jobs = world.take_isolating(now, attempts);
            if jobs.iter().any(|job| job.isolated) {
                assert_eq!(jobs.len(), 1);
                world.step_after(now, finish(&jobs, Action::Start));
            }
            if texts(&jobs).contains("poison") {
                world.crash();
            } else {
                world.step_after(now, finish(&jobs, Action::Acknowledge));
                acknowledged.extend(jobs);
            }
        }
        assert_eq!(
            (acknowledged.len(), world.count(Dir::Dead)),
            (2, 1),
            "{attempts} attempts"
        );
    }
}

#[test]
fn a_suspect_and_a_last_retry_share_a_worker_only_after_six_deferrals() {
    for queues in [["suspect", "retry"], ["retry", "suspect"]] {
        let mut world = world();
        let to = |queue: &str, step| QueueStep {
            queue: queue.into(),
            ..step
        };
        let take = |queue| {
            to(
                queue,
                claim_with(|it| (it.isolate, it.attempts) = (true, 2)),
            )
        };
        for queue in queues {
            world.step_after(0, to(queue, push([job("a")])));
        }
        let failing = world.step_after(0, take("retry")).jobs;
        world.step_after(0, to("retry", finish(&failing, Action::Fail)));
        world.step_after(0, take("suspect"));
        world.crash();
        assert_eq!(world.step_after(MINUTE, take(queues[0])).jobs.len(), 1);
        let attempts = (1..=7).map(|round| {
            let jobs = world.step_after(round * 3 * MINUTE, take(queues[1])).jobs;
            jobs.first().map_or(0, |job| job.attempt)
        });
        assert_eq!(
            Vec::from_iter(attempts),
            [0, 0, 0, 0, 0, 0, 2],
            "{queues:?}"
        );
    }
}

#[test]
fn a_suspect_uses_no_attempt_until_it_starts() {
    let mut world = world();
    world.step_after(0, push([job("a")]));
    world.take_isolating(0, 2);
    for _ in 0..3 {
        world.crash();
        let job = &world.take_isolating(0, 2)[0];
        assert_eq!((job.attempt, job.isolated), (2, true));
    }
}

#[test]
fn a_suspect_that_does_not_start_is_deferred_for_ever_longer_without_using_an_attempt() {
    let mut world = world();
    world.step_after(0, push([job("a")]));
    world.take_isolating(0, 2);
    world.crash();
    let mut now = 0;
    for timeout in [5000, 10_000, 20_000] {
        let jobs = world.take_isolating(now, 2);
        assert_eq!((jobs[0].attempt, jobs[0].isolated), (2, true));
        assert!(!world.expires(now + timeout - 1, &jobs));
        assert!(world.expires(now + timeout, &jobs));
        now += 2 * timeout;
        assert_eq!(world.take_isolating(now - 1, 2), []);
    }
}

#[test]
fn a_postponed_job_uses_no_attempt() {
    let mut world = world();
    world.step_after(0, push([job("a")]));
    let jobs = world.take_after(0);
    world.step_after(
        0,
        finish_with(&jobs, Action::Return, |it| it.retry_ms = Some(50)),
    );
    assert_eq!(world.take_after(49), []);
    let jobs = world.take_after(50);
    assert_eq!((texts(&jobs), jobs[0].attempt), ("a".into(), 1));
}

#[test]
fn the_attempts_of_a_job_override_those_of_its_worker_unless_the_failure_is_fatal() {
    for (own, workers, is_dead) in [(1, 9, true), (2, 1, true), (2, 0, false)] {
        let mut world = world();
        world.set_policy(Policy {
            attempts: Some(1),
            ..Policy::default()
        });
        world.step_after(
            0,
            push([QueuePush {
                attempts: own,
                ..job("a")
            }]),
        );
        let jobs = world.take_after(0);
        let failed = world.step_after(
            0,
            finish_with(&jobs, Action::Fail, |it| it.attempts = workers),
        );
        assert_eq!(failed.result.finished[0].is_dead, is_dead);
    }
}

#[test]
fn a_job_keeps_its_last_five_failures() {
    let mut world = world();
    world.step_after(0, push([job("a")]));
    for trace in ["a", "b", "c", "c", "", "d", "d"] {
        let jobs = world.take_after(0);
        let step = finish_with(&jobs, Action::Fail, |it| {
            (it.stack_trace, it.retry_ms) = (trace.into(), Some(0));
        });
        world.step_after(0, step);
    }
    let entry = &world.range(keys().all(Dir::Later)).unwrap().kvs[0];
    let failures = JobMetadata::decode(&entry.value).options.failures();
    let failures: Vec<_> = failures
        .iter()
        .map(|it| (it.attempt, &it.stack_trace[..]))
        .collect();
    assert_eq!(failures, [(3, "c"), (4, "c"), (5, ""), (6, "d"), (7, "d")]);
}

#[test]
fn claims_keep_to_the_rate_limit() {
    let mut world = world();
    world.set_policy(Policy {
        rate_limit: Some(4),
        ..Policy::default()
    });
    world.step_after(0, push(vec![job("j"); 20]));
    let claimed = [0, 249, 250, 800, MINUTE].map(|after| world.take_after(after).len());
    assert_eq!(claimed, [4, 0, 1, 2, 4]);
    let outlook = world
        .state
        .queue_outlook(&keys(), NOW + MINUTE, 9, &world.rows);
    assert_eq!(
        (outlook.slots, outlook.next_slot),
        (0, Some(NOW + MINUTE + 250))
    );
}

#[test]
fn isolation_grows_with_each_crash_and_is_exclusive_on_the_last_attempt() {
    let growing = [
        (2000, false),
        (6000, false),
        (18_000, false),
        (54_000, true),
    ];
    for (attempts, expected) in [(6, &growing[..]), (2, &[(15_000, true)])] {
        let (mut world, mut isolations, mut claim) = (world(), Vec::new(), claim(1));
        (claim.claims[0].isolate, claim.claims[0].attempts) = (true, attempts);
        world.step_after(0, push([job("a")]));
        for after in (0..12).map(|hour| hour * 60 * MINUTE) {
            let jobs = world.step_after(after, claim.clone()).jobs;
            let suspects = jobs.iter().filter(|job| job.isolated);
            isolations.extend(suspects.map(|job| (job.isolation_ms, job.exclusive)));
            world.step_after(after, finish(&jobs, Action::Start));
            world.crash();
        }
        assert_eq!(isolations, expected);
    }
}

#[test]
fn a_step_of_an_earlier_level_ignores_all_options() {
    let mut world = world();
    world.set_policy(Policy {
        rate_limit: Some(1),
        completed_retention_ms: Some(MINUTE),
        ..Policy::default()
    });
    world.step_after(0, push([limited(1), limited(1)]));
    let jobs = world.step(at_level(12, claim(2))).jobs;
    assert_eq!((jobs.len(), world.count(Dir::Run)), (2, 0));
    world.step(at_level(12, finish(&jobs, Action::Acknowledge)));
    assert_eq!(world.count(Dir::Done), 0);
}

#[test]
fn an_invalid_new_field_does_not_invalidate_the_fields_of_earlier_levels() {
    for stored in [
        r#"{"attempts":3,"rate_limit":0}"#,
        r#"{"attempts":3,"rate_limit":"x"}"#,
    ] {
        assert_eq!(
            Policy::decode(stored.as_bytes()),
            Policy {
                attempts: Some(3),
                ..Policy::default()
            }
        );
    }
    assert_eq!(
        JobMetadata::decode(br#"{"failures":2,"options":{"attempts":"x"}}"#).failures,
        2
    );
}

#[test]
fn a_job_has_25_attempts_over_days_from_level_22() {
    const DAY_MS: u64 = 86_400_000;
    for (level, is_dead, longest_ms) in [(21, false, 600_000), (22, true, DAY_MS)] {
        let mut world = world();
        world.set_policy(Policy {
            jitter_percent: Some(0),
            ..Policy::default()
        });
        world.step(push([job("j")]));
        let failures: Vec<_> = (0..25)
            .map(|day| {
                let jobs = world
                    .step_after(day * DAY_MS, at_level(level, claim(1)))
                    .jobs;
                let failure = at_level(level, finish(&jobs, Action::Fail));
                world.step_after(day * DAY_MS, failure).result.finished[0]
            })
            .collect();
        assert_eq!(
            (failures[23].retry_ms, failures[24].is_dead),
            (longest_ms, is_dead)
        );
    }
}

#[test]
fn a_claimed_job_has_the_limit_on_attempts_that_applies_to_it() {
    for (own, workers, stored, expected) in [
        (0, 0, None, 25),
        (0, 0, Some(u32::MAX), 0),
        (0, 0, Some(4), 4),
        (0, 3, Some(4), 3),
        (2, 3, Some(4), 2),
    ] {
        let mut world = world();
        world.set_policy(Policy {
            attempts: stored,
            ..Policy::default()
        });
        world.step(push([QueuePush {
            attempts: own,
            ..job("j")
        }]));
        let mut step = claim(1);
        step.claims[0].attempts = workers;
        assert_eq!(world.step(step).jobs[0].max_attempts, expected);
    }
}
