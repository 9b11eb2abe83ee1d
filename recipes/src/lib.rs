//! Distributed locks, leader election, job queues and barriers, on Baton or any other etcd v3
//! server.
//!
//! ```no_run
//! #[tokio::main]
//! async fn main() -> Result<(), baton_recipes::Error> {
//!     let baton = baton_recipes::connect()?;
//!     baton.mutex("orders/42").with(async |held| {
//!         held.put("order-status/42", "paid").await?; // fails if the lock has been lost
//!         Ok(())
//!     }).await?;
//!     baton.shutdown().await
//! }
//! ```
//!
//! | Concept | Rule |
//! | --- | --- |
//! | Handle | [`connect`] reads the [`BATON_*` variables](BatonBuilder::from_env), and returns a [`Baton`]. Every recipe is a method of it, and can be stored for the life of the process |
//! | Session | The handle's own thread renews one lease, whatever your runtime does, and replaces it after an outage. [`Baton::health`] reports its state |
//! | Hold | A lock, permit or leadership. Run a block under it ([`Mutex::with`], [`Election::run`]), or keep a guard ([`Mutex::lock`], [`Election::campaign`]). [`Worker::work`] does the same for jobs |
//! | Loss | [`Grant::lost`] fires before another client can acquire, and a block is then dropped. A paused process misses the signal, so fence writes with [`Grant::put`] or [`Grant::token`] |
//! | Release | A hold is released once its block or guard has ended **and every clone of its [`Grant`] is dropped**. Start work with [`Grant::spawn`] or [`Grant::spawn_blocking`] |
//! | Cancellation | Every future can be dropped. A waiter then leaves its queue, and a write in flight has an unknown outcome |
//! | Errors | Closures return [`anyhow::Result`], and calls return [`Error`]. [`Error::is_transient`] tells whether to retry |
//! | Shutdown | [`Baton::shutdown`] stops the work, waits for it and releases everything. Without it, holds may last until the lease expires |
//!
//! The [modules](#modules) group the types by recipe, and the crate root re-exports all of them.
//! The guide is `docs/languages/rust.md` in Baton's repository.

/// Compiles the Rust examples in the manual as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../../README.md")]
#[doc = include_str!("../../docs/elections.md")]
#[doc = include_str!("../../docs/jobs.md")]
#[doc = include_str!("../../docs/languages/rust.md")]
#[doc = include_str!("../../docs/locks.md")]
#[doc = include_str!("../../docs/recipes.md")]
struct Manual;

mod barrier;
mod cache;
pub mod chaos;
mod config;
mod connect;
mod contention;
mod counter;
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
mod resource;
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

pub use connect::connect;
pub use error::{ApplicationError, Error};
pub use name::{Name, name};
pub use session::{Baton, BatonBuilder};

#[doc(no_inline)]
pub use {
    anyhow, baton_client as client,
    baton_client::{BootInstant, Client, Compare, Delete, Get, Op, Outcome, Put, Txn},
    bytes::Bytes,
};

// Each type has a root path, but rustdoc lists it only in its module.
#[doc(no_inline)]
pub use self::{
    barriers::*, configuration::*, counters::*, discovery::*, elections::*, holds::*, locks::*,
    queues::*, scheduling::*, semaphores::*, sessions::*, sharding::*, stm::*,
};

/// Barriers and countdown latches: [`Baton::barrier`], [`Baton::double_barrier`] and
/// [`Baton::countdown_latch`].
pub mod barriers {
    pub use crate::barrier::Barrier;
    pub use crate::double_barrier::{DoubleBarrier, EnterError, Inside, Members};
    pub use crate::latch::CountdownLatch;
}

/// Live configuration and the prefix cache: [`Baton::config`] and [`Baton::cache`].
pub mod configuration {
    pub use crate::cache::{Cache, Change, Changes, KeyChange, Snapshot};
    pub use crate::config::{Config, ConfigBuilder};
}

/// Counters and ID sequences: [`Baton::counter`] and [`Baton::sequence`].
pub mod counters {
    pub use crate::counter::{Counter, Sequence};
}

