//! Request limits and the intervals of background work, derived from the configuration.

use std::time::Duration;

use batond_base::config::{Compaction, Config, DataChecks};
use batond_storage::compactor::Pace;

/// Number of bytes by which a gRPC message may exceed the maximum request size.
pub const FRAME_OVERHEAD_BYTES: usize = 512 << 10;

/// Request limits and the schedules of background jobs.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of operations in each list of a transaction.
    pub max_txn_ops: usize,
    /// Maximum request size.
    pub max_request_bytes: usize,
    /// Minimum lease TTL, in seconds.
    pub min_lease_ttl: i64,
    /// Minimum TTL of a lease that the server renews for a hold.
    pub min_hold_ttl: Duration,
    /// Interval between the progress notifications of a watch.
    pub watch_progress_interval: Duration,
    /// Rate at which compacted history is removed.
    pub compaction_pace: Pace,
    /// History retention.
    pub compaction: Compaction,
    /// Schedule of the corruption checks.
    pub data_checks: DataChecks,
}

impl Limits {
    /// Returns the maximum size of a client's gRPC message.
    pub fn message_bytes_max(&self) -> usize {
        self.max_request_bytes + FRAME_OVERHEAD_BYTES
    }

    /// Derives the limits from the configuration.
    pub fn of(config: &Config) -> Self {
        Self {
            max_txn_ops: config.max_txn_ops,
            max_request_bytes: config.max_request_bytes,
            min_lease_ttl: min_lease_ttl(config.election_timeout, config.heartbeat_interval),
            min_hold_ttl: config.heartbeat_interval * 3,
            watch_progress_interval: config.watch_progress_notify_interval,
            compaction_pace: Pace {
                batch: config.compaction.batch,
                rest: config.compaction.pause,
            },
            compaction: config.compaction,
            data_checks: config.data_checks,
        }
    }
}

/// Returns 1.5 election timeouts, counted in heartbeats and rounded up to seconds, so that a lease survives a leader election.
pub fn min_lease_ttl(election_timeout: Duration, heartbeat_interval: Duration) -> i64 {
    let heartbeat_ms = heartbeat_interval.as_millis().max(1);
    let ticks = 3 * (election_timeout.as_millis() / heartbeat_ms) / 2;
    let seconds = (ticks * heartbeat_ms).div_ceil(1000);
    i64::try_from(seconds).unwrap_or(i64::MAX)
}
