//! A job to push, and its options.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use baton_client::v1;
use baton_recipes_core::job_queue::{self, InvalidJob};
use bytes::Bytes;
use serde::Serialize;

use super::finite::Finite;
use crate::Error;
use crate::name::check_segment;
use crate::wall_clock::{after_ms, limit_ms, millis, now_ms, unix_time};

/// The effect of a push whose [deduplication key](NewJob::key) is in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnDuplicate {
    /// Pushes nothing.
    #[default]
    Skip,
    /// If the existing job is claimed, pushes a job that starts after it has ended. Otherwise pushes nothing.
    RunAfter,
    /// Like `RunAfter`, but an existing job that is not claimed gets the new payload, headers, limits and start time, and its
    /// attempts are reset. It keeps its id, priority, group and tenant. A running job is
    /// [superseded](crate::Failed::Superseded), and does not run again.
    Replace,
}

/// A job to [push](crate::Queue::push): a payload and its options. Any bytes convert into a job with default options.
///
/// Headers, attempts, a time limit, [`OnDuplicate`], tenants and sets need Baton. On etcd and in a
/// namespace, the push fails with a refusal that
/// [is unimplemented](baton_client::Refusal::is_unimplemented).
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct NewJob(pub(super) job_queue::NewJob);

impl<P: AsRef<[u8]>> From<P> for NewJob {
    fn from(payload: P) -> Self {
        Self::new(payload)
    }
}

impl NewJob {
    /// Returns a job with this payload.
    pub fn new(payload: impl AsRef<[u8]>) -> Self {
        let payload = Bytes::copy_from_slice(payload.as_ref());
        Self(job_queue::NewJob::new(payload))
    }

    /// Returns a job whose payload is `value` as JSON.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `value` cannot be serialized, or contains NaN or an infinity.
    pub fn json(value: &impl Serialize) -> Result<Self, Error> {
        let invalid = |error| Error::Invalid(format!("cannot encode the payload as JSON: {error}"));
        let payload = serde_json::to_vec(&Finite(value)).map_err(invalid)?;
        Ok(Self::new(payload))
    }

    /// Sets the priority, from 0 (first) to 65535 (last).
    pub fn priority(mut self, priority: u16) -> Self {
        self.0.priority = priority;
        self
    }

