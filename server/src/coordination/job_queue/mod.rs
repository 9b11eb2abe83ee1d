//! The job queue of `baton.v1`. [`baton_recipes_core::job_queue`] defines the keys and transactions, so these workers share a
//! queue with those of the Rust library. This module reads the member's state, proposes, deduplicates retried calls and waits.

mod available;
mod claim;
mod dead_letter;
mod finish;
mod head_cache;
pub(crate) mod poll;
mod push;
mod queue;
mod standby;
mod workers;

pub(crate) use claim::{ClaimedJob, Worker};
pub(crate) use head_cache::JobQueues;
pub(crate) use queue::Queue;
