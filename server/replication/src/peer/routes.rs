//! Routing of peer streams around partial network failures: direct, over the peer's own connection, or relayed by a third
//! member.
//!
//! Each member keeps one unused stream open to every peer: an *offer*. The offer shows whether the peer is reachable, and the
//! peer may use it as if it had opened it. So a follower that receives heartbeats can reach its leader, even if the leader
//! accepts no connections.
//!
//! Trying a route has no effect on other routes: a race may only mean that the link is slow. Each
//! connection's own keepalive decides whether it is dead.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::peer::{Frame, Hello, Purpose, frame};
use batond_base::config::Url;
use batond_startup::Lineage;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::Instant;

use super::{Accept, PROTOCOL_VERSIONS, PeerNet, PeerStream, REMOVED, round_trip_max};

/// The start of the error with which a member of another cluster refuses a stream.
const CLUSTER_ID_MISMATCH: &str = "cluster ID mismatch";

/// Interval between attempts to dial a peer.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Retry interval for a peer on this machine, where a refused connection is cheap. A member that starts there without data
/// [waits to be dialed](dialed_within), so this bounds its startup time.
const LOCAL_RETRY_INTERVAL: Duration = Duration::from_millis(40);

/// Minimum interval between successful connections. Short, because a refused reconnect reveals that the peer's process has
/// exited.
const REOPEN_INTERVAL: Duration = Duration::from_millis(50);

/// The timers that depend on the latency between members.
struct Timeouts {
    /// Time within which a running peer normally accepts a connection that replaces a closed one.
    reconnect: Duration,
    /// Delay before the next route is tried concurrently.
    head_start: Duration,
    /// Maximum wait for an offer, when the last one was just used or the peer has just started.
    offer: Duration,
    /// Timeout for opening a stream, including the connection. Also the minimum lifetime of a
    /// relayed stream, because the direct route may merely be slow.
    open: Duration,
}

impl Timeouts {
    fn new(round_trip_max: Duration) -> Self {
        Self {
            reconnect: round_trip_max / 5,
            head_start: round_trip_max / 2,
            offer: round_trip_max / 10,
            open: 2 * round_trip_max,
        }
    }
}

/// Capacity of the channel that reports peer exits to Raft; never reached in practice.
const EXITS_BUFFERED: usize = 64;

/// Returns the time within which every peer in a running cluster dials a member that starts at `urls`.
pub fn dialed_within(urls: &[String], election_timeout: Duration) -> Duration {
    match are_local(urls) {
        true => 3 * LOCAL_RETRY_INTERVAL,
        false => RETRY_INTERVAL + 2 * round_trip_max(election_timeout),
    }
}

fn are_local(urls: &[String]) -> bool {
    urls.iter()
        .all(|url| Url::parse(url).is_ok_and(|url| url.is_loopback()))
}

/// A route to a peer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    /// Over an outbound connection.
    Direct,
    /// Over the peer's inbound connection.
    Offer,
    /// Through a third member.
    Relay,
}

/// Tracks peers' URLs and reachability, and opens streams to them.
pub(super) struct Router {
    pub(super) net: Arc<dyn PeerNet>,
    cluster_id: u64,
    member_id: u64,
    /// Distinguishes this run of the process from earlier ones.
    start: u64,
    timeouts: Timeouts,
    /// Number of streams opened, used as their serial number.
    opened: AtomicU64,
    peers: Mutex<BTreeMap<u64, PeerState>>,
    /// Peer URLs of all members, including this one.
    members: watch::Sender<BTreeMap<u64, Vec<String>>>,
    /// Whether this member was removed from the cluster.
    removed: watch::Sender<bool>,
    /// Reports peers whose process has probably exited, as shown by a refused connection, a failed reconnect or a new start ID.
    ended: broadcast::Sender<u64>,
    pub(super) lineage: Mutex<Lineage>,
}

