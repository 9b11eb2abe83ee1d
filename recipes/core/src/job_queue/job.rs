//! Job metadata: everything stored about a job other than its id and payload.

use baton_proto::v1 as pb;
use baton_proto::v1::job::Content;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Maximum characters of a stored failure reason, so that an entry always fits into the request that moves it.
const ERROR_MAX: usize = 1000;

/// The value of a job's entry, stored as JSON. Field names are part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobMetadata {
    /// Number of failed attempts.
    #[serde(skip_serializing_if = "is_zero")]
    pub failures: u32,
    /// Reason for the last failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Ordering group. Jobs of one group run one at a time, in push order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Deduplication key. At most one job that is not dead has a given key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// When the job was dead-lettered, as Unix time in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub died: Option<u64>,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "required by serde")]
fn is_zero(count: &u32) -> bool {
    *count == 0
}

impl JobMetadata {
    /// Returns the stored form.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// Parses the stored form. Invalid metadata counts as empty, so that the job is still delivered.
    pub fn decode(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// Returns the metadata after attempt number `attempt` has failed.
    pub(super) fn failed(&self, attempt: u32, reason: &str) -> Self {
        Self {
            failures: attempt,
            error: Some(reason.chars().take(ERROR_MAX).collect()),
            ..self.clone()
        }
    }

    pub(super) fn died_at(mut self, now: u64) -> Self {
        self.died = Some(now);
        self
    }

    /// Returns the `baton.v1` form of an unclaimed job.
    pub fn into_proto(self, id: String, payload: Bytes) -> pb::Job {
        let content = match str::from_utf8(&payload) {
            Ok(text) => Content::Text(text.to_owned()),
            Err(_) => Content::Data(payload),
        };
        pb::Job {
            id,
            content: Some(content),
            fencing_token: 0,
            attempt: self.failures,
            last_error: self.error.unwrap_or_default(),
            group: self.group.unwrap_or_default(),
        }
    }
}
