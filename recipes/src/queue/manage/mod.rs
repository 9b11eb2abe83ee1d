//! Queue management and inspection.

mod calls;
mod change;
mod jobs;
mod policy;
mod status;
mod wait;

pub use change::BulkChange;
pub use jobs::{
    ClaimInfo, JobFailure, JobInfo, JobPage, JobProgress, JobQuery, JobReference, JobState,
};
pub use policy::QueuePolicy;
pub use status::{JobSetInfo, QueueCounts, QueueStatus, TenantInfo};
pub use wait::WaitError;
