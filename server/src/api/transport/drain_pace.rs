//! The rate at which a stopping member moves its clients to other members.
//!
//! Each client that moves costs a few TLS handshakes. If these make renewals time out, more clients
//! reconnect, and sessions expire.

use std::time::Duration;

/// Time between two batches.
pub(super) const INTERVAL: Duration = Duration::from_millis(200);
/// Number of connections in a batch. Their handshakes take a fraction of one core.
const BATCH: usize = 20;
/// Maximum number of batches. Keeps a shutdown within the 90 s that systemd and the chart allow.
const BATCHES_MAX: usize = 375;

/// Returns the size of each batch, for a drain that begins with this many connections.
pub(super) fn batch_len(connections: usize) -> usize {
    BATCH.max(connections.div_ceil(BATCHES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_of_any_size_takes_at_most_75_seconds() {
        for connections in [101_usize, 7501, 1_000_000] {
            let time = INTERVAL * connections.div_ceil(batch_len(connections)) as u32;
            assert!(time <= Duration::from_secs(75), "{connections}: {time:?}");
        }
    }
}
