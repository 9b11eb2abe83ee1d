//! The client interface that every queue in the comparison implements.

use std::time::Duration;

use anyhow::Result;

/// Time after which a claimed job is redelivered.
pub const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(30);

/// One connection that produces and consumes jobs, one at a time.
pub trait Client: Send + 'static {
    /// Proof of a claim, needed to acknowledge the job.
    type Job: Send;

    fn add(&mut self, content: &str) -> impl Future<Output = Result<()>> + Send;

    /// Claims the next job and returns it with its payload, or `None` if no job is available.
    fn take(&mut self) -> impl Future<Output = Result<Option<(String, Self::Job)>>> + Send;

    /// Acknowledges a job. Fails if the claim was lost.
    fn finish(&mut self, job: Self::Job) -> impl Future<Output = Result<()>> + Send;
}
