//! The job queue of `baton.v1`. [`baton_recipes_core::job_queue`] defines the keys and transactions, so these workers share a
//! queue with those of the Rust library. This module proposes [steps](step), deduplicates retried calls and waits.

mod claim;
mod dead_letter;
mod detached;
mod finish;
pub(crate) mod handoff;
mod idle;
pub mod manage;
mod no_space;
mod parked;
pub mod poll;
mod push;
mod queue;
pub mod select;
pub mod selectors;
mod shared;
pub(crate) mod step;
pub mod visibility;
mod workers;

pub(crate) use claim::{ClaimedJob, Resumed};
pub(crate) use idle::{IdleWorker, Turn};
pub use queue::Queue;
pub(crate) use shared::JobQueues;
