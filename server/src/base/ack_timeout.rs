//! Clients whose machine vanished without a word.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Among the extensions of an answer: how long its client may leave it unacknowledged before the connection is closed, and the
/// call dropped.
///
/// Without it Linux tries for a quarter of an hour. It isn't for every answer, since a client that reads nothing for so long is
/// taken for one that vanished.
#[derive(Clone, Copy, Debug)]
pub struct SilenceMax(pub Duration);

/// What a connection was told of that.
#[derive(Clone, Debug, Default)]
pub struct Silence {
    millis_max: Arc<AtomicU32>,
}

impl Silence {
    /// From now on. The longest that was asked for holds: the connection may have other calls.
    pub fn limit(&self, SilenceMax(time): SilenceMax) {
        let millis = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        self.millis_max.fetch_max(millis, Ordering::Relaxed);
    }

    /// In milliseconds; 0 if it is for the system to decide.
    pub fn millis_max(&self) -> u32 {
        self.millis_max.load(Ordering::Relaxed)
    }
}
