//! Deterministic simulation: an in-memory network for single-threaded clusters on paused time, and [members](start) that run on
//! it.
//!
//! Each frame gets a seeded delay; frames of one stream stay in order, as on TCP. A partitioned link stalls its streams and
//! eventually breaks them. [`FrameFaults`] inject per-frame faults, including some that TCP rules out but the protocol must still
//! tolerate. All deliveries feed a [trace](SimNet::trace), which is identical for two runs of one seed.
//!
//! The network runs on the runtime that created it. Members may run on others.

mod host;
mod member;
mod server_log;
mod volumes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::{Call, Frame, Hello, Purpose, call, frame};
use batond_replication::peer::{self, Accept, FRAMES_BUFFERED, PeerNet, PeerStream};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use prost::Message;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

pub use host::SimHost;
pub use member::{CLUSTER_ID, Disks, IS_DETERMINISTIC, options, runtime, start};
pub use volumes::{CopyKind, Volumes};

/// A stream breaks after its link has been cut for this long.
const STALL_MAX: Duration = Duration::from_secs(3);
/// Range of the retransmission delay for a lost frame.
const RETRANSMISSION: (Duration, Duration) =
    (Duration::from_millis(200), Duration::from_millis(800));
/// Maximum extra delay of a reordered frame.
const LATE_DELIVERY_MAX: Duration = Duration::from_secs(2);
/// Number of requests kept per pair of members for replay.
const REPLAY_BUFFER_LEN: usize = 64;
/// Flag in the ID of a replayed request, so that its reply matches no pending call.
const REPLAY_ID_FLAG: u64 = 1 << 63;

/// The network all members of a simulated cluster share.
#[derive(Clone)]
pub struct SimNet {
    runtime: Handle,
    inner: Arc<Mutex<Inner>>,
    /// Notified whenever links or members may have changed.
    changed: watch::Sender<()>,
}

/// Per-frame fault probabilities, each between 0 and 1.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct FrameFaults {
    /// A frame is lost and retransmitted, which stalls its stream.
    pub lost: f64,
    /// The stream breaks before the frame arrives.
    pub broken: f64,
    /// A request or reply is delayed, and later frames overtake it.
    pub late: f64,
    /// A request or reply that is safe to repeat is duplicated.
    pub twice: f64,
    /// An earlier request is replayed.
    pub replayed: f64,
}

/// Counters of network events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Counts {
    /// Frames delivered, including duplicates.
    pub delivered: u64,
    /// Snapshots delivered completely.
    pub snapshots: u64,
    /// Frames stalled by a cut link.
    pub stalled: u64,
    /// Connections refused or timed out because of a cut.
    pub refused: u64,
    /// Retransmitted frames; see [`FrameFaults::lost`].
    pub lost: u64,
    /// See [`FrameFaults::broken`].
    pub broken: u64,
    /// See [`FrameFaults::late`].
    pub late: u64,
    /// See [`FrameFaults::twice`].
    pub twice: u64,
    /// See [`FrameFaults::replayed`].
    pub replayed: u64,
    /// Replayed snapshots; see [`SimNet::replay_snapshot`].
    pub stale_snapshots: u64,
    /// Frames that took longer on a slow link, see [`SimNet::set_rate`].
    pub slowed: u64,
    /// Frames that were too large for their link, see [`SimNet::set_mtu`].
    pub oversized: u64,
    /// Streams that were broken by [`SimNet::reset`].
    pub reset: u64,
}

struct Inner {
    rng: SmallRng,
    /// Minimum and maximum frame latency.
    delay: (Duration, Duration),
    election_timeout: Duration,
    /// Bandwidth limits in bytes per second, by member.
    rates: BTreeMap<u64, u64>,
    /// Number of changes to `rates`.
    rates_set: u64,
    /// Size of the largest frame that passes, by member.
    mtus: BTreeMap<u64, usize>,
    mishaps: FrameFaults,
    members: BTreeMap<u64, Endpoint>,
    /// Machine IDs of the members whose own ID differs from their machine's.
    machines: BTreeMap<u64, u64>,
    /// Directed links that are cut.
    cut: BTreeSet<(u64, u64)>,
    /// Members that accept no inbound connections but can still dial out.
    unreachable: BTreeSet<u64>,
    starts: u64,
    /// Incarnations that lost power. Their peers are not notified.
    silent: BTreeSet<u64>,
    /// Number of connection resets per member.
    resets: BTreeMap<u64, u64>,
    started: Instant,
    trace: DefaultHasher,
    counts: Counts,
    pending_calls: BTreeMap<(u64, u64), VecDeque<Call>>,
    /// The last snapshot each member was sent.
    snapshots: BTreeMap<u64, (Hello, Vec<Frame>)>,
}

