//! Limits connections when file descriptors or the [memory for clients](client_capacity) run low.
//!
//! A member that cannot open its next WAL or state file must stop, so connections never take the last descriptors. The kernel
//! allocates the lowest free number, so a new connection's descriptor is a lower bound on the number in use.
//!
//! Near the limit, each new connection evicts the oldest pending TLS handshake, and accepting pauses until that has closed;
//! silent connections therefore cannot lock clients out. Without pending handshakes, the longest-idle connection is evicted,
//! and its client reconnects on demand. If none is idle, new clients are rejected except for health checks and metrics, because
//! restarting the member would not help, and for renewals and releases.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::RawFd;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use batond_base::client_capacity::{self, CALL_BYTES, CONNECTION_BYTES, Charge, Demand};
use batond_base::congestion::Congestion;
use batond_base::{memory, platform};
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::drain_pace::{self, DrainPace};

/// Descriptors reserved for files, as in etcd, capped at half the limit. A multi-gigabyte state store needs about 50 for open
/// tables and compaction and another 50 while a snapshot replaces it; the WAL needs 10.
const RESERVED_MAX: u64 = 150;
/// Descriptors reserved for peers and monitoring, capped at an eighth of the limit.
const PRIVILEGED_MAX: u64 = 50;
/// Descriptors in use at startup, plus room for a few clients.
const BASE: u64 = 40;
/// Descriptors per RPC thread.
const PER_THREAD: u64 = 4;
/// Minimum idle time before eviction. Some clients reconnect immediately and would otherwise evict each other forever.
const IDLE_MIN: Duration = Duration::from_secs(10);
/// Lifetime of a monitoring-only connection that sends no request.
const MONITORING_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum number of monitoring-only connections if memory is ample.
const MONITORING_MAX: u64 = 1024;
/// Minimum time between two searches for idle connections, each of which visits all connections.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// A stopping member closes up to this many connections at once, without a drain.
const DRAIN_MIN: usize = 100;
/// Number of client connections from which a drain lasts long enough for its pace to adapt.
const LONG_DRAIN_MIN: usize = 800;
/// Interval between the progress messages of a drain.
const DRAIN_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum wait for streams after the last batch. It exceeds the renewal interval of a session with the default TTL.
const DRAIN_STREAMS_TIMEOUT: Duration = Duration::from_secs(5);

/// The open file limit is too low to serve clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the open file limit is {limit}, but must be at least {needed}: raise the limit with `ulimit -n {needed}` in the shell, \
     LimitNOFILE={needed} in the systemd unit, or --ulimit nofile={needed} for the container"
)]
pub struct TooFewFiles {
    limit: u64,
    needed: u64,
}

/// Tracks and limits the connections of all listeners. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ConnectionLimiter {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    limit: u64,
    /// Exclusive upper bound of descriptors for clients.
    clients_end: u64,
    /// Exclusive upper bound of descriptors for peers and monitoring.
    end: u64,
    table: Mutex<Table>,
    /// Notified when [`Table::evicting`] becomes empty.
    has_room: Notify,
}

#[derive(Debug, Default)]
struct Table {
    next_id: u64,
    connections: BTreeMap<u64, Arc<Connection>>,
    /// Connections in their TLS handshake, which are still unauthenticated.
    handshakes: BTreeSet<u64>,
    /// Evicted connections whose handshake has not ended yet.
    evicting: BTreeSet<u64>,
    /// Time and connection count of the last descriptor shortage.
    crowded: Option<(Instant, usize)>,
    warned: Option<Instant>,
    /// Number of monitoring-only connections.
    monitoring_only: u64,
    /// Candidates for eviction as of `scanned`, by the start of their idle time.
    idle: BTreeSet<(Instant, u64)>,
    scanned: Option<Instant>,
}

#[derive(Debug)]
struct Connection {
    activity: Mutex<Activity>,
    /// Notified when the connection should close.
    close: Notify,
    is_client: bool,
    is_monitoring_only: bool,
    _charge: Charge,
}

#[derive(Debug)]
struct Activity {
    calls: usize,
    /// When the last call ended.
    idle_since: Instant,
    is_closing: bool,
}

/// Returns the descriptors that a server with `threads` RPC threads uses at startup.
fn in_use(threads: usize) -> u64 {
    BASE + PER_THREAD * threads as u64
}

