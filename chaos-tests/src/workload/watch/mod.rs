//! Watch workload: watches of every kind that are interrupted and resumed at other members, and writers that produce events.
//!
//! In each round a client follows one watch from member to member, multiplexes many watchers on one stream, or exercises watch
//! IDs. A slow reader pauses for much less than the watch checker's delivery bound, and at the end every client reads up to the
//! last write.

pub(crate) mod spec;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use rand::RngExt;
use rand::rngs::SmallRng;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Status;

pub use self::spec::{Cursor, prefix};

use self::writers::LatestRevision;
use super::Context;
use super::stream::Stream;

/// Workload name in histories.
pub const WORKLOAD: &str = "watch";

/// Maximum time that a watcher keeps reading after the load has ended.
const DRAIN_READ_TIMEOUT: Duration = Duration::from_secs(12);

/// Longest pause of a slow reader.
const SLOW: Duration = Duration::from_millis(2500);

/// Runs `clients` watchers and a third as many writers.
pub async fn run(context: Context, clients: u32) {
    let newest = LatestRevision::default();
    let mut tasks = JoinSet::new();
    for writer in 0..clients.div_ceil(3) {
        tasks.spawn(writers::run(context.clone(), writer, newest.clone()));
    }
    for number in 0..clients {
        let rng = context.rng(&format!("{WORKLOAD}/{number}"));
        let watching = Watcher {
            context: context.clone(),
            rng,
            newest: newest.clone(),
        };
        tasks.spawn(watching.run());
    }
    tasks.join_all().await;
}

/// A client that watches.
struct Watcher {
    context: Context,
    rng: SmallRng,
    newest: LatestRevision,
}

/// Options for one round of reading a stream.
struct RoundOptions {
    /// End of the round.
    until: Instant,
    /// Maximum number of responses.
    messages: u32,
    /// Probability of a progress request after each response.
    progress_probability: f64,
    /// The longest pause between two messages.
    pause: Duration,
}

/// Why a round ended.
enum EndReason {
    /// The client reached its time or response limit.
    Enough,
    /// The stream broke or has no watchers left.
    Gone,
}

impl Watcher {
    async fn run(mut self) {
        while !self.context.stopped() {
            match self.rng.random_range(0..10) {
                0..=6 => self.wander().await,
                7..=8 => self.crowd().await,
                _ => self.ids().await,
            }
            self.context.rest(&mut self.rng).await;
        }
    }

    fn manner(&mut self) -> RoundOptions {
        let rng = &mut self.rng;
        RoundOptions {
            until: Instant::now() + Duration::from_millis(rng.random_range(20..3000)),
            messages: if rng.random_bool(0.5) {
                rng.random_range(1..20)
            } else {
                u32::MAX
            },
            progress_probability: [0.0, 0.05, 0.3][rng.random_range(0..3)],
            pause: match rng.random_range(0..6) {
                0 => SLOW,
                1..=2 => Duration::from_millis(20),
                _ => Duration::ZERO,
            },
        }
    }

    /// Follows one watch across failovers between members.
    async fn wander(&mut self) {
        let watcher = self.context.recorder.next_watcher();
        let wish = spec::draw(&mut self.rng, self.newest.get());
        let mut cursor = Cursor::of(&wish, self.rng.random_bool(0.5));
        let subscriptions = self.rng.random_range(1..8);
        for _ in 0..subscriptions {
            if self.context.stopped() {
                return;
            }
            let member = self.context.any_member(&mut self.rng);
            let create = pb::WatchCreateRequest {
                start_revision: cursor.next,
                ..wish.clone()
            };
            let opened = Stream::open(&self.context, WORKLOAD, member, watcher, create).await;
            let Ok(stream) = opened else {
                self.context.rest(&mut self.rng).await;
                continue;
            };
            let manner = self.manner();
            let mut cursors = BTreeMap::from([(watcher, cursor)]);
            self.sit(stream, &mut cursors, &manner).await;
            let overtaken = cursors.remove(&watcher);
            cursor = overtaken.unwrap_or(cursor);
        }
    }

    /// Many watchers on one stream.
    async fn crowd(&mut self) {
        let newest = self.newest.get();
        let many = if self.rng.random_bool(0.1) {
            self.rng.random_range(300..500)
        } else {
            self.rng.random_range(5..50)
        };
        let trusts_progress = self.rng.random_bool(0.5);
        let member = self.context.any_member(&mut self.rng);
        let mut cursors = BTreeMap::new();
        let mut stream: Option<Stream> = None;
        for _ in 0..many {
            let watcher = self.context.recorder.next_watcher();
            let create = spec::narrow(&mut self.rng, newest);
            cursors.insert(watcher, Cursor::of(&create, trusts_progress));
            match &mut stream {
                Some(stream) => stream.watch(watcher, create),
                None => {
                    let opening = Stream::open(&self.context, WORKLOAD, member, watcher, create);
                    let Ok(opened) = opening.await else {
                        return;
                    };
                    stream = Some(opened);
                }
            }
        }
        if let Some(stream) = stream {
            let manner = RoundOptions {
                pause: Duration::from_millis(if self.rng.random_bool(0.3) { 10 } else { 0 }),
                ..self.manner()
            };
            self.sit(stream, &mut cursors, &manner).await;
        }
    }