#[derive(Clone)]
struct Endpoint {
    /// The member's incarnation. Streams of earlier incarnations are dead.
    start: u64,
    /// `None` during startup, when the member can dial out but does not accept streams yet.
    accept: Option<Accept>,
}

/// How a frame is delivered.
enum Delivery {
    Arrives,
    Breaks,
    Late(Duration),
    Twice,
    Behind(Call),
}

impl SimNet {
    /// Creates a fault-free network. Must be called on the simulation's runtime.
    pub fn new(seed: u64, delay: (Duration, Duration)) -> Self {
        Self {
            runtime: Handle::current(),
            inner: Arc::new(Mutex::new(Inner {
                rng: SmallRng::seed_from_u64(seed),
                delay,
                election_timeout: Duration::ZERO,
                rates: BTreeMap::new(),
                rates_set: 0,
                mtus: BTreeMap::new(),
                mishaps: FrameFaults::default(),
                members: BTreeMap::new(),
                machines: BTreeMap::new(),
                cut: BTreeSet::new(),
                unreachable: BTreeSet::new(),
                starts: 0,
                silent: BTreeSet::new(),
                resets: BTreeMap::new(),
                started: Instant::now(),
                trace: DefaultHasher::new(),
                counts: Counts::default(),
                pending_calls: BTreeMap::new(),
                snapshots: BTreeMap::new(),
            })),
            changed: watch::Sender::new(()),
        }
    }

    /// Places a member on a machine. Fault injection addresses machines, and a machine has the ID of its first member.
    pub fn assign_machine(&self, member_id: u64, machine: u64) {
        self.inner.lock().machines.insert(member_id, machine);
    }

    fn machine(&self, member_id: u64) -> u64 {
        let inner = self.inner.lock();
        inner.machines.get(&member_id).copied().unwrap_or(member_id)
    }

    /// Starts a new incarnation of the member, which can dial out from now on.
    pub fn join(&self, member_id: u64) {
        let machine = self.machine(member_id);
        let mut inner = self.inner.lock();
        inner.starts += 1;
        let endpoint = Endpoint {
            start: inner.starts,
            accept: None,
        };
        inner.members.insert(machine, endpoint);
    }

    /// Makes the member accept inbound streams.
    pub fn serve(&self, member_id: u64, accept: Accept) {
        let machine = self.machine(member_id);
        if let Some(endpoint) = self.inner.lock().members.get_mut(&machine) {
            endpoint.accept = Some(accept);
        }
    }

    /// Simulates a process exit: the member's streams break and its outgoing frames are dropped.
    pub fn leave(&self, member_id: u64) {
        self.inner.lock().members.remove(&member_id);
        self.changed.send_replace(());
    }

    /// Simulates a power failure: like [`leave`](Self::leave), but peers are not notified and time out as in a partition.
    pub fn power_off(&self, member_id: u64) {
        {
            let mut inner = self.inner.lock();
            if let Some(endpoint) = inner.members.remove(&member_id) {
                inner.silent.insert(endpoint.start);
            }
        }
        self.changed.send_replace(());
    }

    /// Breaks every stream of the member.
    pub fn reset(&self, member_id: u64) {
        *self.inner.lock().resets.entry(member_id).or_default() += 1;
        self.changed.send_replace(());
    }

    /// Cuts the directed links for which `is_cut` holds, and heals all others.
    pub fn cut(&self, is_cut: impl Fn(u64, u64) -> bool) {
        {
            let mut inner = self.inner.lock();
            let ids: Vec<u64> = inner.members.keys().copied().collect();
            inner.cut = ids
                .iter()
                .flat_map(|a| ids.iter().map(|b| (*a, *b)))
                .filter(|(a, b)| a != b && is_cut(*a, *b))
                .collect();
        }
        self.changed.send_replace(());
    }

    /// Cuts exactly these directed links, whether or not their members are running.
    pub fn cut_links(&self, links: BTreeSet<(u64, u64)>) {
        self.inner.lock().cut = links;
        self.changed.send_replace(());
    }

