//! The public type for job ids.

use std::fmt;
use std::str::FromStr;

use baton_recipes_core::job_queue::id;

use crate::Error;

/// The id of a job: its priority and a name that is unique within the queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JobId {
    priority: u16,
    text: String,
}

impl JobId {
    pub(super) fn new(priority: u16, random: u64, index: Option<usize>) -> Self {
        let text = id::new(priority, random, index);
        Self { priority, text }
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        Some(Self {
            priority: id::priority(text)?.try_into().ok()?,
            text: text.to_owned(),
        })
    }

    pub(super) fn as_str(&self) -> &str {
        &self.text
    }

    /// The job's priority. 0 is the most urgent.
    pub fn priority(&self) -> u16 {
        self.priority
    }
}

/// Formats the id as it appears in keys: `01000/694d7b1c-3`.
impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for JobId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::parse(text).ok_or_else(|| {
            Error::Invalid(format!(
                "invalid job ID {text:?}: expected an ID such as \"01000/694d7b1c\""
            ))
        })
    }
}
