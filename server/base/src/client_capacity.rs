//! Counts the memory and the connections of this process's clients, and decides whether there is room for more.
//!
//! A member that fills up refuses new sessions first, then new streams, and new connections last. The room in between is for
//! existing sessions, including those that fail over from another member. Memory is estimated rather than measured, because the
//! allocator returns freed memory late. Only `batond` sets the limits, so nothing is refused in a simulation.

use std::fmt;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::log_throttle::LogThrottle;
use super::{memory, payload};

/// An open connection, including 4 KiB of kernel memory, which counts against a cgroup's limit.
pub const CONNECTION_BYTES: u64 = 7 << 10;
/// The TLS state of a connection.
pub const TLS_BYTES: u64 = 10 << 10;
/// The buffers of an HTTP/1 connection that is serving a request.
pub const HTTP1_REQUEST_BYTES: u64 = 20 << 10;
/// The buffers of an HTTP/2 connection.
pub const HTTP2_BYTES: u64 = 40 << 10;
/// A call or stream in progress.
pub const CALL_BYTES: u64 = 12 << 10;
/// A hold that the feed of a session follows.
pub const HOLD_BYTES: u64 = 3 << 10;
/// A watcher of an etcd `Watch` stream, without its keys.
pub const WATCHER_BYTES: u64 = 1 << 10;

/// Minimum room for requests, for responses and for watchers, so that a member that is full of keys
/// or sessions still serves some of each.
pub(crate) const SHARE_BYTES_MIN: u64 = 32 << 20;
const BUDGET_BYTES_MIN: u64 = 4 << 20;
/// How long a refusal is reported. A full member hovers around its limit.
const REPORT_DURATION: Duration = Duration::from_secs(60);

static CLIENT_BYTES: AtomicU64 = AtomicU64::new(0);
static BUDGET_BYTES: AtomicU64 = AtomicU64::new(u64::MAX);
static CONNECTIONS: AtomicU64 = AtomicU64::new(0);
static CONNECTIONS_MAX: AtomicU64 = AtomicU64::new(u64::MAX);
static LAST_REFUSAL: Mutex<Option<(Instant, Shortage)>> = Mutex::new(None);
static LOGGED: LazyLock<LogThrottle<()>> = LazyLock::new(LogThrottle::default);

/// RAII guard that counts bytes as used by clients.
#[derive(Debug)]
pub struct Charge(u64);

impl Charge {
    /// Counts `bytes`, even if they exceed the budget.
    pub fn new(bytes: u64) -> Self {
        CLIENT_BYTES.fetch_add(bytes, Relaxed);
        Self(bytes)
    }

    /// Returns the number of bytes that are counted.
    pub fn bytes(&self) -> u64 {
        self.0
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        CLIENT_BYTES.fetch_sub(self.0, Relaxed);
    }
}

/// Something that a client wants to open.
#[derive(Clone, Copy, Debug)]
pub enum Demand {
    /// A new session.
    Session,
    /// A response stream.
    Stream,
    /// An etcd `Watch` stream, or one of its first watchers.
    Watch,
    /// A further watcher of a stream that has many, or a stream's copy of a large directory. These
    /// must leave room for sessions.
    ManyWatchers,
    /// A connection. The listeners check the descriptor limit themselves.
    Connection,
}

/// The resource that has run out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    /// The clients' share of the memory limit.
    Memory,
    /// The open file limit.
    Descriptors,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Memory => {
                "its clients fill their share of the memory limit: raise the limit, or add members"
            }
            Self::Descriptors => {
                "its file descriptors are running out: raise the open file limit, or add members"
            }
        })
    }
}

/// Derives the clients' budget from the memory that keys and history use now, and updates the gauges.
pub fn update_budget(state_bytes: u64) {
    let client_bytes = CLIENT_BYTES.load(Relaxed) + payload::charged_bytes();
    gauge!("baton_client_memory_bytes").set(client_bytes as f64);
    if let Some(limit) = memory::limit_bytes() {
        // The last quarter is for caches and buffers. The minimum lets clients connect to delete keys.
        let minimum = BUDGET_BYTES_MIN.max(limit / 8);
        let budget = (limit / 4 * 3).saturating_sub(state_bytes).max(minimum);
        BUDGET_BYTES.store(budget, Relaxed);
        gauge!("baton_client_memory_limit_bytes").set(budget as f64);
    }
}

/// Returns the part of the budget that is left for [payloads](payload).
pub(crate) fn free_bytes() -> u64 {
    (BUDGET_BYTES.load(Relaxed)).saturating_sub(CLIENT_BYTES.load(Relaxed))
}

/// Sets the number of descriptors that are available for connections.
pub fn set_connections_max(count: u64) {
    CONNECTIONS_MAX.store(count, Relaxed);
}

/// Sets the number of open connections.
pub fn set_connections(count: usize) {
    CONNECTIONS.store(count as u64, Relaxed);
}

/// Returns the resource that is too scarce for `demand`, if any.
pub fn shortage(demand: Demand) -> Option<Shortage> {
    let budget = BUDGET_BYTES.load(Relaxed);
    let (bytes_max, connections_max) = match demand {
        Demand::Session => (budget / 3 * 2, CONNECTIONS_MAX.load(Relaxed) / 4 * 3),
        Demand::Stream => (budget / 16 * 15, u64::MAX),
        Demand::Watch => (SHARE_BYTES_MIN.max(budget / 16 * 15), u64::MAX),
        Demand::ManyWatchers => (SHARE_BYTES_MIN.max(budget / 8 * 5), u64::MAX),
        Demand::Connection => (budget, u64::MAX),
    };
    if CLIENT_BYTES.load(Relaxed) > bytes_max {
        return Some(Shortage::Memory);
    }
    (CONNECTIONS.load(Relaxed) > connections_max).then_some(Shortage::Descriptors)
}

/// Checks that there is room for `demand`, and otherwise records and logs the refusal.
///
/// # Errors
/// The member is full.
pub fn admit(demand: Demand) -> Result<(), Shortage> {
    let Some(shortage) = shortage(demand) else {
        return Ok(());
    };
    if !matches!(demand, Demand::Connection) {
        counter!("baton_sessions_refused_total").increment(1);
    }
    *LAST_REFUSAL.lock() = Some((Instant::now(), shortage));
    if LOGGED.should_log(()) {
        tracing::warn!(
            refused = ?demand,
            connections = CONNECTIONS.load(Relaxed),
            client_bytes = CLIENT_BYTES.load(Relaxed),
            memory_limit_bytes = memory::limit_bytes(),
            "this member refuses new sessions or watchers, because {shortage}"
        );
    }
    Err(shortage)
}

/// Returns why this member refuses new sessions, or has recently refused a client.
pub fn recent_shortage() -> Option<Shortage> {
    let recent = (*LAST_REFUSAL.lock()).filter(|(at, _)| at.elapsed() < REPORT_DURATION);
    shortage(Demand::Session).or(recent.map(|(_, shortage)| shortage))
}
