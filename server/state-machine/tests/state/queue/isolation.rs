//! The isolation budget, with workers that follow the SDKs' protocol in simulated time.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::world::{Request, command};

const TICK_MS: u64 = 1000;
const SLOTS: usize = 4;
/// Number of healthy jobs that become suspects together with the poison job.
const INNOCENT: usize = 8;

#[derive(Default)]
struct Worker {
    /// A suspect that has not started.
    pending: Vec<pb::Job>,
    /// Each job with the times of its start and end.
    running: Vec<(pb::Job, u64, u64)>,
}

impl Worker {
    fn is_isolating(&self, now: u64) -> bool {
        let mut running = self.running.iter();
        !self.pending.is_empty()
            || running.any(|(job, start, _)| now < start + u64::from(job.isolation_ms))
    }

    fn may_start(&self, suspect: &pb::Job, now: u64) -> bool {
        self.running.iter().all(|(job, start, _)| {
            !suspect.exclusive && !job.exclusive && now >= start + u64::from(suspect.isolation_ms)
        })
    }
}

struct Simulation {
    world: World,
    rng: StdRng,
    now: u64,
    job_ms: u64,
    /// Number of innocent suspects that have completed.
    cleared: usize,
}

impl Simulation {
    /// Skips the fixture's checks, which visit the whole state.
    fn apply(&mut self, request: impl Into<Request>) -> Response {
        let World { state, rows, .. } = &mut self.world;
        let applied = state.apply(0, &command(request), Some(&*rows));
        rows.write(&applied.rows);
        applied.outcome.unwrap()
    }

    fn step(&mut self, mut step: QueueStep) -> QueueStepOutcome {
        (step.now, step.seed) = (NOW + self.now, self.rng.random());
        match self.apply(step) {
            Response::QueueStep(outcome) => *outcome,
            other => panic!("{other:?}"),
        }
    }

    fn start(&mut self, worker: &mut Worker, jobs: Vec<pb::Job>) {
        for job in jobs {
            let length = self.rng.random_range(self.job_ms / 2..=self.job_ms);
            worker.running.push((job, self.now, self.now + length));
        }
    }

    fn tick(&mut self, lease: i64, worker: &mut Worker) {
        if worker.running.iter().any(|(job, ..)| job.key == "poison") {
            self.apply(revoke(lease));
            self.apply(grant(lease, 60));
            *worker = Worker::default();
        }
        let done = worker.running.extract_if(.., |(.., end)| *end <= self.now);
        let done: Vec<_> = done.map(|(job, ..)| job).collect();
        self.cleared += texts(&done).matches("innocent").count();
        if !done.is_empty() {
            self.step(finish(&done, Action::Acknowledge));
        }
        if !worker.pending.is_empty()
            && !self
                .step(finish(&worker.pending, Action::Expire))
                .result
                .finished[0]
                .is_lost
        {
            worker.pending.clear();
        }
        while !worker.is_isolating(self.now) && worker.running.len() < SLOTS {
            let mut step = claim((SLOTS - worker.running.len()) as u32);
            (step.claims[0].lease, step.claims[0].isolate) = (lease, true);
            // The budget applies only while other jobs are available.
            if self.world.count(Dir::Job) < self.world.count(Dir::Claim) + 4 * INNOCENT {
                step.push = vec![job("backlog"); SLOTS];
            }
            let jobs = self.step(step).jobs;
            match jobs.first().expect("the queue has a backlog").isolated {
                true => worker.pending = jobs,
                false => self.start(worker, jobs),
            }
        }
        if worker
            .pending
            .iter()
            .any(|it| worker.may_start(it, self.now))
        {
            let suspect = std::mem::take(&mut worker.pending);
            self.step(finish(&suspect, Action::Start));
            self.start(worker, suspect);
        }
    }
}

/// Returns a queue whose jobs have all just become suspects.
fn after_crashes(attempts: u32) -> World {
    let mut world = world();
    world.set_policy(Policy {
        attempts: Some(attempts),
        ..Policy::default()
    });
    let mut jobs = vec![job("innocent"); INNOCENT];
    jobs.insert(
        INNOCENT / 2,
        QueuePush {
            key: "poison".into(),
            ..job("")
        },
    );
    world.step(push(jobs));
    for _ in 1..attempts.min(3) {
        world.take(60);
        world.crash();
    }
    world
}

#[test]
fn suspects_get_a_third_of_the_workers_time_and_only_the_poison_job_dies() {
    for seed in seeds(14) {
        let mut rng = StdRng::seed_from_u64(seed);
        let (count, attempts) = (1 + seed % 7, rng.random_range(2..6));
        let job_ms = TICK_MS << rng.random_range(0..6);
        let case = format!("seed {seed}: {count} workers, {attempts} attempts, {job_ms} ms");
        let mut it = Simulation {
            world: after_crashes(attempts),
            rng,
            now: 0,
            job_ms,
            cleared: 0,
        };
        let mut workers = Vec::new();
        for lease in (100..).take(count as usize) {
            it.apply(grant(lease, 60));
            workers.push((lease, Worker::default()));
        }
        let mut isolated_ms = 0;
        while it.cleared < INNOCENT || it.world.count(Dir::Dedup) > 0 {
            assert!(it.now < 7_200_000, "a suspect starves, {case}");
            for (lease, worker) in &mut workers {
                it.tick(*lease, worker);
            }
            let isolating = workers
                .iter()
                .filter(|(_, worker)| worker.is_isolating(it.now));
            let isolating = isolating.count() as u64;
            assert!(isolating <= (count / 3).max(1), "{case}");
            isolated_ms += isolating * TICK_MS;
            it.now += TICK_MS;
            // The pause for the latest isolation, which drains and then runs, is still to come.
            assert!(isolated_ms <= count * it.now / 3 + 2 * job_ms, "{case}");
        }
        assert_eq!(it.world.count(Dir::Dead), 1, "{case}");
    }
}

#[test]
fn suspects_get_every_worker_while_the_queue_has_no_other_job() {
    let mut world = after_crashes(2);
    for lease in 1..=3 {
        world.apply(grant(lease, 60));
        let mut step = claim(9);
        (step.claims[0].lease, step.claims[0].isolate) = (lease, true);
        assert!(world.step(step).jobs[0].isolated);
    }
}

#[test]
fn a_queue_yields_to_other_queues_while_it_has_only_suspects_and_no_seat() {
    let yields = |world: &World| {
        world
            .state
            .has_only_excess_suspects(&keys(), NOW, &world.rows)
    };
    let (mut world, mut step) = (after_crashes(2), claim(9));
    assert!(!yields(&world));
    step.claims[0].isolate = true;
    world.step(step);
    assert!(yields(&world));
    world.step(push([job("other")]));
    assert!(!yields(&world));
}

#[test]
fn each_suspect_that_succeeds_lets_two_more_run_together() {
    let mut world = world();
    world.step(push((0..9).map(|_| job("healthy"))));
    for _ in 0..2 {
        world.take(60);
        world.crash();
    }
    // This claim only delays the abandoned jobs.
    world.take(60);
    let mut step = claim(60);
    step.claims[0].isolate = true;
    let mut sizes = Vec::new();
    for _ in 0..3 {
        let jobs = world.step_after(60_000, step.clone()).jobs;
        sizes.push((jobs.len(), jobs[0].isolated));
        world.step_after(60_000, finish(&jobs, Action::Start));
        world.step_after(60_000, finish(&jobs, Action::Acknowledge));
    }
    assert_eq!(sizes, [(1, true), (2, false), (4, false)]);
}
