//! Divergence detection: the leader compares the state of all members and takes those in the minority out of service.
//!
//! | Check | Compares | When |
//! |---|---|---|
//! | [`monitor`] | Running hashes | Every second |
//! | [`monitor`] | Digests of the whole store | Periodically, and after a restart, a snapshot or an election |
//! | [`kv_hash`] | etcd's hash of the keys, as read through the cache | As etcd's flags ask |
//!
//! All checks end in the same [`verdict`]. A diverged member repairs itself when it restarts: see `node/recovery.rs`.

pub mod kv_hash;
pub mod monitor;
mod verdict;

use batond_base::config::DataChecks;

use crate::core::Core;

/// Runs the configured checks whenever this member leads.
pub async fn run(checks: DataChecks, core: Core) {
    tokio::join!(monitor::run(checks, &core), kv_hash::run(checks, &core));
}
