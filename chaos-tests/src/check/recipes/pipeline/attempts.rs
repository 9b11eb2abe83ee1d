//! Counts the attempts of each job, and checks its limit on attempts, its time limit and its isolation.
//! Only a superseded job is deleted without an acknowledgement, and it neither runs again nor dies.

use std::collections::BTreeMap;

use super::{Calls, Change, MILLISECOND, Step};
use crate::history::{Delivery, Nanos, Report};
use crate::verdict::Judgement;
use crate::workload::recipes::pipeline::{ATTEMPTS, Payload, TIME_LIMIT_MS};

/// Least time that the server gives a worker to start a suspect.
const START_TIMEOUT_MS: Nanos = 5000;

#[derive(Default)]
pub(super) struct Attempts {
    /// The jobs, by ID.
    jobs: BTreeMap<String, Job>,
    /// Upper bound on the number of suspects that may run without isolation.
    trials: u32,
}

#[derive(Default)]
struct Job {
    payload: Payload,
    /// Fencing token of the latest claim.
    token: i64,
    /// Bounds on the number of used attempts. They differ after a call with an unknown outcome.
    used_min: u32,
    used_max: u32,
    /// Lower bound on the number of attempts that were abandoned since the last outcome.
    crashes: u32,
    /// Upper bound on the number of attempts that were ever abandoned.
    crashes_max: u32,
    /// Whether a later job has replaced this one, which cancels its retries.
    is_superseded: bool,
}

impl Attempts {
    pub fn apply(&mut self, step: &Step, calls: &Calls<'_>, judgement: &mut Judgement) {
        // A push deletes the dead job with its key before it stores the replacement.
        for (id, change) in &step.changes {
            if let Change::Stored(payload) = change
                && payload.replaces
                && !payload.key.is_empty()
            {
                for (other, job) in &mut self.jobs {
                    job.is_superseded |= other != id && job.payload.key == payload.key;
                }
            }
        }
        for (id, change) in &step.changes {
            let job = self.jobs.entry(id.clone()).or_default();
            let is_obsolete = job.is_superseded;
            let broken = match change {
                Change::Claimed if is_obsolete => Some("ran after it was replaced".to_owned()),
                Change::Dead if is_obsolete => Some("was replaced, but dead-lettered".to_owned()),
                Change::Deleted if step.discards(id) => {
                    judgement.count("superseded", usize::from(is_obsolete));
                    (!is_obsolete).then(|| "was deleted without an acknowledgement".to_owned())
                }
                // A replaced job starts over.
                Change::Stored(payload) if *payload != job.payload => {
                    *job = Job {
                        payload: payload.clone(),
                        crashes_max: job.crashes_max,
                        ..Job::default()
                    };
                    None
                }
                Change::Claimed => {
                    job.token = step.revision;
                    let delivery = calls.deliveries.get(&(id.as_str(), job.token));
                    delivery.and_then(|(_, it)| job.deliver(it, &mut self.trials, judgement))
                }
                Change::Acknowledged(_) if job.crashes_max >= 2 => {
                    self.trials += 2;
                    None
                }
                Change::Unclaimed => job.unclaim(id, step, calls, judgement),
                Change::Dead => {
                    judgement.count("dead", 1);
                    let used = job.used_max;
                    let limit = if job.is_superseded { 1 } else { job.limit() };
                    (used < limit)
                        .then(|| format!("was dead-lettered after {used} of {limit} attempts"))
                }
                _ => None,
            };
            if let Some(what) = broken {
                judgement.violated(step.violation(&format!("job {id} {what}")));
            }
        }
    }
}

impl Job {
    fn limit(&self) -> u32 {
        or_default(self.payload.attempts, ATTEMPTS)
    }

