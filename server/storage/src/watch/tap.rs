//! Notification of changed keys that no range describes, such as one key of every queue.

use std::collections::BTreeSet;

use baton_state_machine::RevisionEvents;
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Collects the keys that a filter selects as they are written or deleted. Created by [`WatchHub::tap`](super::WatchHub::tap).
///
/// It misses the changes that a Raft snapshot installs, so it suits only a leader.
#[derive(Debug)]
pub struct Tap {
    filter: fn(&[u8]) -> bool,
    keys: Mutex<BTreeSet<Bytes>>,
    notify: Notify,
}

impl Tap {
    pub(super) fn new(filter: fn(&[u8]) -> bool) -> Self {
        Self {
            filter,
            keys: Mutex::default(),
            notify: Notify::new(),
        }
    }

    pub(super) fn record(&self, revision: &RevisionEvents) {
        for event in revision
            .events
            .iter()
            .filter(|event| (self.filter)(&event.kv.key))
        {
            // A copy, because the event's key may share its buffer with a large request.
            self.keys
                .lock()
                .insert(Bytes::copy_from_slice(&event.kv.key));
            self.notify.notify_one();
        }
    }

    /// Waits for a change, or returns at once if there was one since the last call. Cancel safe.
    pub async fn changed(&self) {
        self.notify.notified().await;
    }

    /// Returns the keys that have changed since the last call.
    pub fn take(&self) -> BTreeSet<Bytes> {
        std::mem::take(&mut self.keys.lock())
    }
}