    /// Cuts inbound connections to these members, and heals those to all other members.
    pub fn cut_addresses(&self, members: BTreeSet<u64>) {
        self.inner.lock().unreachable = members;
        self.changed.send_replace(());
    }

    /// Sets the members' election timeout, from which the real network derives its timeouts.
    pub fn set_election_timeout(&self, timeout: Duration) {
        self.inner.lock().election_timeout = timeout;
    }

    /// Sets the minimum and maximum frame latency.
    pub fn set_delay(&self, delay: (Duration, Duration)) {
        self.inner.lock().delay = delay;
    }

    /// Sets a member's bandwidth in bytes per second, or `None` for no limit.
    pub fn set_rate(&self, member_id: u64, bytes: Option<u64>) {
        {
            let mut inner = self.inner.lock();
            match bytes {
                Some(bytes) => inner.rates.insert(member_id, bytes.max(1)),
                None => inner.rates.remove(&member_id),
            };
            inner.rates_set += 1;
        }
        self.changed.send_replace(());
    }

    /// Gives a member a wrong MTU, or `None` for a correct one. A larger frame from or to that member
    /// stalls its stream like a cut link. Other streams are not affected.
    pub fn set_mtu(&self, member_id: u64, bytes: Option<usize>) {
        {
            let mut inner = self.inner.lock();
            match bytes {
                Some(bytes) => inner.mtus.insert(member_id, bytes),
                None => inner.mtus.remove(&member_id),
            };
        }
        self.changed.send_replace(());
    }

    /// Sets the per-frame fault probabilities.
    pub fn set_frame_faults(&self, mishaps: FrameFaults) {
        self.inner.lock().mishaps = mishaps;
    }

    /// Redelivers the last snapshot sent to the member, from its original sender. Returns false if there is none or the
    /// member is down.
    pub fn replay_snapshot(&self, member_id: u64) -> bool {
        let (accept, hello, frames) = {
            let inner = self.inner.lock();
            let accept = inner.members.get(&member_id).and_then(|m| m.accept.clone());
            let (Some(accept), Some((hello, frames))) = (accept, inner.snapshots.get(&member_id))
            else {
                return false;
            };
            (accept, *hello, frames.clone())
        };
        let (tx, mut responses) = mpsc::channel(FRAMES_BUFFERED);
        let stream = PeerStream {
            tx,
            rx: futures_util::stream::iter(frames).boxed(),
        };
        let accepted = accept(hello, stream).is_ok();
        if accepted {
            self.inner.lock().counts.stale_snapshots += 1;
            self.runtime
                .spawn(async move { while responses.recv().await.is_some() {} });
        }
        accepted
    }

    /// Adds an event to the trace.
    pub fn note(&self, what: impl Hash) {
        let _guard = self.runtime.enter();
        let mut inner = self.inner.lock();
        let at = inner.started.elapsed();
        (at, what).hash(&mut inner.trace);
    }

    /// A hash over everything that was delivered and noted.
    pub fn trace(&self) -> u64 {
        self.inner.lock().trace.finish()
    }

    /// Returns the number of completely delivered snapshots.
    pub fn snapshots(&self) -> u64 {
        self.counts().snapshots
    }

    /// Returns the event counters.
    pub fn counts(&self) -> Counts {
        self.inner.lock().counts
    }

    /// Returns a seeded random number in `range`.
    pub fn draw(&self, range: std::ops::Range<u64>) -> u64 {
        self.inner.lock().rng.random_range(range)
    }

    fn delay(&self) -> Duration {
        let mut inner = self.inner.lock();
        let (shortest, longest) = inner.delay;
        inner.rng.random_range(shortest..=longest)
    }

    /// Returns the arrival time of a frame sent now.
    fn arrival(&self, from: u64, to: u64, frame: &Frame, last: Instant) -> Instant {
        let mut at = Instant::now() + self.delay();
        let mut inner = self.inner.lock();
        let rate = [from, to].iter().filter_map(|m| inner.rates.get(m)).min();
        if let Some(rate) = rate {
            let nanos = frame.encoded_len() as u64 * 1_000_000_000 / rate;
            at = at.max(last) + Duration::from_nanos(nanos);
            inner.counts.slowed += 1;
        }
        let lost = inner.mishaps.lost;
        if inner.roll(lost) {
            inner.counts.lost += 1;
            at += inner.rng.random_range(RETRANSMISSION.0..=RETRANSMISSION.1);
        }
        at
    }

