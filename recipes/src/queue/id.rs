//! The public type for job ids.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use baton_recipes_core::job_queue::id;
use baton_recipes_core::job_queue::manage::ManageError;

use crate::Error;
use crate::wall_clock::system_time;

/// The id of a job: its priority and a name that is unique within the queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId {
    priority: u16,
    text: String,
}

impl JobId {
    pub(super) fn new(priority: u16, now: u64, random: u64, index: Option<usize>) -> Self {
        let text = id::timed(priority, now, random, index);
        Self { priority, text }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        Self::from_string(text.to_owned())
    }

    pub(super) fn from_string(text: String) -> Option<Self> {
        let priority = id::priority(&text)?.try_into().ok()?;
        Some(Self { priority, text })
    }

    pub(super) fn as_str(&self) -> &str {
        &self.text
    }

    /// The job's priority. 0 is the most urgent.
    pub fn priority(&self) -> u16 {
        self.priority
    }

    /// When the job was pushed, by the clock of the member or, on etcd, of the producer. `None` if the job was pushed by a client
    /// that does not record the time.
    pub fn enqueued(&self) -> Option<SystemTime> {
        id::enqueued_ms(&self.text).map(|millis| system_time(Duration::from_millis(millis)))
    }
}

/// Formats the id as it appears in keys: `01000/19b5a3c0e21-694d7b1c03af`.
impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for JobId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let invalid = || Error::Invalid(ManageError::InvalidId(text.to_owned()).to_string());
        Self::parse(text).ok_or_else(invalid)
    }
}
