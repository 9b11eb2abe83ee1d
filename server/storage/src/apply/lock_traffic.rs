//! Tracks whether clients have recently acquired locks, through any member. Other work is bounded more tightly while they do.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::log::command::Op;
use baton_recipes_core::priority::{Priority, QueueWork};
use tokio::time::Instant;

/// Time for which an acquisition counts as recent.
const RECENT: Duration = Duration::from_secs(60);

/// The time of the last applied acquisition.
#[derive(Debug)]
pub struct LockTraffic {
    origin: Instant,
    /// Milliseconds after `origin` until which it is recent.
    recent_until: AtomicU64,
}

impl Default for LockTraffic {
    fn default() -> Self {
        Self {
            origin: Instant::now(),
            recent_until: AtomicU64::new(0),
        }
    }
}

impl LockTraffic {
    /// Takes note of a batch of committed operations.
    pub fn observe<'a>(&self, mut ops: impl Iterator<Item = &'a Op>) {
        let is_acquisition = |op: &Op| match op {
            Op::Put(put) => Priority::of_put(put) == Priority::Acquire,
            Op::Txn(txn) => Priority::of_txn(txn) == Priority::Acquire,
            _ => false,
        };
        if ops.any(|op| is_acquisition(op) && QueueWork::of(op) == QueueWork::None) {
            let until = (self.origin.elapsed() + RECENT).as_millis() as u64;
            self.recent_until.store(until, Ordering::Relaxed);
        }
    }

    /// Whether an acquisition was applied within [`RECENT`].
    pub fn is_recent(&self) -> bool {
        let until = self.recent_until.load(Ordering::Relaxed);
        until != 0 && self.origin.elapsed() < Duration::from_millis(until)
    }
}

#[cfg(test)]
mod tests {
    use baton_proto::etcdserverpb::PutRequest;
    use baton_recipes_core::job_queue::PREFIX;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_acquisition_of_a_lock_counts_and_only_for_a_while() {
        let put = |lease| {
            Op::Put(PutRequest {
                key: "lock/1f".into(),
                lease,
                ..PutRequest::default()
            })
        };
        let traffic = LockTraffic::default();
        let claim = Op::Put(PutRequest {
            key: format!("{PREFIX}mails/claim/1").into(),
            lease: 0x1f,
            ..PutRequest::default()
        });
        traffic.observe([put(0), claim].iter());
        assert!(!traffic.is_recent());
        traffic.observe([put(0), put(0x1f)].iter());
        assert!(traffic.is_recent());
        tokio::time::advance(RECENT).await;
        assert!(!traffic.is_recent());
    }
}