impl ConnectionLimiter {
    /// Raises the soft limit of open files to the hard limit, and creates a limiter for a server with `threads` threads.
    ///
    /// # Errors
    /// The hard limit is too low.
    pub fn prepare(threads: usize) -> Result<Self, TooFewFiles> {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let highest = Some(platform::open_files_max(maximum)).max(current);
        let raised = Rlimit {
            current: highest,
            maximum,
        };
        let limit = match setrlimit(Resource::Nofile, raised) {
            Ok(()) => highest,
            Err(error) => {
                tracing::warn!(%error, "cannot raise the soft open file limit to the hard limit");
                current
            }
        };
        let limit = limit.unwrap_or(u64::MAX);
        // At least three eighths are left to clients.
        let needed = 3 * in_use(threads);
        if limit < needed {
            return Err(TooFewFiles { limit, needed });
        }
        let limiter = Self::within(limit);
        client_capacity::set_connections_max(limiter.shared.clients_end - in_use(threads));
        Ok(limiter)
    }

    /// Whether a [drain](Self::drain) would take more than a few seconds.
    pub(crate) fn needs_long_drain(&self) -> bool {
        self.open_clients().len() >= LONG_DRAIN_MIN
    }

    /// Closes the clients' connections at a [safe pace](drain_pace), and waits until few remain. A client fails over at its next
    /// call, and then closes its streams.
    pub(super) async fn drain(&self, congestion: &Congestion) {
        let mut open = self.open_clients();
        if open.len() <= DRAIN_MIN {
            return;
        }
        let (mut pace, mut next_log) = (DrainPace::new(open.len()), Instant::now());
        while !open.is_empty() {
            let (connections, are_renewals_late) = (open.len(), congestion.is_present());
            if next_log <= Instant::now() {
                tracing::info!(
                    connections,
                    are_renewals_late,
                    "draining client connections"
                );
                next_log += DRAIN_LOG_INTERVAL;
            }
            // The longest-idle connections renew next, so the effect of closing them shows soonest.
            let batch = pace.next_batch(connections, are_renewals_late);
            open.select_nth_unstable_by_key(batch - 1, |(order, _)| *order);
            open[..batch].iter().for_each(|(_, it)| it.evict());
            tokio::time::sleep(drain_pace::INTERVAL).await;
            open = self.open_clients();
        }
        let deadline = Instant::now() + DRAIN_STREAMS_TIMEOUT;
        while self.shared.table.lock().connections.len() > DRAIN_MIN && Instant::now() < deadline {
            tokio::time::sleep(drain_pace::INTERVAL).await;
        }
    }

    /// Returns the clients' connections that are not closing, each with whether it is busy and when its last call ended.
    fn open_clients(&self) -> Vec<((bool, Instant), Arc<Connection>)> {
        let table = self.shared.table.lock();
        let clients = table.connections.values().filter(|it| it.is_client);
        let open = clients.filter_map(|connection| {
            let activity = connection.activity.lock();
            let order = (activity.calls > 0, activity.idle_since);
            (!activity.is_closing).then(|| (order, Arc::clone(connection)))
        });
        open.collect()
    }

    /// Creates a limiter for a process that may open `limit` files.
    pub(super) fn within(limit: u64) -> Self {
        let end = limit - RESERVED_MAX.min(limit / 2);
        Self {
            shared: Arc::new(Shared {
                limit,
                clients_end: end - PRIVILEGED_MAX.min(limit / 8),
                end,
                table: Mutex::default(),
                has_room: Notify::new(),
            }),
        }
    }

    /// Registers a new connection on `descriptor`. Returns `None` if it must be closed immediately.
    pub(super) fn take(&self, descriptor: RawFd, is_client: bool) -> Option<Slot> {
        let in_use = u64::from(descriptor.unsigned_abs());
        let Shared {
            clients_end, end, ..
        } = *self.shared;
        let mut table = self.shared.table.lock();
        // Start evicting early, so that idle connections close before the limit is reached.
        let is_near = in_use >= clients_end - clients_end / 8;
        let is_out_of_memory = is_client && client_capacity::admit(Demand::Connection).is_err();
        let has_evicted = if table.must_evict(is_near) {
            self.warn(&mut table);
            table.evict_one()
        } else {
            // Idle connections must not keep new sessions out.
            client_capacity::shortage(Demand::Session).is_some() && table.evict_idle()
        };
        if has_evicted {
            metrics::counter!("baton_idle_connections_closed_total").increment(1);
        }
        let is_monitoring_only = is_out_of_memory || is_client && in_use >= clients_end;
        let pages_end = clients_end + (end - clients_end) / 2;
        let reserve = match in_use >= clients_end {
            true => pages_end - clients_end,
            false => memory::scaled(MONITORING_MAX),
        };
        if in_use >= if is_client { pages_end } else { end }
            || is_monitoring_only && table.monitoring_only >= memory::scaled(MONITORING_MAX)
        {
            count_refusal();
            return None;
        }
        let connection = Arc::new(Connection {
            activity: Mutex::new(Activity {
                calls: 0,
                idle_since: Instant::now(),
                is_closing: false,
            }),
            close: Notify::new(),
            is_client,
            is_monitoring_only,
            _charge: Charge::new(CONNECTION_BYTES),
        });
        let id = table.next_id;
        table.next_id += 1;
        table.connections.insert(id, Arc::clone(&connection));
        table.monitoring_only += u64::from(is_monitoring_only);
        client_capacity::set_connections(table.connections.len());
        Some(Slot {
            limiter: self.clone(),
            id,
            connection,
            serves_essential_calls: table.monitoring_only <= reserve / 2,
        })
    }

