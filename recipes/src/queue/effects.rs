//! The data that a handler attaches to its job: progress, and the output, follow-ups and stack trace that go out with the outcome.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use baton_client::v1;
use baton_recipes_core::job_queue::policy::{ERROR_MAX, FOLLOW_UPS_MAX, OUTPUT_BYTES_MAX};
use baton_recipes_core::job_queue::shorten_stack_trace;
use bytes::Bytes;
use tokio::sync::watch;

use super::capability::unsupported;
use super::finish::Claim;
use super::handle::BYTES_MAX;
use super::job::Job;
use super::new_job::NewJob;
use super::rpc::is_stale;
use crate::Error;
use crate::name::check_segment;

/// Minimum time between two writes of a job's progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum size of an output that shares a request with other acknowledgements. A full batch then has less than 256 KiB of them.
const SHARED_OUTPUT_MAX: usize = 4 << 10;

#[derive(Default)]
pub(super) struct Effects {
    output: Option<Bytes>,
    /// Each follow-up, with the name of its queue.
    follow_ups: Vec<(String, NewJob)>,
    follow_up_bytes: usize,
    pub stack_trace: String,
}

impl Effects {
    /// Whether the acknowledgement has neither an output nor follow-ups.
    pub(super) fn is_empty(&self) -> bool {
        self.output.is_none() && self.follow_ups.is_empty()
    }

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

    fn add(&mut self, queue: &str, job: NewJob) -> Result<(), Error> {
        const REMEDY: &str = "push one follow-up whose handler pushes the rest";
        let bytes = self.follow_up_bytes + queue.len() + job.message_size();
        if self.follow_ups.len() == FOLLOW_UPS_MAX {
            return Err(Error::Invalid(format!(
                "a job may have at most {FOLLOW_UPS_MAX} follow-ups: {REMEDY}"
            )));
        }
        if bytes > BYTES_MAX {
            return Err(Error::Invalid(format!(
                "the follow-ups would have {bytes} bytes, but may have at most {BYTES_MAX}: use smaller payloads, or {REMEDY}"
            )));
        }
        self.follow_ups.push((queue.to_owned(), job));
        self.follow_up_bytes = bytes;
        Ok(())
    }
}

impl Job {
    /// Maximum size of a job's [output](Self::set_output).
    pub const OUTPUT_BYTES_MAX: usize = OUTPUT_BYTES_MAX;

    /// Sets the output that the acknowledgement stores, and that [`Queue::wait`](crate::Queue::wait) returns. The server drops it
    /// unless the queue [retains](crate::QueuePolicy::completed_retention) completed jobs. Sends no request.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the output exceeds 64 KiB. [`Error::Client`] if the cluster lacks the capability `job-options`.
    pub fn set_output(&self, output: impl AsRef<[u8]>) -> Result<(), Error> {
        let output = output.as_ref();
        if !self.claim.has_job_options {
            return Err(unsupported("a job's output"));
        }
        if output.len() > OUTPUT_BYTES_MAX {
            return Err(Error::Invalid(format!(
                "the job's output has {} bytes, but may have at most {OUTPUT_BYTES_MAX}: store it elsewhere, and output a reference",
                output.len()
            )));
        }
        self.claim.effects.lock().output = Some(Bytes::copy_from_slice(output));
        Ok(())
    }

    /// Adds a follow-up: a job that is pushed to `queue` atomically with this job's acknowledgement, and thus exactly once. Nothing
    /// is pushed if the attempt fails or the claim is lost. Sends no request.
    ///
    /// The [push middleware](crate::Queue::on_push) of the claiming handle applies. The follow-up inherits the headers
    /// `traceparent`, `tracestate` and `baggage` unless it has its own. If the server refuses a follow-up, for example because its
    /// queue is full, the acknowledgement has no effect, and a [`Worker`](crate::Worker) fails the attempt with that reason.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the follow-up is invalid, or beyond 1000 follow-ups or 1 MiB in total. [`Error::Client`] if the
    /// cluster lacks the capability `job-options`.
    pub fn then_push(&self, queue: &str, job: impl Into<NewJob>) -> Result<(), Error> {
        if !self.claim.has_job_options {
            return Err(unsupported("follow-ups"));
        }
        check_segment("queue name", queue)?;
        let job = inherit_trace(
            self.claim.queue.intercept(queue, job.into()),
            self.headers(),
        );
        job.validate()?;
        self.claim.effects.lock().add(queue, job)
    }

    /// Sets the stack trace that a failure of this attempt records, such as `format!("{error:?}")` of an `anyhow::Error`. Above
    /// 4 KiB, its middle is omitted. Only a cluster with the capability `job-options` keeps it.
    pub fn set_stack_trace(&self, trace: impl Into<String>) {
        self.claim.effects.lock().stack_trace = shorten_stack_trace(trace.into());
    }

    /// Reports the job's progress, from 0 to 100 percent, for [`JobInfo::progress`](crate::JobInfo::progress). A background task
    /// writes the latest value about once a second, and logs an error instead of returning it.
    pub fn report_progress(&self, percent: u32, message: impl AsRef<str>) {
        let start = || {
            let (sender, receiver) = watch::channel(v1::JobProgress::default());
            let session = self.claim.queue.inner.session();
            session.spawn(write_progress(self.claim.clone(), receiver));
            sender
        };
        self.progress
            .get_or_init(start)
            .send_replace(v1::JobProgress {
                percent: percent.min(100),
                message: message.as_ref().chars().take(ERROR_MAX).collect(),
            });
    }
}

/// Copies the W3C headers that a follow-up lacks from its parent.
fn inherit_trace(mut job: NewJob, parent: &BTreeMap<String, String>) -> NewJob {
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

/// Writes the latest progress until the job is dropped or its claim is gone.
async fn write_progress(claim: Arc<Claim>, mut latest: watch::Receiver<v1::JobProgress>) {
    let (queue, job, session) = (claim.queue.name(), &claim.id, claim.queue.inner.session());
    if !claim.has_job_options {
        return tracing::warn!(queue, %job, "{}", unsupported("progress reports"));
    }
    // The last value of a job that has ended is not written.
    while latest.changed().await.is_ok() && latest.has_changed().is_ok() {
        let request = v1::ReportProgressRequest {
            queue: queue.to_owned(),
            id: job.to_string(),
            fencing_token: claim.token.revision(),
            progress: Some(latest.borrow_and_update().clone()),
        };
        match session.client.report_progress(&request).await {
            Ok(_) => {}
            Err(error) if error.refusal().is_some_and(is_stale) => return,
            Err(error) => {
                tracing::info!(queue, %job, "cannot report the job's progress: {error}");
                latest.mark_changed();
            }
        }
        tokio::time::sleep(PROGRESS_INTERVAL).await;
    }
}
