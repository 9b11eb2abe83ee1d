//! Backpressure, on generated pipelines: queues, capacities, fan-out, cycles, batches and workers.

use std::collections::{BTreeMap, BTreeSet};

use baton_state_machine::ApplyError;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

use super::*;

const FAN_OUT_MAX: usize = 5;
const DEPTH_MAX: usize = 3;

fn name(queue: usize) -> String {
    format!("q{queue}")
}

fn keys_of(queue: usize) -> Keys {
    Keys::new(&name(queue)).unwrap()
}

fn in_queue(queue: usize, step: QueueStep) -> QueueStep {
    let queue = name(queue);
    QueueStep { queue, ..step }
}

impl World {
    fn set_capacity(&mut self, queue: usize, capacity: u64) {
        let policy = format!(r#"{{"capacity":{capacity}}}"#);
        self.apply(put(&keys_of(queue).path(Dir::Config, "policy"), &policy));
    }

    /// Acknowledges a job of `source`, or a new one if it has none, with two follow-ups in `target`.
    fn overfill(&mut self, source: usize, target: usize) {
        let mut jobs = self.step(in_queue(source, claim(1))).jobs;
        if jobs.is_empty() {
            self.step(in_queue(source, push([job("first")])));
            jobs = self.step(in_queue(source, claim(1))).jobs;
        }
        let follow_ups = in_queue(target, push([job("a"), job("b")]));
        let seed = self.state.revision().cast_unsigned() + 1000;
        let ack = acknowledge(&jobs[0], vec![QueueStep { seed, ..follow_ups }]);
        self.step(in_queue(source, ack));
    }

    fn held_back_by(&self, queue: usize) -> Option<String> {
        self.state.held_back_by(&keys_of(queue), &self.rows)
    }
}

/// Returns a worker's acknowledgement.
fn acknowledge(job: &pb::Job, follow_ups: Vec<QueueStep>) -> QueueStep {
    let mut step = finish(std::slice::from_ref(job), Action::Acknowledge);
    (step.finish[0].follow_ups, step.finish[0].exceeds_capacity) = (follow_ups, true);
    step
}

struct Worker {
    queues: Vec<usize>,
    slots: usize,
    /// The acknowledgements of the jobs that it has claimed, with their payloads.
    running: Vec<(usize, QueueStep)>,
}

struct Pipeline {
    world: World,
    rng: StdRng,
    level: u32,
    has_cycles: bool,
    capacities: Vec<Option<u64>>,
    /// Each job's depth. The index is the job's payload.
    depths: Vec<usize>,
    runs: Vec<u32>,
    is_done: Vec<bool>,
    /// The parts for which each job waits.
    parts: BTreeMap<usize, Vec<usize>>,
    /// Each source with a target that it has overfilled, until the target has room again.
    overfilled: BTreeSet<(String, String)>,
}

impl Pipeline {
    fn new_job(&mut self, depth: usize) -> (usize, QueuePush) {
        self.depths.push(depth);
        self.runs.push(0);
        self.is_done.push(false);
        let number = self.depths.len() - 1;
        (number, job(&number.to_string()))
    }

    /// Draws the follow-ups of a job in `queue`: plain jobs, or a batch that may be empty.
    fn follow_ups(&mut self, queue: usize, depth: usize) -> Vec<QueueStep> {
        let targets = if self.has_cycles { 0 } else { queue + 1 }..self.capacities.len();
        if depth == DEPTH_MAX || targets.is_empty() {
            return Vec::new();
        }
        let count = self.rng.random_range(0..FAN_OUT_MAX);
        let (parts, mut jobs): (Vec<_>, Vec<_>) =
            (0..count).map(|_| self.new_job(depth + 1)).unzip();
        if self.level >= RULES_LEVEL && self.rng.random_bool(0.3) {
            let (number, mut waiter) = self.new_job(depth + 1);
            (waiter.after, waiter.allows_empty_set) = (format!("set{number}"), true);
            jobs.iter_mut()
                .for_each(|it| it.part_of = waiter.after.clone());
            jobs.push(waiter);
            self.parts.insert(number, parts);
        }
        let step = in_queue(self.rng.random_range(targets), push(jobs));
        let seed = self.rng.random();
        Vec::from_iter((!step.push.is_empty()).then_some(QueueStep { seed, ..step }))
    }

    fn claim(&mut self, worker: &mut Worker) -> bool {
        worker.queues.shuffle(&mut self.rng);
        for &queue in worker
            .queues
            .iter()
            .filter(|_| worker.running.len() < worker.slots)
        {
            let step = at_level(self.level, in_queue(queue, claim(1)));
            let Some(job) = self.world.step(step.clone()).jobs.pop() else {
                // The first claim may have released the waiting job of an empty batch.
                let revision = self.world.state.revision();
                self.world.step(step);
                assert_eq!(self.world.state.revision(), revision, "an idle claim wrote");
                continue;
            };
            let number: usize = texts(std::slice::from_ref(&job)).parse().unwrap();
            let mut parts = self.parts.get(&number).into_iter().flatten();
            assert!(
                parts.all(|it| self.is_done[*it]),
                "job {number} started early"
            );
            let is_held_back = self.overfilled.iter().any(|it| it.0 == name(queue));
            assert!(!is_held_back, "queue {queue} has delivered job {number}");
            self.runs[number] += 1;
            let follow_ups = self.follow_ups(queue, self.depths[number]);
            let step = at_level(self.level, in_queue(queue, acknowledge(&job, follow_ups)));
            worker.running.push((number, step));
            return true;
        }
        false
    }

