//! Multiplexes all watches of a client on one stream.
//!
//! A task tracks the next undelivered revision of each watch. If the stream breaks or the member loses its leader, the task
//! fails over and resumes every watch from that revision, once its [`ResumePoint`] has shown that the cluster was not reset.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::core::Core;
use crate::error::needs_token;
use crate::mailbox::Mailbox;
use crate::namespace::Namespace;
use crate::retry::{self, Failure};
use crate::{Error, Notification, Options, RangeSample, Raw, Refusal, ResumePoint, WatchError};

/// A message from a client or watcher to the hub.
#[derive(Debug)]
pub(crate) enum Command {
    /// Starts a new watch.
    Begin(Box<Begin>),
    /// Resumes a paused watch whose mailbox has drained.
    Drained(u64),
    /// Cancels a watch whose watcher was dropped.
    End(u64),
}

/// The parameters of a new watch.
#[derive(Debug)]
pub(crate) struct Begin {
    pub(crate) id: u64,
    pub(crate) request: pb::WatchCreateRequest,
    /// Whether the watch resumes after a disconnect, or ends.
    pub(crate) resumes: bool,
    pub(crate) namespace: Namespace,
    pub(crate) mailbox: Arc<Mailbox>,
    /// Receives the store's revision when the server confirms the watch.
    pub(crate) created: oneshot::Sender<i64>,
}

/// The state of a watch on the current stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The create request has not been sent.
    Unsent,
    /// The create request is sent once the resume point has been verified.
    Verifying,
    /// The create request was sent and awaits confirmation.
    Pending,
    /// Active under this server-assigned watch ID.
    Live(i64),
    /// Canceled on the server until the reader catches up.
    Paused,
}

struct Watch {
    request: pb::WatchCreateRequest,
    namespace: Namespace,
    mailbox: Arc<Mailbox>,
    created: Option<oneshot::Sender<i64>>,
    state: State,
    /// The next revision to deliver, or 0 until the start revision is known.
    next: i64,
    /// `None` if the watch ends at a disconnect.
    resume_point: Option<Box<ResumePoint>>,
    /// Whether the resume point comes from an earlier stream and has not been verified on this one.
    needs_verification: bool,
    wants_progress: bool,
    /// Events of a fragmented response that is still incomplete.
    partial: Vec<mvccpb::Event>,
}

impl Watch {
    fn new(begin: Begin) -> (u64, Self) {
        let mut request = begin.request;
        let wants_progress = request.progress_notify;
        // Progress notifications advance the resume revision, which keeps it ahead of compaction.
        request.progress_notify = true;
        request.fragment = true;
        request.watch_id = 0;
        let watch = Self {
            next: request.start_revision,
            resume_point: begin.resumes.then(|| Box::new(ResumePoint::new(&request))),
            needs_verification: false,
            request,
            namespace: begin.namespace,
            mailbox: begin.mailbox,
            created: Some(begin.created),
            state: State::Unsent,
            wants_progress,
            partial: Vec::new(),
        };
        (begin.id, watch)
    }

    /// Reassembles fragments and delivers the new events. Returns whether the mailbox is full.
    fn events(&mut self, events: Vec<mvccpb::Event>, is_fragment: bool) -> bool {
        self.partial.extend(events);
        if is_fragment {
            return false;
        }
        let mut events = std::mem::take(&mut self.partial);
        let next = self.next;
        events.retain(|event| revision(event) >= next);
        let Some(last) = events.last().map(revision) else {
            return false;
        };
        self.next = last + 1;
        self.namespace.strip_events(&mut events);
        self.mailbox.put(Notification {
            revision: last,
            events,
        })
    }

    /// Records that all events up to `revision` have been delivered. Returns whether the mailbox is full.
    fn progress(&mut self, revision: i64) -> bool {
        if revision < self.next {
            return false;
        }
        self.next = revision + 1;
        self.wants_progress
            && self.mailbox.put(Notification {
                revision,
                events: Vec::new(),
            })
    }
}

