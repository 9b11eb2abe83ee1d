//! A multiplexed watch stream to one member. Records every message in the history under its watcher.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use baton_proto::etcdserverpb as pb;
use pb::watch_request::RequestUnion;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use super::Context;
use crate::client::{Client, NO_RESPONSE, Users};
use crate::history::{CallerId, Member, Record, Recorder, WatchEvent, WatchStep};

/// The watch ID of a response for all watchers on a stream.
pub const EVERY_WATCHER: i64 = -1;

/// How the cancel reason of a watch ends if the member rejected the token of its stream.
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";

/// An open watch stream. Dropping it cancels its watches and records that.
#[derive(Debug)]
pub struct Stream {
    watchers: Watchers,
    requests: mpsc::UnboundedSender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
    users: Users,
}

/// The watchers of a stream. Those that remain on drop are recorded as cancelled.
#[derive(Debug)]
struct Watchers {
    journal: Journal,
    /// Watchers whose creation is unconfirmed. The server responds in request order.
    awaited: VecDeque<u32>,
    /// Watchers by watch ID.
    ids: BTreeMap<i64, u32>,
    /// Watchers whose cancellation is unconfirmed.
    leaving: BTreeSet<u32>,
}

impl Watchers {
    /// Records the end of all remaining watchers.
    fn end(&mut self, step: &WatchEvent) {
        let ids = std::mem::take(&mut self.ids).into_values();
        for watcher in ids.chain(std::mem::take(&mut self.awaited)) {
            self.journal.add(watcher, step.clone());
        }
    }
}

impl Drop for Watchers {
    fn drop(&mut self) {
        self.end(&WatchEvent::Cancelled);
    }
}

/// Records the events of watchers at one member.
#[derive(Debug, Clone)]
struct Journal {
    recorder: Recorder,
    workload: &'static str,
    user: String,
    member: Member,
}

impl Journal {
    fn record_request(&self, watcher: u32, create: &pb::WatchCreateRequest) {
        self.recorder
            .add_user(CallerId::Watcher(watcher), &self.user);
        self.add(watcher, WatchEvent::Asked(create.clone()));
    }

    fn add(&self, watcher: u32, step: WatchEvent) {
        self.recorder.add(Record::Watch(WatchStep {
            workload: self.workload.to_owned(),
            watcher,
            member: self.member,
            at: self.recorder.now(),
            step,
        }));
    }
}

impl Stream {
    /// Opens a stream at `member` with one watcher.
    ///
    /// # Errors
    /// If the call fails or times out, which is recorded as a broken watch.
    pub async fn open(
        context: &Context,
        workload: &'static str,
        member: Member,
        watcher: u32,
        create: pb::WatchCreateRequest,
    ) -> Result<Self, Status> {
        let client = context.client(workload, member);
        Self::open_on(context, &client, watcher, create).await
    }

    /// Opens a stream on the connection of `client`.
    pub async fn open_on(
        context: &Context,
        client: &Client,
        watcher: u32,
        create: pb::WatchCreateRequest,
    ) -> Result<Self, Status> {
        let journal = Journal {
            recorder: context.recorder.clone(),
            workload: client.workload(),
            user: client.user().to_owned(),
            member: client.member(),
        };
        let (requests, receiver) = mpsc::unbounded_channel();
        journal.record_request(watcher, &create);
        let mut watchers = Watchers {
            journal,
            awaited: VecDeque::from([watcher]),
            ids: BTreeMap::new(),
            leaving: BTreeSet::new(),
        };
        // The receiver is still alive here.
        let _ = requests.send(request(RequestUnion::CreateRequest(create)));
        let mut service = client.watch();
        let opening = service.watch(UnboundedReceiverStream::new(receiver));
        let opened = tokio::time::timeout(context.call_timeout, opening)
            .await
            .unwrap_or_else(|_| Err(Status::deadline_exceeded(NO_RESPONSE)));
        match opened {
            Ok(responses) => Ok(Self {
                watchers,
                requests,
                responses: responses.into_inner(),
                users: context.dial.users().clone(),
            }),
            Err(status) => {
                watchers.end(&WatchEvent::Broken((&status).into()));
                Err(status)
            }
        }
    }

