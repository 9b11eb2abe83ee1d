//! The data that a handler attaches to its job: the output, follow-ups and stack trace that go out with the outcome.

use std::collections::BTreeMap;

use baton_client::v1;
use baton_recipes_core::job_queue::policy::FOLLOW_UPS_MAX;
use bytes::Bytes;

use super::handle::BYTES_MAX;
use super::new_job::NewJob;
use crate::Error;

/// Maximum size of an output that shares a request with other acknowledgements. A full batch then has less than 256 KiB of them.
const SHARED_OUTPUT_MAX: usize = 4 << 10;

#[derive(Default)]
pub(super) struct Effects {
    pub output: Option<Bytes>,
    /// Each follow-up, with the name of its queue.
    follow_ups: Vec<(String, NewJob)>,
    follow_up_bytes: usize,
    pub stack_trace: String,
}

impl Effects {
    /// Whether the acknowledgement is small, and has no follow-up whose refusal would affect other jobs.
    pub(super) fn can_share_request(&self) -> bool {
        let output = self.output.as_ref().map_or(0, Bytes::len);
        self.follow_ups.is_empty() && output <= SHARED_OUTPUT_MAX
    }

    /// Returns an acknowledgement with only the output and the follow-ups.
    pub(super) fn to_proto(&self) -> v1::DoneJob {
        let follow_ups = self.follow_ups.iter().map(|(queue, job)| v1::FollowUp {
            queue: queue.clone(),
            job: Some(job.to_proto()),
        });
        v1::DoneJob {
            output: self.output.clone().map(|data| v1::JobOutput {
                content: Some(v1::job_output::Content::Data(data)),
            }),
            follow_ups: follow_ups.collect(),
            ..v1::DoneJob::default()
        }
    }

    /// Adds all of `jobs`, or none.
    pub(super) fn add(&mut self, queue: &str, jobs: Vec<NewJob>) -> Result<(), Error> {
        const REMEDY: &str = "push one follow-up whose handler pushes the rest";
        let added = jobs.iter().map(|job| queue.len() + job.message_size());
        let bytes = self.follow_up_bytes + added.sum::<usize>();
        if self.follow_ups.len() + jobs.len() > FOLLOW_UPS_MAX {
            return Err(Error::Invalid(format!(
                "a job may have at most {FOLLOW_UPS_MAX} follow-ups: {REMEDY}"
            )));
        }
        if bytes > BYTES_MAX {
            return Err(Error::Invalid(format!(
                "the follow-ups would have {bytes} bytes, but may have at most {BYTES_MAX}: use smaller payloads, or {REMEDY}"
            )));
        }
        self.follow_ups
            .extend(jobs.into_iter().map(|job| (queue.to_owned(), job)));
        self.follow_up_bytes = bytes;
        Ok(())
    }
}

/// Copies the W3C headers that a follow-up lacks from its parent.
pub(super) fn inherit_trace(mut job: NewJob, parent: &BTreeMap<String, String>) -> NewJob {
    // A `tracestate` is valid only with its `traceparent`.
    let names: &[&str] = match job.headers().contains_key("traceparent") {
        true => &["baggage"],
        false => &["traceparent", "tracestate", "baggage"],
    };
    for name in names {
        if let Some(value) = parent
            .get(*name)
            .filter(|_| !job.headers().contains_key(*name))
        {
            job = job.header(*name, value);
        }
    }
    job
}
