//! The events in the life of a job that observers count.

/// Something that happened to a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobEvent {
    /// The job was created.
    Pushed,
    /// A worker has acknowledged the job.
    Completed,
    /// An attempt has ended in a retry backoff or in the dead-letter queue.
    Failed,
    /// The job has moved to the dead-letter queue.
    DeadLettered,
    /// The lease of the job's worker has expired.
    ClaimExpired,
}
