//! Waiting for the outcome of a job.

use std::time::Duration;

use baton_client::{Code, v1};
use bytes::Bytes;
use tokio::time::Instant;

use super::jobs::{JobInfo, JobState};
use crate::Error;
use crate::queue::mode::Mode;
use crate::queue::rpc::is_refusal;
use crate::queue::{JobId, Queue};
use crate::retry::{Backoff, is_outage};
use crate::wall_clock::limit_ms;

/// Maximum wait of one request.
const LONG_POLL: Duration = Duration::from_secs(20);
/// Time beyond the timeout for the last response to arrive.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// The reason why [`Queue::wait`] has no output.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WaitError {
    /// The job is in the dead-letter queue.
    #[error("job {} was dead-lettered: {}", .0.id, .0.last_error.as_deref().unwrap_or_default())]
    Dead(Box<JobInfo>),
    /// The job has not ended within the timeout. It stays in its queue.
    #[error("job {0} has not ended within {1:?}")]
    TimedOut(JobId, Duration),
    /// The queue has no such job.
    #[error(
        "job {0} not found: it was cancelled, superseded or never pushed, or was completed and is not retained; to keep completed jobs, set \
         completed_retention in the queue's policy"
    )]
    NotFound(JobId),
    /// A request was refused, as it is on etcd and in a namespace.
    #[error(transparent)]
    Other(#[from] Error),
}

impl Queue {
    /// Waits until a job has completed, and returns its output, which is empty if the job has none. The queue's policy must
    /// [retain](crate::QueuePolicy::completed_retention) completed jobs. The wait continues through outages, and is cancel safe.
    ///
    /// # Errors
    /// See [`WaitError`].
    pub async fn wait(&self, id: &JobId, timeout: Duration) -> Result<Bytes, WaitError> {
        let (started, mut backoff) = (Instant::now(), Backoff::new());
        let left = || timeout.saturating_sub(started.elapsed());
        let timed_out = || WaitError::TimedOut(id.clone(), timeout);
        loop {
            let polled = Box::pin(self.poll_job(id, left().min(LONG_POLL)));
            let polled = tokio::time::timeout(left().saturating_add(RESPONSE_TIME), polled);
            match polled.await.map_err(|_| timed_out())? {
                Ok(job) if job.state == JobState::Completed => {
                    return Ok(job.output.unwrap_or_default());
                }
                Ok(job) if job.state == JobState::Dead => {
                    return Err(WaitError::Dead(Box::new(job)));
                }
                Ok(_) => backoff = Backoff::new(),
                Err(error) if is_refusal(&error, |it| it.code == Code::NotFound) => {
                    return Err(WaitError::NotFound(id.clone()));
                }
                Err(error) if is_outage(&error) => backoff.pause().await,
                Err(error) => return Err(self.explain(error).into()),
            }
            if left().is_zero() {
                return Err(timed_out());
            }
        }
    }

    async fn poll_job(&self, id: &JobId, wait: Duration) -> Result<JobInfo, Error> {
        let mode = Mode::of(self.baton.client()).await?;
        mode.require_server(self.name(), "waiting for a job")?;
        let request = v1::WaitForJobRequest {
            queue: self.name().to_owned(),
            id: id.to_string(),
            wait_ms: limit_ms(wait),
        };
        JobInfo::from_proto(self.baton.client().wait_for_job(&request).await?)
    }
}
