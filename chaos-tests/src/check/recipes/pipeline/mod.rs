//! Checker of the job options, which the pipeline queue of the `jobs` workload uses. It replays the changes that the witness saw,
//! together with what the workers sent and received.

mod attempts;
mod follow_ups;
mod keys;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use baton_proto::mvccpb::KeyValue;

use self::attempts::Attempts;
use self::follow_ups::FollowUps;
use self::keys::Keys;
use super::super::event_log::{self, EventLog, Revision};
use super::super::fault_spans::fault_spans;
use super::{pace, violation};
use crate::history::{Delivery, History, JobEvent, Nanos, RecipeEvent, RecipeOp, Report};
use crate::model::FIRST_REVISION;
use crate::verdict::{Judgement, Violation};
use crate::workload::recipes::pipeline::{
    Completion, Payload, QUEUE, RATE_LIMIT, RATE_PERIOD_MS, RESULTS, SINK,
};

/// The checker's name.
pub const CHECKER: &str = "job options";

const PROMISE: &str = "An acknowledgement pushes its follow-ups exactly once, and its output is retained. A hung worker loses its \
     job, but not before the time limit. Only failed and abandoned attempts count, and a suspect runs alone. The jobs of one \
     deduplication key never overlap, and each push is processed. A replaced job does not run again. \
     Claims respect the queue's rate limit.";

const MILLISECOND: Nanos = 1_000_000;

/// A change of a job's key.
#[derive(Debug)]
enum Change {
    /// The job was pushed or replaced, or its payload moved to another key.
    Stored(Payload),
    /// The payload's key was deleted.
    Deleted,
    Claimed,
    Unclaimed,
    Delayed,
    Dead,
    Acknowledged(Completion),
    /// The record of the completed job was written.
    Retained(Vec<u8>),
}

/// The changes of jobs in one revision, by job ID.
struct Step {
    revision: i64,
    /// When a witness first saw the revision, which is after its commit.
    seen: Nanos,
    changes: Vec<(String, Change)>,
}

impl Step {
    fn new(revision: i64, seen: &Revision) -> Self {
        let pairs = seen.events.iter().filter_map(|event| event.kv.as_ref());
        Self {
            revision,
            seen: seen.at,
            changes: pairs.filter_map(parse).collect(),
        }
    }

    /// Returns the changes of one job.
    fn of(&self, id: &str) -> impl Iterator<Item = &Change> {
        let own = self.changes.iter().filter(move |(job, _)| job == id);
        own.map(|(_, change)| change)
    }

    /// Whether the step deletes a job without an acknowledgement.
    fn discards(&self, id: &str) -> bool {
        let explains = |it: &Change| matches!(it, Change::Acknowledged(_) | Change::Stored(_));
        self.of(id).any(|it| matches!(it, Change::Deleted)) && !self.of(id).any(explains)
    }

    fn violation(&self, what: &str) -> Violation {
        let violation = Violation::new(format!("revision {}: {what}", self.revision));
        violation.at_revision(self.revision).at(self.seen)
    }
}

fn parse(pair: &KeyValue) -> Option<(String, Change)> {
    let key = std::str::from_utf8(&pair.key).ok()?;
    if let Some(id) = key.strip_prefix(RESULTS) {
        let completion = serde_json::from_slice(&pair.value).ok()?;
        return Some((id.to_owned(), Change::Acknowledged(completion)));
    }
    let (queue, path) = key.strip_prefix("baton.recipes/queue/")?.split_once('/')?;
    let (directory, name) = path.split_once('/')?;
    let change = match (queue, directory, pair.version) {
        (QUEUE, "job" | "body", 0) => Change::Deleted,
        (QUEUE | SINK, "job" | "body", _) => {
            Change::Stored(serde_json::from_slice(&pair.value).ok()?)
        }
        (QUEUE, "claim", 0) => Change::Unclaimed,
        (QUEUE, "claim", 1) => Change::Claimed,
        (QUEUE, "dead", 1) => Change::Dead,
        (QUEUE, "done", 1..) => Change::Retained(pair.value.to_vec()),
        (QUEUE, "later", 1) => {
            // The name is `<due time>-<id>`, with a dash for the slash of the id.
            let (_, id) = name.split_once('-')?;
            return Some((id.replacen('-', "/", 1), Change::Delayed));
        }
        _ => return None,
    };
    Some((name.to_owned(), change))
}

