//! Backpressure on generated pipelines: capacities, quotas, tenants, fan-out, cycles, batches,
//! direct pushes, ticks, and handlers that wait for a job of the first queue.

use std::collections::{BTreeMap, BTreeSet};

use baton_state_machine::ApplyError;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::backpressure::{TURN_MS, acknowledge, in_queue, keys_of};
use super::*;
use crate::world::compact;

const FAN_OUT_MAX: usize = 5;
const DEPTH_MAX: usize = 3;
const TENANTS: [&str; 3] = ["", "a", "b"];

struct Worker {
    queues: Vec<usize>,
    slots: usize,
    running: Vec<Running>,
}

struct Running {
    number: usize,
    acknowledgement: QueueStep,
    /// The job that the handler waits for.
    lookup: Option<usize>,
}

/// A job, whose payload is its index in [`Pipeline::jobs`].
#[derive(Default)]
struct Job {
    queue: usize,
    depth: usize,
    tenant: String,
    is_follow_up: bool,
    is_delayed: bool,
    /// The parts that it waits for.
    parts: Vec<usize>,
    /// Whether its push has committed.
    exists: bool,
    runs: u32,
    is_done: bool,
}

#[derive(Clone, Copy, Default)]
struct Limits {
    capacity: Option<u64>,
    quota: Option<u64>,
}

struct Pipeline {
    world: World,
    rng: StdRng,
    level: u32,
    now: u64,
    has_cycles: bool,
    has_lookups: bool,
    limits: Vec<Limits>,
    jobs: Vec<Job>,
    /// The source, tenant and target of each hold.
    holds: BTreeSet<(usize, String, usize)>,
    /// The number of claims that the bound allows each held source and tenant.
    turns: BTreeMap<(usize, String), u32>,
}

/// The model.
impl Pipeline {
    fn live(&self, queue: usize) -> impl Iterator<Item = &Job> {
        self.jobs
            .iter()
            .filter(move |it| it.queue == queue && it.exists && !it.is_done)
    }

    fn is_deferred(&self, job: &Job) -> bool {
        job.is_delayed || job.parts.iter().any(|it| !self.jobs[*it].is_done)
    }

    fn available(&self, queue: usize) -> impl Iterator<Item = &Job> {
        self.live(queue)
            .filter(|it| it.runs == 0 && !self.is_deferred(it))
    }

    /// Whether a queue is full and has available follow-ups of a tenant.
    fn holds_back(&self, target: usize, tenant: &str) -> bool {
        let Limits { capacity, quota } = self.limits[target];
        let backlog = self
            .live(target)
            .filter(|it| it.is_follow_up && !self.is_deferred(it));
        let exceeds = |count: usize, limit: Option<u64>| limit.is_some_and(|it| count as u64 > it);
        (exceeds(backlog.count(), capacity) || exceeds(self.live(target).count(), quota))
            && self
                .available(target)
                .any(|it| it.is_follow_up && it.tenant == tenant)
    }

    fn lift_holds(&mut self) {
        let mut holds = std::mem::take(&mut self.holds);
        holds.retain(|(_, tenant, target)| self.holds_back(*target, tenant));
        self.holds = holds;
    }

    /// Checks the bound: a held tenant starts only as many jobs as it has had turns.
    fn check_turn(&mut self, queue: usize, tenant: &str) {
        let is_held = self.holds.iter().any(|it| it.0 == queue && it.1 == tenant);
        if is_held && !self.has_cycles && self.level == RULES_LEVEL {
            let turns = self.turns.entry((queue, tenant.into())).or_default();
            assert!(*turns > 0, "queue {queue} exceeds the bound of {tenant:?}");
            *turns -= 1;
        }
    }

    /// Checks that a claim has found nothing only because of the tenants' own follow-ups.
    fn check_idle(&self, queue: usize) {
        for job in self.available(queue).filter(|_| self.level == RULES_LEVEL) {
            let mut others = (0..self.limits.len()).filter(|it| *it != queue);
            let has_cause = others.any(|it| self.holds_back(it, &job.tenant));
            assert!(has_cause, "queue {queue} withholds {:?}", job.tenant);
        }
    }
}

/// The producers and workers.
impl Pipeline {
    fn apply(&mut self, step: QueueStep) -> Result<QueueStepOutcome, ApplyError> {
        let (now, seed) = (self.now, self.rng.random());
        let step = at_level(self.level, QueueStep { now, seed, ..step });
        match self.world.apply(step).outcome? {
            Response::QueueStep(outcome) => Ok(*outcome),
            other => panic!("{other:?}"),
        }
    }

    fn new_job(&mut self, new: Job) -> (usize, QueuePush) {
        self.jobs.push(new);
        let number = self.jobs.len() - 1;
        (number, job(&number.to_string()))
    }

