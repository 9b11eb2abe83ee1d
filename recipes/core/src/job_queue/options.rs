//! The part of a job's metadata that feature level 14 has added: headers, per-job limits and the failure history.

use std::collections::BTreeMap;

use baton_proto::v1 as pb;
use serde::{Deserialize, Serialize};

use super::policy::{FAILURES_MAX, STACK_TRACE_BYTES_MAX, START_TIMEOUT_MS};

/// Maximum characters of a worker's label in a [`Failure`].
const WORKER_MAX: usize = 256;

/// A job's options and history. Field names are part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobOptions {
    /// Metadata for middleware.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// Maximum attempts, which overrides those of the worker and the policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempts: Option<u32>,
    /// The last attempt of a job whose successor replaces it. It overrides `attempts` until the job is revived.
    /// Only the rules of feature levels 17 to 19 set it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub superseded_at: Option<u32>,
    /// Time limit of each attempt, which overrides those of the worker and the policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_limit_ms: Option<u32>,
    /// The last failed attempts, oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<Failure>,
    /// Number of attempts since the last reported outcome that were abandoned, and are already counted as failures.
    #[serde(skip_serializing_if = "is_default")]
    pub crashes: u32,
    /// Number of times since then that the job was delayed because of a worker's other jobs.
    #[serde(skip_serializing_if = "is_default")]
    pub deferrals: u32,
    /// The job with the same deduplication key that must end before this one starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Predecessor>,
}

/// The job that a successor waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Predecessor {
    /// Its id.
    pub id: String,
    /// The successor's own start time, as Unix time in milliseconds, or 0 for none.
    pub due: u64,
}

/// A failed or abandoned attempt. The fields are those of `baton.v1.JobFailure`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failure {
    attempt: u32,
    error: String,
    /// `None` if the next failure has the same trace, as it usually does.
    #[serde(skip_serializing_if = "Option::is_none")]
    stack_trace: Option<String>,
    failed_ms: u64,
    worker: String,
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl JobOptions {
    /// Returns the job's own limit on attempts, if it has one.
    pub fn max_attempts(&self) -> Option<u32> {
        self.superseded_at.or(self.attempts)
    }

    /// Records that a worker has reported an outcome, so the job is no longer a suspect.
    pub(super) fn clear_suspicion(&mut self) {
        (self.crashes, self.deferrals) = (0, 0);
    }

    /// Returns how long a worker may take to start the job as a suspect. It grows, so that long jobs cannot starve the suspect.
    pub(super) fn start_timeout_ms(&self) -> u64 {
        START_TIMEOUT_MS << self.deferrals.min(9)
    }

    /// Total size of the headers' names and values.
    pub fn header_bytes(&self) -> usize {
        self.headers.iter().map(|it| it.0.len() + it.1.len()).sum()
    }

    /// Appends a failure to the history, and forgets the oldest one if the history is full.
    pub(super) fn record(&mut self, failure: pb::JobFailure) {
        let stack_trace = Some(shorten_stack_trace(failure.stack_trace));
        if let Some(last) = self.history.last_mut() {
            last.stack_trace
                .take_if(|it| Some(&*it) == stack_trace.as_ref());
        }
        let excess = (self.history.len() + 1).saturating_sub(FAILURES_MAX);
        self.history.drain(..excess);
        self.history.push(Failure {
            attempt: failure.attempt,
            error: failure.error,
            stack_trace,
            failed_ms: failure.failed_ms,
            worker: failure.worker.chars().take(WORKER_MAX).collect(),
        });
    }

    /// Returns the `baton.v1` form of the history.
    pub fn failures(&self) -> Vec<pb::JobFailure> {
        let failures = self.history.iter().enumerate().map(|(index, failure)| {
            let mut later = self.history[index..].iter();
            let stack_trace = later.find_map(|it| it.stack_trace.clone());
            pb::JobFailure {
                attempt: failure.attempt,
                error: failure.error.clone(),
                stack_trace: stack_trace.unwrap_or_default(),
                failed_ms: failure.failed_ms,
                worker: failure.worker.clone(),
            }
        });
        failures.collect()
    }
}

/// Omits the middle of a long stack trace. Languages differ in which end has the innermost frame.
pub fn shorten_stack_trace(trace: String) -> String {
    const GAP: &str = "\n...\n";
    if trace.len() <= STACK_TRACE_BYTES_MAX {
        return trace;
    }
    let half = (STACK_TRACE_BYTES_MAX - GAP.len()) / 2;
    let head = &trace[..trace.floor_char_boundary(half)];
    let tail = &trace[trace.ceil_char_boundary(trace.len() - half)..];
    [head, GAP, tail].concat()
}
