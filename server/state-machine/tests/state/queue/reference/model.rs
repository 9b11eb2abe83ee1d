//! A queue as the manual describes it. It has a list of jobs, and no keys, tags or indexes.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::log::QueuePush;
use baton_proto::v1::{self as pb, JobState, OnDuplicate};
use baton_recipes_core::job_queue::Policy;

#[derive(Clone, Debug, Default)]
pub struct Job {
    pub id: String,
    pub spec: QueuePush,
    /// Position among all pushes.
    pub number: usize,
    /// The worker's lease, and the delivery.
    pub claim: Option<(i64, pb::Job)>,
    /// Number of the last delivered attempt.
    pub attempt: u32,
    pub died: Option<u64>,
    pub awaits_set: bool,
    /// Whether an attempt has no outcome yet, so that `RUN_AFTER` cannot rely on the job.
    pub is_abandoned: bool,
    /// Whether the planner may delay the job for a time of its own choice.
    pub is_set_aside: bool,
    /// Whether the job replaces the earlier live job with its key.
    pub replaces: bool,
    /// Whether the key has had a newer payload while the job was dead.
    pub is_outdated: bool,
    /// Whether the job is a dead part, and a later batch has begun under the name of its set.
    pub is_disowned: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Model {
    /// In the order of their push or revival.
    pub jobs: Vec<Job>,
    pub policy: Policy,
    pub open_sets: BTreeSet<String>,
    /// The sets of which a purge has deleted parts.
    pub broken_sets: BTreeSet<String>,
    /// The sets that had parts when the current step began, but had ended.
    ended_sets: BTreeSet<String>,
    /// The tenants that were served at a priority while another could have been.
    pub overtakers: BTreeMap<(u32, String), BTreeSet<String>>,
    pub covered: BTreeSet<&'static str>,
    pushes: usize,
}

impl Model {
    pub fn job(&mut self, id: &str) -> &mut Job {
        let job = self.jobs.iter_mut().find(|job| job.id == id);
        job.unwrap_or_else(|| panic!("{id} has ended"))
    }

    pub fn remove(&mut self, id: &str) {
        self.jobs.retain(|job| job.id != id);
    }

    fn live(&self) -> impl DoubleEndedIterator<Item = &Job> {
        self.jobs.iter().filter(|job| job.died.is_none())
    }

    pub fn holder(&self, key: &str) -> Option<&Job> {
        self.live()
            .rfind(|job| !key.is_empty() && job.spec.key == key)
    }

    pub fn successor(&self, job: &Job) -> Option<&Job> {
        self.holder(&job.spec.key).filter(|it| it.id != job.id)
    }

    pub fn is_superseded(&self, job: &Job) -> bool {
        self.successor(job).is_some_and(|it| it.replaces)
    }

    /// Whether an earlier live job has the same group or key.
    pub fn follows(&self, job: &Job, name: fn(&QueuePush) -> &str) -> bool {
        let mut earlier = self.live().take_while(|it| it.id != job.id);
        !name(&job.spec).is_empty() && earlier.any(|it| name(&it.spec) == name(&job.spec))
    }

    pub fn unfinished_sets(&self) -> BTreeSet<String> {
        self.jobs
            .iter()
            .map(|job| job.spec.part_of.clone())
            .collect()
    }

    /// Whether a job waits for the set, or may yet be pushed to do so.
    pub fn is_pending(&self, set: &str) -> bool {
        let mut waiting = self.jobs.iter().filter(|it| it.awaits_set);
        !set.is_empty() && (self.open_sets.contains(set) || waiting.any(|it| it.spec.after == set))
    }

    pub fn has_slot(&self, tenant: &str) -> bool {
        let claimed = || self.live().filter(|job| job.claim.is_some());
        let own = claimed().filter(|job| !tenant.is_empty() && job.spec.tenant == tenant);
        let is_below =
            |count: usize, limit: Option<u32>| limit.is_none_or(|it| count < it as usize);
        is_below(claimed().count(), self.policy.concurrency)
            && is_below(own.count(), self.policy.tenant_concurrency)
    }

    pub fn is_exhausted(&self, job: &Job) -> bool {
        job.attempt >= self.policy.attempts.unwrap_or(25)
    }

    pub fn state(&self, job: &Job, now: u64) -> JobState {
        if job.died.is_some() {
            JobState::Dead
        } else if job.claim.is_some() {
            JobState::Claimed
        } else if job.awaits_set || self.follows(job, |it| &it.group) {
            JobState::Blocked
        } else if job.spec.due > now {
            JobState::Delayed
        } else {
            JobState::Available
        }
    }

