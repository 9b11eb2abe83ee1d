//! Groups watch steps by subscription: one watcher on one stream. A resumed watch is a new subscription.

use std::collections::BTreeMap;

use baton_proto::etcdserverpb as pb;
use baton_proto::mvccpb::Event;

use crate::history::{History, Member, Nanos, WatchEvent};
use crate::workload::witness::SILENCE;

/// A watcher on a stream, from its request to its end.
#[derive(Debug)]
pub struct Subscription<'a> {
    /// The watcher.
    pub watcher: u32,
    /// The member.
    pub member: Member,
    /// When it was asked for.
    pub asked: Nanos,
    /// What was asked for.
    pub request: &'a pb::WatchCreateRequest,
    /// Whether the same watcher sat somewhere before.
    pub resumed: bool,
    /// What it was told, fragments joined.
    pub messages: Vec<Message<'a>>,
    /// When the client ended it.
    pub cancelled: Option<Nanos>,
    /// When its stream broke.
    pub broken: Option<Nanos>,
    /// Whether that was its client, who had heard nothing for long.
    pub fell_silent: bool,
}

/// A message, whole.
#[derive(Debug)]
pub struct Message<'a> {
    /// When the last part of it came.
    pub at: Nanos,
    /// Its last part, which says what it is.
    pub head: &'a pb::WatchResponse,
    /// The events of all its parts.
    pub events: Vec<&'a Event>,
    /// In how many parts it came.
    pub parts: usize,
    /// Whether the client had asked for the end of the watch before.
    pub after_cancel: bool,
}

impl Message<'_> {
    /// The revision in its header.
    pub fn revision(&self) -> i64 {
        let header = self.head.header.as_ref();
        header.map_or(0, |header| header.revision)
    }

    /// Whether it says nothing but how far the watch is.
    pub fn is_progress(&self) -> bool {
        let head = self.head;
        self.events.is_empty() && !head.created && !head.canceled && head.compact_revision == 0
    }
}

/// A message that came for a watch that nobody had asked for.
#[derive(Debug)]
pub struct StrayMessage {
    /// The number it was kept under.
    pub watcher: u32,
    /// Where it came from.
    pub member: Member,
    /// When.
    pub at: Nanos,
    /// The id it carried.
    pub watch_id: i64,
}

/// Everything that watchers were told.
#[derive(Debug, Default)]
pub struct Subscriptions<'a> {
    /// In the order in which they were asked for.
    pub subscriptions: Vec<Subscription<'a>>,
    /// What belongs to none.
    pub strays: Vec<StrayMessage>,
}

/// Sorts the steps of all watchers.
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
                asked: step.at,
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
