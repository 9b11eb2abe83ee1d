//! Queue management: executes the operations of [`baton_recipes_core::job_queue::manage`] through etcd's API.

mod change;
mod jobs;
mod policy;
mod remote;
mod status;
mod wait;

pub use change::BulkChange;
pub use jobs::{JobFailure, JobInfo, JobPage, JobProgress, JobQuery, JobReference, JobState};
pub use policy::QueuePolicy;
pub use status::{JobSetInfo, QueueStatus, TenantInfo};
pub use wait::WaitError;
