//! The ways to another member: a connection that this member makes, one that the other made, or one through a third.
//!
//! Each member keeps a stream open to every other that it has no use for itself: an *offer*. It shows whether the other can be
//! reached, and the other may use it as if it had opened it. So whoever hears a leader can ask it, though nobody can connect
//! to it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use baton_proto::peer::{Frame, Hello, Purpose, frame};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, broadcast, watch};
use tokio::time::Instant;

use super::{Accept, PROTOCOL_VERSIONS, PeerNet, PeerStream, REMOVED, round_trip_max};
use crate::config::Url;

/// How long this member waits before it tries again to reach another.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The same if the other runs on this machine, which refuses a connection in no time. A member that starts there without data
/// [waits for calls](called_within) before it serves, and that has to be short.
const LOCAL_RETRY_INTERVAL: Duration = Duration::from_millis(40);

/// The least time between two connections that worked. That the next is refused tells of a process that has ended.
const REOPEN_INTERVAL: Duration = Duration::from_millis(50);

/// How long one way is tried before the next is, too.
const HEAD_START: Duration = Duration::from_millis(500);

/// How long to wait for an offer: the last was just used, or the other member has just started.
const NEXT_OFFER: Duration = Duration::from_millis(100);

/// How long a stream through a third member is kept at least.
const DETOUR_MIN: Duration = Duration::from_secs(2);

/// Ended processes that consensus has not looked at yet. There are never that many.
const ENDED_BUFFERED: usize = 64;

/// How long it takes at most until each other member of a running cluster has called one that starts at `urls`.
pub fn called_within(urls: &[String], election_timeout: Duration) -> Duration {
    match are_local(urls) {
        true => 3 * LOCAL_RETRY_INTERVAL,
        false => RETRY_INTERVAL + 2 * round_trip_max(election_timeout),
    }
}

fn are_local(urls: &[String]) -> bool {
    urls.iter()
        .all(|url| Url::parse(url).is_ok_and(|url| url.is_loopback()))
}

/// How a stream gets to another member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// Over a connection that this member makes.
    Direct,
    /// Over one that the other made.
    Offer,
    /// Through a third member.
    Third,
}

/// Where other members are reached, and how.
pub(super) struct Ways {
    net: Arc<dyn PeerNet>,
    cluster_id: u64,
    member_id: u64,
    /// Tells the starts of this process apart.
    start: u64,
    /// Time to open a stream, connecting included.
    opening_time: Duration,
    /// Streams that were opened.
    opened: AtomicU64,
    others: Mutex<BTreeMap<u64, Other>>,
    /// Where the members are reached, this one included.
    members: watch::Sender<BTreeMap<u64, Vec<String>>>,
    /// This member is one no more.
    removed: watch::Sender<bool>,
    /// Told of each member whose process has ended: its host refuses connections, or it comes with a new one.
    ended: broadcast::Sender<u64>,
}

struct Other {
    /// Whether connecting to it works. True until it was tried.
    is_reached: watch::Sender<bool>,
    /// Since when there has been a connection, whoever made it.
    connected: Option<Instant>,
    /// The stream that it has opened for this member to use.
    offer: Option<PeerStream>,
    was_offer_used: bool,
    offered: Arc<Notify>,
    /// Which start of its process that came from.
    start: Option<u64>,
    /// A stream for appends that is open already: whoever is elected needs one to each, over a connection of its own.
    spare: Option<PeerStream>,
    /// Changes when a connection that it made is known to have ended.
    connections: watch::Sender<u64>,
    /// It knows of offers, and passes streams on.
    passes_on: bool,
}

impl Other {
    fn new() -> Self {
        Self {
            is_reached: watch::Sender::new(true),
            connected: None,
            offer: None,
            was_offer_used: false,
            offered: Arc::default(),
            start: None,
            spare: None,
            connections: watch::Sender::default(),
            passes_on: false,
        }
    }

