//! The definition of a job: its fields, their validation, their stored form and their `baton.v1` form.
//!
//! To add a field, add it to [`JobMetadata`] and to the conversions in this file. Every transition of the job then preserves it.

use std::collections::BTreeSet;

use baton_proto::v1 as pb;
use baton_proto::v1::job::Content;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::options::{JobOptions, is_default};
use super::policy::{DEFAULT_PRIORITY, ERROR_MAX, HEADER_BYTES_MAX, HEADERS_MAX};
use super::relations::{Relations, Tags};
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
    /// The effect of the push if the deduplication key is in use. Only a [step](super::step) supports other modes than `Skip`.
    pub on_duplicate: pb::OnDuplicate,
    /// Whether the set that the job waits for may have no parts.
    pub allows_empty_set: bool,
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
    /// An option is invalid. Contains the message for the user.
    Option(String),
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
            let pb::$message {
                content, priority, delay_ms, group, key, headers, attempts, time_limit_ms, start_ms, on_duplicate,
                tenant, part_of, after, allow_empty_set, allow_dead_parts, $($other: _,)*
            } = message;
            let priority = priority.unwrap_or(DEFAULT_PRIORITY.into());
            let job = Self {
                payload: match content {
                    Some(pb::$module::Content::Text(text)) => text.into(),
                    Some(pb::$module::Content::Data(data)) => data,
                    None => Bytes::new(),
                },
                priority: u16::try_from(priority).map_err(|_| InvalidJob::Priority(priority))?,
                due: due(delay_ms, start_ms, now)?,
                on_duplicate: on_duplicate.try_into().map_err(|_| {
                    InvalidJob::Option(format!("on_duplicate is {on_duplicate}, but must be SKIP, RUN_AFTER or REPLACE"))
                })?,
                allows_empty_set: allow_empty_set,
                metadata: JobMetadata {
                    relations: Relations::new(&tenant, &part_of, &after, allow_dead_parts),
                    group: Some(group).filter(|group| !group.is_empty()),
                    key: Some(key).filter(|key| !key.is_empty()),
                    options: JobOptions {
                        headers,
                        attempts: (attempts > 0).then_some(attempts),
                        time_limit_ms: (time_limit_ms > 0).then_some(time_limit_ms),
                        ..JobOptions::default()
                    },
                    ..JobMetadata::default()
                },
            };
            job.validate()?;
            Ok(Self { due: job.due.filter(|due| *due > now), ..job })
        }
    };
}

fn due(delay_ms: u64, start_ms: u64, now: u64) -> Result<Option<u64>, InvalidJob> {
    match (delay_ms, start_ms) {
        (0, 0) => Ok(None),
        (_, 0) => Ok(Some(now.saturating_add(delay_ms))),
        (0, _) => Ok(Some(start_ms)),
        _ => Err(InvalidJob::Option(
            "a job cannot have both delay_ms and start_ms: omit one of the two".to_owned(),
        )),
    }
}

