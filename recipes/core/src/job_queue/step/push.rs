//! Plans the push of a step: deduplication, capacity and the order within groups.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::{QueueDuplicate, QueuePush, QueueStep, QueueStepResult};
use baton_proto::v1::{self as pb, OnDuplicate};

use super::view::{direct_len, len};
use super::{Phase, Plan, Planner, Rules, View, sets};
use crate::job_queue::{
    Dir, JobEvent, JobMetadata, JobOptions, Keys, NewJob, Policy, Relations, Tags, id,
};

impl From<NewJob> for QueuePush {
    fn from(job: NewJob) -> Self {
        Self {
            payload: job.payload,
            priority: job.priority.into(),
            due: job.due.map_or(0, |due| due.max(1)),
            group: job.metadata.group.unwrap_or_default(),
            key: job.metadata.key.unwrap_or_default(),
            headers: job.metadata.options.headers,
            attempts: job.metadata.options.attempts.unwrap_or_default(),
            time_limit_ms: job.metadata.options.time_limit_ms.unwrap_or_default(),
            on_duplicate: job.on_duplicate.into(),
            tenant: job.metadata.relations.tenant.unwrap_or_default(),
            part_of: job.metadata.relations.part_of.unwrap_or_default(),
            after: job.metadata.relations.after.unwrap_or_default(),
            allows_empty_set: job.allows_empty_set,
            allows_dead_parts: job.metadata.relations.allows_dead_parts,
        }
    }
}

fn new_job(job: &QueuePush) -> NewJob {
    let text = |text: &String| (!text.is_empty()).then(|| text.clone());
    NewJob {
        payload: job.payload.clone(),
        priority: priority(job.priority),
        due: (job.due > 0).then_some(job.due),
        metadata: JobMetadata {
            relations: Relations::new(&job.tenant, &job.part_of, &job.after, job.allows_dead_parts),
            group: text(&job.group),
            key: text(&job.key),
            options: JobOptions {
                headers: job.headers.clone(),
                attempts: (job.attempts > 0).then_some(job.attempts),
                time_limit_ms: (job.time_limit_ms > 0).then_some(job.time_limit_ms),
                ..JobOptions::default()
            },
            ..JobMetadata::default()
        },
        on_duplicate: on_duplicate(job),
        allows_empty_set: job.allows_empty_set,
    }
}

/// Returns the tags of a job's relations.
pub(super) fn tags(job: &QueuePush) -> Tags {
    Tags {
        allows_dead_parts: job.allows_dead_parts,
        ..Tags::of_names([&job.tenant, &job.part_of, &job.after])
    }
}

/// Returns all tags of a job's ID. Earlier rules have only those of its relations.
pub(super) fn id_tags(job: &QueuePush, has_key_tags: bool, is_follow_up: bool) -> Tags {
    match has_key_tags {
        true => Tags {
            is_follow_up,
            key: Tags::hash(&job.key),
            ..tags(job)
        },
        false => tags(job),
    }
}

fn on_duplicate(job: &QueuePush) -> OnDuplicate {
    job.on_duplicate.try_into().unwrap_or_default()
}

pub(super) fn has_options(job: &QueuePush) -> bool {
    !job.headers.is_empty()
        || (job.attempts, job.time_limit_ms, job.on_duplicate) != (0, 0, 0)
        || tags(job) != Tags::default()
}

/// Returns the job that stands for all jobs of a step with the same key, unless they all skip duplicates: the last one that
/// replaces, or else the first one that runs afterwards.
fn overriding(step: &QueueStep) -> BTreeMap<&str, &QueuePush> {
    let mut jobs = BTreeMap::new();
    for job in &step.push {
        match on_duplicate(job) {
            OnDuplicate::Skip => {}
            OnDuplicate::RunAfter => _ = jobs.entry(job.key.as_str()).or_insert(job),
            OnDuplicate::Replace => _ = jobs.insert(job.key.as_str(), job),
        }
    }
    jobs
}

/// Returns the job with the content of `other`, and the priority, group, tenant and set of `first`.
fn with_content(first: &QueuePush, other: &QueuePush) -> NewJob {
    new_job(&QueuePush {
        priority: first.priority,
        group: first.group.clone(),
        tenant: first.tenant.clone(),
        part_of: first.part_of.clone(),
        due: if first.group.is_empty() { other.due } else { 0 },
        ..other.clone()
    })
}