    /// Returns the rule that the delivery breaks.
    fn deliver(
        &mut self,
        delivery: &Delivery,
        trials: &mut u32,
        judgement: &mut Judgement,
    ) -> Option<String> {
        judgement.count("suspects", usize::from(delivery.is_isolated));
        let (attempt, limit, crashes) = (delivery.attempt, self.limit(), self.crashes);
        let (min, max) = (self.used_min, self.used_max);
        self.used_min = attempt.saturating_sub(1);
        self.used_max = self.used_min;
        let is_suspect = crashes >= 2 || crashes == 1 && attempt == limit;
        let is_on_trial = is_suspect && !delivery.is_isolated && attempt < limit && *trials > 0;
        *trials -= u32::from(is_on_trial);
        judgement.count("trials", usize::from(is_on_trial));
        Some(if !(min + 1..=max + 1).contains(&attempt) {
            format!("was delivered as attempt {attempt}, but had used {min} to {max} attempts")
        } else if attempt > limit {
            format!("was delivered as attempt {attempt}, but its limit is {limit}")
        } else if delivery.is_isolated && delivery.jobs > 1 {
            "is a suspect, but was delivered with other jobs".to_owned()
        } else if is_suspect && !delivery.is_isolated && !is_on_trial {
            format!("was not isolated in attempt {attempt} of {limit}, after {crashes} crashes")
        } else {
            return None;
        })
    }

    /// Counts the attempt that `step` ends. Returns the rule that the step breaks.
    fn unclaim(
        &mut self,
        id: &str,
        step: &Step,
        calls: &Calls<'_>,
        judgement: &mut Judgement,
    ) -> Option<String> {
        let is_moved = |change: &Change| matches!(change, Change::Delayed | Change::Dead);
        let is_outcome = |it: &Change| is_moved(it) || matches!(it, Change::Acknowledged(_));
        self.crashes_max += u32::from(!step.of(id).any(is_outcome));
        let Some((claim, delivery)) = calls.deliveries.get(&(id, self.token)) else {
            // An undelivered claim may count as an attempt, and never gives back an earlier one.
            (self.used_max, self.crashes) = (self.used_max + 1, 0);
            return None;
        };
        let token = self.token;
        let report = |report| calls.reports.get(&(id, token, report)).copied();
        // The call that may have started the attempt, and whether it certainly did.
        let start = match delivery.is_isolated {
            true => report(Report::Start),
            false => Some((*claim, true)),
        };
        if !step.of(id).any(is_moved) && !step.discards(id) {
            let is_started = start.is_some_and(|(_, is_confirmed)| is_confirmed);
            judgement.count("suspects that never started", usize::from(start.is_none()));
            self.used_min += u32::from(is_started);
            self.used_max += u32::from(start.is_some());
            self.crashes += u32::from(is_started);
            return None;
        }
        // The server defers a suspect that does not start in time. That uses no attempt.
        let waited = step.seen.saturating_sub(claim.asked) / MILLISECOND;
        let may_be_late = waited >= START_TIMEOUT_MS || !calls.were_clocks_right(step.seen);
        if may_be_late && !start.is_some_and(|(_, is_confirmed)| is_confirmed) {
            if start.is_some() {
                (self.used_max, self.crashes) = (self.used_max + 1, 0);
            }
            return None;
        }
        self.crashes = 0;
        if let Some((_, is_confirmed)) = report(Report::Postpone) {
            judgement.count("postponed", usize::from(is_confirmed));
            // The time limit may have ended the attempt first.
            self.used_max += u32::from(!is_confirmed);
            return None;
        }
        (self.used_min, self.used_max) = (self.used_min + 1, self.used_max + 1);
        if report(Report::Fail).is_some() {
            return None;
        }
        judgement.count("time limits enforced", 1);
        let Some((start, _)) = start else {
            return Some("exceeded its time limit before it was started".to_owned());
        };
        let millis = step.seen.saturating_sub(start.asked) / MILLISECOND;
        let limit = or_default(self.payload.time_limit_ms, TIME_LIMIT_MS);
        (millis < Nanos::from(limit) && calls.were_clocks_right(step.seen))
            .then(|| format!("was failed after {millis} ms, but its time limit is {limit} ms"))
    }
}

fn or_default(own: u32, default: u32) -> u32 {
    if own == 0 { default } else { own }
}