impl NewJob {
    /// Returns a plain job with the default priority.
    pub fn new(payload: Bytes) -> Self {
        Self {
            payload,
            priority: DEFAULT_PRIORITY,
            due: None,
            metadata: JobMetadata::default(),
            on_duplicate: pb::OnDuplicate::Skip,
            allows_empty_set: false,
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

    /// Checks the rules for options and groups.
    ///
    /// # Errors
    /// The job is invalid.
    pub fn validate(&self) -> Result<(), InvalidJob> {
        self.validate_options().map_err(InvalidJob::Option)?;
        let Some(group) = &self.metadata.group else {
            return Ok(());
        };
        check_segment(group).map_err(|error| InvalidJob::Group(group.clone(), error))?;
        self.due.map_or(Ok(()), |_| Err(InvalidJob::DelayInGroup))
    }

    fn validate_options(&self) -> Result<(), String> {
        let headers = &self.metadata.options.headers;
        let bytes = self.metadata.options.header_bytes();
        Err(if headers.len() > HEADERS_MAX {
            format!(
                "the job has {} headers, but may have at most {HEADERS_MAX}",
                headers.len()
            )
        } else if bytes > HEADER_BYTES_MAX {
            format!(
                "the job's headers have {bytes} bytes, but may have at most {HEADER_BYTES_MAX}: move large values to the payload"
            )
        } else if headers.contains_key("") {
            "the name of a header must not be empty".to_owned()
        } else if self.on_duplicate != pb::OnDuplicate::Skip && self.metadata.key.is_none() {
            format!(
                "on_duplicate is {}, but the job has no deduplication key",
                self.on_duplicate.as_str_name()
            )
        } else if self.metadata.relations.after.is_some()
            && self.metadata.relations.part_of.is_some()
        {
            "a job cannot have both after and part_of, because sets do not nest: put all parts in one \
             set, or let the waiting job push the next batch"
                .to_owned()
        } else if self.metadata.relations.allows_dead_parts
            && self.metadata.relations.after.is_none()
        {
            "allow_dead_parts is set, but the job waits for no set: set it on the job with after"
                .to_owned()
        } else if let Some(other) = self.conflict_with_after() {
            format!(
                "a job cannot have both after and {other}: give {other} to a follow-up of the job"
            )
        } else {
            return Ok(());
        })
    }

    /// Names an option that a job which waits for a set must not have.
    fn conflict_with_after(&self) -> Option<&'static str> {
        self.metadata.relations.after.as_ref()?;
        let options = [
            ("a group", self.metadata.group.is_some()),
            ("a delay", self.due.is_some()),
            ("on_duplicate", self.on_duplicate != pb::OnDuplicate::Skip),
        ];
        options
            .into_iter()
            .find_map(|(name, is_set)| is_set.then_some(name))
    }
}

/// The value of a job's entry, stored as JSON. Field names are part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JobMetadata {
    /// Parsed separately, like `options`. It must be the first field.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub relations: Relations,
    /// Number of failed attempts.
    #[serde(skip_serializing_if = "is_default")]
    pub failures: u32,
    /// Reason for the last failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Ordering group. Jobs of one group run one at a time, in push order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// Deduplication key. At most one job that is not dead has a given key, apart from the predecessor that it waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// When the job was dead-lettered, as Unix time in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub died: Option<u64>,
    /// Parsed separately, so that it never affects how the other fields are parsed.
    #[serde(skip_deserializing, skip_serializing_if = "is_default")]
    pub options: JobOptions,
}

impl JobMetadata {
    /// Returns the stored form.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// Parses the stored form. Invalid metadata counts as empty, so that the job is still delivered.
    pub fn decode(value: &[u8]) -> Self {
        let mut metadata = Self::decode_without_relations(value);
        if let Some(rest) = value.strip_prefix(br#"{"relations":"#) {
            let mut json = serde_json::Deserializer::from_slice(rest);
            metadata.relations = Relations::deserialize(&mut json).unwrap_or_default();
        }
        metadata
    }

    /// Parses the stored form as releases before feature level 20 do.
    pub fn decode_without_relations(value: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Stored {
            options: JobOptions,
        }
        let mut metadata = Self::decode_without_options(value);
        // The options are the last field.
        if value.ends_with(b"}}")
            && let Ok(Stored { options }) = serde_json::from_slice(value)
        {
            metadata.options = options;
        }
        metadata
    }

    /// Parses the stored form as releases before feature level 14 do.
    pub fn decode_without_options(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// Returns the tags of a job that is pushed directly with this metadata.
    pub fn tags(&self) -> Tags {
        Tags {
            key: Tags::hash(self.key.as_deref().unwrap_or_default()),
            ..self.relations.tags()
        }
    }

    /// Whether a dead job's deduplication key has had a newer payload.
    pub fn is_superseded(&self) -> bool {
        self.relations.is_superseded || self.options.superseded_at.is_some()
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
            max_attempts: self.options.max_attempts().unwrap_or_default(),
            headers: self.options.headers,
            time_limit_ms: self.options.time_limit_ms.unwrap_or_default(),
            isolated: false,
            isolation_ms: 0,
            exclusive: false,
            tenant: self.relations.tenant.unwrap_or_default(),
            part_of: self.relations.part_of.unwrap_or_default(),
            after: self.relations.after.unwrap_or_default(),
            superseded: false,
            batch: self.relations.outcome.map(Into::into),
        }
    }
}

/// Returns how many of the first jobs one transaction can enqueue. A transaction cannot write a key twice, and its conditions see
/// only the state before it, so no group or deduplication key may repeat.
pub fn independent_len<'a>(jobs: impl Iterator<Item = &'a JobMetadata>) -> usize {
    let (mut groups, mut dedup_keys) = (BTreeSet::new(), BTreeSet::new());
    let independent = jobs.take_while(|job| {
        job.group.as_ref().is_none_or(|group| groups.insert(group))
            && job.key.as_ref().is_none_or(|key| dedup_keys.insert(key))
    });
    independent.count()
}