    /// Notes whether this member has a connection to the other.
    fn note_reached(&mut self, is_reached: bool) {
        // The next offer may be under way where the last was used.
        let was_used = std::mem::take(&mut self.was_offer_used);
        let offer = self.offer.as_ref();
        let stands = is_reached || offer.map_or(was_used, |offer| !offer.tx.is_closed());
        self.connected = stands.then(|| self.connected.unwrap_or_else(Instant::now));
        self.is_reached
            .send_if_modified(|was| std::mem::replace(was, is_reached) != is_reached);
    }
}

impl Ways {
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
            opening_time: 2 * round_trip_max(election_timeout),
            opened: AtomicU64::new(0),
            others: Mutex::default(),
            members: watch::Sender::default(),
            removed: watch::Sender::default(),
            ended: broadcast::Sender::new(ENDED_BUFFERED),
        }
    }

    fn with<T>(&self, id: u64, change: impl FnOnce(&mut Other) -> T) -> T {
        change(self.others.lock().entry(id).or_insert_with(Other::new))
    }

    /// Where a member is reached from now on.
    pub(super) fn set_urls(&self, id: u64, urls: Vec<String>) {
        self.members.send_if_modified(|members| {
            let is_new = members.get(&id) != Some(&urls);
            members.insert(id, urls);
            is_new
        });
    }

    /// A member left the cluster for good.
    pub(super) fn forget(&self, id: u64) {
        if id == self.member_id {
            self.removed.send_replace(true);
        }
        self.others.lock().remove(&id);
        self.members
            .send_if_modified(|members| members.remove(&id).is_some());
    }

    /// Where the members are reached, and every change of it.
    pub(super) fn members(&self) -> watch::Receiver<BTreeMap<u64, Vec<String>>> {
        self.members.subscribe()
    }

    /// Becomes true once this member is known to have left the cluster.
    pub(super) fn removed(&self) -> watch::Receiver<bool> {
        self.removed.subscribe()
    }

    /// Each member whose process is seen to have ended, perhaps more than once.
    pub(super) fn ended(&self) -> broadcast::Receiver<u64> {
        self.ended.subscribe()
    }

    /// How long another member has been connected.
    pub(super) fn connected_for(&self, id: u64) -> Option<Duration> {
        let since = self.others.lock().get(&id)?.connected?;
        Some(since.elapsed())
    }

    /// Keeps a stream that another member has no use for itself.
    pub(super) fn offered(&self, from: u64, start: u64, stream: PeerStream) {
        let has_restarted = self.with(from, |other| {
            other.passes_on = true;
            let has_restarted = other.start.replace(start).is_some_and(|last| last != start);
            if has_restarted {
                other.connected = None;
            }
            other.connected.get_or_insert_with(Instant::now);
            // It makes a new offer when the last was used, or has gone with its connection.
            if other.offer.replace(stream).is_some() {
                other.connections.send_modify(|ended| *ended += 1);
            }
            other.offered.notify_waiters();
            has_restarted
        });
        if has_restarted {
            let _ = self.ended.send(from);
        }
    }

    /// The offer of another member, and what changes when the connection that it came over has ended.
    async fn take_offer(&self, from: u64) -> Option<(PeerStream, watch::Receiver<u64>)> {
        let take = |other: &mut Other| {
            let offer = other.offer.take()?;
            other.was_offer_used = true;
            Some((offer, other.connections.subscribe()))
        };
        let offered = self.with(from, |other| Arc::clone(&other.offered));
        let mut next = std::pin::pin!(offered.notified());
        next.as_mut().enable();
        let taken = self.with(from, take);
        if taken.is_none() {
            tokio::time::timeout(NEXT_OFFER, next).await.ok()?;
            return self.with(from, take);
        }
        taken
    }

    /// Another member had to reach this one through a third, or over a connection that this one made: those that it had made
    /// itself are dead, which may not have been noticed here.
    pub(super) fn cannot_connect(&self, from: u64) {
        self.with(from, |other| {
            other.offer = None;
            other.connections.send_modify(|ended| *ended += 1);
        });
    }

    fn hello(&self, to: u64, purpose: Purpose) -> Hello {
        Hello {
            cluster_id: self.cluster_id,
            from: self.member_id,
            to,
            purpose: purpose.into(),
            version_min: PROTOCOL_VERSIONS.0,
            version_max: PROTOCOL_VERSIONS.1,
            start: self.start,
            serial: self.opened.fetch_add(1, Ordering::Relaxed),
            ..Hello::default()
        }
    }

    /// Opens a stream by whichever way there is. The best is tried first, and the next as well once that takes long.
    ///
    /// # Errors
    /// Why the direct one failed, if all did.
    pub(super) async fn open(&self, to: u64, purpose: Purpose) -> io::Result<PeerStream> {
        let hello = self.hello(to, purpose);
        let is_reached = self.with(to, |other| other.is_reached.subscribe());
        let was_reached = *is_reached.borrow();
        let mut ways = match purpose {
            // A snapshot is worth another try at the direct way, and there is only one of it under way.
            Purpose::Snapshot => [Way::Direct, Way::Offer, Way::Third],
            _ if !was_reached => [Way::Offer, Way::Third, Way::Direct],
            // Its offer came over a connection by which it is heard.
            _ if is_for_leader(purpose) => [Way::Offer, Way::Direct, Way::Third],
            _ => [Way::Direct, Way::Offer, Way::Third],
        }
        .into_iter();
        let head_start = match purpose {
            Purpose::Snapshot => Duration::MAX,
            _ => HEAD_START,
        };
        let mut failed = io::Error::from(io::ErrorKind::HostUnreachable);
        let mut opening = FuturesUnordered::new();
        loop {
            match ways.next() {
                Some(way) => opening.push(self.open_by(way, hello, &is_reached)),
                None if opening.is_empty() => return Err(failed),
                None => {}
            }
            tokio::select! {
                biased;
                Some((way, opened)) = opening.next() => match opened {
                    // A leader is not to be heard over connections that others made to it: they are the first to end.
                    Ok(stream) if way == Way::Offer && !was_reached && !is_for_leader(purpose) => {
                        return Ok(until(stream, found(is_reached.clone())));
                    }
                    Ok(stream) => return Ok(stream),
                    Err(error) if way == Way::Direct => failed = error,
                    Err(_) => {}
                },
                () = tokio::time::sleep(head_start), if ways.len() > 0 => {}
            }
        }
    }

    async fn open_by(
        &self,
        way: Way,
        hello: Hello,
        is_reached: &watch::Receiver<bool>,
    ) -> (Way, io::Result<PeerStream>) {
        let opened = match way {
            Way::Direct => match self.spare(&hello) {
                Some(stream) => Ok(stream),
                None => self.connect(hello.to, hello).await,
            },
            Way::Offer => self.use_offer(hello).await,
            Way::Third => self.open_through_another(hello).await,
        };
        // A snapshot is not begun anew for a better way.
        let opened = opened.map(|stream| match way {
            _ if hello.purpose() == Purpose::Snapshot => stream,
            Way::Offer => stream,
            // One whose other end does not answer any more would take long to say so.
            Way::Direct => until(stream, lost(is_reached.clone())),
            Way::Third => until(stream, regained(is_reached.clone())),
        });
        (way, opened)
    }

    fn spare(&self, hello: &Hello) -> Option<PeerStream> {
        let is_append = hello.purpose() == Purpose::Append;
        let spare = self.with(hello.to, |other| other.spare.take_if(|_| is_append));
        spare.filter(|stream| !stream.tx.is_closed())
    }

    async fn open_spare(&self, to: u64) {
        if self.with(to, |other| other.spare.is_none())
            && let Ok(stream) = self.connect(to, self.hello(to, Purpose::Append)).await
        {
            self.with(to, |other| other.spare = Some(stream));
        }
    }

    /// Opens the other end of a stream that this member passes on.
    pub(super) async fn open_for_another(&self, hello: Hello) -> io::Result<PeerStream> {
        let hello = Hello {
            passed_on: true,
            ..hello
        };
        match self.connect(hello.to, hello).await {
            Ok(stream) => Ok(stream),
            Err(error) => self.use_offer(hello).await.map_err(|_| error),
        }
    }

    /// Opens a stream to `via`, which is whom `hello` is for or who passes it on.
    async fn connect(&self, via: u64, hello: Hello) -> io::Result<PeerStream> {
        let urls = self.members.borrow().get(&via).cloned();
        let urls = urls.ok_or_else(|| io::Error::other("no address known"))?;
        let opened = tokio::time::timeout(self.opening_time, self.net.open(urls, hello)).await;
        let opened = opened.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut)));
        if let Err(error) = &opened
            && error.kind() == REMOVED
            // Not one whose stream this member passes on.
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
        let stream = answered(stream, self.opening_time).await?;
        let gone = async move {
            if connections.changed().await.is_err() {
                std::future::pending().await
            }
        };
        Ok(until(stream, gone))
    }

    async fn open_through_another(&self, hello: Hello) -> io::Result<PeerStream> {
        let passing_on: Vec<u64> = {
            let others = self.others.lock();
            let can = |(id, other): (&u64, &Other)| {
                (*id != hello.to && other.passes_on && *other.is_reached.borrow()).then_some(*id)
            };
            others.iter().filter_map(can).collect()
        };
        let mut failed = io::Error::from(io::ErrorKind::HostUnreachable);
        for through in passing_on {
            let opened = async {
                let stream = self.connect(through, Hello { through, ..hello }).await?;
                answered(stream, 2 * self.opening_time).await
            };
            match opened.await {
                Ok(stream) => return Ok(stream),
                Err(error) => failed = error,
            }
        }
        Err(failed)
    }

    /// Keeps a stream open for each other member to use, and notes whether it can be reached. Never returns.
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

    /// Returns when a member that has not been heard from since this one started is heard from: now it has started, too.
    fn first_heard(&self, from: u64) -> impl Future<Output = ()> + use<> {
        let (offered, is_known) = self.with(from, |other| {
            (Arc::clone(&other.offered).notified_owned(), other.passes_on)
        });
        async move {
            if is_known {
                std::future::pending::<()>().await;
            }
            offered.await;
        }
    }

    async fn offer(&self, to: u64, accept: &Accept) {
        let mut told = None;
        loop {
            let Some(are_local) = self.members.borrow().get(&to).map(|urls| are_local(urls)) else {
                return;
            };
            let started = self.first_heard(to);
            let opened = self.connect(to, self.hello(to, Purpose::Offer)).await;
            let is_reached = opened.is_ok();
            let is_refused =
                matches!(&opened, Err(e) if e.kind() == io::ErrorKind::ConnectionRefused);
            let is_told = told.is_some_and(|at: Instant| at.elapsed() < RETRY_INTERVAL);
            if is_refused && !(are_local && is_told) {
                told = Some(Instant::now());
                let _ = self.ended.send(to);
            }
            self.with(to, |other| other.note_reached(is_reached));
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
                if !is_for_leader(hello.purpose()) {
                    self.cannot_connect(to);
                }
                // It is checked, and refused where that has to be, as any other.
                let _ = accept(hello, stream);
            } else {
                // Streams over a connection that ended without a word are not waited for.
                self.with(to, |other| {
                    other.spare = None;
                    other.note_reached(false);
                });
                tokio::time::sleep_until(since + REOPEN_INTERVAL).await;
            }
        }
    }
}