fn revision(event: &mvccpb::Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

type Requests = mpsc::UnboundedSender<pb::WatchRequest>;

/// The result of a read on behalf of a watch's resume point.
enum Read {
    Sampled(Option<RangeSample>),
    Verified(Result<(), WatchError>),
}

/// All watches of a client, and their state on the current stream.
#[derive(Default)]
struct Hub {
    watches: BTreeMap<u64, Watch>,
    requests: Option<Requests>,
    /// The connection of the current stream.
    via: Option<Raw>,
    /// Reads in progress on that connection, with the IDs of their watches.
    reads: FuturesUnordered<BoxFuture<'static, (u64, Read)>>,
    /// Number of those reads that a watch is waiting for.
    verifications: usize,
    /// Watches that await confirmation, in request order. The server responds in the same order.
    pending: VecDeque<u64>,
    /// Maps the server's watch IDs to local IDs.
    live: BTreeMap<i64, u64>,
}

impl Hub {
    fn take(&mut self, command: Command) {
        match command {
            Command::Begin(begin) => {
                let (id, watch) = Watch::new(*begin);
                self.watches.insert(id, watch);
                self.send_create(id);
            }
            Command::Drained(id) => {
                if let Some(watch) = self.watches.get_mut(&id)
                    && watch.state == State::Paused
                {
                    watch.state = State::Unsent;
                    self.send_create(id);
                }
            }
            Command::End(id) => {
                if let Some(State::Live(server_id)) = self.watches.remove(&id).map(|w| w.state) {
                    self.cancel(server_id);
                }
            }
        }
    }

    /// Sends the create request for a watch, or starts the verification that must precede it, if a stream is open.
    fn send_create(&mut self, id: u64) {
        let (Some(requests), Some(watch)) = (&self.requests, self.watches.get_mut(&id)) else {
            return;
        };
        if watch.state != State::Unsent {
            return;
        }
        if watch.needs_verification
            && let (Some(point), Some(via)) = (watch.resume_point.clone(), self.via.clone())
        {
            watch.state = State::Verifying;
            self.verifications += 1;
            let read = async move { (id, Read::Verified(point.verify(&via).await)) };
            self.reads.push(read.boxed());
            return;
        }
        let mut request = watch.request.clone();
        request.start_revision = watch.next;
        let request = pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(request)),
        };
        let _ = requests.send(request);
        watch.state = State::Pending;
        self.pending.push_back(id);
    }

    /// Advances the resume point of a watch past `response`.
    fn record(&mut self, id: u64, response: &pb::WatchResponse) {
        let watch = self.watches.get_mut(&id);
        let Some(point) = watch.and_then(|watch| watch.resume_point.as_mut()) else {
            return;
        };
        point.record(response);
        if let Some(sample) = self.via.as_ref().and_then(|via| point.sample(via)) {
            let read = sample.map(move |sample| (id, Read::Sampled(sample)));
            self.reads.push(read.boxed());
        }
    }

    /// Handles the result of a read. Fails if the member is unavailable, in which case the stream must be reopened.
    fn on_read(&mut self, id: u64, read: Read) -> Result<(), Status> {
        self.verifications -= usize::from(matches!(read, Read::Verified(_)));
        let Some(watch) = self.watches.get_mut(&id) else {
            return Ok(());
        };
        match read {
            Read::Sampled(sample) => {
                if let (Some(point), Some(sample)) = (&mut watch.resume_point, sample) {
                    point.keep(sample);
                }
            }
            Read::Verified(Ok(())) => {
                watch.needs_verification = false;
                watch.state = State::Unsent;
                self.send_create(id);
            }
            Read::Verified(Err(WatchError::Failed(Error::Unavailable { last, .. }))) => {
                return Err(Status::unavailable(last));
            }
            Read::Verified(Err(error)) => self.fail(id, error),
        }
        Ok(())
    }

    /// Returns how long the server may stay silent, or `None` if no response is due.
    fn response_timeout(&self, options: &Options) -> Option<Duration> {
        if !self.pending.is_empty() {
            return Some(options.attempt_timeout);
        }
        (self.verifications > 0).then_some(options.request_timeout)
    }

    /// Cancels a watch on the server.
    fn cancel(&mut self, server_id: i64) {
        self.live.remove(&server_id);
        if let Some(requests) = &self.requests {
            let request = pb::WatchCancelRequest {
                watch_id: server_id,
            };
            let _ = requests.send(pb::WatchRequest {
                request_union: Some(RequestUnion::CancelRequest(request)),
            });
        }
    }

    /// Switches to a new stream and creates every unpaused watch on it.
    fn attach(&mut self, requests: Requests, via: Raw) {
        self.via = Some(via);
        self.requests = Some(requests);
        let ids: Vec<u64> = self.watches.keys().copied().collect();
        for id in ids {
            self.send_create(id);
        }
    }

    /// Resets the per-stream state after the stream has ended, and ends the confirmed watches that do not resume.
    fn detach(&mut self) {
        self.requests = None;
        self.pending.clear();
        self.live.clear();
        self.via = None;
        self.reads.clear();
        self.verifications = 0;
        self.watches.retain(|_, watch| {
            let is_confirmed = watch.created.is_none();
            if is_confirmed && watch.resume_point.is_none() {
                watch.mailbox.end(WatchError::Failed(Error::Unavailable {
                    waited: Duration::ZERO,
                    last: "the watch stream was interrupted".to_owned(),
                }));
                return false;
            }
            watch.needs_verification = is_confirmed;
            watch.partial.clear();
            if watch.state != State::Paused {
                watch.state = State::Unsent;
            }
            true
        });
    }

    /// Ends a watch with `error`.
    fn fail(&mut self, id: u64, error: WatchError) {
        if let Some(watch) = self.watches.remove(&id) {
            watch.mailbox.end(error);
        }
    }

    /// Ends all watches with `error`.
    fn fail_all(&mut self, error: &WatchError) {
        for watch in std::mem::take(&mut self.watches).into_values() {
            watch.mailbox.end(error.clone());
        }
    }

    /// Handles a response. Fails if the server rejected the auth token, in which case the stream must be reopened.
    fn on_response(
        &mut self,
        response: pb::WatchResponse,
        may_reauthenticate: bool,
    ) -> Result<(), Status> {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.created {
            let Some(id) = self.pending.pop_front() else {
                return Ok(());
            };
            return self.created(id, &response, revision, may_reauthenticate);
        }
        if response.canceled {
            if let Some(id) = self.live.remove(&response.watch_id) {
                self.fail(id, canceled(response));
            }
            return Ok(());
        }
        if response.watch_id == -1 {
            let live: Vec<(i64, u64)> = self.live.iter().map(|(a, b)| (*a, *b)).collect();
            for (server_id, id) in live {
                self.record(id, &response);
                self.pause_if(server_id, id, |watch| watch.progress(revision));
            }
            return Ok(());
        }
        let Some(id) = self.live.get(&response.watch_id).copied() else {
            return Ok(());
        };
        if !response.fragment {
            self.record(id, &response);
        }
        self.pause_if(response.watch_id, id, |watch| {
            if response.events.is_empty() && watch.partial.is_empty() {
                watch.progress(revision)
            } else {
                watch.events(response.events, response.fragment)
            }
        });
        Ok(())
    }

    fn created(
        &mut self,
        id: u64,
        response: &pb::WatchResponse,
        revision: i64,
        may_reauthenticate: bool,
    ) -> Result<(), Status> {
        let Some(watch) = self.watches.get_mut(&id) else {
            // The watcher was dropped in the meantime.
            if !response.canceled {
                self.cancel(response.watch_id);
            }
            return Ok(());
        };
        if response.canceled {
            let wants_token = needs_token(&response.cancel_reason);
            // Without a limit: a series of auth changes can outdate several new tokens in a row.
            if wants_token && may_reauthenticate {
                return Err(Status::unauthenticated("etcdserver: invalid auth token"));
            }
            self.fail(id, canceled(response.clone()));
            return Ok(());
        }
        watch.state = State::Live(response.watch_id);
        if watch.next == 0 {
            watch.next = revision + 1;
        }
        if let Some(created) = watch.created.take() {
            let _ = created.send(revision);
        }
        self.live.insert(response.watch_id, id);
        self.record(id, response);
        Ok(())
    }

    /// Runs `notify` on a watch, and pauses the watch if that filled its mailbox.
    fn pause_if(&mut self, server_id: i64, id: u64, notify: impl FnOnce(&mut Watch) -> bool) {
        let Some(watch) = self.watches.get_mut(&id) else {
            return;
        };
        if notify(watch) {
            watch.state = State::Paused;
            self.cancel(server_id);
        }
    }
}

