//! Plans the push of a step: deduplication, capacity and the order within groups.

use std::collections::{BTreeMap, BTreeSet};

use baton_proto::etcdserverpb::RequestOp;
use baton_proto::log::{QueueDuplicate, QueuePush, QueueStep, QueueStepResult};
use baton_proto::v1 as pb;

use super::view::len;
use super::{Phase, Plan, Planner, View};
use crate::job_queue::{Dir, JobMetadata, Keys, NewJob, Policy, id};
use crate::txn::if_created;

impl From<NewJob> for QueuePush {
    fn from(job: NewJob) -> Self {
        Self {
            payload: job.payload,
            priority: job.priority.into(),
            due: job.due.map_or(0, |due| due.max(1)),
            group: job.metadata.group.unwrap_or_default(),
            key: job.metadata.key.unwrap_or_default(),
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
            group: text(&job.group),
            key: text(&job.key),
            ..JobMetadata::default()
        },
    }
}

fn priority(priority: u32) -> u16 {
    u16::try_from(priority).unwrap_or(u16::MAX)
}

pub(super) fn is_valid(job: &QueuePush) -> bool {
    job.priority <= u16::MAX.into() && (job.group.is_empty() || new_job(job).validate().is_ok())
}

/// Returns the id of the job at `index` of a push of `len` jobs.
fn job_id(priority: u16, now: u64, seed: u64, index: usize, len: usize) -> String {
    id::timed(priority, now, seed, (len > 1).then_some(index))
}

fn id_in(step: &QueueStep, index: usize) -> String {
    let priority = priority(step.push[index].priority);
    job_id(priority, step.now, step.seed, index, step.push.len())
}

/// Returns the operation that pushes the job at `index` of a valid step, if no earlier job of the step affects it.
pub fn push_op(keys: &Keys, step: &QueueStep, index: usize) -> RequestOp {
    new_job(&step.push[index]).push(keys, &id_in(step, index), false)
}

/// Returns the response for each job of a push that was not refused, given the priorities of all its jobs.
pub fn pushed(priorities: &[u16], result: &QueueStepResult) -> Vec<pb::PushJobResponse> {
    let mut duplicates = result.duplicates.iter().peekable();
    let responses = priorities.iter().enumerate().map(|(index, priority)| {
        let duplicate = duplicates.next_if(|duplicate| duplicate.index as usize == index);
        pb::PushJobResponse {
            id: match duplicate {
                Some(duplicate) => duplicate.id.clone(),
                None => job_id(*priority, result.now, result.seed, index, priorities.len()),
            },
            existed: duplicate.is_some(),
        }
    });
    responses.collect()
}

impl Planner<'_> {
    pub(super) fn plan_push(&self, view: &impl View, from: usize) -> Plan {
        let step = self.step;
        let mut plan = Plan {
            next: Phase::Promote,
            ..Plan::default()
        };
        (plan.result.now, plan.result.seed) = (step.now, step.seed);
        if from == 0 && !self.has_room(view) {
            plan.result.is_full = true;
            plan.next = Phase::Done;
            return plan;
        }
        let mut ids_by_key: BTreeMap<&str, String> = BTreeMap::new();
        // The number of breaks before each group's latest job, and that job's priority.
        let mut groups: BTreeMap<&str, (usize, u32)> = BTreeMap::new();
        for (index, job) in step.push.iter().enumerate().skip(from) {
            let id = id_in(step, index);
            if !job.key.is_empty() {
                let existing = ids_by_key.get(job.key.as_str()).cloned();
                if let Some(id) = existing.or_else(|| self.holder_of(view, &job.key, &mut plan)) {
                    let index = index as u32;
                    plan.result.duplicates.push(QueueDuplicate { index, id });
                    continue;
                }
                ids_by_key.insert(&job.key, id.clone());
            }
            let previous = groups.get(job.group.as_str()).copied();
            // A group's keys of one revision sort by priority, so a more urgent job would overtake its predecessor.
            if previous
                .is_some_and(|(breaks, last)| breaks == plan.breaks.len() && job.priority < last)
            {
                if self.is_guarded {
                    plan.next = Phase::Push(index);
                    break;
                }
                plan.breaks.push(plan.txn.success.len());
            }
            if !job.group.is_empty() {
                groups.insert(&job.group, (plan.breaks.len(), job.priority));
            }
            let push = new_job(job).push(&self.keys, &id, previous.is_some());
            plan.txn.success.push(push);
        }
        plan
    }

    /// Returns the id of the stored job that has a deduplication key.
    fn holder_of(&self, view: &impl View, key: &str, plan: &mut Plan) -> Option<String> {
        let key = self.keys.key(Dir::Dedup, key);
        let found = view.pair(key.clone());
        if self.is_guarded {
            let created = found.as_ref().map_or(0, |pair| pair.create_revision);
            plan.txn.compare.push(if_created(&key, created));
        }
        Some(String::from_utf8_lossy(&found?.value).into_owned())
    }

    /// Whether all jobs fit into the queue. Duplicates need no room.
    fn has_room(&self, view: &impl View) -> bool {
        let policy = view.policy().with_overrides(Policy {
            capacity: (self.step.capacity > 0).then_some(self.step.capacity),
            ..Policy::default()
        });
        let Some(capacity) = policy.capacity else {
            return true;
        };
        let mut seen = BTreeSet::new();
        let is_stored = |key: &str| view.find(&self.keys.key(Dir::Dedup, key)).is_some();
        let jobs = self.step.push.iter();
        let new =
            jobs.filter(|job| job.key.is_empty() || seen.insert(&job.key) && !is_stored(&job.key));
        let new = new.count() as u64;
        new == 0 || len(view).saturating_add(new) <= capacity
    }
}