    /// Returns the member that serves the stream.
    pub fn member(&self) -> Member {
        self.watchers.journal.member
    }

    /// Creates another watcher.
    pub fn watch(&mut self, watcher: u32, create: pb::WatchCreateRequest) {
        self.watchers.journal.record_request(watcher, &create);
        self.watchers.awaited.push_back(watcher);
        self.send(RequestUnion::CreateRequest(create));
    }

    /// Requests a progress notification.
    pub fn request_progress(&mut self) {
        for watcher in self.watchers.ids.values() {
            self.watchers
                .journal
                .add(*watcher, WatchEvent::ProgressAsked);
        }
        self.send(RequestUnion::ProgressRequest(
            pb::WatchProgressRequest::default(),
        ));
    }

    /// Cancels a watcher. Responses for it may arrive until the server confirms.
    pub fn cancel(&mut self, watcher: u32) {
        let known = self
            .watchers
            .ids
            .iter()
            .find(|(_, known)| **known == watcher);
        // A second cancellation could hit a later watcher with the same ID.
        if let Some((&watch_id, _)) = known
            && self.watchers.leaving.insert(watcher)
        {
            self.watchers.journal.add(watcher, WatchEvent::Cancelled);
            self.send(RequestUnion::CancelRequest(pb::WatchCancelRequest {
                watch_id,
            }));
        }
    }

    fn send(&self, union: RequestUnion) {
        // If the stream has ended, the next receive reports it.
        let _ = self.requests.send(request(union));
    }

    /// Returns the next response and its watchers.
    ///
    /// This method is cancel safe.
    ///
    /// # Errors
    /// If the stream has ended, which is recorded for each of its watchers.
    pub async fn receive(&mut self) -> Result<(Vec<u32>, pb::WatchResponse), Status> {
        let received = self.responses.message().await;
        let received = received.and_then(|response| {
            response.ok_or_else(|| Status::unavailable("the server ended the stream"))
        });
        match received {
            // The stream keeps its token, so no later watcher could be created on it either.
            Ok(response) if response.cancel_reason.ends_with(INVALID_TOKEN) => {
                self.users.log_out(&self.watchers.journal.user);
                let status = Status::unauthenticated(INVALID_TOKEN);
                self.broken(&status);
                Err(status)
            }
            Ok(response) => {
                let watchers = self.recipients(&response);
                for watcher in &watchers {
                    self.watchers
                        .journal
                        .add(*watcher, WatchEvent::Received(response.clone()));
                }
                Ok((watchers, response))
            }
            Err(status) => {
                self.broken(&status);
                Err(status)
            }
        }
    }

    /// The next message, or `None` if there is none within `limit`.
    pub async fn receive_within(
        &mut self,
        limit: Duration,
    ) -> Result<Option<(Vec<u32>, pb::WatchResponse)>, Status> {
        match tokio::time::timeout(limit, self.receive()).await {
            Ok(received) => received.map(Some),
            Err(_) => Ok(None),
        }
    }

    /// Returns the watchers of a response. One with an unknown ID is recorded under a new watcher, for the checker to report.
    fn recipients(&mut self, response: &pb::WatchResponse) -> Vec<u32> {
        let watcher = if response.created {
            self.watchers.awaited.pop_front()
        } else if response.watch_id == EVERY_WATCHER && !response.canceled {
            return self.watchers.ids.values().copied().collect();
        } else {
            self.watchers.ids.get(&response.watch_id).copied()
        };
        let watcher = watcher.unwrap_or_else(|| self.watchers.journal.recorder.next_watcher());
        if response.canceled {
            // A rejected creation may carry the ID of an existing watcher.
            if self.watchers.ids.get(&response.watch_id) == Some(&watcher) {
                self.watchers.ids.remove(&response.watch_id);
            }
        } else if response.created {
            self.watchers.ids.insert(response.watch_id, watcher);
        }
        vec![watcher]
    }

    /// Abandons the stream and records it as broken with `status`.
    pub fn give_up(mut self, status: &Status) {
        self.broken(status);
    }

    fn broken(&mut self, status: &Status) {
        self.watchers.end(&WatchEvent::Broken(status.into()));
    }
}

fn request(union: RequestUnion) -> pb::WatchRequest {
    pb::WatchRequest {
        request_union: Some(union),
    }
}