    /// Returns `None` if the push is refused. `sets` have had a part during the step.
    pub fn push(&mut self, id: String, spec: QueuePush, sets: &BTreeSet<String>) -> Option<()> {
        let replaces = spec.on_duplicate == OnDuplicate::Replace as i32;
        let skips = spec.on_duplicate == OnDuplicate::Skip as i32;
        let holder = self.holder(&spec.key).cloned();
        if let Some(holder) = &holder {
            if holder.spec.part_of != spec.part_of && !(skips && spec.part_of.is_empty()) {
                return None;
            }
            if skips || !replaces && holder.claim.is_none() && !holder.is_abandoned {
                return Some(());
            }
        }
        self.supersede(&spec, replaces);
        if let Some(holder) = holder.as_ref().filter(|it| replaces && it.claim.is_none()) {
            let is_blocked = self.follows(holder, |it| &it.group);
            let job = self.job(&holder.id);
            (job.spec.payload, job.spec.due) =
                (spec.payload, if is_blocked { 0 } else { spec.due });
            (job.replaces, job.is_outdated, job.is_abandoned) = (true, false, false);
            return Some(());
        }
        let awaits_set = !spec.after.is_empty();
        if awaits_set && !self.open_sets.remove(&spec.after) && !sets.contains(&spec.after) {
            return None;
        }
        if !self
            .live()
            .any(|it| it.awaits_set && it.spec.after == spec.part_of)
        {
            self.open_sets.insert(spec.part_of.clone());
        }
        if self.ended_sets.remove(&spec.part_of) {
            for job in self
                .jobs
                .iter_mut()
                .filter(|it| it.spec.part_of == spec.part_of)
            {
                job.is_disowned = true;
            }
        }
        self.pushes += 1;
        self.jobs.push(Job {
            id,
            spec,
            number: self.pushes,
            awaits_set,
            replaces,
            is_set_aside: holder.is_some(),
            ..Job::default()
        });
        Some(())
    }

    /// Applies a new payload to the other jobs with its key.
    fn supersede(&mut self, new: &QueuePush, replaces: bool) {
        self.jobs.retain_mut(|job| {
            if new.key.is_empty() || job.spec.key != new.key {
                return true;
            }
            if replaces {
                job.spec.due = 0;
            }
            let is_newest_dead = job.died.is_some() && !job.is_outdated;
            job.is_outdated |= is_newest_dead;
            let stands_in = match job.spec.part_of.as_str() {
                "" => replaces,
                set => set == new.part_of,
            };
            !(is_newest_dead && stands_in)
        });
    }

    pub fn release_waiters(&mut self, now: u64) {
        let before = self.clone();
        for job in self.jobs.iter_mut().filter(|it| it.awaits_set) {
            let mut parts = before
                .jobs
                .iter()
                .filter(|it| it.spec.part_of == job.spec.after && !it.is_disowned);
            if before.broken_sets.contains(&job.spec.after) {
                (job.awaits_set, job.died) = (false, Some(now));
                self.covered.insert("breakage");
            } else if parts.all(|it| it.died.is_some() && job.spec.allows_dead_parts) {
                job.awaits_set = false;
                self.covered.insert("release");
            }
        }
        self.reset_ended_sets(&before);
    }

    pub fn begin_step(&mut self) {
        let before = self.clone();
        self.reset_ended_sets(&before);
        self.ended_sets = before.unfinished_sets();
        self.ended_sets
            .retain(|set| !set.is_empty() && before.has_ended(set));
    }

    /// Whether a set's parts have all ended, and no job may wait for it.
    fn has_ended(&self, set: &str) -> bool {
        !self.is_pending(set) && self.live().all(|it| it.spec.part_of != set)
    }

    fn reset_ended_sets(&mut self, before: &Self) {
        self.broken_sets.retain(|set| !before.has_ended(set));
        for job in &mut self.jobs {
            job.is_disowned &= !before.has_ended(&job.spec.part_of);
        }
    }

    pub fn dead_letter(&mut self, job: &Job, now: u64) {
        let has_successor = self.successor(job).is_some();
        let job = self.job(&job.id);
        job.died = Some(now);
        job.is_outdated |= has_successor;
    }

    pub fn revive(&mut self, job: &Job) {
        if self.holder(&job.spec.key).is_none() {
            let mut job = job.clone();
            (job.died, job.attempt, job.spec.due) = (None, 0, 0);
            job.is_disowned = false;
            self.remove(&job.id);
            self.jobs.push(job);
            self.covered.insert("revival");
        }
    }

    /// Checks that a job may run, and claims it.
    pub fn deliver(&mut self, lease: i64, delivery: &pb::Job, now: u64) {
        let job = self.job(&delivery.id).clone();
        assert_eq!(self.state(&job, now), JobState::Available, "{job:?}");
        assert!(self.has_slot(&job.spec.tenant), "over a limit: {job:?}");
        assert!(!self.is_superseded(&job), "superseded: {job:?}");
        assert!(!self.follows(&job, |it| &it.key), "too early: {job:?}");
        assert_eq!(
            job.spec.payload,
            super::texts(std::slice::from_ref(delivery))
        );
        assert_eq!(job.spec.tenant, delivery.tenant);
        let job = self.job(&delivery.id);
        (job.attempt, job.is_set_aside) = (delivery.attempt, false);
        job.claim = Some((lease, delivery.clone()));
    }

    /// Checks that a job overtakes no more urgent one, and its tenant no other tenant twice.
    pub fn take_turn(&mut self, job: &Job, rivals: &BTreeSet<(u32, String)>) {
        let own = (job.spec.priority, job.spec.tenant.clone());
        self.overtakers
            .retain(|it, _| rivals.contains(it) && *it != own);
        for rival in rivals.iter().filter(|it| it.0 <= own.0 && **it != own) {
            assert_eq!(rival.0, own.0, "{job:?} overtakes {rival:?}");
            // A parked suspect has had its turn.
            if !job.is_set_aside {
                let overtakers = self.overtakers.entry(rival.clone()).or_default();
                assert!(
                    overtakers.insert(own.1.clone()),
                    "{job:?} takes the turn of {rival:?}"
                );
                self.covered.insert("turn");
            }
        }
    }
}