    /// Exercises client-chosen watch IDs: requests an ID that is in use, and reuses a cancelled one.
    async fn ids(&mut self) {
        let member = self.context.any_member(&mut self.rng);
        let mut cursors = BTreeMap::new();
        let (first, create) = self.with_id(7, &mut cursors);
        let opening = Stream::open(&self.context, WORKLOAD, member, first, create);
        let Ok(mut stream) = opening.await else {
            return;
        };
        for watch_id in [9, 7, 1 << 40] {
            let (watcher, create) = self.with_id(watch_id, &mut cursors);
            stream.watch(watcher, create);
        }
        // Wait until the first watch is created and can be cancelled.
        match stream.receive_within(self.context.call_timeout).await {
            Ok(Some((watchers, response))) => {
                let mut open = BTreeSet::from([first]);
                advance(&mut cursors, &mut open, &watchers, &response);
            }
            Ok(None) => {
                stream.give_up(&Status::deadline_exceeded(crate::client::NO_RESPONSE));
                return;
            }
            Err(_) => return,
        }
        stream.cancel(first);
        let (again, create) = self.with_id(7, &mut cursors);
        stream.watch(again, create);
        let manner = self.manner();
        self.sit(stream, &mut cursors, &manner).await;
    }

    fn with_id(
        &mut self,
        watch_id: i64,
        cursors: &mut BTreeMap<u32, Cursor>,
    ) -> (u32, pb::WatchCreateRequest) {
        let watcher = self.context.recorder.next_watcher();
        let mut create = spec::narrow(&mut self.rng, self.newest.get());
        // Compaction could cancel a historical watch and free its ID unexpectedly.
        create.start_revision = 0;
        create.watch_id = watch_id;
        cursors.insert(watcher, Cursor::of(&create, false));
        (watcher, create)
    }

    /// Reads a stream for one round, then leaves it. An ended watcher stays in `cursors` only if compaction cancelled it, so that
    /// it can resume from the compact revision.
    async fn sit(
        &mut self,
        mut stream: Stream,
        cursors: &mut BTreeMap<u32, Cursor>,
        manner: &RoundOptions,
    ) {
        let mut open: BTreeSet<u32> = cursors.keys().copied().collect();
        match self.read(&mut stream, cursors, &mut open, manner).await {
            EndReason::Gone => return,
            EndReason::Enough => {}
        }
        if self.context.stopped() {
            self.read_on(stream, cursors, &mut open).await;
            return;
        }
        match self.rng.random_range(0..3) {
            0 => stream.give_up(&Status::cancelled("cut off by the client")),
            1 => {
                for watcher in &open {
                    stream.cancel(*watcher);
                }
                // Cancel confirmations follow the events in flight. A client that left immediately would see neither.
                let limit = Instant::now() + self.context.call_timeout;
                while !open.is_empty() && Instant::now() < limit {
                    let left = limit - Instant::now();
                    match stream.receive_within(left).await {
                        Ok(Some((watchers, response))) => {
                            advance(cursors, &mut open, &watchers, &response);
                        }
                        Ok(None) | Err(_) => break,
                    }
                }
            }
            _ => drop(stream),
        }
    }

    async fn read(
        &mut self,
        stream: &mut Stream,
        cursors: &mut BTreeMap<u32, Cursor>,
        open: &mut BTreeSet<u32>,
        manner: &RoundOptions,
    ) -> EndReason {
        let mut messages = 0;
        while messages < manner.messages && Instant::now() < manner.until {
            if self.context.stopped() {
                break;
            }
            if self.rng.random_bool(manner.progress_probability) {
                stream.request_progress();
            }
            let left = manner.until - Instant::now();
            let step = left.min(Duration::from_millis(250));
            match stream.receive_within(step).await {
                Ok(Some((watchers, response))) => {
                    messages += 1;
                    advance(cursors, open, &watchers, &response);
                    if open.is_empty() {
                        return EndReason::Gone;
                    }
                }
                Ok(None) => {}
                Err(_) => return EndReason::Gone,
            }
            if manner.pause > Duration::ZERO {
                let pause = manner.pause.mul_f64(self.rng.random_range(0.0..=1.0));
                self.context.sleep(pause).await;
            }
        }
        EndReason::Enough
    }

    /// After the load has ended, reads until every watcher has seen the last write or the timeout expires.
    async fn read_on(
        &mut self,
        mut stream: Stream,
        cursors: &mut BTreeMap<u32, Cursor>,
        open: &mut BTreeSet<u32>,
    ) {
        let newest = self.newest.get();
        let limit = Instant::now() + DRAIN_READ_TIMEOUT;
        loop {
            let behind = open.iter().any(|watcher| {
                let cursor = cursors.get(watcher);
                cursor.is_some_and(|cursor| cursor.next <= newest)
            });
            if !behind || Instant::now() >= limit {
                return;
            }
            match stream.receive_within(Duration::from_millis(250)).await {
                Ok(Some((watchers, response))) => {
                    for cursor in cursors.values_mut() {
                        cursor.trusts_progress = true;
                    }
                    advance(cursors, open, &watchers, &response);
                }
                Ok(None) => stream.request_progress(),
                Err(_) => return,
            }
        }
    }
}

/// Processes a response.
fn advance(
    cursors: &mut BTreeMap<u32, Cursor>,
    open: &mut BTreeSet<u32>,
    watchers: &[u32],
    response: &pb::WatchResponse,
) {
    for watcher in watchers {
        if let Some(cursor) = cursors.get_mut(watcher) {
            cursor.take(response);
        }
        if response.canceled {
            open.remove(watcher);
        }
    }
}
