//! The queue of notifications that a watcher has not consumed yet.

use std::collections::VecDeque;

use baton_proto::mvccpb;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{Notification, WatchError};

/// Bytes charged for each event in addition to its keys and values.
const EVENT_OVERHEAD: usize = 128;

/// Buffers one watcher's notifications between the hub and the reader.
#[derive(Debug)]
pub(crate) struct Mailbox {
    state: Mutex<State>,
    changed: Notify,
    /// Size in bytes above which the mailbox is full.
    limit: usize,
}

#[derive(Debug, Default)]
struct State {
    queue: VecDeque<(Notification, usize)>,
    bytes: usize,
    /// Whether the hub has paused the watch until the mailbox drains to half its limit.
    is_paused: bool,
    end: Option<WatchError>,
}

impl Mailbox {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            state: Mutex::default(),
            changed: Notify::new(),
            limit,
        }
    }

    /// Adds a notification. Returns whether the mailbox is full, in which case the watch must pause until [`take`](Self::take)
    /// reports that it has drained.
    pub(crate) fn put(&self, notification: Notification) -> bool {
        let mut state = self.state.lock();
        let is_progress = notification.events.is_empty();
        let last = state.queue.back_mut().map(|(last, _)| last);
        match last {
            Some(last) if is_progress && last.events.is_empty() => {
                last.revision = notification.revision;
            }
            _ => {
                let weight = weight(&notification.events);
                state.bytes += weight;
                state.queue.push_back((notification, weight));
            }
        }
        state.is_paused = state.bytes > self.limit;
        let is_paused = state.is_paused;
        drop(state);
        self.changed.notify_one();
        is_paused
    }

    /// Ends the watch. The reader gets `error` after the buffered notifications.
    pub(crate) fn end(&self, error: WatchError) {
        self.state.lock().end = Some(error);
        self.changed.notify_one();
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.state.lock().end.is_some()
    }

    /// Returns the next notification, and whether the caller must tell the hub to resume the watch. Supports only one waiting
    /// reader at a time. Cancel safe.
    pub(crate) async fn take(&self) -> (Result<Notification, WatchError>, bool) {
        loop {
            if let Some(taken) = self.take_now() {
                return taken;
            }
            self.changed.notified().await;
        }
    }

    fn take_now(&self) -> Option<(Result<Notification, WatchError>, bool)> {
        let mut state = self.state.lock();
        let Some((notification, weight)) = state.queue.pop_front() else {
            return state.end.clone().map(|error| (Err(error), false));
        };
        state.bytes -= weight;
        let is_drained = state.is_paused && state.bytes <= self.limit / 2;
        if is_drained {
            state.is_paused = false;
        }
        Some((Ok(notification), is_drained))
    }
}

fn weight(events: &[mvccpb::Event]) -> usize {
    let pair = |kv: &mvccpb::KeyValue| kv.key.len() + kv.value.len();
    events
        .iter()
        .map(|event| {
            let kv = event.kv.as_ref().map_or(0, pair);
            let prev_kv = event.prev_kv.as_ref().map_or(0, pair);
            EVENT_OVERHEAD + kv + prev_kv
        })
        .sum::<usize>()
        .max(EVENT_OVERHEAD)
}
