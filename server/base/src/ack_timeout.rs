//! Per-connection TCP acknowledgement timeout, which detects clients whose host has vanished without closing the connection.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// Response extension: how long the client may leave data unacknowledged before the connection closes and the call is dropped.
///
/// Without it, Linux retransmits for about 15 minutes. It is opt-in, because a client that merely stops reading times out too.
#[derive(Clone, Copy, Debug)]
pub struct AckTimeout(pub Duration);

/// The timeout that the calls on one connection have requested.
#[derive(Clone, Debug, Default)]
pub struct ConnectionAckTimeout {
    millis_max: Arc<AtomicU32>,
}

impl ConnectionAckTimeout {
    /// Requests a timeout. The longest one wins, because the connection may carry other calls.
    pub fn limit(&self, AckTimeout(time): AckTimeout) {
        let millis = u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        self.millis_max.fetch_max(millis, Ordering::Relaxed);
    }

    /// Returns the timeout in milliseconds, or 0 for the system default.
    pub fn millis_max(&self) -> u32 {
        self.millis_max.load(Ordering::Relaxed)
    }
}