/// The workers' records of their claims, by job ID and fencing token.
#[derive(Default)]
struct Calls<'a> {
    deliveries: BTreeMap<(&'a str, i64), (&'a RecipeOp, &'a Delivery)>,
    /// Each report, and whether it was confirmed.
    reports: BTreeMap<(&'a str, i64, Report), (&'a RecipeOp, bool)>,
    /// When the first clock fault began. Time limits and the rate limit follow the wall clock.
    clocks_fail: Option<Nanos>,
}

impl<'a> Calls<'a> {
    fn new(history: &'a History) -> Self {
        let faults = fault_spans(history).into_values();
        let of_clocks = faults.filter(|fault| fault.kind.starts_with("clock"));
        let mut calls = Self {
            clocks_fail: of_clocks.map(|fault| fault.from).min(),
            ..Self::default()
        };
        for (op, event) in job_events(history) {
            match *event {
                JobEvent::Delivered(ref delivery) => {
                    let claim = (op.name.as_str(), delivery.token);
                    calls.deliveries.insert(claim, (op, delivery));
                }
                JobEvent::Reported {
                    token,
                    report,
                    is_confirmed,
                } => {
                    let call = (op.name.as_str(), token, report);
                    calls.reports.insert(call, (op, is_confirmed));
                }
                _ => {}
            }
        }
        calls
    }

    fn were_clocks_right(&self, until: Nanos) -> bool {
        self.clocks_fail.is_none_or(|from| until < from)
    }
}

fn job_events(history: &History) -> impl Iterator<Item = (&RecipeOp, &JobEvent)> {
    history.recipe_ops.iter().filter_map(|op| match &op.what {
        RecipeEvent::Job(event) => Some((op, event)),
        _ => None,
    })
}

/// Checks the pipeline queue, if the run has used it.
pub fn judge(history: &History) -> Judgement {
    match job_events(history).next() {
        Some(_) => replay(history, &event_log::gather(history)),
        None => Judgement::new(CHECKER, PROMISE),
    }
}

fn replay(history: &History, witness: &EventLog) -> Judgement {
    let mut judgement = Judgement::new(CHECKER, PROMISE);
    judgement.inconclusive.extend(witness.lost.clone());
    let calls = Calls::new(history);
    let (mut follow_ups, mut attempts) = (FollowUps::default(), Attempts::default());
    let mut keys = Keys::default();
    for (revision, seen) in (FIRST_REVISION + 1..).zip(&witness.revisions) {
        let step = Step::new(revision, seen);
        follow_ups.apply(&step, &mut judgement);
        attempts.apply(&step, &calls, &mut judgement);
        keys.apply(&step, &mut judgement);
    }
    if !job_events(history).any(|(_, event)| *event == JobEvent::Drained) {
        let why = "jobs were left in the pipeline queue when the run ended";
        judgement.inconclusive.push(why.to_owned());
    } else if witness.lost.is_none() {
        keys.check_pushes(history, &mut judgement);
    }
    for (op, _) in job_events(history).filter(|(_, event)| **event == JobEvent::Overdue) {
        let what = "hung, but still had this job long after its time limit";
        judgement.violated(violation(op, what.to_owned()));
    }
    let claims = calls.deliveries.values().map(|(op, _)| (*op, 1));
    let claims = claims.filter(|(op, _)| calls.were_clocks_right(op.told));
    let interval = RATE_PERIOD_MS * MILLISECOND / Nanos::from(RATE_LIMIT);
    pace::limit(&mut judgement, claims.collect(), interval, RATE_LIMIT);
    judgement
}