    /// Delays the job. Producers and workers use their own wall clocks, so keep those synchronized.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.0.due = Some(after_ms(delay));
        self
    }

    /// Delays the job until this time.
    pub fn at(mut self, time: SystemTime) -> Self {
        self.0.due = Some(millis(unix_time(time)));
        self
    }

    /// Sets the ordering group. Jobs of one group run one at a time, in push order, and concurrently with other jobs.
    pub fn group(mut self, group: impl Into<String>) -> Self {
        self.0.metadata.group = Some(group.into());
        self
    }

    /// Sets the deduplication key. The job is not pushed while the queue has another job with this
    /// key, nor for the policy's [`unique_for`](crate::QueuePolicy::unique_for) after its
    /// acknowledgement.
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.0.metadata.key = Some(key.into());
        self
    }

    /// Sets the effect of the push if the [key](Self::key) is in use.
    pub fn on_duplicate(mut self, mode: OnDuplicate) -> Self {
        self.0.on_duplicate = match mode {
            OnDuplicate::Skip => v1::OnDuplicate::Skip,
            OnDuplicate::RunAfter => v1::OnDuplicate::RunAfter,
            OnDuplicate::Replace => v1::OnDuplicate::Replace,
        };
        self
    }

    /// Sets the tenant; an empty name means none. Within a priority, tenants take turns, and the
    /// policy can [limit](crate::QueuePolicy::tenant_concurrency) each one's running jobs.
    /// A follow-up's default is the tenant of the acknowledged job.
    pub fn tenant(mut self, tenant: impl Into<String>) -> Self {
        let tenant: String = tenant.into();
        self.0.metadata.relations.tenant = Some(tenant).filter(|it| !it.is_empty());
        self
    }

    /// Adds the job to a set in its queue, which another job can [wait for](Self::after). The job
    /// is an unfinished part until it is acknowledged, or cancelled or discarded by ID.
    pub fn part_of(mut self, set: impl Into<String>) -> Self {
        self.0.metadata.relations.part_of = Some(set.into());
        self
    }

    /// Blocks the job until the set has no unfinished [part](Self::part_of). Await the pushes of
    /// the parts first, or put this job last in the same [`push_all`](crate::Queue::push_all).
    ///
    /// The push fails if the set is unknown, or if the job is also a part, or has a group, a delay
    /// or a deduplication mode other than [`OnDuplicate::Skip`].
    #[doc(alias = "fan_in")]
    pub fn after(mut self, set: impl Into<String>) -> Self {
        self.0.metadata.relations.after = Some(set.into());
        self
    }

    /// Lets a job that [waits for a set](Self::after), or for the parts of its
    /// [batch](crate::Queue::push_batch), start once every part has finished or is dead.
    /// [`Job::batch`](crate::Job::batch) has the counts.
    pub fn allow_dead_parts(mut self) -> Self {
        self.0.metadata.relations.allows_dead_parts = true;
        self
    }

    /// Sets a header, such as a W3C `traceparent`. A job has at most 64 headers, of 8 KiB in total.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        let headers = &mut self.0.metadata.options.headers;
        headers.insert(name.into(), value.into());
        self
    }

    /// The headers that are set.
    pub fn headers(&self) -> &BTreeMap<String, String> {
        &self.0.metadata.options.headers
    }

    /// Sets the maximum number of attempts. It overrides that of the worker and of the queue's policy.
    pub fn attempts(mut self, most: u32) -> Self {
        self.0.metadata.options.attempts = Some(most.max(1));
        self
    }

    /// Sets the time limit of each attempt, at most 49 days. It overrides that of the worker and of the queue's policy.
    #[doc(alias = "visibility_timeout")]
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.0.metadata.options.time_limit_ms = Some(limit_ms(limit).max(1));
        self
    }

    /// Names an option of the job that the portable queue lacks, if it has one.
    pub(super) fn server_option(&self) -> Option<&'static str> {
        let (options, relations) = (&self.0.metadata.options, &self.0.metadata.relations);
        let used = [
            (relations.tenant.is_some(), "tenants"),
            (
                relations.part_of.is_some() || relations.after.is_some(),
                "batches or sets of jobs",
            ),
            (!options.headers.is_empty(), "job headers"),
            (options.attempts.is_some(), "per-job attempts"),
            (options.time_limit_ms.is_some(), "a per-job time limit"),
            (
                self.0.on_duplicate != v1::OnDuplicate::Skip,
                "a deduplication mode",
            ),
        ];
        used.into_iter()
            .find_map(|(is_used, name)| is_used.then_some(name))
    }

    fn name_bytes(&self) -> usize {
        let (metadata, relations) = (&self.0.metadata, &self.0.metadata.relations);
        let names = [
            &metadata.group,
            &metadata.key,
            &relations.tenant,
            &relations.part_of,
            &relations.after,
        ];
        names.into_iter().flatten().map(String::len).sum()
    }

    /// Estimates the encoded size of the job in a `baton.v1` request.
    pub(super) fn message_size(&self) -> usize {
        const FRAMING: usize = 64;
        let options = &self.0.metadata.options;
        let headers = options.header_bytes() + 8 * options.headers.len();
        FRAMING + self.0.payload.len() + self.name_bytes() + headers
    }

    /// Estimates the bytes that the job adds to a transaction, which repeats its keys.
    pub(super) fn size(&self, queue: &str) -> usize {
        let names = self.name_bytes();
        let keys = if names > 0 || self.0.due.is_some() {
            6
        } else {
            1
        };
        self.message_size() + keys * (names + queue.len() + 100)
    }

    pub(super) fn to_proto(&self) -> v1::NewJob {
        let (job, options) = (&self.0, &self.0.metadata.options);
        v1::NewJob {
            content: Some(v1::new_job::Content::Data(job.payload.clone())),
            priority: Some(job.priority.into()),
            delay_ms: job.due.map_or(0, |due| due.saturating_sub(now_ms())),
            group: job.metadata.group.clone().unwrap_or_default(),
            key: job.metadata.key.clone().unwrap_or_default(),
            headers: options.headers.clone(),
            attempts: options.attempts.unwrap_or(0),
            time_limit_ms: options.time_limit_ms.unwrap_or(0),
            start_ms: 0,
            on_duplicate: job.on_duplicate.into(),
            tenant: job.metadata.relations.tenant.clone().unwrap_or_default(),
            part_of: job.metadata.relations.part_of.clone().unwrap_or_default(),
            after: job.metadata.relations.after.clone().unwrap_or_default(),
            allow_empty_set: job.allows_empty_set,
            allow_dead_parts: job.metadata.relations.allows_dead_parts,
        }
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        // The server would read an empty name as none, and start the waiting job too early.
        let relations = &self.0.metadata.relations;
        if [relations.part_of.as_deref(), relations.after.as_deref()].contains(&Some("")) {
            return Err(Error::Invalid("set name must not be empty".to_owned()));
        }
        let group = self.0.metadata.group.as_deref().unwrap_or_default();
        match self.0.validate() {
            Err(InvalidJob::DelayInGroup) => Err(Error::Invalid(format!(
                "a job in group {group:?} cannot be delayed: it starts when the previous job of the group completes. Omit the \
                 group or the start time"
            ))),
            Err(InvalidJob::Option(why)) => Err(Error::Invalid(why)),
            Err(_) => check_segment("group name", group),
            Ok(()) if self.0.metadata.key.as_deref() == Some("") => Err(Error::Invalid(
                "job key must not be empty: omit it to allow duplicate jobs".to_owned(),
            )),
            Ok(()) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_options_are_rejected_with_a_remedy() {
        let error = |job: NewJob| job.validate().unwrap_err().to_string();
        let both = NewJob::new("x").group("a").delay(Duration::from_secs(1));
        assert!(error(both).contains("Omit the group or the start time"));
        assert!(error(NewJob::new("x").group("a/b")).contains("use \"-\" or \".\""));
        assert!(error(NewJob::new("x").key("")).contains("omit it"));
        assert!(error(NewJob::new("x").after("")).contains("must not be empty"));
    }
}