/// Whether such streams go to a leader, and not from it.
fn is_for_leader(purpose: Purpose) -> bool {
    matches!(purpose, Purpose::Calls | Purpose::Renewals)
}

/// Waits for the Hello by which the other end says that the whole way stands.
async fn answered(mut stream: PeerStream, time_max: Duration) -> io::Result<PeerStream> {
    match tokio::time::timeout(time_max, stream.rx.next()).await {
        Ok(Some(Frame {
            kind: Some(frame::Kind::Hello(_)),
        })) => Ok(stream),
        Ok(_) => Err(io::Error::from(io::ErrorKind::ConnectionReset)),
        Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut)),
    }
}

/// Ends a stream with `end`.
fn until(stream: PeerStream, end: impl Future<Output = ()> + Send + 'static) -> PeerStream {
    let PeerStream { tx, rx } = stream;
    let rx = rx.take_until(end).boxed();
    PeerStream { tx, rx }
}

async fn lost(mut is_reached: watch::Receiver<bool>) {
    if is_reached.wait_for(|is| !is).await.is_err() {
        std::future::pending().await
    }
}

/// Returns when the direct way works, and not at once: it may just be slow.
async fn regained(is_reached: watch::Receiver<bool>) {
    tokio::time::sleep(DETOUR_MIN).await;
    found(is_reached).await;
}