    /// Speeds up in-flight frames after their link's bandwidth limit is lifted.
    fn reschedule_in_flight(&self, from: u64, to: u64, in_flight: &mut VecDeque<(Instant, Frame)>) {
        let inner = self.inner.lock();
        if [from, to].iter().any(|m| inner.rates.contains_key(m)) {
            return;
        }
        let latest = Instant::now() + inner.delay.1;
        for (at, _) in in_flight {
            *at = latest.min(*at);
        }
    }

    fn delivery(&self, from: u64, to: u64, frame: &Frame) -> Delivery {
        let mut inner = self.inner.lock();
        let mishaps = inner.mishaps;
        if mishaps == FrameFaults::default() {
            return Delivery::Arrives;
        }
        let paired = matches!(
            frame.kind,
            Some(frame::Kind::Call(_) | frame::Kind::Reply(_))
        );
        let repeatable = match &frame.kind {
            Some(frame::Kind::Call(call)) => is_repeatable(call),
            Some(frame::Kind::Reply(_)) => true,
            _ => false,
        };
        if inner.roll(mishaps.broken) {
            inner.counts.broken += 1;
            return Delivery::Breaks;
        }
        if paired && inner.roll(mishaps.late) {
            inner.counts.late += 1;
            return Delivery::Late(inner.rng.random_range(Duration::ZERO..=LATE_DELIVERY_MAX));
        }
        if repeatable && inner.roll(mishaps.twice) {
            inner.counts.twice += 1;
            return Delivery::Twice;
        }
        if let Some(frame::Kind::Call(call)) = &frame.kind
            && mishaps.replayed > 0.0
        {
            let pending = inner.pending_calls.entry((from, to)).or_default();
            // A replayed renewal would extend an abandoned lease.
            let is_renewal = matches!(call.question, Some(call::Question::LeaseRenew(_)));
            if is_repeatable(call) && !is_renewal {
                pending.push_back(call.clone());
                if pending.len() > REPLAY_BUFFER_LEN {
                    pending.pop_front();
                }
            }
            let remembered = pending.len();
            if remembered > 0 && inner.roll(mishaps.replayed) {
                let which = inner.rng.random_range(0..remembered);
                let mut call = inner.pending_calls[&(from, to)][which].clone();
                call.id |= REPLAY_ID_FLAG;
                inner.counts.replayed += 1;
                return Delivery::Behind(call);
            }
        }
        Delivery::Arrives
    }

    fn start_of(&self, member_id: u64) -> Option<u64> {
        self.inner.lock().members.get(&member_id).map(|m| m.start)
    }

    /// Whether frames are stalled on a stream that was opened to `acceptor`.
    fn is_cut(&self, from: u64, to: u64, acceptor: u64) -> bool {
        let inner = self.inner.lock();
        inner.cut.contains(&(from, to)) || inner.unreachable.contains(&acceptor)
    }

    fn delivered(&self, from: u64, to: u64, frame: &Frame) {
        let mut inner = self.inner.lock();
        inner.counts.delivered += 1;
        if let Some(frame::Kind::SnapshotEnd(_)) = frame.kind {
            inner.counts.snapshots += 1;
        }
        let at = inner.started.elapsed();
        (at, from, to, frame.encode_to_vec()).hash(&mut inner.trace);
    }

    /// Resolves when a stream between these endpoints breaks.
    async fn broken(&self, from: Incarnation, to: Incarnation) {
        let mut changed = self.changed.subscribe();
        let resets = |inner: &Inner| {
            [from, to].map(|end| inner.resets.get(&end.member).copied().unwrap_or_default())
        };
        let before = resets(&self.inner.lock());
        loop {
            {
                let mut inner = self.inner.lock();
                let is_alive = |end: Incarnation| {
                    let start = inner.members.get(&end.member).map(|m| m.start);
                    start == Some(end.start)
                };
                if !is_alive(from) || !is_alive(to) {
                    return;
                }
                if resets(&inner) != before {
                    inner.counts.reset += 1;
                    return;
                }
            }
            // Cannot fail: `self` owns the sender.
            let _ = changed.changed().await;
        }
    }

    /// Whether either endpoint lost power without the other being notified.
    fn is_silent(&self, from: Incarnation, to: Incarnation) -> bool {
        let inner = self.inner.lock();
        [from, to]
            .iter()
            .any(|end| inner.silent.contains(&end.start))
    }

