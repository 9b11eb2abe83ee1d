//! Seeded histories with tenants, sets and supersession, compared with a [`Model`] after each
//! operation. The model leaves one choice to the planner: which troubled jobs a claim sets aside.

mod model;

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::QueueStepResult;
use baton_proto::v1::JobState::{self, Available, Blocked, Claimed, Dead, Delayed};
use baton_recipes_core::job_queue::step::pushed;
use baton_recipes_core::job_queue::{
    self, Disposition, Finish, HeldJob, JobMetadata, id, split_key,
};
use baton_state_machine::{Applied, ApplyError, EventKind};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use self::model::{Job, Model};
use super::*;
use crate::world::{compact, delete, everything, get};

const WORKERS: i64 = 3;
const BACKOFF_MS: u64 = 100;

struct Episode {
    seed: u64,
    rng: StdRng,
    now: u64,
    world: World,
    model: Model,
    /// The stored state of each job after the last operation.
    states: BTreeMap<String, JobState>,
}

impl Drop for Episode {
    #[allow(clippy::print_stderr, reason = "identifies the failed episode")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("episode {}, at {}: {:?}", self.seed, self.now, self.model);
        }
    }
}

/// The operations.
impl Episode {
    fn act(&mut self) {
        self.now += self.rng.random_range(0..400);
        match self.rng.random_range(0..100) {
            0..28 => {
                let step = self.any_push();
                self.step(step);
            }
            28..76 => self.work(),
            76..81 => {
                let lease = self.rng.random_range(1..=WORKERS);
                self.crash(lease);
            }
            81..87 => self.keep_up(),
            87..89 => self.acknowledge_portably(),
            89..91 => self.change_policy(),
            _ => self.manage(),
        }
    }

    fn any(&mut self, state: JobState) -> Option<Job> {
        let jobs = self
            .model
            .jobs
            .iter()
            .filter(|it| self.states[&it.id] == state);
        Vec::from_iter(jobs)
            .choose(&mut self.rng)
            .map(|it| (*it).clone())
    }

    /// Returns a push in which only the last job has a key or waits for a set.
    fn any_push(&mut self) -> QueueStep {
        let (rng, mut step) = (&mut self.rng, step());
        (step.now, step.seed) = (self.now, rng.random());
        for left in (0..rng.random_range(1..3)).rev() {
            let mut job = job(&rng.random::<u32>().to_string());
            job.priority = u32::from(rng.random_bool(0.8));
            job.tenant = "t".repeat(rng.random_range(0..4));
            let set = format!("s{}", self.now / 10_000 + rng.random_range(0..2));
            if left == 0 && rng.random_bool(0.15) {
                step.push.push(QueuePush {
                    after: set,
                    allows_dead_parts: rng.random_bool(0.3),
                    ..job
                });
                break;
            }
            if rng.random_bool(0.3) {
                job.part_of = set;
            }
            match rng.random_range(0..6) {
                0 => job.due = self.now + rng.random_range(1..3000),
                1 => job.group = format!("g{}", rng.random_range(0..2)),
                _ => {}
            }
            if left == 0 && rng.random_bool(0.7) {
                job.key = format!("k{}", rng.random_range(0..3));
                job.on_duplicate = rng.random_range(0..3);
                if let Some(holder) = self.model.holder(&job.key)
                    && (job.on_duplicate == pb::OnDuplicate::RunAfter as i32
                        || rng.random_bool(0.8))
                {
                    job.part_of.clone_from(&holder.spec.part_of);
                }
            }
            step.push.push(job);
        }
        step
    }

