//! The definition of a job: its fields, their validation, their stored form and their `baton.v1` form.
//!
//! To add a field, add it to [`JobMetadata`] and to the conversions in this file. Every transition of the job then preserves it.

use baton_proto::v1 as pb;
use baton_proto::v1::job::Content;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::policy::{DEFAULT_PRIORITY, ERROR_MAX};
use crate::name::{NameError, check_segment};

/// A job to push.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewJob {
    /// The payload.
    pub payload: Bytes,
    /// 0 is the most urgent.
    pub priority: u16,
    /// When a delayed job becomes available, as Unix time in milliseconds.
    pub due: Option<u64>,
    /// The initial metadata.
    pub metadata: JobMetadata,
}

/// The rule that a new job breaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InvalidJob {
    /// The priority exceeds `u16::MAX`.
    Priority(u32),
    /// The group name is empty or contains `/`.
    Group(String, NameError),
    /// The job has both a group and a delay.
    DelayInGroup,
}

/// Defines a conversion from a message that has a job's fields. `PushJobRequest` repeats the fields of `NewJob` instead of
/// embedding it, so the two generated types share no code. `$other` lists the fields that are not about the job.
macro_rules! from_message {
    ($function:ident, $message:ident, $module:ident $(, $other:ident)*) => {
        /// Converts the job in a `baton.v1` message, in which empty and zero fields mean "none".
        ///
        /// # Errors
        /// The job is invalid.
        pub fn $function(message: pb::$message, now: u64) -> Result<Self, InvalidJob> {
            // No `..`, so that a field added to the message must be handled here.
            let pb::$message { content, priority, delay_ms, group, key, $($other: _,)* } = message;
            let priority = priority.unwrap_or(DEFAULT_PRIORITY.into());
            let job = Self {
                payload: match content {
                    Some(pb::$module::Content::Text(text)) => text.into(),
                    Some(pb::$module::Content::Data(data)) => data,
                    None => Bytes::new(),
                },
                priority: u16::try_from(priority).map_err(|_| InvalidJob::Priority(priority))?,
                due: (delay_ms > 0).then(|| now.saturating_add(delay_ms)),
                metadata: JobMetadata {
                    group: Some(group).filter(|group| !group.is_empty()),
                    key: Some(key).filter(|key| !key.is_empty()),
                    ..JobMetadata::default()
                },
            };
            job.validate().map(|()| job)
        }
    };
}

impl NewJob {
    /// Returns a plain job with the default priority.
    pub fn new(payload: Bytes) -> Self {
        Self {
            payload,
            priority: DEFAULT_PRIORITY,
            due: None,
            metadata: JobMetadata::default(),
        }
    }

    from_message!(from_proto, NewJob, new_job);
    from_message!(
        from_request,
        PushJobRequest,
        push_job_request,
        queue,
        capacity
    );

    /// Checks the rules for groups.
    ///
    /// # Errors
    /// The job is invalid.
    pub fn validate(&self) -> Result<(), InvalidJob> {
        let Some(group) = &self.metadata.group else {
            return Ok(());
        };
        check_segment(group).map_err(|error| InvalidJob::Group(group.clone(), error))?;
        self.due.map_or(Ok(()), |_| Err(InvalidJob::DelayInGroup))
    }
}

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
            enqueued_ms: super::id::enqueued_ms(&id).unwrap_or_default(),
            id,
            content: Some(content),
            fencing_token: 0,
            attempt: self.failures,
            last_error: self.error.unwrap_or_default(),
            group: self.group.unwrap_or_default(),
            key: self.key.unwrap_or_default(),
        }
    }
}
