//! Seeded histories of steps, applied by members that differ in everything that is not replicated.

use std::collections::BTreeSet;

use baton_proto::log::command::Op;
use baton_recipes_core::job_queue::JobMetadata;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::oracle::Oracle;
use super::*;
use crate::world::{Request, delete, leased, revoke};

/// Generates the requests of producers, workers, operators and clients that claim with raw writes.
pub(super) struct History<R> {
    random: R,
    now: u64,
    held: Vec<pb::Job>,
}

impl<R: FnMut(u64) -> u64> History<R> {
    /// `random` returns a number below its argument.
    pub fn new(random: R) -> Self {
        Self {
            random,
            now: NOW,
            held: Vec::new(),
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        (self.random)(limit as u64) as usize
    }

    fn job(&mut self) -> QueuePush {
        let mut job = job(&"x".repeat(self.below(20)));
        job.priority = self.below(4) as u32;
        match self.below(6) {
            0 => job.due = self.now + self.below(3000) as u64,
            1 | 2 => job.group = format!("g{}", self.below(3)),
            _ => {}
        }
        if self.below(4) == 0 {
            job.key = format!("k{}", self.below(6));
        }
        job
    }

    pub fn next(&mut self) -> Request {
        self.now += self.below(200) as u64;
        let lease = 1 + self.below(3) as i64;
        let mut step = QueueStep {
            now: self.now,
            seed: (self.random)(u64::MAX),
            ..at_level(12, step())
        };
        match self.below(40) {
            0 => return revoke(lease).into(),
            1..=4 => return grant(lease, 60).into(),
            5 => return put(&keys().path(Dir::Config, "paused"), "").into(),
            6..=8 => return delete(&keys().path(Dir::Config, "paused")).into(),
            9 => {
                let [attempts, concurrency, capacity] =
                    [4, 60, 150].map(|limit| 1 + self.below(limit));
                let policy = format!(
                    r#"{{"attempts":{attempts},"concurrency":{concurrency},"capacity":{capacity},"backoff_ms":300}}"#
                );
                return put(&keys().path(Dir::Config, "policy"), &policy).into();
            }
            10..=19 => step.push = (0..=self.below(8)).map(|_| self.job()).collect(),
            _ => {
                for _ in 0..self.below(4).min(self.held.len()) {
                    let at = self.below(self.held.len());
                    let action = [Action::Acknowledge, Action::Fail, Action::Return][self.below(3)];
                    step.finish.push(end(&self.held.swap_remove(at), action));
                }
                step.claims = vec![worker(lease, self.below(5) as u32)];
            }
        }
        step.into()
    }

    /// Like [`next`](Self::next), with everything that feature level 14 adds.
    pub fn next_with_options(&mut self) -> Request {
        if self.below(30) == 0 {
            let rate = 1 + self.below(30);
            let policy = format!(
                r#"{{"attempts":3,"time_limit_ms":900,"rate_limit":{rate},"completed_retention_ms":1}}"#
            );
            return put(&keys().path(Dir::Config, "policy"), &policy).into();
        }
        let mut request = self.next();
        let Some(Op::QueueStep(step)) = &mut request.0 else {
            return request;
        };
        step.has_job_options = true;
        for job in &mut step.push {
            self.add_options(job);
        }
        for claim in &mut step.claims {
            (claim.isolate, claim.enforce_time_limit) = (self.below(2) == 0, self.below(2) == 0);
        }
        for finish in &mut step.finish {
            let updates = [
                Action::Expire,
                Action::Start,
                Action::Progress,
                Action::Extend,
            ];
            if let Some(update) = updates.get(self.below(12)) {
                finish.set_action(*update);
                let (id, fencing_token) = (finish.id.clone(), finish.fencing_token);
                self.held.push(pb::Job {
                    id,
                    fencing_token,
                    ..pb::Job::default()
                });
            }
            finish.retry_ms = (self.below(2) == 0).then(|| self.below(500) as u64);
            (finish.stack_trace, finish.output) = ("t".repeat(self.below(2)), Some(bytes("o")));
            if finish.action() == Action::Acknowledge && self.below(2) == 0 {
                let mut job = self.job();
                self.add_options(&mut job);
                let (now, seed) = (self.now, (self.random)(u64::MAX));
                finish.follow_ups = vec![QueueStep {
                    now,
                    seed,
                    has_job_options: true,
                    ..push([job])
                }];
            }
        }
        request
    }

    /// Returns a request at one of these feature levels. From level 14 on, several follow-ups compete for deduplication keys.
    pub fn next_at(&mut self, levels: &[u32]) -> Request {
        let level = levels[self.below(levels.len())];
        if level < 14 {
            return self.next();
        }
        let mut step = match self.next_with_options() {
            Request(Some(Op::QueueStep(step))) => at_level(level, step),
            other => return other,
        };
        for finish in &mut step.finish {
            for _ in 0..3 * finish.follow_ups.len() {
                let mut job = self.job();
                (job.key, job.on_duplicate) = (format!("k{}", self.below(6)), self.below(3) as i32);
                finish.follow_ups.push(QueueStep {
                    now: self.now,
                    seed: (self.random)(u64::MAX),
                    ..push([job])
                });
            }
        }
        step.into()
    }

    /// Returns a request with everything that feature level 20 adds.
    pub fn next_with_relations(&mut self) -> Request {
        match self.below(20) {
            0 => {
                let limit = 1 + self.below(4);
                let policy = format!(r#"{{"attempts":2,"tenant_concurrency":{limit}}}"#);
                return put(&keys().path(Dir::Config, "policy"), &policy).into();
            }
            1 => {
                return QueueStep {
                    now: self.now,
                    ..at_level(20, step())
                }
                .into();
            }
            _ => {}
        }
        let mut request = self.next_at(&[20]);
        if let Some(Op::QueueStep(step)) = &mut request.0 {
            // The workers must keep up, or no set would finish.
            step.push.truncate(2);
            let follow_ups = step.finish.iter_mut().flat_map(|it| &mut it.follow_ups);
            for job in follow_ups.flat_map(|it| &mut it.push).chain(&mut step.push) {
                job.tenant = "t".repeat(self.below(4));
                let set = format!("s{}", self.now / 3000);
                match self.below(if job.key.is_empty() { 3 } else { 20 }) {
                    0 => job.part_of = set,
                    1 if job.group.is_empty() && job.due == 0 => job.after = set,
                    _ => {}
                }
            }
        }
        request
    }

    /// Returns a request with everything that feature level 21 adds.
    pub fn next_with_pipelines(&mut self) -> Request {
        if self.below(50) == 0 {
            return put(
                "baton.recipes/queue/full/config/policy",
                r#"{"capacity":1}"#,
            )
            .into();
        }
        if self.below(30) == 0 {
            return crate::world::delete_range(
                "baton.recipes/queue/full/",
                "baton.recipes/queue/full0",
            )
            .into();
        }
        if self.below(20) == 0 {
            let policy = r#"{"attempts":9,"completed_retention_ms":1}"#;
            return put(&keys().path(Dir::Config, "policy"), policy).into();
        }
        let mut request = self.next_with_relations();
        if let Some(Op::QueueStep(step)) = &mut request.0 {
            step.rules = 21;
            step.push
                .iter_mut()
                .for_each(|it| it.allows_empty_set = true);
            for finish in &mut step.finish {
                finish.exceeds_capacity = true;
                if finish.action() == Action::Acknowledge && self.below(10) == 0 {
                    let (queue, seed) = ("full".into(), (self.random)(u64::MAX));
                    let follow_ups = push([job("a"), job("b")]);
                    finish.follow_ups.push(QueueStep {
                        queue,
                        seed,
                        ..follow_ups
                    });
                }
            }
        }
        request
    }

    /// Returns a request with everything that feature level 22 adds.
    pub fn next_with_outcomes(&mut self) -> Request {
        match self.below(40) {
            0 | 1 => {
                let policy = r#"{"unique_for_ms":9000,"capacity":60,"backoff_ms":300}"#;
                return put(&keys().path(Dir::Config, "policy"), policy).into();
            }
            2 => {
                let set = Tags::hash(&format!("s{}", self.now / 3000));
                return put(str::from_utf8(&keys().broken_set(set)).unwrap(), "purged").into();
            }
            3 => {
                let (queue, claims) = ("full".into(), vec![worker(1, 1)]);
                return QueueStep {
                    queue,
                    claims,
                    now: self.now,
                    ..at_level(22, step())
                }
                .into();
            }
            _ => {}
        }
        let mut request = self.next_with_pipelines();
        if let Some(Op::QueueStep(step)) = &mut request.0 {
            step.rules = 22;
            if !step.push.is_empty() {
                (step.remaining, step.is_admitted) = (self.below(3) as u64, self.below(4) == 0);
            }
            for job in step.push.iter_mut().filter(|it| !it.after.is_empty()) {
                job.allows_dead_parts = self.below(2) == 0;
            }
        }
        request
    }

    fn add_options(&mut self, job: &mut QueuePush) {
        if self.below(3) == 0 {
            (job.key, job.on_duplicate) = (format!("k{}", self.below(6)), self.below(3) as i32);
        }
        if self.below(4) == 0 {
            job.headers.insert("h".into(), "v".into());
            (job.attempts, job.time_limit_ms) = (self.below(4) as u32, self.below(900) as u32);
        }
    }

    pub fn observe(&mut self, response: &Response) {
        if let Response::QueueStep(outcome) = response {
            self.held.extend_from_slice(&outcome.jobs);
        }
    }
}

/// Lists the unclaimed jobs in delivery order by reading and sorting the whole queue.
fn scan(world: &World) -> Vec<String> {
    let keys = keys();
    let mut jobs = Vec::new();
    for dir in [Dir::Job, Dir::Item] {
        for entry in world.range(keys.all(dir)).unwrap().kvs {
            let id = keys.id(dir, &entry.key).unwrap().to_owned();
            if world.value(&keys.path(Dir::Claim, &id)).is_none() {
                jobs.push((id[..5].to_owned(), entry.create_revision, id));
            }
        }
    }
    jobs.sort();
    jobs.into_iter().map(|(.., id)| id).collect()
}

#[test]
fn restarts_and_caches_do_not_change_what_steps_do() {
    let levels: [&[u32]; 7] = [
        &[22],
        &[12],
        &[16],
        &[17],
        &[20],
        &[21],
        &[12, 16, 17, 20, 21, 22],
    ];
    for (seed, levels) in (0..12).zip(levels.into_iter().cycle()) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut requests = StdRng::seed_from_u64(!seed);
        let mut history = History::new(|limit| requests.random_range(0..limit));
        let (mut steady, mut restarting) = (World::new(), World::with_tiny_cache());
        for round in 0..150 {
            let available = scan(&steady);
            let listed: Vec<_> = steady
                .state
                .available_jobs(&keys())
                .map(|job| job.id)
                .collect();
            assert_eq!(listed, available, "seed {seed}, round {round}");
            let request = match available.choose(&mut rng).filter(|_| rng.random_bool(0.1)) {
                Some(id) => leased(&keys().path(Dir::Claim, id), "portable", 1).into(),
                None => history.next_at(levels),
            };
            if rng.random_bool(0.2) {
                restarting.state = restarting.reloaded();
            }
            let outcome = steady.apply(request.clone()).outcome;
            assert_eq!(
                restarting.apply(request).outcome,
                outcome,
                "seed {seed}, round {round}"
            );
            outcome
                .iter()
                .for_each(|response| history.observe(response));
        }
        assert!(steady.rows == restarting.rows, "seed {seed}");
    }
}

#[test]
fn restarts_do_not_change_holds_outcomes_or_uniqueness() {
    for seed in seeds(2) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut history = History::new(|limit| rng.random_range(0..limit));
        let (mut steady, mut restarting) = (World::new(), World::with_tiny_cache());
        for round in 0..300 {
            if round % 10 == 0 {
                restarting.state = restarting.reloaded();
            }
            let request = history.next_with_outcomes();
            let outcome = steady.apply(request.clone()).outcome;
            assert_eq!(
                restarting.apply(request).outcome,
                outcome,
                "seed {seed}, round {round}"
            );
            outcome.iter().for_each(|it| history.observe(it));
        }
        assert!(steady.rows == restarting.rows, "seed {seed}");
    }
}

