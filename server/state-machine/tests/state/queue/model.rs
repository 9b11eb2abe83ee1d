//! Seeded histories of steps, applied by members that differ in everything that is not replicated.

use baton_proto::log::QueueStepResult;
use baton_proto::log::command::Op;
use baton_recipes_core::job_queue::step::Planner;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};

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
            ..step()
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

/// Runs a step as the proposer does in a cluster that cannot apply steps.
fn run_guarded(world: &mut World, step: &QueueStep) -> QueueStepResult {
    let mut planner = Planner::guarded(step).unwrap();
    while let Some(plan) = world.state.plan_queue_step(&planner, &world.rows) {
        let applied = world.apply(plan.txn.clone());
        assert!(matches!(applied.outcome, Ok(Response::Txn(txn)) if txn.succeeded));
        planner.advance(plan, applied.revision);
    }
    planner.into_result()
}

#[test]
fn restarts_caches_and_the_fallback_do_not_change_what_steps_do() {
    for seed in 0..8 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut requests = StdRng::seed_from_u64(!seed);
        let mut history = History::new(|limit| requests.random_range(0..limit));
        let (mut steady, mut restarting, mut guarded) =
            (World::new(), World::with_tiny_cache(), World::new());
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
                None => history.next(),
            };
            if rng.random_bool(0.2) {
                restarting.state = restarting.reloaded();
            }
            let outcome = steady.apply(request.clone()).outcome;
            assert_eq!(
                restarting.apply(request.clone()).outcome,
                outcome,
                "seed {seed}, round {round}"
            );
            match (&request.0, &outcome) {
                (Some(Op::QueueStep(step)), Ok(Response::QueueStep(outcome))) => {
                    assert_eq!(run_guarded(&mut guarded, step), outcome.result);
                }
                (_, Ok(_)) => drop(guarded.apply(request)),
                (_, Err(_)) => {}
            }
            outcome
                .iter()
                .for_each(|response| history.observe(response));
        }
        assert!(
            steady.rows == restarting.rows && steady.rows == guarded.rows,
            "seed {seed}"
        );
    }
}

#[test]
fn a_guarded_plan_fails_if_another_step_came_first() {
    let keyed = QueuePush {
        key: "k".into(),
        ..job("c")
    };
    for rival in 0..3 {
        let mut world = world();
        world.step(push([job("a"), job("b")]));
        let acknowledge = finish(&world.take(1), Action::Acknowledge);
        let step = [claim(1), acknowledge, push([keyed.clone()])][rival].clone();
        let mut planner = Planner::guarded(&step).unwrap();
        let txn = loop {
            let plan = world.state.plan_queue_step(&planner, &world.rows).unwrap();
            if !plan.txn.success.is_empty() {
                break plan.txn;
            }
            planner.advance(plan, world.state.revision());
        };
        world.step(step.clone());
        assert!(matches!(world.apply(txn).outcome, Ok(Response::Txn(txn)) if !txn.succeeded));
    }
}
