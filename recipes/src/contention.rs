//! Backoff for compare-and-swap loops.
//!
//! If N clients retry at once after each conflict, one wins per round, and they send N²/2 transactions through the Raft log.

use baton_client::simulation::chance;
use tokio::time::Instant;

use crate::retry::BACKOFF_MAX;

/// The conflicts of one update.
pub(crate) struct Contention {
    started: Instant,
    conflicts: u64,
}

impl Contention {
    pub(crate) fn new() -> Self {
        Self {
            started: Instant::now(),
            conflicts: 0,
        }
    }

    /// Records a conflict, and pauses after every second one. Returns whether it paused, in which case the caller must read again.
    ///
    /// The pause is random, up to twice the time spent so far, so it grows exponentially from the round-trip time. The immediate
    /// retry in between needs no read, which lets it win against a client that updates the key in a tight loop.
    pub(crate) async fn back_off(&mut self) -> bool {
        self.conflicts += 1;
        if !self.conflicts.is_multiple_of(2) {
            return false;
        }
        let longest = (self.started.elapsed() * 2).min(BACKOFF_MAX);
        tokio::time::sleep(longest * (chance() % 1000) as u32 / 1000).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use futures_util::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn attempts_grow_far_slower_than_the_square_of_the_clients() {
        const CLIENTS: u32 = 300;
        let (version, attempts) = (Cell::new(0), Cell::new(0));
        let round_trip = async || {
            tokio::time::sleep(Duration::from_millis(1)).await;
            version.get()
        };
        let update = async |_| {
            let mut contention = Contention::new();
            let mut expected = round_trip().await;
            loop {
                attempts.set(attempts.get() + 1);
                let found = round_trip().await;
                if found == expected {
                    return version.set(found + 1);
                }
                expected = match contention.back_off().await {
                    true => round_trip().await,
                    false => found,
                };
            }
        };
        join_all((0..CLIENTS).map(&update)).await;
        // Without backoff, each client needs 150 attempts on average.
        assert!(attempts.get() < 30 * CLIENTS, "{attempts:?}");
    }
}