#[test]
#[ignore = "slow"]
fn a_history_with_options_never_runs_a_key_twice_at_once_and_leaves_nothing_behind() {
    let levels: [&[u32]; 6] = [&[16], &[17], &[16, 17], &[20], &[21], &[22]];
    for (seed, levels) in (0..18).zip(levels.into_iter().cycle()) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut history = History::new(|limit| rng.random_range(0..limit));
        let (mut world, mut oracle) = (World::new(), Oracle::default());
        for round in 0..300 {
            let outcome = oracle.apply(&mut world, history.next_at(levels)).outcome;
            outcome
                .iter()
                .for_each(|response| history.observe(response));
            let mut running = BTreeSet::new();
            for claim in world.range(keys().all(Dir::Claim)).unwrap().kvs {
                let entry = keys().path(Dir::Item, keys().id(Dir::Claim, &claim.key).unwrap());
                let entry = world.value(&entry).unwrap_or_default();
                let key = JobMetadata::decode(entry.as_ref()).key;
                assert!(
                    key.is_none_or(|key| running.insert(key)),
                    "seed {seed}, round {round}"
                );
            }
        }
        (1..=3).for_each(|lease| drop(world.apply(revoke(lease))));
        world.apply(grant(LEASE, 60));
        for setting in ["paused", "policy", "rate"] {
            world.apply(delete(&keys().path(Dir::Config, setting)));
        }
        for hour in 1..100 {
            let jobs = world.take_after(hour * 3_600_000);
            world.step_after(hour * 3_600_000, finish(&jobs, Action::Acknowledge));
        }
        let ended = 2 * world.count(Dir::Dead) + world.count(Dir::DeadKey) + world.count(Dir::Done);
        assert_eq!(world.state.key_count(), ended, "seed {seed}");
    }
}
