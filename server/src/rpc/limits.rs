//! Request limits and the intervals of background work, derived from the configuration.

use std::time::Duration;

use crate::config::{AutoCompaction, Config, DataChecks};
use crate::storage::compactor::Pace;

/// What a frame may have beyond the largest request.
pub(crate) const FRAME_OVERHEAD_BYTES: usize = 512 << 10;

/// What requests may cost, and how often the services act by themselves.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Operations in each list of a transaction.
    pub max_txn_ops: usize,
    /// Bytes of a request.
    pub max_request_bytes: usize,
    /// Bytes the store may hold, `None` for no limit.
    pub quota_bytes: Option<u64>,
    /// Shortest time to live a lease is given, in seconds.
    pub min_lease_ttl: i64,
    /// The same for leases that the member renews itself.
    pub min_hold_ttl: Duration,
    /// Whether a hold outlives its client's connection until the time that was promised.
    pub keep_holds_on_disconnect: bool,
    /// Time between two progress notifications of a watch.
    pub watch_progress_interval: Duration,
    /// How fast compacted history is removed.
    pub compaction_pace: Pace,
    /// What the leader compacts by itself.
    pub auto_compaction: AutoCompaction,
    /// When members compare their data.
    pub data_checks: DataChecks,
}

impl Limits {
    /// The longest message that a client may send.
    pub fn message_bytes_max(&self) -> usize {
        self.max_request_bytes + FRAME_OVERHEAD_BYTES
    }

    /// As configured.
    pub fn of(config: &Config) -> Self {
        Self {
            max_txn_ops: config.max_txn_ops,
            max_request_bytes: config.max_request_bytes,
            quota_bytes: config.quota_backend_bytes,
            min_lease_ttl: min_lease_ttl(config.election_timeout, config.heartbeat_interval),
            min_hold_ttl: config.heartbeat_interval * 3,
            keep_holds_on_disconnect: config.keep_holds_on_disconnect,
            watch_progress_interval: config.watch_progress_notify_interval,
            compaction_pace: Pace {
                batch: config.compaction.batch,
                rest: config.compaction.pause,
            },
            auto_compaction: config.compaction.auto,
            data_checks: config.data_checks,
        }
    }
}

/// One and a half election timeouts, counted in heartbeats and rounded up to seconds: a lease outlives
/// the election of a leader that can renew it.
fn min_lease_ttl(election_timeout: Duration, heartbeat_interval: Duration) -> i64 {
    let heartbeat_ms = heartbeat_interval.as_millis().max(1);
    let ticks = 3 * (election_timeout.as_millis() / heartbeat_ms) / 2;
    let seconds = (ticks * heartbeat_ms).div_ceil(1000);
    i64::try_from(seconds).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortest_lease_outlives_an_election() {
        let ttl = |election, heartbeat| {
            min_lease_ttl(
                Duration::from_millis(election),
                Duration::from_millis(heartbeat),
            )
        };
        assert_eq!(ttl(1000, 100), 2);
        assert_eq!(ttl(500, 100), 1);
        assert_eq!(ttl(5000, 500), 8);
    }
}