struct PeerState {
    /// Whether dialing the peer works. True until the first attempt.
    is_reachable: watch::Sender<bool>,
    /// Since when a connection has existed in either direction.
    connected: Option<Instant>,
    /// The peer's current offer.
    offer: Option<PeerStream>,
    was_offer_used: bool,
    offered: Arc<Notify>,
    /// Start ID of the process that made the offer.
    start: Option<u64>,
    /// A pre-opened append stream: a newly elected leader needs one to each peer, on a separate connection.
    spare: Option<PeerStream>,
    /// Incremented when an inbound connection from the peer is known to have closed.
    connections: watch::Sender<u64>,
    /// The peer supports offers and relaying.
    can_relay: bool,
}

impl PeerState {
    fn new() -> Self {
        Self {
            is_reachable: watch::Sender::new(true),
            connected: None,
            offer: None,
            was_offer_used: false,
            offered: Arc::default(),
            start: None,
            spare: None,
            connections: watch::Sender::default(),
            can_relay: false,
        }
    }

    /// Records whether this member has an outbound connection to the peer.
    fn set_reachable(&mut self, is_reachable: bool) {
        // If the last offer was used, the next one may be in flight.
        let was_used = std::mem::take(&mut self.was_offer_used);
        let offer = self.offer.as_ref();
        let is_connected = is_reachable || offer.map_or(was_used, |offer| !offer.tx.is_closed());
        self.connected = is_connected.then(|| self.connected.unwrap_or_else(Instant::now));
        self.is_reachable
            .send_if_modified(|was| std::mem::replace(was, is_reachable) != is_reachable);
    }
}

impl Router {
    pub(super) fn new(
        net: Arc<dyn PeerNet>,
        cluster_id: u64,
        member_id: u64,
        start: u64,
        election_timeout: Duration,
    ) -> Self {
        Self {
            net,
            cluster_id,
            member_id,
            start,
            timeouts: Timeouts::new(round_trip_max(election_timeout)),
            opened: AtomicU64::new(0),
            peers: Mutex::default(),
            members: watch::Sender::default(),
            removed: watch::Sender::default(),
            ended: broadcast::Sender::new(EXITS_BUFFERED),
            lineage: Mutex::default(),
        }
    }

    fn with<T>(&self, id: u64, change: impl FnOnce(&mut PeerState) -> T) -> T {
        change(self.peers.lock().entry(id).or_insert_with(PeerState::new))
    }

    /// Sets a member's peer URLs.
    pub(super) fn set_urls(&self, id: u64, urls: Vec<String>) {
        self.members.send_if_modified(|members| {
            let is_new = members.get(&id) != Some(&urls);
            members.insert(id, urls);
            is_new
        });
    }

    /// Forgets a member that was removed from the cluster.
    pub(super) fn forget(&self, id: u64) {
        if id == self.member_id {
            self.removed.send_replace(true);
        }
        self.peers.lock().remove(&id);
        self.members
            .send_if_modified(|members| members.remove(&id).is_some());
    }

    /// Subscribes to the members' peer URLs.
    pub(super) fn members(&self) -> watch::Receiver<BTreeMap<u64, Vec<String>>> {
        self.members.subscribe()
    }

    /// Becomes true once this member is known to have left the cluster.
    pub(super) fn removed(&self) -> watch::Receiver<bool> {
        self.removed.subscribe()
    }

    /// Subscribes to peer exits. An exit may be reported more than once.
    pub(super) fn ended(&self) -> broadcast::Receiver<u64> {
        self.ended.subscribe()
    }

    /// Returns how long a peer has been connected.
    pub(super) fn connected_for(&self, id: u64) -> Option<Duration> {
        let since = self.peers.lock().get(&id)?.connected?;
        Some(since.elapsed())
    }

    /// Stores a peer's offer.
    pub(super) fn offered(&self, from: u64, start: u64, stream: PeerStream) {
        let has_restarted = self.with(from, |peer| {
            peer.can_relay = true;
            let has_restarted = peer.start.replace(start).is_some_and(|last| last != start);
            if has_restarted {
                peer.connected = None;
            }
            peer.connected.get_or_insert_with(Instant::now);
            // A new offer replaces an unused one only if the old connection has closed.
            if peer.offer.replace(stream).is_some() {
                peer.connections.send_modify(|ended| *ended += 1);
            }
            peer.offered.notify_waiters();
            has_restarted
        });
        if has_restarted {
            let _ = self.ended.send(from);
        }
    }

