//! Backpressure: who is held back, until when, and the turns of a held tenant.

use super::tenants::of;
use super::*;

pub(super) const TURN_MS: u64 = 5000;

pub(super) fn name(queue: usize) -> String {
    format!("q{queue}")
}

pub(super) fn keys_of(queue: usize) -> Keys {
    Keys::new(&name(queue)).unwrap()
}

pub(super) fn in_queue(queue: usize, step: QueueStep) -> QueueStep {
    let queue = name(queue);
    QueueStep { queue, ..step }
}

/// Returns a worker's acknowledgement.
pub(super) fn acknowledge(job: &pb::Job, follow_ups: Vec<QueueStep>) -> QueueStep {
    let mut step = finish(std::slice::from_ref(job), Action::Acknowledge);
    (step.finish[0].follow_ups, step.finish[0].exceeds_capacity) = (follow_ups, true);
    step
}

impl World {
    pub(super) fn set_capacity(&mut self, queue: usize, capacity: u64) {
        let policy = format!(r#"{{"capacity":{capacity}}}"#);
        self.apply(put(&keys_of(queue).path(Dir::Config, "policy"), &policy));
    }

    fn take_from(&mut self, queue: usize, after: u64, limit: u32) -> Vec<pb::Job> {
        self.step_after(after, in_queue(queue, claim(limit))).jobs
    }

    fn end_in(&mut self, queue: usize, after: u64, jobs: &[pb::Job]) {
        self.step_after(after, in_queue(queue, finish(jobs, Action::Acknowledge)));
    }

    /// Returns the acknowledgement of `job` in `source`, with four follow-ups in `target`.
    fn feed(&self, job: &pb::Job, [source, target]: [usize; 2], follow_up: QueuePush) -> QueueStep {
        let follow_ups = in_queue(target, push(vec![follow_up; 4]));
        let seed = self.state.revision().cast_unsigned() + 1000;
        in_queue(
            source,
            acknowledge(job, vec![QueueStep { seed, ..follow_ups }]),
        )
    }

    /// Pushes an urgent job of `tenant` to a queue, and claims it.
    fn start(&mut self, queue: usize, tenant: &str) -> pb::Job {
        let urgent = QueuePush {
            priority: 0,
            ..of(tenant)
        };
        self.step(in_queue(queue, push([urgent])));
        self.take_from(queue, 0, 1).remove(0)
    }

    fn overfill(&mut self, source: usize, target: usize) {
        let running = self.start(source, "");
        self.step(self.feed(&running, [source, target], job("follow-up")));
    }

    fn held_back_by(&self, queue: usize) -> Option<String> {
        self.state.held_back_by(&keys_of(queue), &self.rows)
    }

    fn holds(&self, queue: usize) -> usize {
        self.state
            .count_keys(&KeyRange::in_queue(&keys_of(queue), Dir::Held))
    }

    fn upkeep(&self, queue: usize, rules: u32) -> Option<u64> {
        self.state
            .next_queue_upkeep(&keys_of(queue), rules, NOW, &self.rows)
    }
}

/// Returns a world in which the tenant "a" of queue 0 has sent `follow_up` to queue 1 beyond its
/// capacity, and has three more jobs.
fn fed(follow_up: QueuePush) -> World {
    let mut world = world();
    world.set_capacity(1, 1);
    let running = world.start(0, "a");
    world.step(world.feed(&running, [0, 1], follow_up));
    world.step(in_queue(0, push(vec![of("a"); 3])));
    world
}

fn overfilled() -> World {
    fed(job("follow-up"))
}

#[test]
fn only_the_tenant_that_has_filled_the_target_is_held_back() {
    for follow_up in [job("inherits the tenant"), of("another")] {
        let mut world = fed(follow_up);
        world.step(in_queue(0, push([of("b"), job("none")])));
        let tenants = world.take_from(0, 0, 9).into_iter().map(|it| it.tenant);
        assert_eq!(Vec::from_iter(tenants), ["", "b"]);
        assert_eq!(world.held_back_by(0), Some(name(1)));
    }
}

#[test]
fn delayed_follow_ups_hold_back_nobody() {
    let mut world = fed(QueuePush {
        due: NOW + 1,
        ..job("reminder")
    });
    assert_eq!(world.take_from(0, 0, 9).len(), 3);
}

#[test]
fn a_group_holds_back_its_tenant_unless_it_waits_for_a_retry() {
    let mut world = fed(QueuePush {
        group: "g".into(),
        ..job("in order")
    });
    let head = world.take_from(1, 0, 9);
    assert_eq!(world.held_back_by(0), Some(name(1)));
    world.step(in_queue(1, finish(&head, Action::Fail)));
    assert_eq!(world.held_back_by(0), None);
}

#[test]
fn follow_ups_leave_the_room_of_direct_pushes() {
    let mut world = overfilled();
    let is_full = [(); 2].map(|()| {
        world
            .step(in_queue(1, push([job("direct")])))
            .result
            .is_full
    });
    assert_eq!(is_full, [false, true]);
}

#[test]
fn a_quota_holds_back_the_source() {
    let mut world = world();
    world.limit_jobs(&keys_of(1), 3);
    world.overfill(0, 1);
    assert_eq!(world.held_back_by(0), Some(name(1)));
}

#[test]
fn follow_ups_leave_the_quota_of_direct_pushes() {
    let mut world = world();
    world.level = RULES_LEVEL;
    world.limit_jobs(&keys_of(1), 1);
    world.overfill(0, 1);
    let direct = in_queue(1, push([job("direct")]));
    world.step(direct.clone());
    assert!(world.apply(direct).outcome.is_err());
}

#[test]
fn delayed_follow_ups_hold_back_their_tenant_once_they_wait() {
    let delayed = QueuePush {
        due: NOW + 1,
        ..job("soon")
    };
    let mut world = fed(delayed.clone());
    world.step_after(1, in_queue(1, step()));
    let running = world.take_from(0, 1, 1);
    world.step(world.feed(&running[0], [0, 1], delayed));
    assert_eq!(world.take_from(0, 1, 9), []);
}

#[test]
fn a_queue_that_overruns_its_quota_gets_only_turns_even_if_it_feeds_itself() {
    let mut world = world();
    world.limit_queue(&keys_of(0), None, Some(1000));
    let running = world.start(0, "");
    let follow_ups = in_queue(0, push(vec![job(&"x".repeat(42_000)); 110]));
    world.step(in_queue(0, acknowledge(&running, vec![follow_ups])));
    let claims = [0, TURN_MS].map(|it| world.take_from(0, it, 9).len());
    assert_eq!(claims, [0, 1]);
}

#[test]
fn the_step_that_makes_room_wakes_the_source() {
    let mut world = overfilled();
    let jobs = world.take_from(1, 0, 3);
    assert_eq!(world.holds(0), 1);
    world.end_in(1, 0, &jobs);
    assert_eq!((world.holds(0), world.take_from(0, 0, 9).len()), (0, 3));
}

#[test]
fn the_claim_of_the_last_follow_up_of_a_tenant_wakes_the_source() {
    let mut world = overfilled();
    world.take_from(1, 0, 4);
    assert_eq!((world.holds(0), world.take_from(0, 0, 9).len()), (0, 3));
}

#[test]
fn the_leader_wakes_the_source_after_any_other_change_that_makes_room() {
    let changes: [fn(&mut World); 2] = [
        |world| world.set_capacity(1, 4),
        |world| {
            let entries = [
                "baton.recipes/queue/q1/item/",
                "baton.recipes/queue/q1/item0",
            ];
            world.apply(crate::world::delete_range(entries[0], entries[1]));
        },
    ];
    for change in changes {
        let mut world = overfilled();
        assert_eq!(world.upkeep(0, RULES_LEVEL), None);
        change(&mut world);
        assert_eq!(
            (world.held_back_by(0), world.upkeep(0, RULES_LEVEL)),
            (None, Some(0))
        );
        world.step(in_queue(0, step()));
        assert_eq!(world.holds(0), 0);
    }
}

#[test]
fn an_idle_worker_of_a_held_queue_sees_no_job_but_looks_again() {
    let world = overfilled();
    let outlook = world.state.queue_outlook(&keys_of(0), NOW, 9, &world.rows);
    assert_eq!(outlook.available, 0);
    assert!(outlook.next_slot.is_some_and(|it| it < NOW + TURN_MS));
}

#[test]
fn a_target_without_workers_stops_growing() {
    assert_eq!(overfilled().take_from(0, 100 * TURN_MS, 9), []);
}

#[test]
fn a_held_tenant_gets_one_claim_per_period_while_the_target_is_stuck() {
    let mut world = overfilled();
    world.take_from(1, 0, 1);
    let times = [TURN_MS - 1, TURN_MS, 2 * TURN_MS - 1, 2 * TURN_MS];
    assert_eq!(
        times.map(|it| world.take_from(0, it, 9).len()),
        [0, 1, 0, 1]
    );
}

#[test]
fn progress_in_the_target_postpones_the_turn() {
    let mut world = overfilled();
    let jobs = world.take_from(1, 0, 2);
    world.end_in(1, TURN_MS - 1, &jobs[..1]);
    assert_eq!(world.take_from(0, TURN_MS, 9), []);
}

/// Like [`overfilled`], and queue 1 is running two urgent jobs of the tenant "b".
fn busy_with_another_tenant() -> (World, [pb::Job; 2]) {
    let mut world = overfilled();
    let running = [(); 2].map(|()| {
        let urgent = QueuePush {
            priority: 0,
            ..of("b")
        };
        world.step(QueueStep {
            is_admitted: true,
            ..in_queue(1, push([urgent]))
        });
        world.take_from(1, 0, 1).remove(0)
    });
    (world, running)
}

#[test]
fn a_tenant_gets_no_turn_while_the_target_serves_other_tenants() {
    for (finished, claims) in [(0, 1), (1, 0)] {
        let (mut world, running) = busy_with_another_tenant();
        world.end_in(1, TURN_MS - 1, &running[..finished]);
        assert_eq!(world.take_from(0, TURN_MS, 9).len(), claims);
    }
}

#[test]
fn a_tenant_gets_a_turn_once_its_own_claims_are_stuck_although_others_finish() {
    for (claimed_after, claims) in [(0, 1), (TURN_MS - 1, 0)] {
        let (mut world, running) = busy_with_another_tenant();
        world.take_from(1, claimed_after, 1);
        world.end_in(1, TURN_MS - 1, &running[..1]);
        assert_eq!(world.take_from(0, TURN_MS, 9).len(), claims);
    }
}

#[test]
fn a_job_passes_its_turn_on_unless_it_feeds_the_target() {
    let mut world = overfilled();
    world.take_from(1, 0, 1);
    let first = world.take_from(0, TURN_MS, 9);
    world.end_in(0, TURN_MS, &first);
    let second = world.take_from(0, TURN_MS, 9);
    assert_eq!(second.len(), 1);
    world.step_after(TURN_MS, world.feed(&second[0], [0, 1], job("more")));
    assert_eq!(world.take_from(0, TURN_MS, 9), []);
}

#[test]
fn the_end_of_a_chain_decides_on_the_turns_of_all_its_sources() {
    for (has_progress, claims) in [(false, 1), (true, 0)] {
        let mut world = overfilled();
        world.set_capacity(2, 1);
        let running = world.take_from(1, 0, 1);
        world.step(world.feed(&running[0], [1, 2], job("last")));
        let last = world.take_from(2, 0, 2);
        world.end_in(2, TURN_MS - 1, &last[..usize::from(has_progress)]);
        assert_eq!(world.take_from(0, TURN_MS, 9).len(), claims);
    }
}

#[test]
fn a_cycle_waits_only_for_a_queue_outside_it() {
    let mut world = world();
    (0..3).for_each(|queue| world.set_capacity(queue, 1));
    world.overfill(0, 1);
    world.overfill(1, 0);
    assert_eq!([0, 1].map(|it| world.held_back_by(it)), [None, None]);
    world.overfill(1, 2);
    assert_eq!(
        [0, 1].map(|it| world.held_back_by(it)),
        [None, Some(name(2))]
    );
}

#[test]
fn a_hold_of_level_21_lasts_until_its_excess_has_drained() {
    let mut world = world();
    world.set_capacity(1, 1);
    let running = world.start(0, "");
    world.step(at_level(21, world.feed(&running, [0, 1], job("follow-up"))));
    world.step(in_queue(0, push([job("next")])));
    assert_eq!(world.upkeep(0, RULES_LEVEL), None);
    assert_eq!(world.take_from(0, 0, 1), []);
    let excess = world.take_from(1, 0, 3);
    world.end_in(1, 0, &excess);
    assert_eq!(world.upkeep(0, RULES_LEVEL), Some(0));
    assert_eq!(texts(&world.take_from(0, 0, 1)), "next");
}
