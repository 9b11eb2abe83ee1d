//! Groups watch steps by subscription: one watcher on one stream. A resumed watch is a new subscription.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::Event;

use crate::history::{History, Member, Nanos, WatchEvent};
use crate::workload::witness::SILENCE;

/// A watch on one stream, from its create request to its end.
#[derive(Debug)]
pub struct Subscription<'a> {
    /// The watcher.
    pub watcher: u32,
    /// The member.
    pub member: Member,
    /// Time of the create request.
    pub requested_at: Nanos,
    /// The create request.
    pub request: &'a pb::WatchCreateRequest,
    /// Whether the watcher had an earlier subscription.
    pub resumed: bool,
    /// The responses, with fragments reassembled.
    pub messages: Vec<Message<'a>>,
    /// When the client cancelled the watch.
    pub cancelled: Option<Nanos>,
    /// When the stream broke.
    pub broken: Option<Nanos>,
    /// Whether the client itself closed the stream, after a long silence.
    pub fell_silent: bool,
}

/// A reassembled response.
#[derive(Debug)]
pub struct Message<'a> {
    /// Arrival time of the last fragment.
    pub at: Nanos,
    /// The last fragment, which carries the flags.
    pub head: &'a pb::WatchResponse,
    /// The events of all fragments.
    pub events: Vec<&'a Event>,
    /// Number of fragments.
    pub parts: usize,
    /// Whether the client had already cancelled the watch.
    pub after_cancel: bool,
}

impl Message<'_> {
    /// The revision in its header.
    pub fn revision(&self) -> i64 {
        let header = self.head.header.as_ref();
        header.map_or(0, |header| header.revision)
    }

    /// Returns whether this is a progress notification.
    pub fn is_progress(&self) -> bool {
        let head = self.head;
        self.events.is_empty() && !head.created && !head.canceled && head.compact_revision == 0
    }
}

/// A response for a watch that was never requested.
#[derive(Debug)]
pub struct StrayMessage {
    /// The watcher number under which it was recorded.
    pub watcher: u32,
    /// The member that sent it.
    pub member: Member,
    /// Arrival time.
    pub at: Nanos,
    /// Its watch ID.
    pub watch_id: i64,
}

/// All responses to watchers.
#[derive(Debug, Default)]
pub struct Subscriptions<'a> {
    /// In order of creation.
    pub subscriptions: Vec<Subscription<'a>>,
    /// Responses that belong to no subscription.
    pub strays: Vec<StrayMessage>,
}

/// Groups the watch events of a history into subscriptions.
pub fn sort(history: &History) -> Subscriptions<'_> {
    let mut sorted = Subscriptions::default();
    let mut current: BTreeMap<u32, usize> = BTreeMap::new();
    let mut parts: BTreeMap<u32, (usize, Vec<&Event>)> = BTreeMap::new();
    for step in &history.watches {
        if let WatchEvent::Asked(request) = &step.step {
            parts.remove(&step.watcher);
            let before = current.insert(step.watcher, sorted.subscriptions.len());
            sorted.subscriptions.push(Subscription {
                watcher: step.watcher,
                member: step.member,
                requested_at: step.at,
                request,
                resumed: before.is_some(),
                messages: Vec::new(),
                cancelled: None,
                broken: None,
                fell_silent: false,
            });
            continue;
        }
        let subscription = current
            .get(&step.watcher)
            .and_then(|at| sorted.subscriptions.get_mut(*at));
        match (&step.step, subscription) {
            (WatchEvent::Received(response), None) => sorted.strays.push(StrayMessage {
                watcher: step.watcher,
                member: step.member,
                at: step.at,
                watch_id: response.watch_id,
            }),
            (WatchEvent::Received(response), Some(subscription)) => {
                let (before, mut events) = if response.events.is_empty() {
                    (0, Vec::new())
                } else {
                    parts.remove(&step.watcher).unwrap_or_default()
                };
                events.extend(&response.events);
                if response.fragment {
                    parts.insert(step.watcher, (before + 1, events));
                    continue;
                }
                subscription.messages.push(Message {
                    at: step.at,
                    head: response,
                    events,
                    parts: before + 1,
                    after_cancel: subscription.cancelled.is_some(),
                });
            }
            (WatchEvent::Cancelled, Some(subscription)) => {
                subscription.cancelled.get_or_insert(step.at);
            }
            (WatchEvent::Broken(error), Some(subscription)) => {
                subscription.broken.get_or_insert(step.at);
                subscription.fell_silent = error.message.starts_with(SILENCE);
            }
            _ => {}
        }
    }
    sorted
}