/// Service discovery and group membership: [`Baton::service`] and [`Baton::group`].
pub mod discovery {
    pub use crate::group::{Group, GroupMembers, MemberEvent, Membership};
    pub use crate::presence::Listing;
    pub use crate::service::{
        HealthCheck, Instance, InstanceChange, InstanceChanges, Instances, Registration, Service,
        Status,
    };
}

/// Leader election: [`Baton::election`].
pub mod elections {
    pub use crate::election::{
        Candidate, Election, Leader, LeaderEvent, LeaderLatch, LeaderObserver, Leadership,
    };
}

/// The requests, grants and fencing tokens that locks, semaphores and elections share.
///
/// A *hold* is one acquisition of a lock, permit or leadership. A holder learns of a loss before
/// the server can grant the resource to another client: the session's deadline counts from when its
/// last successful renewal was *sent*, and passes a safety margin before the lease expires, on a
/// clock that keeps running while the machine is suspended.
///
/// No lock can stop a process that is suspended inside its critical section and resumes later. Each
/// hold therefore has a [fencing token](Token): [`Grant::put`] and [`Grant::txn`] write only if the
/// server confirms the hold.
///
/// # Metrics and traces
/// Acquisitions, holds and a worker's jobs have the `tracing` spans `baton.acquire`, `baton.hold`
/// and `baton.job`. Blocks and handlers run inside their span. The `metrics` crate gets the SDKs'
/// `baton.client.*` metrics, and the following ones, with a `recipe` label.
///
/// | Name | What it measures |
/// | --- | --- |
/// | `baton_recipes_wait_seconds` | Time from the request until the lock was acquired |
/// | `baton_recipes_hold_seconds` | Time for which the lock was held |
/// | `baton_recipes_holds_lost_total` | Holds that ended without being released, by `reason` |
/// | `baton_recipes_dropped_releases_total` | Guards that were dropped instead of released |
/// | `baton_recipes_sessions_ended_total` | Sessions that ended, by `reason` |
pub mod holds {
    pub use crate::fence::{Fence, Token};
    pub use crate::hold::{Acquire, Grant, Hold, Position};
}

/// Exclusive and shared locks: [`Baton::mutex`], [`Baton::rw_lock`] and [`Baton::multi_lock`].
///
/// The server grants an exclusive lock to one waiter at a time, in FIFO order. [`holds`] describes
/// losses and fencing.
pub mod locks {
    pub use crate::multi_lock::{MultiGuard, MultiLock};
    pub use crate::mutex::{LockInfo, Mutex, MutexGuard, Waiter};
    pub use crate::rw_lock::{ReadGuard, RwLock, WriteGuard};
    pub use crate::status::{LockEntry, LockStatus};
}

/// Job queues and their workers: [`Baton::queue`].
pub mod queues {
    pub use crate::queue::{
        ActiveJob, BatchOutcome, BulkChange, ClaimInfo, Failed, Handling, Job, JobFailure,
        JobHandler, JobId, JobInfo, JobPage, JobProgress, JobQuery, JobReference, JobSetInfo,
        JobState, NewJob, OnDuplicate, Pushed, PushedBatch, Queue, QueueCounts, QueuePolicy,
        QueueStatus, QueueView, Settled, Stop, TenantInfo, Verdict, WaitError, Worker,
    };
}

/// [Run-once tasks](Baton::run_once) and [rate limiters](Baton::rate_limiter).
pub mod scheduling {
    pub use crate::rate_limiter::RateLimiter;
    pub use crate::run_once::RunOnce;
}

/// Counting semaphores: [`Baton::semaphore`].
pub mod semaphores {
    pub use crate::semaphore::{Permit, PermitInfo, Semaphore, SemaphoreInfo};
}

/// The lease behind a [handle](Baton): its state and its loss signal.
pub mod sessions {
    pub use crate::session::{LossReason, Lost, Session, SessionId, SessionState};
}

/// Shard groups, which give each shard one owner: [`Baton::shard_group`].
pub mod sharding {
    pub use crate::shards::{
        OwnershipState, Shard, ShardConfig, ShardGroup, ShardGroupInfo, ShardOwner, ShardRouter,
        ShardWorker, ShardWorkerInfo, shard_of,
    };
}

/// Optimistic transactions (software transactional memory): [`Baton::transactions`].
pub mod stm {
    pub use crate::transactions::{Transaction, Transactions};
}