    fn is_oversized(&self, from: u64, to: u64, frame: &Frame) -> bool {
        let inner = self.inner.lock();
        let mtu = [from, to].iter().filter_map(|m| inner.mtus.get(m)).min();
        mtu.is_some_and(|mtu| frame.encoded_len() > *mtu)
    }

    /// Waits until the link lets `frame` pass. Returns false after [`STALL_MAX`].
    async fn wait_until_healed(&self, from: u64, to: u64, acceptor: u64, frame: &Frame) -> bool {
        let mut changed = self.changed.subscribe();
        if self.is_cut(from, to, acceptor) {
            self.inner.lock().counts.stalled += 1;
        } else if self.is_oversized(from, to, frame) {
            self.inner.lock().counts.oversized += 1;
        } else {
            return true;
        }
        let healed = async {
            while self.is_cut(from, to, acceptor) || self.is_oversized(from, to, frame) {
                let _ = changed.changed().await;
            }
        };
        tokio::time::timeout(STALL_MAX, healed).await.is_ok()
    }

    /// One direction of a stream.
    fn pipe(
        &self,
        from: Incarnation,
        to: Incarnation,
        acceptor: u64,
        hello: Hello,
        input: mpsc::Receiver<Frame>,
    ) -> BoxStream<'static, Frame> {
        let (tx, output) = mpsc::channel(FRAMES_BUFFERED);
        let net = self.clone();
        self.runtime.spawn(async move {
            tokio::select! {
                biased;
                () = net.broken(from, to) => {}
                () = net.forward_frames(from, to, acceptor, hello, input, &tx) => {}
            }
            if net.is_silent(from, to) {
                tokio::time::sleep(STALL_MAX).await;
            }
            drop(tx);
        });
        ReceiverStream::new(output).boxed()
    }

    async fn forward_frames(
        &self,
        from: Incarnation,
        to: Incarnation,
        acceptor: u64,
        hello: Hello,
        mut input: mpsc::Receiver<Frame>,
        output: &mpsc::Sender<Frame>,
    ) {
        let (from, to) = (from.member, to.member);
        // Frames are pipelined: each has its own latency, but none overtakes its predecessor.
        let mut in_flight = VecDeque::<(Instant, Frame)>::new();
        let mut last = Instant::now();
        let mut snapshot = Vec::new();
        let mut open = true;
        let mut changed = self.changed.subscribe();
        let mut rates_set = self.inner.lock().rates_set;
        loop {
            let due = in_flight.front().map(|(at, _)| *at);
            let arrives = async {
                match due {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            let sent = tokio::select! {
                biased;
                sent = input.recv(), if open && in_flight.len() < FRAMES_BUFFERED => Some(sent),
                // Cannot fail: `self` owns the sender.
                _ = changed.changed() => {
                    let set = self.inner.lock().rates_set;
                    if set != rates_set {
                        rates_set = set;
                        self.reschedule_in_flight(from, to, &mut in_flight);
                        last = in_flight.back().map_or_else(Instant::now, |(at, _)| *at);
                    }
                    continue;
                }
                () = arrives => None,
            };
            match sent {
                Some(Some(frame)) => {
                    last = self.arrival(from, to, &frame, last);
                    in_flight.push_back((last, frame));
                    continue;
                }
                Some(None) => open = false,
                None => {}
            }
            if !open && in_flight.is_empty() {
                return;
            }
            let is_due = due.is_some_and(|at| at <= Instant::now());
            let Some((_, frame)) = in_flight.pop_front_if(|_| is_due) else {
                continue;
            };
            if !self.wait_until_healed(from, to, acceptor, &frame).await {
                return;
            }
            if hello.purpose() == Purpose::Snapshot && self.machine(hello.from) == from {
                self.remember_snapshot(hello, &mut snapshot, &frame);
            }
            match self.delivery(from, to, &frame) {
                Delivery::Arrives => {}
                Delivery::Breaks => return,
                Delivery::Late(by) => {
                    self.deliver_late((from, to, acceptor), frame, by, output);
                    continue;
                }
                Delivery::Twice => {
                    self.delivered(from, to, &frame);
                    if output.send(frame.clone()).await.is_err() {
                        return;
                    }
                }
                Delivery::Behind(call) => {
                    let kind = Some(frame::Kind::Call(call));
                    let again = Frame { kind };
                    self.delivered(from, to, &again);
                    if output.send(again).await.is_err() {
                        return;
                    }
                }
            }
            self.delivered(from, to, &frame);
            if output.send(frame).await.is_err() {
                return;
            }
        }
    }

    fn deliver_late(
        &self,
        (from, to, acceptor): (u64, u64, u64),
        frame: Frame,
        by: Duration,
        output: &mpsc::Sender<Frame>,
    ) {
        let net = self.clone();
        // The frame is dropped if the stream breaks in the meantime.
        let output = output.downgrade();
        self.runtime.spawn(async move {
            tokio::time::sleep(by).await;
            if !net.is_cut(from, to, acceptor)
                && let Some(output) = output.upgrade()
            {
                net.delivered(from, to, &frame);
                let _ = output.send(frame).await;
            }
        });
    }

    fn remember_snapshot(&self, hello: Hello, frames: &mut Vec<Frame>, frame: &Frame) {
        match &frame.kind {
            Some(frame::Kind::SnapshotStart(_) | frame::Kind::SnapshotChunk(_)) => {
                frames.push(frame.clone());
            }
            Some(frame::Kind::SnapshotEnd(_)) => {
                frames.push(frame.clone());
                let snapshot = (hello, std::mem::take(frames));
                let to = self.machine(hello.to);
                self.inner.lock().snapshots.insert(to, snapshot);
            }
            _ => {}
        }
    }

    /// Opens a stream between two machines.
    fn dial(&self, ends: (u64, u64), hello: Hello) -> BoxFuture<'static, io::Result<PeerStream>> {
        let opening = self.runtime.spawn(self.clone().connect(ends, hello));
        async move { opening.await.unwrap_or_else(|e| Err(io::Error::other(e))) }.boxed()
    }

    async fn connect(self, (from, to): (u64, u64), hello: Hello) -> io::Result<PeerStream> {
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let start = self.start_of(from).ok_or_else(refused)?;
        tokio::time::sleep(self.delay()).await;
        if self.is_cut(from, to, to) || self.is_cut(to, from, to) {
            self.inner.lock().counts.refused += 1;
            tokio::time::sleep(Duration::from_millis(500)).await;
            return Err(io::Error::from(io::ErrorKind::TimedOut));
        }
        let endpoint = self.inner.lock().members.get(&to).cloned();
        let endpoint = endpoint.ok_or_else(refused)?;
        let accept = endpoint.accept.ok_or_else(refused)?;
        let near = Incarnation {
            member: from,
            start,
        };
        let far = Incarnation {
            member: to,
            start: endpoint.start,
        };
        let (near_tx, near_sent) = mpsc::channel(FRAMES_BUFFERED);
        let (far_tx, far_sent) = mpsc::channel(FRAMES_BUFFERED);
        let kind = Some(frame::Kind::Hello(hello));
        self.delivered(from, to, &Frame { kind });
        let far_stream = PeerStream {
            tx: far_tx,
            rx: self.pipe(near, far, to, hello, near_sent),
        };
        accept(hello, far_stream)?;
        let rx = self.pipe(far, near, to, hello, far_sent);
        // The response travels back. Timers have a resolution of one millisecond.
        let shortest = self.inner.lock().delay.0;
        if shortest >= Duration::from_millis(1) {
            tokio::time::sleep(shortest).await;
        }
        Ok(PeerStream { tx: near_tx, rx })
    }
}

impl Inner {
    fn roll(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.rng.random_bool(probability)
    }
}

/// Whether a request may be duplicated or replayed: it has no side effects, or it carries a term and is rejected in any
/// other. A proposal is neither, and relies on the stream for at-most-once delivery.
fn is_repeatable(call: &Call) -> bool {
    use call::Question;
    matches!(
        call.question,
        Some(
            Question::Vote(_)
                | Question::PreVote(_)
                | Question::Append(_)
                | Question::ReadIndex(_)
                | Question::LeaseRenew(_)
                | Question::LeaseRemaining(_)
                | Question::TookPart(_)
        )
    )
}

/// A stream endpoint: one run of a member's process.
#[derive(Clone, Copy)]
struct Incarnation {
    member: u64,
    start: u64,
}

impl PeerNet for SimNet {
    fn open(&self, _urls: Vec<String>, hello: Hello) -> BoxFuture<'static, io::Result<PeerStream>> {
        let (from, to) = peer::ends(&hello);
        self.dial((self.machine(from), self.machine(to)), hello)
    }

    fn round_trip_max(&self) -> Duration {
        peer::round_trip_max(self.inner.lock().election_timeout)
    }
}
