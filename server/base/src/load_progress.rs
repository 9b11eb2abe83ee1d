//! Tracks how much of its state a restarted member has loaded: first the keys, then their older history.

use tokio::sync::{Notify, watch};

/// The oldest revision that is loaded while the keys are not.
const NO_KEYS: i64 = i64::MAX;

/// See the module documentation.
#[derive(Debug)]
pub struct LoadProgress {
    /// The oldest revision that is loaded, or 0 for all. It never rises once the member has started.
    from: watch::Sender<i64>,
    wanted: Notify,
}

impl LoadProgress {
    pub(super) fn new(history_from: i64) -> Self {
        Self {
            from: watch::Sender::new(history_from),
            wanted: Notify::new(),
        }
    }

    /// Records that the state has no keys yet.
    pub fn set_no_keys(&self) {
        self.set_history_from(NO_KEYS);
    }

    /// Records the state's new [`history_from`](baton_state_machine::State::history_from).
    pub fn set_history_from(&self, revision: i64) {
        self.from.send_replace(revision);
    }

    /// Whether the keys are loaded.
    pub fn has_keys(&self) -> bool {
        *self.from.borrow() != NO_KEYS
    }

    /// Whether `revision` is loaded. 0 stands for the whole history.
    pub fn has(&self, revision: i64) -> bool {
        *self.from.borrow() <= revision.max(0)
    }

    /// Waits until the keys are loaded.
    pub async fn until_keys(&self) {
        if !self.has_keys() {
            self.until(NO_KEYS - 1).await;
        }
    }

    /// Waits until the whole history is loaded, without hastening that.
    pub async fn until_whole(&self) {
        self.until(0).await;
    }

    /// Waits until `revision` is loaded, and starts the loading if it has not begun. 0 stands for the whole history.
    pub async fn require(&self, revision: i64) {
        if !self.has(revision) {
            self.wanted.notify_one();
            self.until(revision.max(0)).await;
        }
    }

    /// Waits until a caller [requires](Self::require) history that is not loaded.
    pub async fn until_required(&self) {
        self.wanted.notified().await;
    }

    /// Boxed, so that the callers that never wait reserve no space for it.
    async fn until(&self, revision: i64) {
        let mut from = self.from.subscribe();
        Box::pin(async move { drop(from.wait_for(|from| *from <= revision).await) }).await;
    }
}
