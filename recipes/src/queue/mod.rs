//! The job queue. [`baton_recipes_core::job_queue`] defines its keys and rules.
//!
//! On Baton, every call uses the job RPCs of `baton.v1` (`rpc`). On etcd and in a namespace, the
//! `portable` queue runs transactions on the same keys. `mode` makes that choice.

mod ack;
mod ack_coalescing;
mod batch;
mod claim;
mod effects;
mod finite;
mod handle;
mod id;
mod job;
mod manage;
mod mode;
mod monitor;
mod new_job;
mod pop;
mod portable;
mod push;
mod push_coalescing;
mod rpc;
mod time_limit;
mod view;
mod worker;

pub use batch::{BatchOutcome, PushedBatch};
pub use claim::Failed;
pub use handle::Queue;
pub use id::JobId;
pub use job::Job;
pub use manage::{
    BulkChange, ClaimInfo, JobFailure, JobInfo, JobPage, JobProgress, JobQuery, JobReference,
    JobSetInfo, JobState, QueueCounts, QueuePolicy, QueueStatus, TenantInfo, WaitError,
};
pub use new_job::{NewJob, OnDuplicate};
pub use push::Pushed;
pub(crate) use push_coalescing::{BatchedPush, PushCoalescer};
pub use view::QueueView;
pub use worker::{ActiveJob, Handling, JobHandler, Settled, Stop, Verdict, Worker};