    fn work(&mut self) {
        let mut step = step();
        for _ in 0..self.rng.random_range(0..4) {
            let Some((_, job)) = self.any(Claimed).and_then(|it| it.claim) else {
                break;
            };
            let action = match self.rng.random_range(0..10) {
                0..5 if job.isolated => Action::Start,
                0 | 1 | 6 => Action::Fail,
                5 => Action::Return,
                _ => Action::Acknowledge,
            };
            let mut finish = end(&job, action);
            finish.attempts = u32::from(self.rng.random_bool(0.2));
            finish.retry_ms = self.rng.random_bool(0.5).then_some(300);
            if action == Action::Acknowledge && step.finish.is_empty() && self.rng.random_bool(0.3)
            {
                finish.follow_ups.push(self.any_push());
            }
            if step.finish.iter().all(|it| it.id != job.id) {
                step.finish.push(finish);
            }
        }
        let mut claim = worker(
            self.rng.random_range(1..=WORKERS),
            self.rng.random_range(1..4),
        );
        claim.isolate = self.rng.random_bool(0.8);
        if step.finish.is_empty() || self.rng.random_bool(0.8) {
            step.claims.push(claim);
        }
        self.step(step);
    }

    fn crash(&mut self, lease: i64) {
        self.world.apply(revoke(lease));
        self.world.apply(grant(lease, 60));
        for job in &mut self.model.jobs {
            job.claim.take_if(|(holder, _)| *holder == lease);
        }
        self.compare(false);
    }

    /// Proposes the leader's steps, which must end, and write exactly if the leader expects it.
    fn keep_up(&mut self) {
        for _ in 0..4 {
            let World { state, rows, .. } = &self.world;
            let has_work = state.next_queue_upkeep(&keys(), RULES_LEVEL, self.now, rows) == Some(0);
            let before = state.revision();
            self.step(step());
            assert_eq!(self.world.state.revision() > before, has_work);
            if !has_work {
                return;
            }
        }
        panic!("the leader's steps do not end");
    }

    fn acknowledge_portably(&mut self) {
        // A plain transaction does not support successors.
        let Some(job) = self
            .any(Claimed)
            .filter(|it| self.model.successor(it).is_none())
        else {
            return;
        };
        let (keys, world) = (keys(), &mut self.world);
        let read = |dir| {
            world
                .range(get(&keys.path(dir, &job.id)))
                .unwrap()
                .kvs
                .pop()
        };
        let held = HeldJob::new(
            job.id.clone(),
            read(Dir::Claim).unwrap().create_revision,
            read(Dir::Job).map(|it| it.value),
            JobMetadata::decode(&read(Dir::Item).unwrap_or_default().value),
            read(Dir::Attempt).as_ref(),
        );
        let mut finish = Finish::new(held, Disposition::Ack, Vec::new());
        if let Some(request) = finish.successor_request(&keys) {
            let members = world.range(request).unwrap().kvs;
            finish.set_successor(&keys, &members, world.state.revision());
        }
        world.apply(job_queue::finish(&keys, &[finish]));
        self.model.remove(&job.id);
        self.compare(false);
    }

    fn change_policy(&mut self) {
        let mut limit =
            |min: u32, max: u32| Some(self.rng.random_range(min..=max + 1)).filter(|it| *it <= max);
        self.model.policy = Policy {
            attempts: limit(2, 3),
            tenant_concurrency: limit(1, 3),
            concurrency: limit(7, 7),
            dead_retention_ms: Some(2000),
            backoff_ms: Some(BACKOFF_MS),
            backoff_max_ms: Some(BACKOFF_MS),
            jitter_percent: Some(0),
            ..Policy::default()
        };
        self.world.set_policy(self.model.policy);
    }

    fn manage(&mut self) {
        const STATES: [JobState; 5] = [Available, Claimed, Delayed, Blocked, Dead];
        let state = *STATES.choose(&mut self.rng).unwrap();
        match (self.rng.random_range(0..10), self.any(state)) {
            (0, _) => {
                let states = [state, *STATES.choose(&mut self.rng).unwrap()];
                self.purge(&states);
            }
            (1 | 2, _) => self.revive_all(),
            (3, _) | (_, None) => {
                self.world.expire_dead(self.now);
                let cutoff = self.now - self.model.policy.dead_retention_ms.unwrap();
                let before = self.model.clone();
                self.model.jobs.retain(|it| {
                    before.is_pending(&it.spec.part_of) || it.died.is_none_or(|at| at > cutoff)
                });
            }
            (4..8, Some(job)) if state == Dead => {
                self.world.revive(&job.id);
                self.model.revive(&job);
            }
            (4..8, Some(job)) if state == Delayed => {
                self.world.run_now(&job.id);
                self.model.job(&job.id).spec.due = 0;
            }
            (_, Some(job)) => {
                self.world.cancel(&job.id);
                self.model.remove(&job.id);
            }
        }
        self.compare(false);
    }