    /// Takes a peer's offer, with a receiver that changes when the offer's connection closes.
    async fn take_offer(&self, from: u64) -> Option<(PeerStream, watch::Receiver<u64>)> {
        let take = |peer: &mut PeerState| {
            let offer = peer.offer.take()?;
            peer.was_offer_used = true;
            Some((offer, peer.connections.subscribe()))
        };
        let offered = self.with(from, |peer| Arc::clone(&peer.offered));
        let mut next = std::pin::pin!(offered.notified());
        next.as_mut().enable();
        let taken = self.with(from, take);
        if taken.is_none() {
            tokio::time::timeout(self.timeouts.offer, next).await.ok()?;
            return self.with(from, take);
        }
        taken
    }

    fn hello(&self, to: u64, purpose: Purpose) -> Hello {
        self.lineage.lock().stamp(Hello {
            cluster_id: self.cluster_id,
            from: self.member_id,
            to,
            purpose: purpose.into(),
            version_min: PROTOCOL_VERSIONS.0,
            version_max: PROTOCOL_VERSIONS.1,
            start: self.start,
            serial: self.opened.fetch_add(1, Ordering::Relaxed),
            ..Hello::default()
        })
    }

    /// Opens a stream over the best route, racing the next one whenever an attempt is slow.
    ///
    /// # Errors
    /// The direct route's error, if all routes fail.
    pub(super) async fn open(&self, to: u64, purpose: Purpose) -> io::Result<PeerStream> {
        let hello = self.hello(to, purpose);
        let is_reachable = self.with(to, |peer| peer.is_reachable.subscribe());
        let was_reachable = *is_reachable.borrow();
        if purpose == Purpose::Snapshot && was_reachable {
            // The caller retries. A transfer over another route would be cut short when a brief outage ends.
            return self.connect(to, hello).await;
        }
        let mut routes = match purpose {
            // A snapshot justifies retrying the direct route, and its routes are not raced.
            Purpose::Snapshot => [Route::Direct, Route::Offer, Route::Relay],
            _ if !was_reachable => [Route::Offer, Route::Relay, Route::Direct],
            // The leader's offer arrived over a connection that is known to work.
            _ if is_for_leader(purpose) => [Route::Offer, Route::Direct, Route::Relay],
            _ => [Route::Direct, Route::Offer, Route::Relay],
        }
        .into_iter();
        let head_start = match purpose {
            Purpose::Snapshot => Duration::MAX,
            _ => self.timeouts.head_start,
        };
        let mut failed = io::Error::from(io::ErrorKind::HostUnreachable);
        let mut opening = FuturesUnordered::new();
        loop {
            match routes.next() {
                Some(route) => opening.push(self.open_by(route, hello, &is_reachable)),
                None if opening.is_empty() => return Err(failed),
                None => {}
            }
            tokio::select! {
                biased;
                Some((route, opened)) = opening.next() => match opened {
                    // A leader leaves inbound connections as soon as it can dial again, because they are the first to close.
                    Ok(stream) if route == Route::Offer && !is_for_leader(purpose) => {
                        return Ok(until(stream, until_reachable_again(is_reachable.clone())));
                    }
                    Ok(stream) if route == Route::Offer => {
                        return Ok(until(stream, until_connection_fails(is_reachable.clone())));
                    }
                    Ok(stream) => return Ok(stream),
                    Err(error) if route == Route::Direct => failed = error,
                    Err(_) => {}
                },
                () = tokio::time::sleep(head_start), if routes.len() > 0 => {}
            }
        }
    }

