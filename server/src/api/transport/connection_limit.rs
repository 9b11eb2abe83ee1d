//! Which connections a member keeps when file descriptors run short.
//!
//! A member that cannot open the next file of its log or state has to stop, so connections never take the last
//! descriptors. The kernel hands out the lowest free number: a new connection's own number says that at least as many are
//! in use.
//!
//! Near the limit, every new connection closes the one that has been in its TLS handshake longest, and none is accepted before
//! that is gone: whoever connects and says nothing keeps nobody out. Else it closes the one that has been idle longest, whose
//! client connects again when it needs to. If none is idle, new clients are refused. They still get health checks and metrics,
//! since restarting the member would not help.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::fd::RawFd;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::Notify;
use tokio::time::Instant;

/// Descriptors that no connection takes, or half of all if that is less; etcd reserves as many. A state of many gigabytes
/// needs about 50 for the tables it keeps open and compacts, and another 50 while a snapshot replaces it; the log needs 10.
const RESERVED_MAX: u64 = 150;
/// Descriptors only for other members and monitoring, or an eighth of all if that is less.
const PRIVILEGED_MAX: u64 = 50;
/// What a member has open before the first client connects, and room for a few clients.
const BASE: u64 = 40;
/// What every thread that serves clients has open.
const PER_THREAD: u64 = 4;
/// Only a connection that was idle for so long is closed in favour of others. Some clients reconnect at once, and would
/// otherwise push each other out forever.
const IDLE_MIN: Duration = Duration::from_secs(10);
/// How long a connection that may only fetch a page has to ask for it.
const PAGE_TIMEOUT: Duration = Duration::from_secs(1);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The limit of open files is too low to serve anybody.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this process may open {limit} files, but needs at least {needed}: raise the limit with `ulimit -n {needed}` in the \
     shell, LimitNOFILE={needed} in the systemd unit, or --ulimit nofile={needed} for the container"
)]
pub struct TooFewFiles {
    limit: u64,
    needed: u64,
}

/// The connections of all listeners. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Slots {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    limit: u64,
    /// Clients are served on descriptors below this one.
    clients_end: u64,
    /// Other members and monitoring get those up to here, too.
    end: u64,
    table: Mutex<Table>,
    /// Notified when no handshake is [left](Table::leaving) that was told to end.
    has_room: Notify,
}

#[derive(Debug, Default)]
struct Table {
    next_id: u64,
    connections: BTreeMap<u64, Arc<Connection>>,
    /// Those in their handshake: nobody knows yet who connected.
    handshakes: BTreeSet<u64>,
    /// Those that were told to end while they were.
    leaving: BTreeSet<u64>,
    /// When descriptors ran short last, and how many connections there were.
    crowded: Option<(Instant, usize)>,
    warned: Option<Instant>,
}

#[derive(Debug)]
struct Connection {
    activity: Mutex<Activity>,
    /// Notified when the connection should close.
    close: Notify,
    is_for_pages: bool,
}

#[derive(Debug)]
struct Activity {
    calls: usize,
    /// When the last call ended.
    idle_since: Instant,
    is_closing: bool,
}

impl Slots {
    /// Raises the soft limit of open files to the hard one, for a server with `threads` threads.
    ///
    /// # Errors
    /// The hard limit is too low.
    pub fn prepare(threads: usize) -> Result<Self, TooFewFiles> {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let raised = Rlimit {
            current: maximum,
            maximum,
        };
        let limit = match setrlimit(Resource::Nofile, raised) {
            Ok(()) => maximum,
            Err(error) => {
                tracing::warn!(%error, "cannot raise the soft limit of open files to the hard limit");
                current
            }
        };
        let limit = limit.unwrap_or(u64::MAX);
        // At least three eighths are left to clients.
        let needed = 3 * (BASE + PER_THREAD * threads as u64);
        if limit < needed {
            return Err(TooFewFiles { limit, needed });
        }
        Ok(Self::within(limit))
    }

    /// For a process that may open `limit` files.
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

