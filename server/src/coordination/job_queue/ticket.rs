//! What is known of a job besides its content.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::clock::since_1970;

/// Longer reasons are cut: a job has to fit into a request when it moves.
const ERROR_MAX: usize = 1000;

/// The value of the key that says where a job is, in JSON, as the recipes write it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ticket {
    /// How many attempts at it failed.
    #[serde(skip_serializing_if = "is_zero")]
    pub failures: u32,
    /// Why the last one did.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// No second job is pushed with this key while there is this one, alive.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// When it was given up, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub died: Option<u64>,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde asks like this")]
fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl Ticket {
    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// A job whose ticket somebody else wrote is handed out all the same.
    pub(super) fn decode(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_default()
    }

    pub(super) fn failed(&self, attempt: u32, error: &str) -> Self {
        Self {
            failures: attempt,
            error: Some(error.chars().take(ERROR_MAX).collect()),
            ..self.clone()
        }
    }

    /// Given up now. Another job may be pushed with its key, and then this one can't come back.
    pub(super) fn died(self) -> Self {
        Self {
            died: Some(now()),
            ..self
        }
    }
}

/// In milliseconds since 1970.
pub(super) fn now() -> u64 {
    millis(since_1970())
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