impl Drop for Hub {
    /// Fails the remaining watchers when the task panics or the runtime shuts down.
    fn drop(&mut self) {
        self.fail_all(&WatchError::Failed(Error::Unavailable {
            waited: Duration::ZERO,
            last: "the runtime that started the watch has shut down".to_owned(),
        }));
    }
}

fn canceled(response: pb::WatchResponse) -> WatchError {
    if response.compact_revision > 0 {
        WatchError::Compacted {
            compact_revision: response.compact_revision,
        }
    } else {
        WatchError::Canceled {
            reason: response.cancel_reason,
        }
    }
}

enum StreamEnd {
    /// A create request or a verification timed out after this long.
    TimedOut(Duration),
    /// Another request to the same endpoint timed out.
    EndpointTimedOut,
    Failed(Status),
}

/// Runs the hub until the client and all watchers are dropped.
pub(crate) async fn serve(core: Arc<Core>, mut commands: mpsc::UnboundedReceiver<Command>) {
    let mut hub = Hub::default();
    loop {
        while hub.watches.is_empty() {
            match commands.recv().await {
                Some(command) => hub.take(command),
                None => return,
            }
        }
        let connected = core.connected(true);
        tokio::pin!(connected);
        let connected = loop {
            tokio::select! {
                connected = &mut connected => break connected,
                command = commands.recv() => match command {
                    Some(command) => hub.take(command),
                    None => return,
                },
            }
        };
        let (endpoint, via) = match connected {
            Ok(connected) => connected,
            Err(error) => {
                hub.fail_all(&WatchError::Failed(error));
                continue;
            }
        };
        let (token, peer) = (via.token.clone(), via.connection.peer);
        let (requests, receiver) = mpsc::unbounded_channel();
        hub.attach(requests, via.clone());
        let opening = async move {
            let mut client = WatchClient::new(via).max_decoding_message_size(usize::MAX);
            let stream = UnboundedReceiverStream::new(receiver);
            client
                .watch(stream)
                .await
                .map(|responses| responses.into_inner())
        };
        let mut responses = Responses::Opening(Box::pin(opening));
        let mut last_response = Instant::now();
        // An idle stream cannot detect a dead member, so rely on the timeouts of other requests.
        let mut timeouts = endpoint.timeouts();
        let end = loop {
            let limit = hub.response_timeout(&core.options);
            let silence = last_response + limit.unwrap_or_default();
            tokio::select! {
                response = responses.next() => {
                    last_response = Instant::now();
                    let response = match response {
                        Ok(response) => response,
                        Err(status) => break StreamEnd::Failed(status),
                    };
                    endpoint.record_response();
                    if let Err(status) = hub.on_response(response, core.token.is_wanted()) {
                        break StreamEnd::Failed(status);
                    }
                }
                Some((id, read)) = hub.reads.next() => {
                    last_response = Instant::now();
                    if let Err(status) = hub.on_read(id, read) {
                        break StreamEnd::Failed(status);
                    }
                }
                command = commands.recv() => match command {
                    Some(command) => {
                        if hub.pending.is_empty() {
                            last_response = Instant::now();
                        }
                        hub.take(command);
                    }
                    None => return,
                },
                () = tokio::time::sleep_until(silence), if limit.is_some() => break StreamEnd::TimedOut(limit.unwrap_or_default()),
                Ok(()) = timeouts.changed() => break StreamEnd::EndpointTimedOut,
            }
        };
        hub.detach();
        match end {
            StreamEnd::TimedOut(limit) => {
                endpoint.timed_out(
                    peer,
                    format!(
                        "{}: watch creation timed out after {limit:?}",
                        endpoint.address
                    ),
                );
            }
            StreamEnd::EndpointTimedOut => {}
            StreamEnd::Failed(status) => match retry::classify(&status) {
                Failure::Refused => {
                    hub.fail_all(&WatchError::Failed(Refusal::from(&status).into()))
                }
                Failure::Unauthenticated if core.token.is_wanted() => {
                    core.token.rejected(token.as_ref());
                    // Back off between attempts, in case the server rejects every token.
                    endpoint.failed(None, format!("{}: {}", endpoint.address, status.message()));
                }
                Failure::Unauthenticated => {
                    hub.fail_all(&WatchError::Failed(Refusal::from(&status).into()));
                }
                Failure::NotDone | Failure::Unknown | Failure::Failed => {
                    endpoint.failed(peer, format!("{}: {}", endpoint.address, status.message()));
                }
            },
        }
    }
}

type Opening = Pin<Box<dyn Future<Output = Result<Streaming<pb::WatchResponse>, Status>> + Send>>;

/// A response stream that may still be opening. Some servers send their headers only with the first response.
enum Responses {
    Opening(Opening),
    Open(Box<Streaming<pb::WatchResponse>>),
}

impl Responses {
    /// Returns the next response. Cancel safe.
    async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        loop {
            match self {
                Self::Opening(opening) => {
                    let stream = opening.await?;
                    *self = Self::Open(Box::new(stream));
                }
                Self::Open(stream) => {
                    let response = stream.message().await?;
                    return response.ok_or_else(|| Status::unavailable("the stream ended"));
                }
            }
        }
    }
}
