//! Locks and semaphores, and the wait queue that elections and idle workers use too.
//!
//! Every interface acquires through [`wait_queue`]: etcd's `Lock` and `Campaign` from [`etcd`], and `Hold` and `Acquire` from
//! [`sessions`](super::sessions).

mod control;
mod etcd;
pub mod history;
pub mod metrics;
pub(super) mod release_requests;
pub(crate) mod status;
pub mod wait_queue;
pub mod write_guards;
