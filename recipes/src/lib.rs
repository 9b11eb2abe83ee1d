#![doc = include_str!("../README.md")]
//!
//! # What a lock guarantees
//! The server grants an exclusive lock to one session at a time. A holder learns that it has lost the lock before the server can
//! grant it to another client: the session's deadline counts from when its last successful renewal was *sent*, and passes a
//! safety margin before the lease expires, on a clock that keeps running while the machine is suspended. No lock can stop a
//! process that is suspended inside its critical section and resumes later. Each hold therefore has a [fencing token](Token):
//! [`Grant::put`] and [`Grant::txn`] write only if the server confirms that the lock is still held.
//!
//! # Cancellation safety
//! Every future can be dropped at any time or wrapped in a timeout. The session's tasks do all server-side cleanup, in the
//! background and in order: dropping a future that waits for a lock removes the waiter from the queue, and dropping a guard
//! releases the lock. A write that is dropped in flight, fenced or not, has an unknown outcome. The cleanup tasks end when the
//! runtime shuts down, so [shut down](Session::shutdown) the session first. Otherwise its holds are
//! released only when the lease expires.
//!
//! # Metrics and traces
//! Acquisitions, holds and a worker's jobs have the `tracing` spans `baton.acquire`, `baton.hold`
//! and `baton.job`. Blocks and handlers run inside their span. The `metrics` crate gets the SDKs'
//! `baton.client.*` metrics (`docs/sdks.md`), and the following ones, with a `recipe` label.
//!
//! | Name | What it measures |
//! | --- | --- |
//! | `baton_recipes_wait_seconds` | Time from the request until the lock was acquired |
//! | `baton_recipes_hold_seconds` | Time for which the lock was held |
//! | `baton_recipes_holds_lost_total` | Holds that ended without being released, by `reason` |
//! | `baton_recipes_dropped_releases_total` | Guards that were dropped instead of released |
//! | `baton_recipes_sessions_ended_total` | Sessions that ended, by `reason` |

/// Compiles the Rust examples in the manual as doctests.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
#[doc = include_str!("../../docs/recipes/lock.md")]
#[doc = include_str!("../../docs/recipes/election.md")]
#[doc = include_str!("../../docs/recipes/barrier.md")]
#[doc = include_str!("../../docs/recipes/configuration.md")]
#[doc = include_str!("../../docs/recipes/discovery.md")]
#[doc = include_str!("../../docs/recipes/transactions.md")]
#[doc = include_str!("../../docs/recipes/queue.md")]
#[doc = include_str!("../../docs/recipes/queue-management.md")]
#[doc = include_str!("../../docs/recipes/cron.md")]
#[doc = include_str!("../../docs/recipes/rate-limiter.md")]
#[doc = include_str!("../../docs/recipes/counting.md")]
#[doc = include_str!("../../docs/recipes/once.md")]
#[doc = include_str!("../../docs/recipes/semaphore.md")]
#[doc = include_str!("../../docs/recipes/shards.md")]
#[doc = include_str!("../../docs/recipes/guards.md")]
#[doc = include_str!("../../docs/recipes/history.md")]
struct Manual;

mod barrier;
mod cache;
pub mod chaos;
mod config;
mod connect;
mod contention;
mod counter;
#[cfg(feature = "cron")]
mod cron;
mod deadline;
mod dedup;
mod directory;
mod double_barrier;
mod election;
mod error;
mod fence;
mod freshness;
mod group;
mod handle;
mod hold;
mod labels;
mod latch;
mod multi_lock;
mod mutex;
mod name;
mod platform;
mod presence;
mod queue;
mod rate_limiter;
mod response;
mod retry;
mod run_once;
mod rw_lock;
mod semaphore;
mod service;
mod session;
mod shards;
mod signals;
mod status;
mod task;
mod telemetry;
mod timer;
mod transactions;
mod wall_clock;
mod writes;

pub use anyhow;
pub use baton_client as client;
pub use baton_client::{BootInstant, Client, Compare, Delete, Get, Op, Outcome, Put, Txn};
pub use bytes::Bytes;

pub use barrier::Barrier;
pub use cache::{Cache, Change, Changes, KeyChange, Snapshot};
pub use config::{Config, ConfigBuilder};
pub use connect::connect;
pub use counter::{Counter, Sequence};
#[cfg(feature = "cron")]
pub use cron::{Cron, CronNotice, CronRun, Missed, Schedule, list_schedules};
pub use double_barrier::{DoubleBarrier, EnterError, Inside, Members};
pub use election::{
    Candidate, Election, Leader, LeaderEvent, LeaderLatch, LeaderObserver, Leadership,
};
pub use error::{ApplicationError, Error};
pub use fence::{Fence, Token};
pub use group::{Group, GroupMembers, MemberEvent, Membership};
pub use hold::{Acquire, Grant, Hold, Position};
pub use latch::CountdownLatch;
pub use multi_lock::{MultiGuard, MultiLock};
pub use mutex::{LockInfo, Mutex, MutexGuard, Waiter};
pub use name::{Name, name};
pub use presence::Listing;
pub use queue::{ActiveJob, Handling, JobHandler, Settled, Stop, Verdict, Worker};
pub use queue::{BulkChange, JobInfo, JobPage, JobQuery, JobState, QueuePolicy, QueueStatus};
pub use queue::{
    ClaimInfo, DeadJob, Failed, Job, JobId, NewJob, Pushed, Queue, QueueCounts, QueueInfo,
    QueueView, Waiting,
};
pub use queue::{JobFailure, JobProgress, JobReference, OnDuplicate, WaitError};
pub use queue::{JobSetInfo, TenantInfo};
pub use rate_limiter::RateLimiter;
pub use run_once::RunOnce;
pub use rw_lock::{ReadGuard, RwLock, WriteGuard};
pub use semaphore::{Permit, PermitInfo, Semaphore, SemaphoreInfo};
pub use service::{
    HealthCheck, Instance, InstanceChange, InstanceChanges, Instances, Registration, Service,
    Status,
};
pub use session::{
    Baton, LossReason, Lost, Session, SessionBuilder, SessionId, SessionManager, SessionState,
};
pub use shards::{
    OwnershipState, Shard, ShardConfig, ShardGroup, ShardGroupInfo, ShardOwner, ShardRouter,
    ShardWorker, ShardWorkerInfo, shard_of,
};
pub use status::{LockEntry, LockStatus};
pub use transactions::{Transaction, Transactions};