    async fn open_by(
        &self,
        route: Route,
        hello: Hello,
        is_reachable: &watch::Receiver<bool>,
    ) -> (Route, io::Result<PeerStream>) {
        let opened = match route {
            Route::Direct => match self.spare(&hello) {
                Some(stream) => Ok(stream),
                None => self.connect(hello.to, hello).await,
            },
            Route::Offer => self.use_offer(hello).await,
            Route::Relay => self.open_relayed(hello).await,
        };
        // A snapshot is not restarted for a better route.
        let opened = opened.map(|stream| match route {
            _ if hello.purpose() == Purpose::Snapshot => stream,
            Route::Offer => stream,
            // A stream to an unresponsive peer would take long to fail by itself.
            Route::Direct => until(stream, until_unreachable(is_reachable.clone())),
            Route::Relay => until(
                stream,
                until_relay_unneeded(is_reachable.clone(), self.timeouts.open),
            ),
        });
        (route, opened)
    }

    fn spare(&self, hello: &Hello) -> Option<PeerStream> {
        let is_append = hello.purpose() == Purpose::Append;
        let spare = self.with(hello.to, |peer| peer.spare.take_if(|_| is_append));
        spare.filter(|stream| !stream.tx.is_closed())
    }

    async fn open_spare(&self, to: u64) {
        if self.with(to, |peer| peer.spare.is_none())
            && let Ok(stream) = self.connect(to, self.hello(to, Purpose::Append)).await
        {
            self.with(to, |peer| peer.spare = Some(stream));
        }
    }

    /// Opens the second leg of a stream that this member relays.
    pub(super) async fn open_relay_leg(&self, hello: Hello) -> io::Result<PeerStream> {
        let hello = Hello {
            passed_on: true,
            ..hello
        };
        match self.connect(hello.to, hello).await {
            Ok(stream) => Ok(stream),
            Err(error) => self.use_offer(hello).await.map_err(|_| error),
        }
    }

