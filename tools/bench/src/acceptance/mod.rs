//! Pass/fail measurements of unattended operation. Each starts its own cluster.

mod bulk;
mod costs;
mod deployment;
pub mod fleet;
mod holders;
pub mod mixed;
mod monitor;
mod sampling;
mod servers;
pub mod sessions;
pub mod shards;
pub mod soak;
pub mod sparse_locks;
pub mod verdict;