    /// Acknowledges one job. After a refusal, the job keeps its slot.
    fn finish(&mut self, worker: &mut Worker) -> bool {
        worker.running.shuffle(&mut self.rng);
        for (at, (number, step)) in worker.running.iter().enumerate() {
            match self.world.apply(step.clone()).outcome {
                Err(ApplyError::QueueFull(_) | ApplyError::InvalidPush(_)) => {
                    assert!(self.level < RULES_LEVEL, "finished work was refused");
                }
                outcome => {
                    outcome.unwrap();
                    self.is_done[*number] = true;
                    self.note_overfilled(step);
                    worker.running.remove(at);
                    return true;
                }
            }
        }
        false
    }

    /// Without cycles, a source starts no job while its target is overfilled. That bounds the excess.
    fn note_overfilled(&mut self, step: &QueueStep) {
        if self.has_cycles || self.level < RULES_LEVEL {
            return;
        }
        let targets = step.finish[0].follow_ups.iter();
        self.overfilled
            .extend(targets.map(|it| (step.queue.clone(), it.queue.clone())));
        self.overfilled.retain(|(_, target)| {
            let queue: usize = target[1..].parse().unwrap();
            self.capacities[queue]
                .is_some_and(|it| self.world.state.queue_len(&keys_of(queue)) > it)
        });
    }
}

/// Runs a pipeline until no worker can act. Returns whether it has drained.
fn drains(seed: u64, level: u32) -> bool {
    let mut rng = StdRng::seed_from_u64(seed);
    let queues = rng.random_range(1..=4);
    let capacity = |rng: &mut StdRng| rng.random_bool(0.8).then(|| rng.random_range(5..8));
    let mut capacities: Vec<_> = (0..queues).map(|_| capacity(&mut rng)).collect();
    let mut workers: Vec<_> = (0..rng.random_range(1..=3))
        .map(|_| Worker {
            queues: (0..queues).filter(|_| rng.random_bool(0.4)).collect(),
            slots: rng.random_range(1..=2),
            running: Vec::new(),
        })
        .collect();
    for queue in 0..queues {
        workers.shuffle(&mut rng);
        workers[0].queues.push(queue);
    }
    let has_cycles = rng.random_bool(0.5);
    if !has_cycles {
        capacities[0] = None;
    }
    let mut pipeline = Pipeline {
        world: world(),
        rng,
        level,
        has_cycles,
        capacities: capacities.clone(),
        depths: Vec::new(),
        runs: Vec::new(),
        is_done: Vec::new(),
        parts: BTreeMap::new(),
        overfilled: BTreeSet::new(),
    };
    let roots: Vec<_> = (0..8).map(|_| pipeline.new_job(0).1).collect();
    pipeline.world.step(in_queue(0, push(roots)));
    for (queue, capacity) in capacities.iter().enumerate() {
        capacity.inspect(|it| pipeline.world.set_capacity(queue, *it));
    }
    // The first worker acts whenever it can, so that the others fall far behind.
    while workers
        .iter_mut()
        .any(|it| match pipeline.rng.random_bool(0.7) {
            true => pipeline.claim(it) || pipeline.finish(it),
            false => pipeline.finish(it) || pipeline.claim(it),
        })
    {
        if pipeline.rng.random_bool(0.05) {
            workers.shuffle(&mut pipeline.rng);
            pipeline.world.state = pipeline.world.reloaded();
        }
    }
    let policies = capacities.iter().flatten().count();
    pipeline.runs.iter().all(|runs| *runs == 1)
        && pipeline.is_done.iter().all(|it| *it)
        && pipeline.world.state.key_count() == policies
}

#[test]
fn every_finite_pipeline_drains_and_runs_each_handler_once() {
    for seed in seeds(12) {
        assert!(drains(seed, RULES_LEVEL), "seed {seed}");
    }
}

#[test]
fn the_model_finds_a_stall_under_the_rules_that_refuse_follow_ups() {
    assert!((0..24).any(|seed| !drains(seed, 20)));
}

/// Returns a world in which queue 0 has overfilled queue 1, and has another job.
fn overfilled() -> World {
    let mut world = world();
    world.set_capacity(1, 1);
    world.overfill(0, 1);
    world.step(in_queue(0, push([job("next")])));
    world
}

#[test]
fn a_source_delivers_again_in_the_step_that_makes_room() {
    let mut world = overfilled();
    assert_eq!(world.held_back_by(0), Some(name(1)));
    assert_eq!(world.step(in_queue(0, claim(1))).jobs, []);
    let jobs = world.step(in_queue(1, claim(1))).jobs;
    world.step(in_queue(1, finish(&jobs, Action::Acknowledge)));
    assert_eq!(
        world.value(&keys_of(0).path(Dir::Overfilled, &name(1))),
        None
    );
    assert_eq!(texts(&world.step(in_queue(0, claim(1))).jobs), "next");
}

#[test]
fn a_higher_capacity_makes_the_leader_wake_the_source() {
    let mut world = overfilled();
    let upkeep = |world: &World| world.state.next_queue_upkeep(&keys_of(0), NOW, &world.rows);
    assert_eq!(upkeep(&world), None);
    world.set_capacity(1, 2);
    assert_eq!((world.held_back_by(0), upkeep(&world)), (None, Some(0)));
}

#[test]
fn a_cycle_waits_only_for_a_queue_outside_it() {
    let mut world = world();
    (0..3).for_each(|queue| world.set_capacity(queue, 1));
    world.overfill(0, 1);
    world.overfill(1, 1);
    world.overfill(1, 0);
    world.overfill(1, 1);
    assert_eq!([0, 1].map(|it| world.held_back_by(it)), [None, None]);
    world.overfill(1, 2);
    assert_eq!(
        [0, 1].map(|it| world.held_back_by(it)),
        [None, Some(name(2))]
    );
}