    /// Dials `via`, which is the destination of `hello` or a relay.
    async fn connect(&self, via: u64, hello: Hello) -> io::Result<PeerStream> {
        let urls = self.members.borrow().get(&via).cloned();
        let urls = urls.ok_or_else(|| io::Error::other("no known address for the peer"))?;
        let opened = tokio::time::timeout(self.timeouts.open, self.net.open(urls, hello)).await;
        let opened = opened.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut)));
        if let Err(error) = &opened
            && error.kind() == REMOVED
            // On a relayed stream the error refers to the originator.
            && hello.from == self.member_id
        {
            self.removed.send_replace(true);
        }
        opened
    }

    async fn use_offer(&self, hello: Hello) -> io::Result<PeerStream> {
        let none = || io::Error::from(io::ErrorKind::NotConnected);
        let offer = self.take_offer(hello.to).await;
        let (stream, mut connections) = offer.ok_or_else(none)?;
        let kind = Some(frame::Kind::Hello(hello));
        stream.tx.send(Frame { kind }).await.map_err(|_| none())?;
        let stream = await_hello(stream, self.timeouts.open).await?;
        let gone = async move {
            if connections.changed().await.is_err() {
                std::future::pending().await
            }
        };
        Ok(until(stream, gone))
    }

    async fn open_relayed(&self, hello: Hello) -> io::Result<PeerStream> {
        let relays: Vec<u64> = {
            let peers = self.peers.lock();
            let can = |(id, peer): (&u64, &PeerState)| {
                (*id != hello.to && peer.can_relay && *peer.is_reachable.borrow()).then_some(*id)
            };
            peers.iter().filter_map(can).collect()
        };
        let mut failed = io::Error::from(io::ErrorKind::HostUnreachable);
        for through in relays {
            let opened = async {
                let stream = self.connect(through, Hello { through, ..hello }).await?;
                await_hello(stream, 2 * self.timeouts.open).await
            };
            match opened.await {
                Ok(stream) => return Ok(stream),
                Err(error) => failed = error,
            }
        }
        Err(failed)
    }

    /// Maintains an offer to every peer and tracks reachability. Never returns.
    pub(super) async fn offer_to_all(&self, accept: &Accept) {
        let mut members = self.members.subscribe();
        let mut offered = BTreeSet::new();
        let mut offering = FuturesUnordered::new();
        loop {
            for id in members.borrow_and_update().keys() {
                if *id != self.member_id && offered.insert(*id) {
                    offering.push(self.offer(*id, accept));
                }
            }
            tokio::select! {
                biased;
                _ = members.changed() => {}
                Some(()) = offering.next() => {}
            }
        }
    }

    /// Resolves on a peer's first offer since this member started, which shows that the peer is up.
    fn first_offer(&self, from: u64) -> impl Future<Output = ()> + use<> {
        let (offered, is_known) = self.with(from, |peer| {
            (Arc::clone(&peer.offered).notified_owned(), peer.can_relay)
        });
        async move {
            if is_known {
                std::future::pending::<()>().await;
            }
            offered.await;
        }
    }

    /// Replaces a closed connection, and reports an exit unless that succeeds promptly. The attempt is not always refused: a dying
    /// process can close its listener last, which resets the attempt, and a restarted process listens before it responds.
    async fn reconnect(&self, to: u64, hello: Hello) -> io::Result<PeerStream> {
        let mut opening = std::pin::pin!(self.connect(to, hello));
        let prompt = tokio::time::timeout(self.timeouts.reconnect, &mut opening).await;
        if !matches!(prompt, Ok(Ok(_))) {
            let _ = self.ended.send(to);
        }
        match prompt {
            Ok(opened) => opened,
            Err(_) => opening.await,
        }
    }

    async fn offer(&self, to: u64, accept: &Accept) {
        let mut has_closed = false;
        let mut reported_at = None;
        let mut logged = None;
        loop {
            let Some(are_local) = self.members.borrow().get(&to).map(|urls| are_local(urls)) else {
                return;
            };
            let started = self.first_offer(to);
            let hello = self.hello(to, Purpose::Offer);
            let opened = match std::mem::take(&mut has_closed) {
                true => self.reconnect(to, hello).await,
                false => self.connect(to, hello).await,
            };
            log_contact(to, opened.as_ref().err(), &mut logged);
            let is_reachable = opened.is_ok();
            let is_refused =
                matches!(&opened, Err(e) if e.kind() == io::ErrorKind::ConnectionRefused);
            let is_reported = reported_at.is_some_and(|at: Instant| at.elapsed() < RETRY_INTERVAL);
            if is_refused && !(are_local && is_reported) {
                reported_at = Some(Instant::now());
                let _ = self.ended.send(to);
            }
            self.with(to, |peer| peer.set_reachable(is_reachable));
            let Ok(mut stream) = opened else {
                let interval = match is_refused && are_local {
                    true => LOCAL_RETRY_INTERVAL,
                    false => RETRY_INTERVAL,
                };
                let _ = tokio::time::timeout(interval, started).await;
                continue;
            };
            let since = Instant::now();
            let (used, ()) = tokio::join!(stream.rx.next(), self.open_spare(to));
            if let Some(Frame {
                kind: Some(frame::Kind::Hello(hello)),
            }) = used
            {
                let kind = Some(frame::Kind::Hello(hello));
                let _ = stream.tx.send(Frame { kind }).await;
                // Validated like any inbound stream.
                let _ = accept(hello, stream);
            } else {
                // The connection closed silently, so fail its other streams now.
                self.with(to, |peer| {
                    peer.spare = None;
                    peer.set_reachable(false);
                });
                has_closed = true;
                tokio::time::sleep_until(since + REOPEN_INTERVAL).await;
            }
        }
    }
}

/// A peer's response to an offer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    Accepted,
    OtherCluster,
}

/// Logs each change in a peer's response, with etcd's messages. Bitnami's entry point waits for them to learn whether a restarted
/// member still belongs to the cluster.
fn log_contact(peer: u64, error: Option<&io::Error>, logged: &mut Option<Contact>) {
    let contact = match error {
        None => Some(Contact::Accepted),
        Some(error) if error.to_string().starts_with(CLUSTER_ID_MISMATCH) => {
            Some(Contact::OtherCluster)
        }
        Some(_) => None,
    };
    if std::mem::replace(logged, contact) == contact {
        return;
    }
    match contact {
        Some(Contact::Accepted) => tracing::info!(
            "remote-peer-id" = format!("{peer:x}"),
            "established TCP streaming connection with remote peer"
        ),
        Some(Contact::OtherCluster) => tracing::warn!(
            "remote-peer-id" = format!("{peer:x}"),
            error = CLUSTER_ID_MISMATCH,
            "request sent was ignored by remote peer due to cluster ID mismatch"
        ),
        None => {}
    }
}

