//! The job queue. [`baton_recipes_core::job_queue`] defines its keys and rules.
//!
//! Each operation takes one of two paths over the same keys. The *server path* (`rpc`) calls the job RPCs of `baton.v1`. The
//! *portable path* works on any etcd v3 server: it scans for available jobs (`scan`), claims them with guarded transactions
//! (`claim`), and deduplicates retries with lanes.

mod ack;
mod ack_coalescing;
mod batch;
mod claim;
mod dead_letter;
mod effects;
mod finish;
mod finite;
mod handle;
mod id;
mod inspect;
mod job;
mod manage;
mod monitor;
mod new_job;
mod pop;
mod push;
mod push_coalescing;
mod rpc;
mod scan;
mod time_limit;
mod view;
mod worker;

pub use batch::PushedBatch;
pub use dead_letter::DeadJob;
pub use finish::Failed;
pub use handle::Queue;
pub use id::JobId;
pub use inspect::{ClaimInfo, QueueCounts, QueueInfo, Waiting};
pub use job::Job;
pub use manage::{
    BulkChange, JobFailure, JobInfo, JobPage, JobProgress, JobQuery, JobReference, JobSetInfo,
    JobState, QueuePolicy, QueueStatus, TenantInfo, WaitError,
};
pub use new_job::{NewJob, OnDuplicate};
pub use push::Pushed;
pub(crate) use push_coalescing::BatchedPush;
pub use view::QueueView;
pub use worker::{ActiveJob, Handling, JobHandler, Settled, Stop, Verdict, Worker};
