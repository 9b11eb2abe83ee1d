//! The job queue, over any etcd v3 server. [`baton_recipes_core::job_queue`] defines the keys and transactions. This module
//! scans for available jobs, waits for them, and retries requests so that each transaction takes effect once.

mod claim;
mod dead_letter;
mod finish;
mod handle;
mod id;
mod inspect;
mod job;
mod push;
mod scan;
mod view;

pub use dead_letter::DeadJob;
pub use handle::Queue;
pub use id::JobId;
pub use inspect::{ClaimInfo, QueueCounts, QueueInfo, Waiting};
pub use job::{Failed, Job};
pub use push::{NewJob, Pushed};
pub use view::QueueView;
