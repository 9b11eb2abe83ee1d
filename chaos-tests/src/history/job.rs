//! The events that the pipeline queue's clients record.

use serde::{Deserialize, Serialize};

/// An event of a job. Its [`RecipeOp`](super::RecipeOp) has the job's ID as its name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobEvent {
    /// A push with `RUN_AFTER` returned this job.
    Requested,
    /// A push with `REPLACE` returned this job. Contains the name of the pushed payload.
    Replaced(String),
    /// The client received the job.
    Delivered(Delivery),
    /// The client reported on its claim.
    Reported {
        /// The claim's fencing token.
        token: i64,
        /// The call.
        report: Report,
        /// Whether the call succeeded. Otherwise it may still have taken effect.
        is_confirmed: bool,
    },
    /// The client, a hung worker, still had the job long after its time limit and after all faults.
    Overdue,
    /// The queue was empty after the last push. The event belongs to no job.
    Drained,
}

/// A claim, as the response described it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    /// The fencing token.
    pub token: i64,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// Whether the job was a suspect.
    pub is_isolated: bool,
    /// Number of jobs in the response.
    pub jobs: usize,
}

/// A worker's call about a claim. The witness sees acknowledgements, so they are not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Report {
    /// `StartJob`.
    Start,
    /// `FailJob`.
    Fail,
    /// `ReturnJob` with a delay.
    Postpone,
}