    /// The slot of a new connection on `descriptor`, or `None` if it has to be closed at once.
    pub(super) fn take(&self, descriptor: RawFd, is_client: bool) -> Option<Slot> {
        let in_use = u64::from(descriptor.unsigned_abs());
        let Shared {
            clients_end, end, ..
        } = *self.shared;
        let mut table = self.shared.table.lock();
        // Early enough that the idle ones are gone before the limit is reached.
        let is_near = in_use >= clients_end - clients_end / 8;
        if table.is_crowded(is_near) {
            if table.close_idle() {
                metrics::counter!("baton_idle_connections_closed_total").increment(1);
            }
            self.warn(&mut table);
        }
        let pages_end = clients_end + (end - clients_end) / 2;
        if in_use >= if is_client { pages_end } else { end } {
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
            is_for_pages: is_client && in_use >= clients_end,
        });
        let id = table.next_id;
        table.next_id += 1;
        table.connections.insert(id, Arc::clone(&connection));
        Some(Slot {
            slots: self.clone(),
            id,
            connection,
        })
    }

    /// Waits until the handshakes have ended that were to make room. They do so at once.
    pub(super) async fn room(&self) {
        loop {
            let mut has_room = pin!(self.shared.has_room.notified());
            has_room.as_mut().enable();
            if self.shared.table.lock().leaving.is_empty() {
                return;
            }
            has_room.await;
        }
    }

    /// A handshake has ended, in one way or another.
    fn handshake_ended(&self, table: &mut Table, id: u64) {
        table.handshakes.remove(&id);
        if table.leaving.remove(&id) && table.leaving.is_empty() {
            self.shared.has_room.notify_waiters();
        }
    }

    /// Logs that a connection could not be accepted.
    pub(super) fn accept_failed(&self, error: &io::Error) {
        if self.shared.table.lock().may_warn() {
            tracing::warn!(%error, "cannot accept connections; trying again");
        }
    }

    fn warn(&self, table: &mut Table) {
        if table.may_warn() {
            tracing::warn!(
                limit = self.shared.limit,
                connections = table.connections.len(),
                "file descriptors are running out: idle connections are closed, and new clients refused if none is idle; \
                 raise the limit of open files (`ulimit -n` in the shell, LimitNOFILE= in the systemd unit, \
                 --ulimit nofile= for the container), or find the clients that open so many connections"
            );
        }
    }
}

/// Counts a client that was turned away for lack of descriptors.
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

    /// Whether somebody has to make room for a newcomer, whose descriptor may be near the limit. If it is not, it may be that of a
    /// connection that made room for the one before.
    fn is_crowded(&mut self, is_near: bool) -> bool {
        let (now, size) = (Instant::now(), self.connections.len());
        if is_near {
            self.crowded = Some((now, size));
        }
        let crowded = self.crowded;
        crowded.is_some_and(|(since, limit)| size >= limit && now - since < IDLE_MIN)
    }

    /// Tells the connection that has been in its handshake longest to close, else the one that has been idle longest, if that
    /// is long enough.
    fn close_idle(&mut self) -> bool {
        if let Some(id) = self.handshakes.pop_first()
            && let Some(silent) = self.connections.get(&id)
        {
            silent.make_room();
            self.leaving.insert(id);
            return true;
        }
        let idle = self.connections.values().filter_map(|connection| {
            let activity = connection.activity.lock();
            let is_idle = activity.calls == 0 && !activity.is_closing;
            is_idle.then_some((activity.idle_since, connection))
        });
        match idle.min_by_key(|(since, _)| *since) {
            Some((since, connection)) if since.elapsed() >= IDLE_MIN => {
                connection.make_room();
                true
            }
            _ => false,
        }
    }
}

impl Connection {
    fn make_room(&self) {
        self.activity.lock().is_closing = true;
        self.close.notify_one();
    }
}

/// Held by a connection for as long as it is open.
#[derive(Debug)]
pub(super) struct Slot {
    slots: Slots,
    id: u64,
    connection: Arc<Connection>,
}

impl Slot {
    /// Whether this client came too late for anything but health checks and metrics.
    pub(super) fn is_for_pages(&self) -> bool {
        self.connection.is_for_pages
    }

    /// The connection may make room for others at any time until the handshake has [ended](Self::end_handshake).
    pub(super) fn begin_handshake(&self) {
        let mut table = self.slots.shared.table.lock();
        table.handshakes.insert(self.id);
    }

    /// It counts as any other from now on.
    pub(super) fn end_handshake(&self) {
        let mut table = self.slots.shared.table.lock();
        self.slots.handshake_ended(&mut table, self.id);
        self.connection.activity.lock().idle_since = Instant::now();
    }