    /// Waits until all evicted handshakes have ended, which is normally immediate.
    pub(super) async fn wait_for_evictions(&self) {
        loop {
            let mut has_room = pin!(self.shared.has_room.notified());
            has_room.as_mut().enable();
            if self.shared.table.lock().evicting.is_empty() {
                return;
            }
            has_room.await;
        }
    }

    /// Records that a handshake has completed or failed.
    fn handshake_ended(&self, table: &mut Table, id: u64) {
        table.handshakes.remove(&id);
        if table.evicting.remove(&id) && table.evicting.is_empty() {
            self.shared.has_room.notify_waiters();
        }
    }

    /// Logs that a connection could not be accepted.
    pub(super) fn accept_failed(&self, error: &io::Error) {
        if self.shared.table.lock().may_warn() {
            tracing::warn!(%error, "cannot accept connections; retrying");
        }
    }

    fn warn(&self, table: &mut Table) {
        if table.may_warn() {
            tracing::warn!(
                limit = self.shared.limit,
                connections = table.connections.len(),
                "file descriptors are running out: closing idle connections, and rejecting new clients if none is idle; raise \
                 the open file limit (`ulimit -n` in the shell, LimitNOFILE= in the systemd unit, --ulimit nofile= for the \
                 container), or find the clients that open too many connections"
            );
        }
    }
}

/// Counts a client rejected for lack of descriptors or memory.
pub(super) fn count_refusal() {
    metrics::counter!("baton_connections_refused_total").increment(1);
}

impl Table {
    fn may_warn(&mut self) -> bool {
        let now = Instant::now();
        let may = self
            .warned
            .is_none_or(|last| now - last >= WARNING_INTERVAL);
        if may {
            self.warned = Some(now);
        }
        may
    }

    /// Whether a new connection must evict another. A low descriptor does not rule this out: it may have been freed by the
    /// previous eviction.
    fn must_evict(&mut self, is_near: bool) -> bool {
        let (now, size) = (Instant::now(), self.connections.len());
        if is_near {
            self.crowded = Some((now, size));
        }
        let crowded = self.crowded;
        crowded.is_some_and(|(since, limit)| size >= limit && now - since < IDLE_MIN)
    }

    /// Evicts the oldest handshake, or else the longest-idle connection if it has been idle for [`IDLE_MIN`].
    fn evict_one(&mut self) -> bool {
        if let Some(id) = self.handshakes.pop_first()
            && let Some(silent) = self.connections.get(&id)
        {
            silent.evict();
            self.evicting.insert(id);
            return true;
        }
        self.evict_idle()
    }

    fn evict_idle(&mut self) -> bool {
        let now = Instant::now();
        if self.idle.is_empty() && self.scanned.is_none_or(|at| now - at >= SCAN_INTERVAL) {
            let all = self.connections.iter();
            let idle = all.filter_map(|(id, it)| Some((it.evictable_since(now)?, *id)));
            (self.idle, self.scanned) = (idle.collect(), Some(now));
        }
        while let Some((since, id)) = self.idle.pop_first() {
            if let Some(connection) = self.connections.get(&id)
                && connection.evictable_since(now) == Some(since)
            {
                connection.evict();
                return true;
            }
        }
        false
    }
}

impl Connection {
    /// Returns the start of the connection's idle time, if that is long enough for an eviction.
    fn evictable_since(&self, now: Instant) -> Option<Instant> {
        let activity = self.activity.lock();
        let is_idle = activity.calls == 0 && !activity.is_closing;
        (is_idle && now - activity.idle_since >= IDLE_MIN).then_some(activity.idle_since)
    }

