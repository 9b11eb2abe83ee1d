//! Records of the clients of client-renewed sessions.

use serde::{Deserialize, Serialize};

use super::Nanos;

/// A request or a response of one session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionStep {
    /// ID of the session.
    pub session: i64,
    /// When the request was sent. For a streamed status, when the stream was opened.
    pub sent: Nanos,
    /// When the step was recorded.
    pub at: Nanos,
    /// The recorded event.
    pub what: SessionEvent,
}

/// The kinds of [`SessionStep`]. A number is the ID of a hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SessionEvent {
    /// The session was opened or renewed.
    Renewed {
        /// Time after `sent` during which the session cannot expire.
        safe_ms: u32,
    },
    /// The client is about to close the session.
    Closing,
    /// A member reported that the session has ended.
    Expired,
    /// The client is about to send the first Acquire of a hold.
    Acquiring(u64),
    /// A member reported the status of a hold.
    Status {
        /// ID of the hold.
        id: u64,
        /// Its fencing token.
        token: i64,
        /// Whether the hold is lost, rather than waiting or held.
        is_lost: bool,
        /// Whether the status came from WatchSession, which may lag, rather than from Acquire.
        is_streamed: bool,
    },
    /// An operator is about to release a hold by its fencing token.
    Evicting(u64),
    /// The operator's release was acknowledged.
    Evicted(u64),
    /// The hold's Acquire has `no_wait`.
    Trying(u64),
    /// The client is about to release a hold.
    Releasing(u64),
    /// ReleaseHold was acknowledged, or Acquire ended the ID with `BUSY` or `STALE_HOLD_ID`.
    Ended {
        /// ID of the hold.
        id: u64,
        /// Whether ReleaseHold reported that the hold had been lost.
        was_lost: bool,
    },
    /// The proxy between the client and the members injected a fault.
    Proxy(ProxyFault),
}

/// A fault of the proxy between a client and the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProxyFault {
    /// Closes the connections to the members. Those to the client stay open and silent.
    DropMemberSide,
    /// Closes the connections to the client, and keeps those to the members open.
    DropClientSide,
    /// Closes all connections, and refuses new ones for a while.
    Restart,
    /// Forwards a request, and discards its response.
    SwallowResponse,
    /// Forwards a request after the client has timed out.
    DelayRequest,
    /// Forwards an Acquire after its hold has been released.
    DelayPastRelease,
}

impl ProxyFault {
    /// All faults.
    pub const ALL: [Self; 6] = [
        Self::DropMemberSide,
        Self::DropClientSide,
        Self::Restart,
        Self::SwallowResponse,
        Self::DelayRequest,
        Self::DelayPastRelease,
    ];

    /// Returns the name of the fact that counts this fault.
    pub fn fact(self) -> &'static str {
        match self {
            Self::DropMemberSide => "member sides dropped",
            Self::DropClientSide => "client sides dropped",
            Self::Restart => "proxy restarts",
            Self::SwallowResponse => "responses swallowed",
            Self::DelayRequest => "requests delayed",
            Self::DelayPastRelease => "requests delayed past their release",
        }
    }
}

/// Returns the `value` of a hold's keys, by which the checker finds them in the event log.
pub fn hold_value(id: u64) -> String {
    format!("hold {id}")
}

/// Returns the ID in a [`hold_value`].
pub fn hold_id(value: &[u8]) -> Option<u64> {
    let id = str::from_utf8(value).ok()?.strip_prefix("hold ")?;
    id.parse().ok()
}