pub(super) fn priority(priority: u32) -> u16 {
    u16::try_from(priority).unwrap_or(u16::MAX)
}

pub(super) fn is_valid(job: &QueuePush) -> bool {
    job.priority <= u16::MAX.into()
        && (job.group.is_empty() && !has_options(job) || new_job(job).validate().is_ok())
}

/// Returns the id of the job at `index` of a push of `len` jobs.
fn job_id((priority, tags): (u16, Tags), now: u64, seed: u64, index: usize, len: usize) -> String {
    match tags == Tags::default() {
        true => id::timed(priority, now, seed, (len > 1).then_some(index)),
        false => format!("{}{tags}", id::timed(priority, now, seed, Some(index))),
    }
}

fn id_in(step: &QueueStep, index: usize, tags: Tags) -> String {
    job_id(
        (priority(step.push[index].priority), tags),
        step.now,
        step.seed,
        index,
        step.push.len(),
    )
}

/// Returns the operation that pushes the job at `index` of a valid step, if no earlier job of the step affects it.
pub fn push_op(keys: &Keys, step: &QueueStep, index: usize) -> RequestOp {
    let job = &step.push[index];
    new_job(job).push(keys, &id_in(step, index, tags(job)), false)
}

/// Returns the response for each job of a push that was not refused, given its priority and tags.
pub fn pushed(
    jobs: impl ExactSizeIterator<Item = (u16, Tags)>,
    result: &QueueStepResult,
) -> Vec<pb::PushJobResponse> {
    let (mut duplicates, len) = (result.duplicates.iter().peekable(), jobs.len());
    let responses = jobs.enumerate().map(|(index, mut job)| {
        if !result.has_key_tags {
            job.1.key = 0;
        }
        let duplicate = duplicates.next_if(|duplicate| duplicate.index as usize == index);
        pb::PushJobResponse {
            id: match duplicate {
                Some(duplicate) => duplicate.id.clone(),
                None => job_id(job, result.now, result.seed, index, len),
            },
            existed: duplicate.is_some(),
        }
    });
    responses.collect()
}

