//! The state of one watch stream, which multiplexes many watchers.
//!
//! The connection pulls responses from a [`Session`] one at a time, so nothing is buffered for a slow client. Each round
//! collects the hub's announcements, handles client requests and lets one lagging watcher read a batch. When no watcher lags,
//! the session reports progress or waits.
//!
//! A client resumes a watcher after the last revision that it has seen in an event, a progress
//! response or, without a start revision, the creation response. Progress must never move that
//! point backwards, so it names a [`Session::complete_revision`], which no sent event exceeds.

use std::collections::{BTreeMap, VecDeque};
use std::future::{Future, pending};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb::watch_create_request::FilterType;
use baton_proto::etcdserverpb::watch_request::RequestUnion;
use baton_proto::etcdserverpb::{
    RangeRequest, ResponseHeader, WatchCancelRequest, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use baton_proto::log::Caller;
use baton_state_machine::State;
use batond_base::chaos::{Point, reach};
use batond_base::client_capacity::{self, Charge, Demand, WATCHER_BYTES};
use batond_base::core_thread::BRIEF_BYTES;
use batond_base::payload::StreamCharge;
use batond_coordination::rpc;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::header;
use batond_replication::core::Core;
use batond_storage::watch::{
    BATCH_BYTES, Batch, Cursor, Due, MEMORY_POLL_INTERVAL, Mailbox, Read, Watched, Watcher,
    WatcherSpec,
};
use futures_util::FutureExt;
use metrics::{Counter, counter, gauge};
use prost::Message;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::{Status, Streaming};

use super::codec::{Frame, fragments};

/// The watch ID of responses that concern no watcher, or the whole stream.
const NO_WATCH_ID: i64 = -1;
/// Maximum number of polls for input between two batches.
const REQUESTS_PER_ROUND: usize = 64;
/// Maximum number of batches sent before client requests are polled again.
const BATCHES_PER_INPUT_MAX: usize = 16;
/// Polling interval of a progress request that waits for an applied revision to be published.
const PUBLISH_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Number of watchers from which a stream may be leaking them, and is refused more of them early.
const MANY_WATCHERS: usize = 100;
/// Size of a batch while there is no memory for large ones. Small events thus never wait.
const SMALL_BATCH_BYTES: usize = BRIEF_BYTES as usize / 4;

const DUPLICATE_ID: &str = "mvcc: duplicate watch ID provided on the WatchStream";
const EMPTY_RANGE: &str = "mvcc: watcher range is empty";

/// The periodic progress notifications of a stream.
pub(super) struct Progress {
    pub interval: Duration,
    /// Also notifies a watcher that starts at the next revision, which would otherwise hear nothing from an idle store.
    pub is_keepalive: bool,
}

/// The state of a client's progress request.
#[derive(Clone, Copy)]
enum ProgressRequest {
    /// Waits until all events up to this revision are sent. Other watchers may get further ahead.
    Waiting(i64),
    /// Waits until all watchers have reached this revision, which the response will name. The
    /// session takes no announcements meanwhile, or busy watchers would never line up.
    Aligning(i64),
}

/// A watcher of the stream.
struct Watch {
    watcher: Watcher,
    cursor: Cursor,
    fragment: bool,
    progress_notify: bool,
    /// The start revision in the create request.
    start_revision: i64,
    /// The watcher started in the past and has not caught up yet.
    is_replaying: bool,
    /// The watcher is in [`Session::behind`].
    is_queued: bool,
    /// The position and the length of a batch that was taken back for lack of memory.
    starved_at: Option<(i64, usize)>,
    /// Events were sent since the last progress tick.
    was_sent: bool,
    _charge: Charge,
}

impl Watch {
    /// Stops counting the watcher as slow, because it has caught up or is being removed.
    fn end_replay(&mut self) {
        if std::mem::take(&mut self.is_replaying) {
            gauge!("etcd_debugging_mvcc_slow_watcher_total").decrement(1);
        }
    }
}

pub(super) struct Session {
    rpc: rpc::Context,
    /// The user whose permissions apply.
    caller: Caller,
    /// Why the stream's token was rejected, which leaves the caller anonymous.
    token_error: Option<RpcError>,
    /// Changes whenever the caller's permissions may have changed.
    auth_revision: watch::Receiver<u64>,
    /// `None` after the client half-closes the stream; its watchers continue.
    requests: Option<Streaming<WatchRequest>>,
    end: Pin<Box<dyn Future<Output = RpcError> + Send>>,
    mailbox: Arc<Mailbox>,
    /// Buffer that is swapped with the mailbox, to reuse its allocation.
    announced: Vec<(u64, Due)>,
    watches: BTreeMap<i64, Watch>,
    /// Watch IDs by the hub's watcher ID.
    ids: BTreeMap<u64, i64>,
    next_id: i64,
    /// Watchers with unread events, without duplicates.
    behind: VecDeque<i64>,
    /// Number of consecutive watchers that have found no memory.
    postponed: usize,
    outbox: VecDeque<Frame>,
    /// Covers the last batch until the connection asks for the response after it.
    memory: StreamCharge,
    events: Counter,
    /// Batches read since client requests were last polled.
    batches_since_input: usize,
    progress_request: Option<ProgressRequest>,
    /// The revision of the latest request that waits for `progress_request` to finish. Replacing
    /// that one instead would starve a client that asks faster than it reads.
    next_progress_request: Option<i64>,
    progress: Progress,
    /// When periodic progress is due; `None` while no watcher wants it.
    progress_at: Option<Instant>,
    is_closed: bool,
}

impl Drop for Session {
    fn drop(&mut self) {
        gauge!("etcd_debugging_mvcc_watch_stream_total").decrement(1);
        gauge!("etcd_debugging_mvcc_watcher_total").decrement(self.watches.len() as f64);
        for watch in self.watches.values_mut() {
            watch.end_replay();
        }
        // The hub keeps a key's watchers in creation order, so removing the newest first is cheapest.
        while self.watches.pop_last().is_some() {}
    }
}

enum Input {
    Request(Option<Result<WatchRequest, Status>>),
    Announced,
    ProgressDue,
    End(RpcError),
}

impl Session {
    /// Opens a session. `end` resolves when the server has to close the stream.
    pub(super) fn new(
        rpc: &rpc::Context,
        caller: Caller,
        token_error: Option<RpcError>,
        requests: Streaming<WatchRequest>,
        end: impl Future<Output = RpcError> + Send + 'static,
        progress: Progress,
        memory: StreamCharge,
    ) -> Self {
        gauge!("etcd_debugging_mvcc_watch_stream_total").increment(1);
        Self {
            rpc: rpc.clone(),
            caller,
            token_error,
            auth_revision: rpc.auth.revision(),
            requests: Some(requests),
            end: Box::pin(end),
            mailbox: Mailbox::new(),
            announced: Vec::new(),
            watches: BTreeMap::new(),
            ids: BTreeMap::new(),
            next_id: 0,
            behind: VecDeque::new(),
            postponed: 0,
            outbox: VecDeque::new(),
            memory,
            batches_since_input: 0,
            events: counter!("etcd_debugging_mvcc_events_total"),
            progress_request: None,
            next_progress_request: None,
            progress,
            progress_at: None,
            is_closed: false,
        }
    }

    /// Returns the next response, or `None` at the end of the stream.
    pub(super) async fn next(&mut self) -> Option<Result<Frame, Status>> {
        loop {
            // An auth change is signaled before any later event, so checking here leaks none.
            if self.auth_revision.has_changed().unwrap_or_default() {
                self.cancel_forbidden();
            }
            if let Some(frame) = self.outbox.pop_front() {
                return Some(Ok(frame));
            }
            let is_contended = self.memory.is_contended();
            self.memory.clear();
            if is_contended {
                // Otherwise a stream with a backlog would take the memory back before a waiter polls.
                tokio::time::sleep(2 * MEMORY_POLL_INTERVAL).await;
                continue;
            }
            if self.is_closed {
                return None;
            }
            self.send_requested_progress();
            if !self.outbox.is_empty() {
                continue;
            }
            if !matches!(self.progress_request, Some(ProgressRequest::Aligning(_))) {
                self.mailbox.swap(&mut self.announced);
                self.queue_announced();
            }
            let input = match self.behind.pop_front() {
                Some(id) => {
                    if let Err(error) = self.read(id).await {
                        self.is_closed = true;
                        return Some(Err(error.into()));
                    }
                    self.batches_since_input += 1;
                    // Input is polled anyway once the session is idle; the limit covers a watcher that never catches up.
                    if self.behind.is_empty() && self.batches_since_input < BATCHES_PER_INPUT_MAX {
                        continue;
                    }
                    self.batches_since_input = 0;
                    self.ready_input()
                }
                None => Some(self.next_input().await),
            };
            if let Some(status) = input.and_then(|input| self.handle_input(input)) {
                self.is_closed = true;
                return Some(Err(status));
            }
        }
    }

    /// Waits for the next input.
    async fn next_input(&mut self) -> Input {
        let progress_at = self.progress_at;
        let progress_due = async {
            match progress_at {
                Some(at) => tokio::time::sleep_until(at).await,
                None => pending().await,
            }
        };
        // A revision that matches no watcher is published without an announcement.
        let awaits_publication =
            self.progress_request.is_some() || self.next_progress_request.is_some();
        let published = async { tokio::time::sleep(PUBLISH_POLL_INTERVAL).await };
        let request = async {
            match &mut self.requests {
                Some(requests) => requests.message().await.transpose(),
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            // First, because it is the most common input and the cheapest to poll.
            () = self.mailbox.announced() => Input::Announced,
            error = &mut self.end => Input::End(error),
            request = request => Input::Request(request),
            Ok(()) = self.auth_revision.changed() => {
                self.auth_revision.mark_changed();
                Input::Announced
            }
            () = progress_due => Input::ProgressDue,
            () = published, if awaits_publication => Input::Announced,
        }
    }

    /// Polls for input without waiting, so that lagging watchers delay neither client requests nor shutdown.
    fn ready_input(&mut self) -> Option<Input> {
        for _ in 0..REQUESTS_PER_ROUND {
            match self.next_input().now_or_never()? {
                Input::Announced => {}
                input => return Some(input),
            }
        }
        None
    }

    /// Handles an input. Returns the final status if the stream must end.
    fn handle_input(&mut self, input: Input) -> Option<Status> {
        match input {
            Input::Announced => None,
            Input::ProgressDue => {
                self.notify_progress();
                None
            }
            Input::End(error) => Some(error.into()),
            Input::Request(None) => {
                self.requests = None;
                None
            }
            Input::Request(Some(Err(status))) => {
                if status.code() == tonic::Code::Cancelled || status.code() == tonic::Code::Unknown
                {
                    return Some(RpcError::WatchCanceled.into());
                }
                Some(status)
            }
            Input::Request(Some(Ok(request))) => {
                match request.request_union {
                    Some(RequestUnion::CreateRequest(create)) => self.create(create),
                    Some(RequestUnion::CancelRequest(cancel)) => self.cancel(cancel),
                    Some(RequestUnion::ProgressRequest(_)) if !self.watches.is_empty() => {
                        let applied = self.rpc.core.stale_state().revision();
                        self.next_progress_request = Some(applied);
                    }
                    Some(RequestUnion::ProgressRequest(_)) | None => {}
                }
                None
            }
        }
    }

    fn create(&mut self, request: WatchCreateRequest) {
        let core = self.rpc.core.clone();
        let (seen, compact_revision) = {
            let state = core.stale_state();
            (state.revision(), state.compact_revision())
        };
        // The hub's index may copy the keys.
        let bytes = WATCHER_BYTES + 2 * (request.key.len() + request.range_end.len()) as u64;
        let demand = match self.watches.len() < MANY_WATCHERS {
            true => Demand::Watch,
            false => Demand::ManyWatchers,
        };
        let keys = Watched::new(request.key, request.range_end);
        let refusal = match &keys {
            None => Some(EMPTY_RANGE.to_owned()),
            Some(keys) if let Err(error) = self.may_watch(&core.stale_state(), keys) => {
                Some(go_error_text(error))
            }
            Some(_) if request.start_revision < 0 => Some(RpcError::Compacted.wire().1.to_owned()),
            Some(_) if self.watches.contains_key(&request.watch_id) && request.watch_id != 0 => {
                Some(DUPLICATE_ID.to_owned())
            }
            Some(_) if client_capacity::admit(demand).is_err() => {
                Some(go_error_text(RpcError::TooManyWatchers))
            }
            Some(_) => None,
        };
        let (Some(keys), None) = (keys, &refusal) else {
            self.outbox.push_back(Frame::new(WatchResponse {
                header: Some(header::at(&core, seen)),
                watch_id: NO_WATCH_ID,
                created: true,
                canceled: true,
                cancel_reason: refusal.unwrap_or_else(|| EMPTY_RANGE.to_owned()),
                ..WatchResponse::default()
            }));
            return;
        };
        let watch_id = if request.watch_id == 0 {
            self.next_free_id()
        } else {
            request.watch_id
        };
        let filters = |filter: FilterType| request.filters.contains(&(filter as i32));
        let spec = WatcherSpec {
            keys,
            start_revision: request.start_revision,
            no_put: filters(FilterType::Noput),
            no_delete: filters(FilterType::Nodelete),
        };
        let watcher = core.hub().register(spec, seen, &self.mailbox);
        let registered = watcher.registered();
        self.outbox.push_back(Frame::new(WatchResponse {
            header: Some(header::at(&core, registered.revision)),
            watch_id,
            created: true,
            ..WatchResponse::default()
        }));
        if request.start_revision > 0 && request.start_revision < compact_revision {
            self.outbox
                .push_back(compacted(&core, watch_id, compact_revision));
            return;
        }
        if let Some(request) = &mut self.progress_request {
            *request = ProgressRequest::Waiting(registered.revision);
        }
        let cursor = Cursor::new(&watcher, request.prev_kv, compact_revision);
        let is_behind = !cursor.is_caught_up();
        self.ids.insert(watcher.id(), watch_id);
        self.watches.insert(
            watch_id,
            Watch {
                watcher,
                cursor,
                fragment: request.fragment,
                progress_notify: request.progress_notify,
                start_revision: request.start_revision,
                is_replaying: is_behind,
                is_queued: is_behind,
                starved_at: None,
                was_sent: false,
                _charge: Charge::new(bytes),
            },
        );
        gauge!("etcd_debugging_mvcc_watcher_total").increment(1);
        if is_behind {
            gauge!("etcd_debugging_mvcc_slow_watcher_total").increment(1);
            self.behind.push_back(watch_id);
        }
        if request.progress_notify && self.progress_at.is_none() {
            self.progress_at = Some(Instant::now() + self.progress.interval);
        }
    }

    fn may_watch(&self, state: &State, keys: &Watched) -> Result<(), RpcError> {
        let (key, range_end) = keys.bounds();
        let range = RangeRequest {
            key,
            range_end,
            ..RangeRequest::default()
        };
        let allowed = state.may_read(Some(&self.caller), &range);
        // jetcd logs in again only if the cancel reason names the token's error.
        allowed.map_err(|denied| self.token_error.clone().unwrap_or_else(|| denied.into()))
    }

    /// Cancels the watchers whose keys the caller may no longer read, and drops their queued events.
    fn cancel_forbidden(&mut self) {
        self.auth_revision.mark_unchanged();
        let core = self.rpc.core.clone();
        let state = core.stale_state();
        let refused = |(id, watch): (&i64, &Watch)| {
            let refusal = self.may_watch(&state, &watch.watcher.spec().keys).err()?;
            Some((*id, refusal))
        };
        let forbidden: Vec<_> = self.watches.iter().filter_map(refused).collect();
        drop(state);
        for (watch_id, refusal) in forbidden {
            self.remove(watch_id);
            self.outbox
                .retain(|queued| queued.head.watch_id != watch_id || queued.events.is_empty());
            self.outbox.push_back(Frame::new(WatchResponse {
                header: Some(header::now(&core)),
                watch_id,
                canceled: true,
                cancel_reason: go_error_text(refusal),
                ..WatchResponse::default()
            }));
        }
    }

    /// Allocates the next unused watch ID.
    fn next_free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    fn cancel(&mut self, request: WatchCancelRequest) {
        let watch_id = request.watch_id;
        if self.remove(watch_id) {
            self.outbox.push_back(Frame::new(WatchResponse {
                header: Some(header::now(&self.rpc.core)),
                watch_id,
                canceled: true,
                ..WatchResponse::default()
            }));
        }
    }

    fn remove(&mut self, watch_id: i64) -> bool {
        let Some(mut watch) = self.watches.remove(&watch_id) else {
            return false;
        };
        watch.end_replay();
        self.ids.remove(&watch.watcher.id());
        if watch.is_queued {
            self.behind.retain(|id| *id != watch_id);
        }
        gauge!("etcd_debugging_mvcc_watcher_total").decrement(1);
        true
    }

    /// Returns the revision at which the cursors end. A watcher that is caught up has been sent all
    /// its events up to there, and no watcher a later one.
    fn complete_revision(&mut self) -> i64 {
        if let Some(ProgressRequest::Aligning(revision)) = self.progress_request {
            return revision;
        }
        let hub = self.rpc.core.hub();
        let published = hub.take_all(&self.mailbox, &mut self.announced);
        self.queue_announced();
        published
    }

    /// Passes the announcements that were taken from the mailbox to the cursors.
    fn queue_announced(&mut self) {
        for (watcher, due) in self.announced.drain(..) {
            let Some(id) = self.ids.get(&watcher) else {
                continue;
            };
            let Some(watch) = self.watches.get_mut(id) else {
                continue;
            };
            watch.cursor.announce(due);
            if !watch.is_queued {
                watch.is_queued = true;
                self.behind.push_back(*id);
            }
        }
    }

    /// Reads and queues one batch for a lagging watcher. Without memory for the batch, the watcher
    /// keeps its position and goes to the end of the queue.
    async fn read(&mut self, watch_id: i64) -> Result<(), RpcError> {
        let core = &self.rpc.core;
        let Some(watch) = self.watches.get_mut(&watch_id) else {
            return Ok(());
        };
        let position = watch.cursor.next();
        // Replays take turns in the middle of a batch, so each reserves its memory first.
        let has_room = match watch.is_replaying {
            true => self.memory.try_resize(BATCH_BYTES),
            false => StreamCharge::has_room(),
        };
        let is_starved = |(at, length)| at == position && !StreamCharge::has_room_for(length);
        if !has_room && watch.starved_at.is_some_and(is_starved) {
            self.postpone(watch_id).await;
            return Ok(());
        }
        watch.cursor.limit_batches(match has_room {
            true => BATCH_BYTES,
            false => SMALL_BATCH_BYTES,
        });
        let source = core.watch_source();
        let mut charge = |length| {
            let fits = self.memory.try_resize(length);
            // After a full-size batch, a small one may still fit.
            watch.starved_at = (!fits && !has_room).then_some((position, length));
            fits
        };
        let read = watch.cursor.try_read(&watch.watcher, source, &mut charge);
        let Some(read) = read.await else {
            self.postpone(watch_id).await;
            return Ok(());
        };
        self.postponed = 0;
        match read {
            Read::Events(batch) if !charge(batch.bytes) => {
                watch.cursor.rewind(position);
                self.behind.push_back(watch_id);
            }
            Read::Events(batch) => {
                reach(Point::WatchSend).await;
                self.send(watch_id, batch);
            }
            Read::CaughtUp => {
                watch.is_queued = false;
                watch.end_replay();
            }
            Read::Compacted { compact_revision } => {
                watch.is_queued = false;
                self.remove(watch_id);
                let compacted = compacted(&self.rpc.core, watch_id, compact_revision);
                self.outbox.push_back(compacted);
            }
            Read::Lost => return Err(RpcError::HistoryLost),
        }
        Ok(())
    }

    /// Requeues a watcher that has found no memory. Sleeps only once all lagging watchers have
    /// tried, because one of them may hold the memory that the others wait for.
    async fn postpone(&mut self, watch_id: i64) {
        self.memory.clear();
        self.behind.push_back(watch_id);
        self.postponed += 1;
        if self.postponed >= self.behind.len() {
            self.postponed = 0;
            tokio::time::sleep(MEMORY_POLL_INTERVAL).await;
        }
    }

    fn send(&mut self, watch_id: i64, batch: Batch) {
        let core = &self.rpc.core;
        let Some(watch) = self.watches.get_mut(&watch_id) else {
            return;
        };
        watch.was_sent = true;
        // Replayed events carry the current revision in the header; live events carry their own.
        let revision = if watch.is_replaying {
            core.hub().published().max(batch.last)
        } else {
            batch.last
        };
        if watch.cursor.is_caught_up() {
            watch.is_queued = false;
            watch.end_replay();
        } else {
            self.behind.push_back(watch_id);
        }
        self.events.increment(batch.events.len() as u64);
        let head = WatchResponse {
            header: Some(header::at(core, revision)),
            watch_id,
            ..WatchResponse::default()
        };
        let bytes_max = self.rpc.limits.max_request_bytes + rpc::FRAME_OVERHEAD_BYTES;
        let events = batch.events;
        if watch.fragment && head.encoded_len() + batch.bytes >= bytes_max {
            self.outbox.extend(fragments(&head, events, bytes_max));
        } else {
            self.outbox.push_back(Frame { head, events });
        }
    }

    /// Whether `revision` is published, and no watcher is still reading the events up to it.
    fn has_read_to(&self, revision: i64) -> bool {
        let mut behind = self.behind.iter().filter_map(|id| self.watches.get(id));
        self.rpc.core.hub().published() >= revision
            && behind.all(|watch| watch.cursor.next() > revision)
    }

    /// Responds to a progress request once all events applied before it are sent. The request is
    /// dropped if a watcher starts at a later revision.
    fn send_requested_progress(&mut self) {
        if self.progress_request.is_none() {
            let next = self.next_progress_request.take();
            self.progress_request = next.map(ProgressRequest::Waiting);
        }
        let revision = match self.progress_request {
            Some(ProgressRequest::Waiting(wanted)) if !self.has_read_to(wanted) => return,
            Some(_) => self.complete_revision(),
            None => return,
        };
        if !self.behind.is_empty() {
            self.progress_request = Some(ProgressRequest::Aligning(revision));
            return;
        }
        self.progress_request = None;
        let has_all_started = self.watches.values().all(|w| w.start_revision <= revision);
        if has_all_started && !self.watches.is_empty() {
            self.outbox.push_back(self.progress(NO_WATCH_ID, revision));
        }
    }

    /// Sends periodic progress to idle watchers that are caught up.
    fn notify_progress(&mut self) {
        let revision = self.complete_revision();
        let latest_start = revision + i64::from(self.progress.is_keepalive);
        let mut wants_more = false;
        let mut due = Vec::new();
        for (id, watch) in &mut self.watches {
            if !watch.progress_notify {
                continue;
            }
            wants_more = true;
            if std::mem::take(&mut watch.was_sent) {
                continue;
            }
            let has_started = watch.start_revision <= latest_start
                && watch.watcher.registered().revision <= revision;
            if watch.cursor.is_caught_up() && has_started {
                due.push(*id);
            }
        }
        for id in due {
            let frame = self.progress(id, revision);
            self.outbox.push_back(frame);
        }
        self.progress_at = wants_more.then(|| Instant::now() + self.progress.interval);
    }

    fn progress(&self, watch_id: i64, revision: i64) -> Frame {
        Frame::new(WatchResponse {
            header: Some(header::at(&self.rpc.core, revision)),
            watch_id,
            ..WatchResponse::default()
        })
    }
}

/// Formats an error as grpc-go does, because clients compare the text.
fn go_error_text(error: RpcError) -> String {
    let (code, text) = error.wire();
    format!("rpc error: code = {code:?} desc = {text}")
}

/// Cancels a watcher whose next event was compacted. Clients detect this by `compact_revision`; the response has no cancel
/// reason and no header revision.
fn compacted(core: &Core, watch_id: i64, compact_revision: i64) -> Frame {
    let header: ResponseHeader = header::at(core, 0);
    Frame::new(WatchResponse {
        header: Some(header),
        watch_id,
        canceled: true,
        compact_revision,
        ..WatchResponse::default()
    })
}
