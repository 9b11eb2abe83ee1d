//! The deduplication modes: the jobs of one key never overlap, and a job runs after each acknowledged push.

use std::collections::{BTreeMap, BTreeSet};

use super::super::violation;
use super::{Change, Step, job_events};
use crate::history::{History, JobEvent, Nanos};
use crate::verdict::Judgement;

/// The jobs that have a deduplication key.
#[derive(Default)]
pub(super) struct Keys {
    /// The jobs, by ID.
    jobs: BTreeMap<String, Job>,
    /// ID of the claimed job of each key.
    running: BTreeMap<String, String>,
}

#[derive(Default)]
struct Job {
    key: String,
    /// Names of the payloads that the job has had.
    payloads: BTreeSet<String>,
    /// When a witness saw the latest claim with the current payload.
    last_claim: Option<Nanos>,
}

impl Keys {
    pub fn apply(&mut self, step: &Step, judgement: &mut Judgement) {
        for (id, change) in &step.changes {
            if let Change::Stored(payload) = change
                && !payload.key.is_empty()
            {
                let job = self.jobs.entry(id.clone()).or_default();
                let is_successor = job.key.is_empty() && self.running.contains_key(&payload.key);
                judgement.count("successors", usize::from(is_successor));
                judgement.count("replaced", usize::from(!job.key.is_empty()));
                job.key.clone_from(&payload.key);
                job.payloads.insert(payload.name.clone());
                job.last_claim = None;
            }
            let Some(job) = self.jobs.get_mut(id) else {
                continue;
            };
            match change {
                Change::Claimed => {
                    job.last_claim = Some(step.seen);
                    if let Some(other) = self.running.insert(job.key.clone(), id.clone()) {
                        let what = format!("jobs {other} and {id} of key {} ran at once", job.key);
                        judgement.violated(step.violation(&what));
                    }
                }
                Change::Unclaimed => drop(self.running.remove(&job.key)),
                _ => {}
            }
        }
    }

    /// Checks that the job that a push returned was claimed afterwards. The queue must have been drained.
    pub fn check_pushes(&self, history: &History, judgement: &mut Judgement) {
        for (op, event) in job_events(history) {
            let payload = match event {
                JobEvent::Requested => None,
                JobEvent::Replaced(payload) => Some(payload),
                _ => continue,
            };
            judgement.count("pushes with a key", 1);
            let what = match self.jobs.get(&op.name) {
                None => "pushed this job, which was lost",
                Some(job) if payload.is_some_and(|it| !job.payloads.contains(it)) => {
                    "pushed with REPLACE, but this job never had that payload"
                }
                Some(job) if job.last_claim.is_none_or(|seen| seen < op.asked) => {
                    "pushed a job with this job's key, but this job did not run afterwards"
                }
                Some(_) => continue,
            };
            judgement.violated(violation(op, what.to_owned()));
        }
    }
}