    fn purge(&mut self, states: &[JobState]) {
        self.world.purge(states);
        let before = self.model.clone();
        self.model
            .jobs
            .retain(|it| !states.contains(&self.states[&it.id]));
        for job in before
            .jobs
            .iter()
            .filter(|it| states.contains(&self.states[&it.id]))
        {
            // Blocked jobs go first, and blocked parts thus go together with the waiting job.
            let model = if self.states[&job.id] == Blocked {
                &before
            } else {
                &self.model
            };
            if model.is_pending(&job.spec.part_of) && !job.is_disowned {
                self.model.broken_sets.insert(job.spec.part_of.clone());
            }
        }
        if states.contains(&Available) && states.contains(&Blocked) {
            let broken = &self.model.broken_sets;
            self.model.open_sets.retain(|set| broken.contains(set));
        }
    }

    fn revive_all(&mut self) {
        self.world.revive_all();
        let mut dead = self.model.jobs.clone();
        dead.retain(|it| it.died.is_some() && !it.is_outdated);
        dead.sort_by_key(|it| it.number);
        dead.iter().for_each(|job| self.model.revive(job));
    }

    /// Runs all jobs under the episode's limits, so that a leaked slot would leave some behind.
    fn drain(&mut self) {
        (1..=WORKERS).for_each(|lease| self.crash(lease));
        self.revive_all();
        self.compare(false);
        for _ in 0..3 * self.model.jobs.len() {
            if self.any(Dead).is_some() {
                self.purge(&[Dead]);
                self.compare(false);
            }
            if self.model.jobs.is_empty() {
                break;
            }
            self.now += 600_000;
            let claims = self.model.jobs.iter().filter_map(|it| it.claim.clone());
            let jobs: Vec<_> = claims.map(|(_, job)| job).collect();
            self.step(QueueStep {
                claims: vec![worker(1, 60)],
                ..finish(&jobs, Action::Acknowledge)
            });
        }
        self.keep_up();
        self.world
            .apply(delete(&keys().path(Dir::Config, "policy")));
        self.model.open_sets.remove("");
        assert_eq!(self.world.count(Dir::OpenSet), self.model.open_sets.len());
        self.now += 7 * 86_400_000;
        self.keep_up();
        assert_eq!(self.world.keys(everything()), "");
    }
}

/// The comparison with the model.
impl Episode {
    fn step(&mut self, mut step: QueueStep) {
        (step.now, step.seed) = (self.now, self.rng.random());
        let World { state, rows, .. } = &self.world;
        let outlook = state.queue_outlook(&keys(), self.now, 60, rows);
        let applied = self.world.apply(step.clone());
        let outcome = match (&applied.outcome, predict(self.model.clone(), &step)) {
            (Ok(Response::QueueStep(outcome)), Some(model)) => {
                self.model = model;
                outcome
            }
            (Err(ApplyError::InvalidPush(_)), None) => {
                self.model.covered.insert("refusal");
                return;
            }
            (outcome, _) => panic!("unexpected {outcome:?} of {step:?}"),
        };
        for (finish, it) in step.finish.iter().zip(&outcome.result.finished) {
            assert!(!it.is_lost, "{finish:?}");
        }
        if let Some(claim) = step.claims.first() {
            self.check_claim(claim, &applied, outcome);
            if step.finish.is_empty() {
                // An idle worker would otherwise sleep beside a job, or claim in a busy loop.
                let expected = outlook.available.min(outlook.slots);
                assert!(outcome.jobs.len() <= expected, "{outlook:?}");
                assert!(expected == 0 || !applied.events.is_empty(), "{outlook:?}");
            }
        }
        self.compare(!step.claims.is_empty() || step.push.is_empty() && step.finish.is_empty());
    }

