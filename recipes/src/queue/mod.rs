//! The job queue. [`baton_recipes_core::job_queue`] defines its keys and rules.
//!
//! Each operation takes one of two paths over the same keys. The *server path* (`rpc`) calls the job RPCs of `baton.v1`. The
//! *portable path* works on any etcd v3 server: it scans for available jobs (`scan`), claims them with guarded transactions
//! (`claim`), and deduplicates retries with lanes.

mod ack;
mod ack_coalescing;
mod claim;
mod dead_letter;
mod finish;
mod handle;
mod id;
mod inspect;
mod job;
mod manage;
mod monitor;
mod pop;
mod push;
mod rpc;
mod scan;
mod view;
mod worker;

pub use dead_letter::DeadJob;
pub use finish::Failed;
pub use handle::Queue;
pub use id::JobId;
pub use inspect::{ClaimInfo, QueueCounts, QueueInfo, Waiting};
pub use job::Job;
pub use manage::{BulkChange, JobInfo, JobPage, JobQuery, JobState, QueuePolicy, QueueStatus};
pub use push::{NewJob, Pushed};
pub use view::QueueView;
pub use worker::{ActiveJob, Settled, Stop, Verdict, Worker};