    /// How many calls are in progress.
    pub(super) fn calls(&self) -> usize {
        self.connection.activity.lock().calls
    }

    /// Marks the connection as busy until the result is dropped.
    pub(super) fn begin_call(&self) -> CallInProgress {
        self.connection.activity.lock().calls += 1;
        CallInProgress(Arc::clone(&self.connection))
    }

    /// Waits until the connection should close to make room for others.
    pub(super) async fn closing(&self) {
        let close = self.connection.close.notified();
        if self.is_for_pages() {
            let _ = tokio::time::timeout(PAGE_TIMEOUT, close).await;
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
        let mut table = self.slots.shared.table.lock();
        table.connections.remove(&self.id);
        self.slots.handshake_ended(&mut table, self.id);
    }
}

/// Keeps a connection from counting as idle.
#[derive(Debug)]
pub(super) struct CallInProgress(Arc<Connection>);

impl Drop for CallInProgress {
    fn drop(&mut self) {
        let mut activity = self.0.activity.lock();
        activity.calls -= 1;
        activity.idle_since = Instant::now();
        if self.0.is_for_pages {
            self.0.close.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With 400 files, clients are served on the first 200.
    const CLIENTS_END: RawFd = 200;

    fn slots() -> Slots {
        Slots::within(400)
    }

    async fn is_closing(slot: &Slot) -> bool {
        let closing = tokio::time::timeout(Duration::ZERO, slot.closing());
        closing.await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn near_the_limit_the_connection_that_was_idle_longest_makes_room() {
        let slots = slots();
        let take = |descriptor| slots.take(descriptor, true).unwrap();
        let busy = take(10);
        let call = busy.begin_call();
        let (first, second) = (take(11), take(12));
        tokio::time::advance(Duration::from_millis(1)).await;
        drop(first.begin_call());
        tokio::time::advance(IDLE_MIN).await;
        let _newcomer = take(13);
        assert!(!is_closing(&second).await, "there is room");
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
        assert!(!is_closing(&busy).await, "it was busy a moment ago");
    }

    #[tokio::test(start_paused = true)]
    async fn handshakes_make_room_before_anybody_who_is_known() {
        let slots = slots();
        let take = |descriptor| slots.take(descriptor, true).unwrap();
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
    async fn whoever_comes_on_the_descriptor_of_one_that_made_room_needs_room_as_well() {
        let slots = slots();
        let take = |descriptor| {
            let slot = slots.take(descriptor, true).unwrap();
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
        // Whatever else took them may have given them back.
        tokio::time::advance(IDLE_MIN).await;
        let _newcomer = take(11);
        assert!(!is_closing(&third).await);
    }

    #[tokio::test(start_paused = true)]
    async fn there_is_room_once_the_handshakes_have_ended_that_were_to_make_it() {
        let slots = slots();
        let has_room = async || {
            let room = tokio::time::timeout(Duration::ZERO, slots.room());
            room.await.is_ok()
        };
        let [silent, done] = [10, 11].map(|descriptor| slots.take(descriptor, true).unwrap());
        silent.begin_handshake();
        done.begin_handshake();
        assert!(has_room().await);
        let _newcomers = [(); 2].map(|()| slots.take(CLIENTS_END - 1, true));
        assert!(!has_room().await);
        drop(silent);
        assert!(!has_room().await);
        // It goes, too, but may take its time.
        done.end_handshake();
        assert!(has_room().await);
        assert!(is_closing(&done).await);
    }

    #[tokio::test(start_paused = true)]
    async fn beyond_the_limit_clients_get_pages_and_members_and_monitoring_everything() {
        let slots = slots();
        assert!(!slots.take(CLIENTS_END - 1, true).unwrap().is_for_pages());
        let late = slots.take(CLIENTS_END, true).unwrap();
        assert!(late.is_for_pages());
        assert!(!is_closing(&late).await);
        drop(late.begin_call());
        assert!(is_closing(&late).await, "it has its page");
        assert!(slots.take(225, true).is_none());
        assert!(!slots.take(225, false).unwrap().is_for_pages());
        assert!(slots.take(250, false).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_is_idle_from_the_end_of_its_last_call() {
        let slot = slots().take(10, true).unwrap();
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