/// Whether streams of this purpose go from a follower to the leader.
fn is_for_leader(purpose: Purpose) -> bool {
    matches!(purpose, Purpose::Calls | Purpose::Renewals)
}

/// Waits for the `Hello` that confirms the route end to end.
async fn await_hello(mut stream: PeerStream, time_max: Duration) -> io::Result<PeerStream> {
    match tokio::time::timeout(time_max, stream.rx.next()).await {
        Ok(Some(Frame {
            kind: Some(frame::Kind::Hello(_)),
        })) => Ok(stream),
        Ok(_) => Err(io::Error::from(io::ErrorKind::ConnectionReset)),
        Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut)),
    }
}

/// Closes a stream when `end` resolves.
fn until(stream: PeerStream, end: impl Future<Output = ()> + Send + 'static) -> PeerStream {
    let PeerStream { tx, rx } = stream;
    let rx = rx.take_until(end).boxed();
    PeerStream { tx, rx }
}

async fn until_unreachable(mut is_reachable: watch::Receiver<bool>) {
    if is_reachable.wait_for(|is| !is).await.is_err() {
        std::future::pending().await
    }
}

/// Resolves when an outbound connection that has worked fails. After a partition, the inbound one
/// is dead too, but its keepalive takes much longer because it must allow for a snapshot.
async fn until_connection_fails(is_reachable: watch::Receiver<bool>) {
    until_reachable(is_reachable.clone()).await;
    until_unreachable(is_reachable).await;
}

/// Resolves once the direct route works, but not before `time_min` has passed.
async fn until_relay_unneeded(is_reachable: watch::Receiver<bool>, time_min: Duration) {
    tokio::time::sleep(time_min).await;
    until_reachable(is_reachable).await;
}

/// Resolves once a dial has succeeded after a failed one. A peer counts as reachable until the
/// first dial fails, so the current value alone proves nothing.
async fn until_reachable_again(mut is_reachable: watch::Receiver<bool>) {
    let _ = is_reachable.changed().await;
    until_reachable(is_reachable).await;
}