    fn check_claim(&mut self, claim: &QueueClaim, applied: &Applied, outcome: &QueueStepOutcome) {
        let (keys, model) = (keys(), &mut self.model);
        let stored = stored_states(&self.world).0;
        // The claim has the last revision of its step.
        let has_written = !outcome.jobs.is_empty() || outcome.result.is_incomplete;
        let last = applied.events.last().filter(|_| has_written);
        let events = last.into_iter().flat_map(|it| it.events.iter());
        let set_aside: Vec<_> = events
            .filter(|it| it.kind == EventKind::Delete)
            .filter_map(|it| {
                let key = &it.kv.key;
                let parked = keys.parse_later(key).filter(|(due, _)| *due == 0);
                model.covered.extend(parked.as_ref().map(|_| "parking"));
                let id = keys.id(Dir::Item, key).or(keys.id(Dir::Job, key));
                id.map(str::to_owned).or(parked.map(|(_, id)| id))
            })
            .filter(|id| stored.get(id) != Some(&Claimed))
            .collect();
        let rivals = |model: &Model| -> BTreeSet<_> {
            let ready = model.jobs.iter().filter(|it| {
                // A job that is set aside uses its tenant's turn.
                set_aside.is_empty()
                    && !it.is_set_aside
                    && model.state(it, self.now) == Available
                    && model.has_slot(&it.spec.tenant)
            });
            ready
                .map(|it| (it.spec.priority, it.spec.tenant.clone()))
                .collect()
        };
        assert!(has_written || rivals(model).is_empty(), "a slot is unused");
        for delivery in &outcome.jobs {
            let job = model.job(&delivery.id).clone();
            model.take_turn(&job, &rivals(model));
            model.deliver(claim.lease, delivery, self.now);
        }
        for id in &set_aside {
            let job = model.job(id).clone();
            match stored.get(id) {
                None if model.is_superseded(&job) => model.remove(id),
                Some(Dead) if model.is_exhausted(&job) && !model.is_superseded(&job) => {
                    model.dead_letter(&job, self.now)
                }
                Some(Delayed) if job.attempt > 0 || job.is_set_aside => {
                    model.job(id).is_set_aside = true
                }
                state => panic!("a claim has moved {job:?} to {state:?}"),
            }
        }
    }

    fn compare(&mut self, has_promoted: bool) {
        let (states, attempted) = stored_states(&self.world);
        for job in &self.model.jobs {
            match (self.model.state(job, self.now), states.get(&job.id)) {
                (Available, Some(Delayed)) if job.is_set_aside || !has_promoted => {}
                (expected, stored) => assert_eq!(stored, Some(&expected), "{job:?}"),
            }
        }
        assert_eq!(states.len(), self.model.jobs.len(), "{states:?}");
        for job in self.model.jobs.iter_mut().filter(|it| it.claim.is_none()) {
            job.is_abandoned = attempted.contains(&job.id);
        }
        // The tenants' turns restart in an empty queue.
        if self.model.jobs.iter().all(|it| it.died.is_some()) {
            self.model.overtakers.clear();
        }
        self.states = states;
    }
}