async fn found(mut is_reached: watch::Receiver<bool>) {
    if is_reached.wait_for(|is| *is).await.is_err() {
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;
    use tokio::sync::mpsc;

    use super::*;

    /// Everybody knows that whoever comes was removed.
    struct Refusing;

    impl PeerNet for Refusing {
        fn open(&self, _: Vec<String>, _: Hello) -> BoxFuture<'static, io::Result<PeerStream>> {
            async { Err(REMOVED.into()) }.boxed()
        }
    }

    /// Nobody can be reached.
    struct Deaf;

    impl PeerNet for Deaf {
        fn open(&self, _: Vec<String>, _: Hello) -> BoxFuture<'static, io::Result<PeerStream>> {
            async { Err(io::ErrorKind::ConnectionRefused.into()) }.boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_reaches_this_member_is_connected_until_its_offer_ends() {
        let ways = Ways::new(Arc::new(Deaf), 1, 2, 0, Duration::from_secs(1));
        ways.set_urls(3, Vec::new());
        let accept: Accept = Arc::new(|_, _| Ok(()));
        let (tx, its_end) = tokio::sync::mpsc::channel(1);
        let rx = futures_util::stream::pending().boxed();
        ways.offered(3, 0, PeerStream { tx, rx });
        let while_trying = async |time| {
            let offering = ways.offer_to_all(&accept);
            let _ = tokio::time::timeout(time, offering).await;
            ways.connected_for(3)
        };
        let time = Duration::from_secs(5);
        assert_eq!(while_trying(time).await, Some(time));
        drop(its_end);
        assert_eq!(while_trying(time).await, None);
    }

    #[tokio::test]
    async fn only_a_refusal_of_its_own_streams_tells_a_member_that_it_was_removed() {
        let ways = Ways::new(Arc::new(Refusing), 1, 2, 0, Duration::from_secs(1));
        ways.set_urls(3, Vec::new());
        let of_another = Hello {
            from: 4,
            ..ways.hello(3, Purpose::Calls)
        };
        assert!(ways.open_for_another(of_another).await.is_err());
        assert!(!*ways.removed().borrow());
        assert!(ways.open(3, Purpose::Calls).await.is_err());
        assert!(*ways.removed().borrow());
    }

    /// An offer of member 3, and what it hears of its use.
    fn offer(ways: &Ways) -> mpsc::Receiver<Frame> {
        let (tx, used) = mpsc::channel(1);
        let kind = Some(frame::Kind::Hello(ways.hello(2, Purpose::Offer)));
        let rx = futures_util::stream::iter([Frame { kind }])
            .chain(futures_util::stream::pending())
            .boxed();
        ways.offered(3, 0, PeerStream { tx, rx });
        used
    }

    #[tokio::test(start_paused = true)]
    async fn whoever_has_just_started_waits_for_the_offer_of_its_leader() {
        let ways = Ways::new(Arc::new(Refusing), 1, 2, 0, Duration::from_secs(1));
        let late = async {
            tokio::time::sleep(NEXT_OFFER / 2).await;
            offer(&ways)
        };
        let (opened, mut used) = tokio::join!(ways.open(3, Purpose::Calls), late);
        assert!(opened.is_ok() && used.recv().await.is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_speaks_over_its_own_connection_as_soon_as_it_has_one() {
        let ways = Ways::new(Arc::new(Refusing), 1, 2, 0, Duration::from_secs(1));
        let reached = |is| ways.with(3, |other| other.is_reached.send_replace(is));
        reached(false);
        let _used = offer(&ways);
        let mut stream = ways.open(3, Purpose::Heartbeats).await.unwrap();
        let next = tokio::time::timeout(10 * DETOUR_MIN, stream.rx.next());
        assert!(next.await.is_err(), "there is no other way");
        reached(true);
        assert!(stream.rx.next().await.is_none());
    }
}