    /// Pushes a job directly. Returns its number unless the push is refused.
    fn push(&mut self, queue: usize, depth: usize, tenant: &str, is_tick: bool) -> Option<usize> {
        let (number, mut job) = self.new_job(Job {
            queue,
            depth,
            tenant: tenant.into(),
            ..Job::default()
        });
        job.tenant = tenant.into();
        let direct = self.live(queue).filter(|it| !it.is_follow_up).count() as u64;
        let Limits { capacity, quota } = self.limits[queue];
        let is_full = match self.apply(QueueStep {
            is_admitted: is_tick,
            ..in_queue(queue, push([job]))
        }) {
            Err(ApplyError::QuotaExceeded(_)) if quota.is_some() => return None,
            outcome => outcome.unwrap().result.is_full,
        };
        if self.level == RULES_LEVEL {
            assert_eq!(is_full, !is_tick && capacity.is_some_and(|it| direct >= it));
        }
        self.jobs[number].exists = !is_full;
        (!is_full).then_some(number)
    }

    /// Draws the follow-ups of a job: plain or delayed jobs, or a batch that may be empty.
    fn follow_ups(&mut self, parent: usize) -> Vec<QueueStep> {
        let Job { queue, depth, .. } = self.jobs[parent];
        let targets = if self.has_cycles { 0 } else { queue + 1 }..self.limits.len();
        if depth == DEPTH_MAX || targets.is_empty() {
            return Vec::new();
        }
        let (queue, tenant) = (
            self.rng.random_range(targets),
            self.jobs[parent].tenant.clone(),
        );
        let child = || Job {
            queue,
            depth: depth + 1,
            tenant: tenant.clone(),
            is_follow_up: true,
            ..Job::default()
        };
        let count = self.rng.random_range(0..FAN_OUT_MAX);
        let (parts, mut jobs): (Vec<_>, Vec<_>) = (0..count).map(|_| self.new_job(child())).unzip();
        match self.rng.random_range(0..10) {
            0..3 if self.level > 20 => {
                let (number, mut waiter) = self.new_job(Job { parts, ..child() });
                (waiter.after, waiter.allows_empty_set) = (format!("set{number}"), true);
                jobs.iter_mut()
                    .for_each(|it| it.part_of = waiter.after.clone());
                // An empty batch is released by a later step, which the model does not follow.
                self.jobs[number].is_delayed = jobs.is_empty();
                jobs.push(waiter);
            }
            3 => {
                parts.iter().for_each(|it| self.jobs[*it].is_delayed = true);
                jobs.iter_mut().for_each(|it| it.due = self.now + TURN_MS);
            }
            _ => {}
        }
        let (seed, step) = (self.rng.random(), in_queue(queue, push(jobs)));
        Vec::from_iter((!step.push.is_empty()).then_some(QueueStep { seed, ..step }))
    }

    /// Runs the leader's sweep, and notes the delayed jobs that it has made available.
    fn sweep(&mut self) {
        for queue in 0..self.limits.len() {
            let rules = at_level(self.level, step()).rules;
            let has_work = |it: &Self| {
                let World { state, rows, .. } = &it.world;
                state.next_queue_upkeep(&keys_of(queue), rules, it.now, rows) == Some(0)
            };
            while has_work(self) {
                self.apply(in_queue(queue, step())).unwrap();
            }
            for entry in self.world.state.available_jobs(&keys_of(queue)) {
                let payload = self.world.value(&keys_of(queue).path(Dir::Body, &entry.id));
                payload.inspect(|it| self.jobs[it.parse::<usize>().unwrap()].is_delayed = false);
            }
        }
    }

    fn claim(&mut self, worker: &mut Worker) -> bool {
        worker.queues.shuffle(&mut self.rng);
        for &queue in worker
            .queues
            .iter()
            .filter(|_| worker.running.len() < worker.slots)
        {
            let World { state, rows, .. } = &self.world;
            let outlook = state.queue_outlook(&keys_of(queue), self.now, 1, rows);
            if outlook.available.min(outlook.slots) == 0 {
                self.check_idle(queue);
                continue;
            }
            let job = self.apply(in_queue(queue, claim(1))).unwrap().jobs.pop();
            let job = job.expect("an idle worker would claim in a busy loop");
            let number: usize = texts(std::slice::from_ref(&job)).parse().unwrap();
            assert!(
                !self.is_deferred(&self.jobs[number]),
                "job {number} started early"
            );
            self.check_turn(queue, &job.tenant);
            self.jobs[number].runs += 1;
            self.lift_holds();
            let waits = self.has_lookups && queue > 0 && self.rng.random_bool(0.5);
            worker.running.push(Running {
                number,
                acknowledgement: in_queue(queue, acknowledge(&job, self.follow_ups(number))),
                lookup: waits
                    .then(|| self.push(0, DEPTH_MAX, &job.tenant, true))
                    .flatten(),
            });
            return true;
        }
        false
    }

    /// Acknowledges one job. After a refusal, the job keeps its slot.
    fn finish(&mut self, worker: &mut Worker) -> bool {
        worker.running.shuffle(&mut self.rng);
        for (at, running) in worker.running.iter().enumerate() {
            if running.lookup.is_some_and(|it| !self.jobs[it].is_done) {
                continue;
            }
            if let Err(error) = self.apply(running.acknowledgement.clone()) {
                assert!(
                    self.level < RULES_LEVEL,
                    "finished work was refused: {error}"
                );
                continue;
            }
            self.note_finished(&worker.running.remove(at));
            return true;
        }
        false
    }