async fn until_reachable(mut is_reachable: watch::Receiver<bool>) {
    if is_reachable.wait_for(|is| *is).await.is_err() {
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;
    use futures_util::stream::BoxStream;
    use tokio::sync::mpsc;

    use super::*;

    /// A network on which every peer reports the dialer as removed.
    struct Refusing;

    impl PeerNet for Refusing {
        fn open(&self, _: Vec<String>, _: Hello) -> BoxFuture<'static, io::Result<PeerStream>> {
            async { Err(REMOVED.into()) }.boxed()
        }
    }

    /// A network that refuses all connections.
    struct Unreachable;

    impl PeerNet for Unreachable {
        fn open(&self, _: Vec<String>, _: Hello) -> BoxFuture<'static, io::Result<PeerStream>> {
            async { Err(io::ErrorKind::ConnectionRefused.into()) }.boxed()
        }
    }

    type Opening = BoxFuture<'static, io::Result<PeerStream>>;

    fn accepted(rx: BoxStream<'static, Frame>) -> Opening {
        let (tx, _) = mpsc::channel(1);
        async { Ok(PeerStream { tx, rx }) }.boxed()
    }

    /// A network on which the first offer closes at once. The function opens the later offers.
    struct Closing(fn() -> Opening);

    impl PeerNet for Closing {
        fn open(&self, _: Vec<String>, hello: Hello) -> Opening {
            match hello.purpose() == Purpose::Offer && hello.serial > 0 {
                true => self.0(),
                false => accepted(futures_util::stream::empty().boxed()),
            }
        }
    }

    async fn reports_exit(reconnect: fn() -> Opening) -> bool {
        let router = Router::new(
            Arc::new(Closing(reconnect)),
            1,
            2,
            0,
            Duration::from_secs(1),
        );
        router.set_urls(3, Vec::new());
        let accept: Accept = Arc::new(|_, _| Ok(()));
        let mut ended = router.ended();
        let _ =
            tokio::time::timeout(2 * router.timeouts.reconnect, router.offer_to_all(&accept)).await;
        ended.try_recv() == Ok(3)
    }

    #[tokio::test(start_paused = true)]
    async fn a_closed_connection_counts_as_an_exit_unless_it_is_replaced_promptly() {
        assert!(
            reports_exit(|| async { Err(io::ErrorKind::ConnectionReset.into()) }.boxed()).await
        );
        assert!(reports_exit(|| std::future::pending().boxed()).await);
        assert!(!reports_exit(|| accepted(futures_util::stream::pending().boxed())).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_counts_as_connected_until_its_offer_closes() {
        let router = Router::new(Arc::new(Unreachable), 1, 2, 0, Duration::from_secs(1));
        router.set_urls(3, Vec::new());
        let accept: Accept = Arc::new(|_, _| Ok(()));
        let (tx, peer_end) = tokio::sync::mpsc::channel(1);
        let rx = futures_util::stream::pending().boxed();
        router.offered(3, 0, PeerStream { tx, rx });
        let connected_after = async |time| {
            let offering = router.offer_to_all(&accept);
            let _ = tokio::time::timeout(time, offering).await;
            router.connected_for(3)
        };
        let time = Duration::from_secs(5);
        assert_eq!(connected_after(time).await, Some(time));
        drop(peer_end);
        assert_eq!(connected_after(time).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_relay_leg_does_not_mark_the_relay_as_removed() {
        let router = Router::new(Arc::new(Refusing), 1, 2, 0, Duration::from_secs(1));
        router.set_urls(3, Vec::new());
        let relayed = Hello {
            from: 4,
            ..router.hello(3, Purpose::Calls)
        };
        assert!(router.open_relay_leg(relayed).await.is_err());
        assert!(!*router.removed().borrow());
        assert!(router.open(3, Purpose::Calls).await.is_err());
        assert!(*router.removed().borrow());
    }

    /// Makes an offer from member 3, and returns the frames sent over it.
    fn offer(router: &Router) -> mpsc::Receiver<Frame> {
        let (tx, used) = mpsc::channel(1);
        let kind = Some(frame::Kind::Hello(router.hello(2, Purpose::Offer)));
        let rx = futures_util::stream::iter([Frame { kind }])
            .chain(futures_util::stream::pending())
            .boxed();
        router.offered(3, 0, PeerStream { tx, rx });
        used
    }

    #[tokio::test(start_paused = true)]
    async fn a_starting_member_waits_for_its_leaders_offer() {
        let router = Router::new(Arc::new(Refusing), 1, 2, 0, Duration::from_secs(1));
        let late = async {
            tokio::time::sleep(router.timeouts.offer / 2).await;
            offer(&router)
        };
        let (opened, mut used) = tokio::join!(router.open(3, Purpose::Calls), late);
        assert!(opened.is_ok() && used.recv().await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn calls_leave_the_leaders_connection_when_the_outbound_one_fails() {
        let router = Router::new(Arc::new(Refusing), 1, 2, 0, Duration::from_secs(1));
        let _used = offer(&router);
        let mut stream = router.open(3, Purpose::Calls).await.unwrap();
        assert!(stream.rx.next().now_or_never().is_none());
        router.with(3, |peer| peer.set_reachable(false));
        assert!(stream.rx.next().now_or_never().is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_return_to_the_direct_route_once_it_works() {
        let router = Router::new(Arc::new(Refusing), 1, 2, 0, Duration::from_secs(1));
        let set_reachable = |is| router.with(3, |peer| peer.is_reachable.send_replace(is));
        set_reachable(false);
        let _used = offer(&router);
        let mut stream = router.open(3, Purpose::Heartbeats).await.unwrap();
        let next = tokio::time::timeout(10 * router.timeouts.open, stream.rx.next());
        assert!(next.await.is_err(), "the offer is the only working route");
        set_reachable(true);
        assert!(stream.rx.next().await.is_none());
    }
}
