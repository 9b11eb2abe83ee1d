//! Paces the watchers that replay history from the state store.
//!
//! Replays run on the threads that serve lease renewals. If each replay only yielded, a renewal
//! would wait for a time slice of every one. They therefore take turns, and a thread serves its
//! other tasks between two turns.

use std::sync::Arc;
use std::time::Duration;

use batond_base::time_slice::TimeSlice;
use tokio::sync::Mutex;

/// Length of a turn: short for a renewal, and long enough for a replay to outpace the writers.
const TURN: Duration = Duration::from_millis(2);

/// A FIFO queue of a member's replays.
#[derive(Debug, Default)]
pub(super) struct ReplayTurns(Arc<Mutex<()>>);

impl ReplayTurns {
    /// Waits for a turn, and returns its time slice. Cancel safe.
    pub(super) async fn next(&self) -> TimeSlice {
        let queue = Arc::clone(&self.0);
        // A stream is not polled while its client does not read, so it must not hold the lock.
        let turn = tokio::spawn(async move {
            let _first = queue.lock().await;
            tokio::task::yield_now().await;
        });
        let _ = turn.await;
        TimeSlice::lasting(TURN)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stalled_replay_does_not_block_the_others() {
        let turns = ReplayTurns::default();
        let mut stalled = Box::pin(turns.next());
        assert!(stalled.as_mut().now_or_never().is_none());
        assert!(tokio::time::timeout(TURN, turns.next()).await.is_ok());
    }
}
