//! Integration tests of the recipes library against Baton and, if installed, etcd.
//!
//! Behaviour that the library shares with other interfaces is tested in `ctl/tests/conformance/`.

mod barrier;
mod cache;
mod child_work;
mod config;
mod connect;
mod counting;
mod disk_stress;
mod double_barrier;
mod double_barrier_cost;
mod election;
mod election_priority;
mod failover;
mod handle;
mod job_options;
mod jobs;
mod lock_stress;
mod max_hold;
mod multi_lock;
mod mutex;
mod mutex_stress;
mod outage;
mod possible_deadlocks;
mod queue;
mod queue_policy;
mod queue_stress;
mod queue_support;
mod quotas;
mod rate_limiter;
mod runtimes;
mod rw_lock;
mod semaphore;
mod server_pool;
mod service;
mod session;
mod session_replacement;
mod shards;
mod shared_session;
mod shutdown;
mod support;
mod suspension;
mod telemetry;
mod test_server;
mod transactions;
mod worker;
