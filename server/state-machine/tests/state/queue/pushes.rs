//! Pushes: atomicity, capacity, deduplication keys and groups.

use baton_recipes_core::job_queue::step::pushed;
use baton_state_machine::ApplyError;

use super::*;

fn plain(count: usize) -> impl ExactSizeIterator<Item = (u16, Tags)> {
    std::iter::repeat_n((1000, Tags::default()), count)
}

fn keyed(payload: &str, key: &str) -> QueuePush {
    QueuePush {
        key: key.into(),
        ..job(payload)
    }
}

#[test]
fn a_large_push_is_delivered_in_order_under_the_reported_ids() {
    let mut world = world();
    let result = world
        .step(push((0..300).map(|n| job(&n.to_string()))))
        .result;
    let jobs: Vec<_> = (0..5).flat_map(|_| world.take(100)).collect();
    let expected: Vec<_> = (0..300).map(|n| n.to_string()).collect();
    assert_eq!(texts(&jobs), expected.join(" "));
    let ids = pushed(plain(300), &result).into_iter().map(|job| job.id);
    assert!(ids.eq(jobs.iter().map(|job| job.id.clone())));
    assert_eq!(jobs[0].enqueued_ms, NOW);
}

#[test]
fn a_push_above_the_lower_capacity_pushes_nothing() {
    for (stored, per_call) in [(Some(3), 0), (None, 3), (Some(3), 9), (Some(9), 3)] {
        let mut world = world();
        world.set_policy(Policy {
            capacity: stored,
            ..Policy::default()
        });
        let mut is_full = |count| {
            let step = QueueStep {
                capacity: per_call,
                ..push(vec![job("j"); count])
            };
            world.step(step).result.is_full
        };
        assert_eq!([2, 2, 1, 1].map(&mut is_full), [false, true, false, true]);
        assert_eq!(world.state.queue_len(&keys()), 3);
    }
}

fn with_remaining(remaining: u64) -> QueueStep {
    QueueStep {
        remaining,
        capacity: 3,
        ..push([job("j")])
    }
}

#[test]
fn the_first_step_of_a_list_needs_room_for_all_of_it() {
    let mut world = world();
    let is_full = [3, 2].map(|it| world.step(with_remaining(it)).result.is_full);
    assert_eq!(is_full, [true, false]);
}

#[test]
fn the_first_step_of_a_list_needs_a_job_quota_for_all_of_it() {
    let mut world = world();
    world.limit_jobs(&keys(), 2);
    let refusal = world.rejected(with_remaining(2));
    assert!(matches!(refusal, ApplyError::QuotaExceeded(_)));
    assert!(!world.step(with_remaining(1)).result.is_full);
}

#[test]
fn the_first_step_of_a_list_needs_a_byte_quota_for_all_of_it() {
    let mut world = world();
    world.limit_queue(&keys(), None, Some(2500));
    let list = |remaining| QueueStep {
        remaining,
        ..push([job(&"x".repeat(1000))])
    };
    assert!(matches!(
        world.rejected(list(2)),
        ApplyError::QuotaExceeded(_)
    ));
    assert!(!world.step(list(1)).result.is_full);
}

/// Returns a world with one job, and the first step of a list that repeats only that job.
fn list_of_duplicates(remaining: u64) -> (World, QueueStep) {
    let mut world = world();
    world.step(push([keyed("j", "k")]));
    let list = QueueStep {
        remaining,
        ..push([keyed("j", "k")])
    };
    (world, list)
}

#[test]
fn a_list_that_begins_with_duplicates_needs_room_for_the_rest() {
    let is_full = [3, 2].map(|remaining| {
        let (mut world, mut list) = list_of_duplicates(remaining);
        list.capacity = 3;
        world.step(list).result.is_full
    });
    assert_eq!(is_full, [true, false]);
}

#[test]
fn a_list_that_begins_with_duplicates_needs_a_quota_for_the_rest() {
    let (mut world, list) = list_of_duplicates(10);
    world.limit_jobs(&keys(), 10);
    assert!(matches!(world.rejected(list), ApplyError::QuotaExceeded(_)));
}

#[test]
fn the_duplicates_of_a_step_do_not_discount_the_later_jobs() {
    let mut world = world();
    let list = |remaining| QueueStep {
        push: vec![keyed("j", "k"); 10],
        ..with_remaining(remaining)
    };
    let is_full = [3, 2].map(|it| world.step(list(it)).result.is_full);
    assert_eq!(is_full, [true, false]);
}

#[test]
fn a_step_in_the_middle_of_an_admitted_list_may_exceed_a_quota() {
    let mut world = world();
    world.limit_jobs(&keys(), 1);
    world.step(QueueStep {
        is_admitted: true,
        ..with_remaining(1)
    });
    assert_eq!(world.state.queue_len(&keys()), 1);
}

#[test]
fn an_admitted_push_skips_the_capacity_and_stops_at_ten_times_a_quota() {
    let mut world = world();
    world.limit_jobs(&keys(), 1);
    let admitted = QueueStep {
        capacity: 1,
        is_admitted: true,
        ..push(vec![job("j"); 10])
    };
    assert!(!world.step(admitted.clone()).result.is_full);
    assert!(matches!(
        world.rejected(QueueStep {
            seed: 99,
            ..admitted
        }),
        ApplyError::QuotaExceeded(_)
    ));
}

#[test]
fn duplicates_name_the_existing_job_and_need_no_room() {
    let mut world = world();
    let first = world.step(push([keyed("a", "x")])).result;
    let step = QueueStep {
        capacity: 2,
        ..push([keyed("b", "x"), keyed("c", "y"), keyed("d", "y")])
    };
    let kinds: Vec<_> = step.push.iter().map(|it| (1000, tags(it))).collect();
    let jobs = pushed(kinds.iter().copied(), &world.step(step).result);
    let existed: Vec<_> = jobs.iter().map(|job| job.existed).collect();
    assert_eq!(existed, [true, false, true]);
    assert_eq!(jobs[0].id, pushed(kinds[..1].iter().copied(), &first)[0].id);
    assert_eq!(jobs[2].id, jobs[1].id);
    assert_eq!(texts(&world.take(9)), "a c");
}

#[test]
fn a_group_keeps_push_order_whatever_its_priorities_and_duplicates() {
    let mut world = world();
    world.step(push([keyed("other", "taken")]));
    world.take(1);
    let jobs = [
        ("dup", 1, "taken"),
        ("a", 9, "k"),
        ("b", 3, ""),
        ("c", 5, ""),
        ("d", 0, ""),
    ];
    world.step(push(jobs.map(|(payload, priority, key)| QueuePush {
        priority,
        group: "g".into(),
        ..keyed(payload, key)
    })));
    for expected in ["a", "b", "c", "d", ""] {
        let jobs = world.take(9);
        assert_eq!(texts(&jobs), expected);
        world.step(finish(&jobs, Action::Acknowledge));
    }
}

#[test]
fn an_invalid_step_changes_nothing() {
    let mut world = world();
    let delayed_in_group = QueuePush {
        group: "g".into(),
        due: NOW,
        ..job("j")
    };
    let unranked = QueuePush {
        priority: 65_536,
        ..job("j")
    };
    for step in [
        push([job("valid"), delayed_in_group]),
        push([unranked]),
        QueueStep {
            queue: "a/b".into(),
            ..claim(1)
        },
        QueueStep {
            claims: vec![worker(0, 1)],
            ..step()
        },
        QueueStep {
            finish: vec![QueueFinish::default()],
            ..push([job("j")])
        },
    ] {
        assert_eq!(world.rejected(step), ApplyError::Malformed);
    }
}