/// Applies a step up to its claim. Returns `None` if the step is refused.
fn predict(mut model: Model, step: &QueueStep) -> Option<Model> {
    model.begin_step();
    let (mut sets, mut pushes) = (model.unfinished_sets(), vec![(step, String::new())]);
    for finish in step.finish.iter().filter(|it| it.action() != Action::Start) {
        model.job(&finish.id).claim = None;
        let job = model.job(&finish.id).clone();
        pushes.extend(
            finish
                .follow_ups
                .iter()
                .map(|it| (it, job.spec.tenant.clone())),
        );
        match finish.action() {
            Action::Acknowledge => model.remove(&job.id),
            _ if model.is_superseded(&job) => {
                model.remove(&job.id);
                model.covered.insert("supersession");
            }
            Action::Fail if finish.attempts == 1 || model.is_exhausted(&job) => {
                model.dead_letter(&job, step.now)
            }
            action => {
                let backoff = (action == Action::Fail).then_some(BACKOFF_MS);
                let job = model.job(&job.id);
                job.spec.due = step.now + finish.retry_ms.or(backoff).unwrap_or(0);
                job.is_abandoned &= job.spec.due == step.now;
            }
        }
    }
    for (index, (step, tenant)) in pushes.into_iter().enumerate() {
        let mut jobs = step.push.clone();
        for job in jobs.iter_mut().filter(|it| it.tenant.is_empty()) {
            job.tenant.clone_from(&tenant);
        }
        for (new, job) in new_ids(step, &jobs, index > 0).into_iter().zip(jobs) {
            model.push(new.id, job, &sets)?;
            sets.extend(model.unfinished_sets());
        }
    }
    model.release_waiters(step.now);
    Some(model)
}

/// Returns the IDs that the jobs of a push get unless they are duplicates.
fn new_ids(step: &QueueStep, jobs: &[QueuePush], is_follow_up: bool) -> Vec<pb::PushJobResponse> {
    let jobs = jobs.iter().map(|job| {
        (
            job.priority as u16,
            Tags {
                is_follow_up,
                ..tags(job)
            },
        )
    });
    pushed(
        jobs,
        &QueueStepResult {
            now: step.now,
            seed: step.seed,
            has_key_tags: true,
            ..QueueStepResult::default()
        },
    )
}

/// Returns the state of each job, and the jobs with an attempt that has no outcome.
fn stored_states(world: &World) -> (BTreeMap<String, JobState>, BTreeSet<String>) {
    let (keys, mut dirs) = (keys(), BTreeMap::<_, Vec<_>>::new());
    let mut attempted = BTreeSet::new();
    for pair in world.range(everything()).unwrap().kvs {
        let (_, dir) = split_key(&pair.key).unwrap();
        let tail = str::from_utf8(keys.tail(dir, &pair.key).unwrap()).unwrap();
        let id = match dir {
            Dir::Claim | Dir::Dead | Dir::Item | Dir::Job => tail.to_owned(),
            Dir::Later => keys.parse_later(&pair.key).unwrap().1,
            Dir::Group => id::from_segment(tail.split_once('/').unwrap().1),
            _ => {
                attempted.extend((dir == Dir::Attempt).then(|| tail.to_owned()));
                continue;
            }
        };
        dirs.entry(id).or_default().push(dir);
    }
    let states = dirs.into_iter().map(|(id, mut dirs)| {
        dirs.retain(|dir| *dir != Dir::Group);
        let state = match dirs[..] {
            [] => Blocked,
            [Dir::Item | Dir::Job] => Available,
            [Dir::Claim, Dir::Item | Dir::Job] => Claimed,
            [Dir::Later] => Delayed,
            [Dir::Dead] => Dead,
            _ => panic!("{id} is in {dirs:?}"),
        };
        (id, state)
    });
    (states.collect(), attempted)
}

#[test]
fn a_queue_with_tenants_and_sets_follows_the_model_and_drains_without_a_trace() {
    let mut covered = BTreeSet::new();
    for seed in seeds(12) {
        let mut episode = Episode {
            seed,
            rng: StdRng::seed_from_u64(seed),
            now: NOW,
            world: World::new(),
            model: Model::default(),
            states: BTreeMap::new(),
        };
        (1..=WORKERS).for_each(|lease| episode.crash(lease));
        episode.change_policy();
        for _ in 0..10 {
            (0..30).for_each(|_| episode.act());
            // Compacting keeps the checks cheap, and the restart rebuilds the indexes.
            let world = &mut episode.world;
            world.apply(compact(world.state.revision()));
            world.compact_physically();
            world.state = world.reloaded();
        }
        episode.drain();
        covered.append(&mut episode.model.covered);
    }
    let expected = [
        "breakage",
        "parking",
        "refusal",
        "release",
        "revival",
        "supersession",
        "turn",
    ];
    assert_eq!(Vec::from_iter(covered), expected);
}