    fn evict(&self) {
        self.activity.lock().is_closing = true;
        self.close.notify_one();
    }
}

/// RAII registration of an open connection.
#[derive(Debug)]
pub(super) struct Slot {
    limiter: ConnectionLimiter,
    id: u64,
    connection: Arc<Connection>,
    /// Whether a monitoring-only connection may also renew and release. Only half of them may, because some of these calls are
    /// streams, which would crowd out health checks.
    pub(super) serves_essential_calls: bool,
}

impl Slot {
    /// Whether this connection is over the client limit and may only fetch health checks and metrics.
    pub(super) fn is_monitoring_only(&self) -> bool {
        self.connection.is_monitoring_only
    }

    /// Makes the connection evictable at any time until [`end_handshake`](Self::end_handshake).
    pub(super) fn begin_handshake(&self) {
        let mut table = self.limiter.shared.table.lock();
        table.handshakes.insert(self.id);
    }

    /// Marks the connection as established; from now on it is evicted only when idle.
    pub(super) fn end_handshake(&self) {
        let mut table = self.limiter.shared.table.lock();
        self.limiter.handshake_ended(&mut table, self.id);
        self.connection.activity.lock().idle_since = Instant::now();
    }

    /// Returns the number of calls in progress.
    pub(super) fn calls(&self) -> usize {
        self.connection.activity.lock().calls
    }

    /// Marks the connection as busy until the result is dropped.
    pub(super) fn begin_call(&self) -> CallInProgress {
        self.connection.activity.lock().calls += 1;
        CallInProgress {
            connection: Arc::clone(&self.connection),
            _charge: Charge::new(CALL_BYTES),
        }
    }

    /// Waits until the connection is evicted.
    pub(super) async fn closing(&self) {
        let close = self.connection.close.notified();
        if self.is_monitoring_only() {
            let _ = Box::pin(tokio::time::timeout(MONITORING_TIMEOUT, close)).await;
        } else {
            close.await;
        }
    }

