//! The rate at which a stopping member moves its clients to other members.
//!
//! Each client that moves costs a few TLS handshakes. If these make renewals time out, more clients reconnect, and sessions expire.
//! The rate therefore rises only while the cluster's renewals are on time.

use std::time::Duration;

/// Time between two batches.
pub(super) const INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of batches. Keeps a whole shutdown within systemd's default timeout of 90 s, which the chart uses too.
const BATCHES_MAX: u32 = 375;
/// Number of batches over which the minimum rate rises from 0. In a rolling restart, the clients of the previous member fail back
/// during the first 45 s, and nothing can slow those down.
const FAILBACK_BATCHES: f64 = 225.0;
/// Size of the first batch.
const FIRST_BATCH: f64 = 20.0;
/// Growth of a batch, as a share of all connections. Without congestion, a drain then fits Kubernetes' default of 30 s.
const INCREASE: f64 = 1.0 / 7500.0;
/// Minimum growth, so that a small drain recovers from congestion within seconds.
const INCREASE_MIN: f64 = 0.5;
/// Factor by which a batch shrinks under congestion.
const DECREASE: f64 = 0.8;

pub(super) struct DrainPace {
    batch: f64,
    increase: f64,
    batches_left: u32,
}

impl DrainPace {
    pub(super) fn new(connections: usize) -> Self {
        Self {
            batch: FIRST_BATCH,
            increase: INCREASE_MIN.max(connections as f64 * INCREASE),
            batches_left: BATCHES_MAX,
        }
    }

    /// Returns how many of the `open` connections to close now.
    pub(super) fn next_batch(&mut self, open: usize, is_congested: bool) -> usize {
        if self.batches_left <= 1 {
            return open;
        }
        // Meets the deadline at an even rate, because an SDK closes its second connection by itself.
        let even = open as f64 / f64::from(2 * self.batches_left);
        self.batches_left -= 1;
        let elapsed = f64::from(BATCHES_MAX - self.batches_left);
        let needed = even * (elapsed / FAILBACK_BATCHES).min(1.0);
        self.batch = needed.max(match is_congested {
            true => self.batch * DECREASE,
            false => self.batch + self.increase,
        });
        open.min(self.batch.ceil() as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the batches for `clients` that have `each` connections, of which the member closes one.
    fn batches(clients: usize, each: usize, is_congested: bool) -> Vec<usize> {
        let (mut pace, mut left) = (DrainPace::new(clients * each), clients);
        let next = || {
            let batch = (left > 0).then(|| pace.next_batch(left * each, is_congested).min(left))?;
            left -= batch;
            Some(batch)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn without_congestion_a_drain_of_any_size_takes_under_25_seconds() {
        for clients in [101, 5000, 1_000_000] {
            let time = INTERVAL * batches(clients, 1, false).len() as u32;
            assert!(time < Duration::from_secs(25), "{clients}: {time:?}");
        }
    }

    #[test]
    fn under_congestion_a_drain_meets_its_deadline_without_a_burst() {
        let batches = batches(100 * BATCHES_MAX as usize, 2, true);
        assert_eq!(batches.len(), BATCHES_MAX as usize);
        assert!(batches.iter().all(|batch| *batch < 150), "{batches:?}");
    }

    #[test]
    fn under_congestion_a_drain_first_leaves_room_for_failbacks() {
        let clients = 100 * BATCHES_MAX as usize;
        let first_fifth = &batches(clients, 2, true)[..BATCHES_MAX as usize / 5];
        assert!(first_fifth.iter().sum::<usize>() < clients / 20);
    }
}