impl<R: Rules> Planner<'_, R> {
    /// Returns the plan, or the reason for refusing the push.
    pub(super) fn plan_push(&self, view: &impl View) -> Result<Plan, String> {
        let step = self.step;
        let mut plan = Plan {
            next: Phase::Promote,
            ..Plan::default()
        };
        (plan.result.now, plan.result.seed) = (step.now, step.seed);
        plan.result.has_key_tags = R::HAS_OUTCOMES;
        if self.origin.is_none() && !self.has_room(view) {
            plan.result.is_full = true;
            plan.next = Phase::Done;
            return Ok(plan);
        }
        let mut ids_by_key: BTreeMap<&str, String> = BTreeMap::new();
        // The number of breaks before each group's latest job, and that job's priority.
        let mut groups: BTreeMap<&str, (usize, u32)> = BTreeMap::new();
        let (overriding, mut delayed, mut named) = (overriding(step), 0, sets::Named::new());
        for (index, job) in step.push.iter().enumerate() {
            let id = id_in(
                step,
                index,
                id_tags(job, R::HAS_OUTCOMES, self.origin.is_some()),
            );
            let other = overriding.get(job.key.as_str());
            let mode = other.map_or(OnDuplicate::Skip, |other| on_duplicate(other));
            let (mut predecessor, mut replaces_dead_part) = (None, false);
            let mut existing = ids_by_key.get(job.key.as_str()).cloned();
            if !job.key.is_empty() && existing.is_none() {
                let holder = self.holder(view, &job.key);
                if holder.is_none()
                    && let Some(id) = self.completed_duplicate(view, job, mode, &named)
                {
                    let index = index as u32;
                    plan.result.duplicates.push(QueueDuplicate { index, id });
                    continue;
                }
                self.limit_delayed(job, mode, &mut delayed, &mut plan);
                match (holder, other) {
                    (Some(holder), _)
                        if self.needs_successor(view, &holder, mode)
                            || self.would_miss_parts(view, job, &holder, &named) =>
                    {
                        predecessor = Some(holder)
                    }
                    (Some(holder), Some(other)) if mode == OnDuplicate::Replace => {
                        let ops = self.replace(view, &holder, new_job(other));
                        plan.txn.success.extend(ops);
                        ids_by_key.insert(&job.key, holder.clone());
                        existing = Some(holder);
                    }
                    (holder, _) => existing = holder,
                }
                if existing.is_none() {
                    ids_by_key.insert(&job.key, id.clone());
                }
                if R::HAS_RELATIONS
                    && let Some(id) = ids_by_key.get(job.key.as_str())
                {
                    let ops;
                    (ops, replaces_dead_part) =
                        self.supersede_dead(view, &job.key, id, mode == OnDuplicate::Replace);
                    plan.txn.success.extend(ops);
                }
            }
            if R::HAS_RELATIONS
                && let Some(holder) = existing.as_ref().or(predecessor.as_ref())
            {
                sets::check_duplicate(job, holder, mode)?;
            }
            if let Some(id) = existing {
                let index = index as u32;
                plan.result.duplicates.push(QueueDuplicate { index, id });
                continue;
            }
            self.name_set(view, job, replaces_dead_part, &mut named)?;
            let previous = groups.get(job.group.as_str()).copied();
            // A group's keys of one revision sort by priority, so a more urgent job would overtake its predecessor.
            if previous
                .is_some_and(|(breaks, last)| breaks == plan.breaks.len() && job.priority < last)
            {
                plan.breaks.push(plan.txn.success.len());
            }
            if !job.group.is_empty() {
                groups.insert(&job.group, (plan.breaks.len(), job.priority));
            }
            let other = other.filter(|_| predecessor.is_some() || mode == OnDuplicate::Replace);
            let mut new = other.map_or_else(|| new_job(job), |other| with_content(job, other));
            plan.events.push(JobEvent::Pushed);
            let (ops, is_blocked) = (&mut plan.txn.success, previous.is_some());
            match predecessor {
                Some(holder) => {
                    if mode == OnDuplicate::Replace {
                        new.metadata.relations.replaces = R::HAS_RELATIONS;
                        ops.extend(R::supersede(self, view, &holder));
                    }
                    ops.extend(self.succeed(view, &id, &mut new, holder));
                    ops.extend(new.create(&self.keys, &id, is_blocked));
                    ops.push(self.hold(&job.key, &id));
                }
                None => ops.push(new.push(&self.keys, &id, is_blocked)),
            }
        }
        self.update_sets(view, named, &mut plan);
        Ok(plan)
    }

    /// Begins a new revision if the current one may be full of delayed jobs with a deduplication key.
    fn limit_delayed(
        &self,
        job: &QueuePush,
        mode: OnDuplicate,
        delayed: &mut usize,
        plan: &mut Plan,
    ) {
        if job.due > 0 || mode != OnDuplicate::Skip {
            *delayed += 1;
            if delayed.is_multiple_of(R::delayed_per_revision(self.step)) {
                plan.breaks.push(plan.txn.success.len());
            }
        }
    }

    /// Returns the number of jobs that the step adds to the queue. Duplicates do not count.
    pub fn added(&self, view: &impl View) -> u64 {
        let (overriding, mut seen) = (overriding(self.step), BTreeSet::new());
        // Reading the holder may take a disk read, which a push that skips duplicates does not need.
        let is_new = |job: &QueuePush| match overriding.get(job.key.as_str()) {
            Some(job) => self
                .holder(view, &job.key)
                .is_none_or(|holder| self.needs_successor(view, &holder, on_duplicate(job))),
            None => {
                let completed =
                    || self.completed_duplicate(view, job, OnDuplicate::Skip, &sets::Named::new());
                view.find(&self.keys.key(Dir::Dedup, &job.key)).is_none() && completed().is_none()
            }
        };
        let jobs = self.step.push.iter();
        let new = jobs.filter(|job| job.key.is_empty() || seen.insert(&job.key) && is_new(job));
        new.count() as u64
    }

    /// Whether all jobs of the call fit into the queue.
    fn has_room(&self, view: &impl View) -> bool {
        let policy = view.policy().with_overrides(Policy {
            capacity: (self.step.capacity > 0).then_some(self.step.capacity),
            ..Policy::default()
        });
        let Some(capacity) = policy.capacity.filter(|_| !self.step.is_admitted) else {
            return true;
        };
        // Later steps skip this check, so their jobs count even if this step has only duplicates.
        let new = self.added(view).saturating_add(self.step.remaining);
        let len = if R::HAS_OUTCOMES {
            direct_len(view)
        } else {
            len(view)
        };
        new == 0 || len.saturating_add(new) <= capacity
    }
}
