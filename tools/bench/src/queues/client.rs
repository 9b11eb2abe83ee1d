//! The interface that the job RPCs and the Rust library are measured through.

use std::time::Duration;

use anyhow::Result;

/// Time after which a claimed job is redelivered.
pub const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of jobs per call in the batched phase.
pub const BATCH: usize = 50;

/// One connection that produces and consumes jobs, one call at a time.
pub trait Client: Send + 'static {
    /// Proof of a claim, needed to acknowledge the job.
    type Job: Send;

    /// Pushes jobs in one call.
    fn push(&mut self, payloads: &[String]) -> impl Future<Output = Result<()>> + Send;

    /// Acknowledges `done` and claims up to `limit` jobs, which is 1 or [`BATCH`], in one call. Returns the jobs with their
    /// payloads. Fails if a claim in `done` was lost.
    fn next(
        &mut self,
        done: Vec<Self::Job>,
        limit: usize,
    ) -> impl Future<Output = Result<Vec<(String, Self::Job)>>> + Send;

    /// Waits for a job without polling, and claims it.
    fn wait(&mut self) -> impl Future<Output = Result<Self::Job>> + Send;
}