    fn note_finished(&mut self, running: &Running) {
        let job = &mut self.jobs[running.number];
        job.is_done = true;
        let (source, tenant, mut feeds) = (job.queue, job.tenant.clone(), None);
        for job in running.acknowledgement.finish[0]
            .follow_ups
            .iter()
            .flat_map(|it| &it.push)
        {
            let new = &mut self.jobs[str::from_utf8(&job.payload)
                .unwrap()
                .parse::<usize>()
                .unwrap()];
            new.exists = true;
            feeds = feeds.or((job.due == 0 && job.after.is_empty()).then_some(new.queue));
        }
        self.lift_holds();
        match feeds.filter(|it| self.holds_back(*it, &tenant)) {
            Some(target) => drop(self.holds.insert((source, tenant, target))),
            None => *self.turns.entry((source, tenant)).or_default() += 1,
        }
    }

    /// Lets the workers act until none can. Returns whether any has.
    fn work(&mut self, workers: &mut [Worker]) -> bool {
        let mut has_acted = false;
        // The first worker acts whenever it can, so that the others fall far behind.
        loop {
            self.sweep();
            if !workers
                .iter_mut()
                .any(|it| match self.rng.random_bool(0.7) {
                    true => self.claim(it) || self.finish(it),
                    false => self.finish(it) || self.claim(it),
                })
            {
                return has_acted;
            }
            has_acted = true;
            if self.rng.random_bool(0.1) {
                let queue = self.rng.random_range(0..self.limits.len());
                let (tenant, is_tick) = (
                    TENANTS.choose(&mut self.rng).unwrap(),
                    self.rng.random_bool(0.3),
                );
                self.push(queue, DEPTH_MAX, tenant, is_tick);
            }
            if self.rng.random_bool(0.05) {
                workers.shuffle(&mut self.rng);
                // Compacting keeps the checks cheap, and the restart rebuilds the indexes.
                self.world.apply(compact(self.world.state.revision()));
                self.world.compact_physically();
                self.world.state = self.world.reloaded();
            }
        }
    }

    fn pass_time(&mut self) {
        self.now += TURN_MS;
        for queue in 0..self.limits.len() {
            for tenant in TENANTS {
                *self.turns.entry((queue, tenant.into())).or_default() += 1;
            }
        }
    }
}

fn workers(rng: &mut StdRng, queues: usize, are_dedicated: bool) -> Vec<Worker> {
    let count = if are_dedicated {
        queues
    } else {
        rng.random_range(1..=3)
    };
    let mut workers: Vec<_> = (0..count)
        .map(|_| Worker {
            queues: (0..queues)
                .filter(|_| !are_dedicated && rng.random_bool(0.4))
                .collect(),
            slots: rng.random_range(1..=2),
            running: Vec::new(),
        })
        .collect();
    (0..queues).for_each(|queue| workers[queue % count].queues.push(queue));
    workers
}

/// Runs a pipeline until no worker can act, however long it waits. Returns whether it has drained.
fn drains(seed: u64, level: u32) -> bool {
    let mut rng = StdRng::seed_from_u64(seed);
    let (queues, has_cycles, has_lookups) = (
        rng.random_range(1..=4),
        rng.random_bool(0.3),
        rng.random_bool(0.5),
    );
    // Handlers that wait could occupy all slots of a shared worker, whatever the limits.
    let mut workers = workers(&mut rng, queues, has_lookups);
    let mut pipeline = Pipeline {
        world: world(),
        rng,
        level,
        now: NOW,
        has_cycles,
        has_lookups,
        limits: vec![Limits::default(); queues],
        jobs: Vec::new(),
        holds: BTreeSet::new(),
        turns: BTreeMap::new(),
    };
    for root in 0..6 {
        pipeline.push(0, 0, TENANTS[root % TENANTS.len()], false);
    }
    for (queue, limits) in pipeline.limits.iter_mut().enumerate() {
        let mut limit = |odds| {
            pipeline
                .rng
                .random_bool(odds)
                .then(|| pipeline.rng.random_range(2..6))
        };
        *limits = Limits {
            capacity: limit(0.7),
            quota: limit(0.3),
        };
        limits
            .capacity
            .inspect(|it| pipeline.world.set_capacity(queue, *it));
        limits
            .quota
            .inspect(|it| pipeline.world.limit_jobs(&keys_of(queue), *it));
    }
    while pipeline.work(&mut workers) {
        pipeline.pass_time();
    }
    let policies = pipeline.limits.iter().filter(|it| it.capacity.is_some());
    let mut jobs = pipeline.jobs.iter().filter(|it| it.exists);
    jobs.all(|it| it.runs == 1 && it.is_done)
        && pipeline.world.state.key_count() == policies.count()
}

#[test]
fn every_finite_pipeline_drains_within_the_bound_and_runs_each_handler_once() {
    for seed in seeds(16) {
        assert!(drains(seed, RULES_LEVEL), "seed {seed}");
    }
}

#[test]
fn the_model_finds_a_stall_under_earlier_rules() {
    assert!((0..24).any(|seed| !drains(seed, 21)));
}
