//! Watchers of v2 keys.
//!
//! etcd matches live events and replayed history by different rules, and clients depend on both: see [`is_told`] and
//! [`Watchers::tell`].

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use baton_proto::log::{V2Action, V2Event};
use baton_state_machine::Effect;
use baton_state_machine::v2::{Refusal, Tree, is_private};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

/// Events that may wait for a client. Then its stream ends, as in etcd.
const EVENTS_MAX: usize = 100;

/// What somebody wants to hear of.
#[derive(Clone, Debug)]
pub(super) struct Interest {
    pub(super) key: Bytes,
    /// And of everything below.
    pub(super) is_recursive: bool,
    /// More than once.
    pub(super) is_stream: bool,
    /// The first index that counts; 0 is the next there is.
    pub(super) from: u64,
}

/// Everybody who waits on this member.
#[derive(Debug, Default)]
pub struct Watchers {
    waiting: Mutex<Waiting>,
    expired: AtomicU64,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    by_key: BTreeMap<Bytes, Vec<Watcher>>,
    last_id: u64,
}

#[derive(Debug)]
struct Watcher {
    id: u64,
    is_recursive: bool,
    is_stream: bool,
    from: u64,
    events: mpsc::Sender<Arc<V2Event>>,
}

impl Watchers {
    /// Passes on what entries changed.
    pub fn effects(&self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::V2Changed { event, removed } => {
                    if event.action() == V2Action::Expire {
                        self.expired.fetch_add(1, Ordering::Relaxed);
                    }
                    self.tell(event, removed);
                }
                // Clients ask again from the last index they know.
                Effect::V2Replaced => self.waiting.lock().by_key.clear(),
                _ => continue,
            }
            self.changed.notify_one();
        }
    }

    /// Returns when keys have changed since the last call. For one caller.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    fn tell(&self, event: &Arc<V2Event>, removed: &[Bytes]) {
        let waiting = &mut *self.waiting.lock();
        let node = event.node.as_ref();
        let Some(node) = node.filter(|node| !waiting.by_key.is_empty() && !is_private(&node.key))
        else {
            return;
        };
        // Whoever watches a key that is gone hears of it, whichever directory went with it.
        if let (Some(first), Some(last)) = (removed.first(), removed.last()) {
            let range = (Bound::Included(first), Bound::Included(last));
            let watched = waiting.by_key.range::<Bytes, _>(range);
            let gone = watched.map(|(key, _)| key);
            let gone = gone.filter(|key| removed.binary_search(key).is_ok());
            for key in gone.cloned().collect::<Vec<_>>() {
                waiting.tell(&key, event, |_| true);
            }
        }
        // A stream on the key itself hears of its deletion once more here.
        let hidden = node.key.windows(2).rposition(|pair| pair == b"/_");
        let ends = node.key.iter().enumerate();
        let ends = ends.filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
        for end in ends.chain([node.key.len()]) {
            let is_own = end == node.key.len();
            // Nobody hears of what is hidden below the key.
            if hidden.is_none_or(|hidden| hidden < end) {
                waiting.tell(&node.key[..end], event, |watcher| {
                    is_own || watcher.is_recursive
                });
            }
        }
    }

    /// The events that somebody is interested in, and the index now. Call it while `tree` is locked: what happens after that
    /// is told here.
    pub(super) fn watch(
        self: &Arc<Self>,
        tree: &Tree,
        interest: &Interest,
    ) -> Result<impl Stream<Item = Arc<V2Event>> + Send + use<>, Refusal> {
        let next = tree.index() + 1;
        let from = if interest.from == 0 {
            next
        } else {
            interest.from
        };
        let mut past = tree.since(from)?.filter(|event| is_told(interest, event));
        let past: Vec<_> = match interest.is_stream {
            true => past.cloned().collect(),
            false => past.next().cloned().into_iter().collect(),
        };
        let is_complete = !interest.is_stream && !past.is_empty();
        let (events, waiting) = mpsc::channel(EVENTS_MAX);
        let registration = (!is_complete).then(|| self.enter(interest, from.max(next), events));
        let later = stream::unfold(
            (waiting, registration),
            |(mut waiting, registration)| async move {
                Some((waiting.recv().await?, (waiting, registration)))
            },
        );
        let most = if interest.is_stream { usize::MAX } else { 1 };
        Ok(stream::iter(past).chain(later).take(most))
    }

    fn enter(
        self: &Arc<Self>,
        interest: &Interest,
        from: u64,
        events: mpsc::Sender<Arc<V2Event>>,
    ) -> Registration {
        let Waiting { by_key, last_id } = &mut *self.waiting.lock();
        *last_id += 1;
        let id = *last_id;
        let key = interest.key.clone();
        by_key.entry(key.clone()).or_default().push(Watcher {
            id,
            is_recursive: interest.is_recursive,
            is_stream: interest.is_stream,
            from,
            events,
        });
        let watchers = Arc::clone(self);
        Registration { watchers, key, id }
    }

    /// How many wait.
    pub(super) fn count(&self) -> usize {
        self.waiting.lock().by_key.values().map(Vec::len).sum()
    }

    /// How many keys have expired.
    pub(super) fn expired(&self) -> u64 {
        self.expired.load(Ordering::Relaxed)
    }
}

impl Waiting {
    fn tell(&mut self, key: &[u8], event: &Arc<V2Event>, is_concerned: impl Fn(&Watcher) -> bool) {
        let Some(watchers) = self.by_key.get_mut(key) else {
            return;
        };
        let index = event.node.as_ref().map_or(0, |node| node.modified_index);
        watchers.retain(|watcher| {
            if index < watcher.from || !is_concerned(watcher) {
                return true;
            }
            let is_sent = watcher.events.try_send(Arc::clone(event)).is_ok();
            is_sent && watcher.is_stream
        });
        if watchers.is_empty() {
            self.by_key.remove(key);
        }
    }
}

/// Whether somebody who asks is told of an event of the past.
fn is_told(interest: &Interest, event: &V2Event) -> bool {
    let node = event.node.as_ref();
    let Some(node) = node.filter(|node| !event.refresh && !is_private(&node.key)) else {
        return false;
    };
    let watched = &interest.key[..];
    let is_below = || {
        let below = node.key.strip_prefix(watched);
        interest.is_recursive && below.is_some_and(|below| below.starts_with(b"/"))
    };
    // etcd takes `/dirty` for a part of `/dir` here.
    let is_gone = || {
        let is_end = matches!(event.action(), V2Action::Delete | V2Action::Expire);
        is_end && node.dir && watched.starts_with(&node.key)
    };
    node.key == watched || is_below() || is_gone()
}

/// Of somebody who waits. Dropped, it is given up.
struct Registration {
    watchers: Arc<Watchers>,
    key: Bytes,
    id: u64,
}

impl Drop for Registration {
    fn drop(&mut self) {
        let by_key = &mut self.watchers.waiting.lock().by_key;
        if let Some(watchers) = by_key.get_mut(&self.key) {
            watchers.retain(|watcher| watcher.id != self.id);
            if watchers.is_empty() {
                by_key.remove(&self.key);
            }
        }
    }
}