    /// Waits until the connection has had no call for `time`, counted from now.
    pub(super) async fn idle_for(&self, time: Duration) {
        let mut idle_since = Instant::now();
        loop {
            tokio::time::sleep_until(idle_since + time).await;
            let activity = self.connection.activity.lock();
            let since = if activity.calls == 0 {
                activity.idle_since
            } else {
                Instant::now()
            };
            if since <= idle_since {
                return;
            }
            idle_since = since;
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut table = self.limiter.shared.table.lock();
        table.connections.remove(&self.id);
        table.monitoring_only -= u64::from(self.is_monitoring_only());
        client_capacity::set_connections(table.connections.len());
        self.limiter.handshake_ended(&mut table, self.id);
    }
}

/// Keeps a connection from counting as idle.
#[derive(Debug)]
pub(super) struct CallInProgress {
    connection: Arc<Connection>,
    _charge: Charge,
}

impl Drop for CallInProgress {
    fn drop(&mut self) {
        let mut activity = self.connection.activity.lock();
        activity.calls -= 1;
        activity.idle_since = Instant::now();
        if self.connection.is_monitoring_only {
            self.connection.close.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With 400 files, clients are served on the first 200.
    const CLIENTS_END: RawFd = 200;

    fn limiter() -> ConnectionLimiter {
        ConnectionLimiter::within(400)
    }

    async fn is_closing(slot: &Slot) -> bool {
        let closing = tokio::time::timeout(Duration::ZERO, slot.closing());
        closing.await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn near_the_limit_the_longest_idle_connection_is_evicted() {
        let limiter = limiter();
        let take = |descriptor| limiter.take(descriptor, true).unwrap();
        let busy = take(10);
        let call = busy.begin_call();
        let (first, second) = (take(11), take(12));
        tokio::time::advance(Duration::from_millis(1)).await;
        drop(first.begin_call());
        tokio::time::advance(IDLE_MIN).await;
        let _newcomer = take(13);
        assert!(!is_closing(&second).await, "below the limit");
        let _newcomer = take(CLIENTS_END - 1);
        assert!(is_closing(&second).await);
        assert!(!is_closing(&first).await);
        let _newcomer = take(CLIENTS_END - 1);
        assert!(is_closing(&first).await);
        let _newcomer = take(CLIENTS_END - 1);
        assert!(!is_closing(&busy).await);
        drop(call);
        tokio::time::advance(IDLE_MIN / 2).await;
        let _newcomer = take(CLIENTS_END - 1);
        assert!(!is_closing(&busy).await, "not idle for long enough");
    }

    #[tokio::test(start_paused = true)]
    async fn handshakes_are_evicted_before_established_connections() {
        let limiter = limiter();
        let take = |descriptor| limiter.take(descriptor, true).unwrap();
        let known = take(10);
        tokio::time::advance(IDLE_MIN).await;
        let [silent, done] = [11, 12].map(take);
        silent.begin_handshake();
        done.begin_handshake();
        done.end_handshake();
        let _newcomer = take(CLIENTS_END - 1);
        assert!(is_closing(&silent).await);
        assert!(!is_closing(&known).await);
        let _newcomer = take(CLIENTS_END - 1);
        assert!(is_closing(&known).await);
        assert!(!is_closing(&done).await);
    }

    #[tokio::test(start_paused = true)]
    async fn reusing_an_evicted_descriptor_evicts_another_connection() {
        let limiter = limiter();
        let take = |descriptor| {
            let slot = limiter.take(descriptor, true).unwrap();
            slot.begin_handshake();
            slot
        };
        let [first, second, third] = [10, 11, 12].map(take);
        let _newcomer = take(CLIENTS_END - 1);
        assert!(is_closing(&first).await);
        drop(first);
        let _newcomer = take(10);
        assert!(is_closing(&second).await);
        drop(second);
        // The shortage may have passed.
        tokio::time::advance(IDLE_MIN).await;
        let _newcomer = take(11);
        assert!(!is_closing(&third).await);
    }

    #[tokio::test(start_paused = true)]
    async fn accepting_resumes_once_evicted_handshakes_end() {
        let limiter = limiter();
        let has_room = async || {
            let room = tokio::time::timeout(Duration::ZERO, limiter.wait_for_evictions());
            room.await.is_ok()
        };
        let [silent, done] = [10, 11].map(|descriptor| limiter.take(descriptor, true).unwrap());
        silent.begin_handshake();
        done.begin_handshake();
        assert!(has_room().await);
        let _newcomers = [(); 2].map(|()| limiter.take(CLIENTS_END - 1, true));
        assert!(!has_room().await);
        drop(silent);
        assert!(!has_room().await);
        // This one is evicted too, but closes gracefully.
        done.end_handshake();
        assert!(has_room().await);
        assert!(is_closing(&done).await);
    }

    #[tokio::test(start_paused = true)]
    async fn over_the_limit_clients_get_only_monitoring_and_peers_are_still_served() {
        let limiter = limiter();
        assert!(
            !limiter
                .take(CLIENTS_END - 1, true)
                .unwrap()
                .is_monitoring_only()
        );
        let late = limiter.take(CLIENTS_END, true).unwrap();
        assert!(late.is_monitoring_only());
        assert!(!is_closing(&late).await);
        drop(late.begin_call());
        assert!(is_closing(&late).await, "closed after one request");
        assert!(limiter.take(225, true).is_none());
        assert!(!limiter.take(225, false).unwrap().is_monitoring_only());
        assert!(limiter.take(250, false).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_drain_closes_the_longest_idle_clients_first_and_no_peer() {
        let (limiter, congestion) = (limiter(), Congestion::default());
        let take = |is_client| limiter.take(10, is_client).unwrap();
        let (peer, stream, recent) = (take(false), take(true), take(true));
        let idle = [(); DRAIN_MIN].map(|()| take(true));
        let _call = stream.begin_call();
        tokio::time::advance(Duration::from_millis(1)).await;
        drop(recent.begin_call());
        let mut drain = pin!(limiter.drain(&congestion));
        let _ = tokio::time::timeout(drain_pace::INTERVAL / 2, &mut drain).await;
        let is_evicted = |slot: &Slot| slot.connection.activity.lock().is_closing;
        assert!(idle.iter().any(is_evicted) && !idle.iter().all(is_evicted));
        assert!(!is_evicted(&stream) && !is_evicted(&recent));
        drain.await;
        assert!(idle.iter().chain([&stream, &recent]).all(is_evicted));
        assert!(!is_evicted(&peer));
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_idle_from_the_end_of_its_last_call() {
        let slot = limiter().take(10, true).unwrap();
        let time = Duration::from_secs(3);
        let call = slot.begin_call();
        let idle = tokio::time::timeout(10 * time, slot.idle_for(time));
        assert!(idle.await.is_err());
        drop(call);
        let ended = Instant::now();
        slot.idle_for(time).await;
        assert_eq!(ended.elapsed(), time);
    }
}
