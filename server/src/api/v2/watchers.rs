//! Watchers of v2 keys.
//!
//! etcd matches live events and replayed history by different rules, and clients depend on both: see [`matches_watch`] and
//! [`Watchers::notify`].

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

/// Maximum number of buffered events per watcher. On overflow the stream ends, as in etcd.
const EVENTS_MAX: usize = 100;

/// The parameters of a watch.
#[derive(Clone, Debug)]
pub(super) struct WatchSpec {
    pub(super) key: Bytes,
    /// Whether to watch the key's subtree as well.
    pub(super) is_recursive: bool,
    /// Whether to keep watching after the first event.
    pub(super) is_stream: bool,
    /// Index of the first event to report, or 0 for the next event.
    pub(super) from: u64,
}

/// Registry of this member's v2 watchers.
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
    /// Notifies watchers of the effects of applied entries.
    pub fn effects(&self, effects: &[Effect]) {
        for effect in effects {
            match effect {
                Effect::V2Changed { event, removed } => {
                    if event.action() == V2Action::Expire {
                        self.expired.fetch_add(1, Ordering::Relaxed);
                    }
                    self.notify(event, removed);
                }
                // End all watches. Clients resume from the last index that they saw.
                Effect::V2Replaced => self.waiting.lock().by_key.clear(),
                _ => continue,
            }
            self.changed.notify_one();
        }
    }

    /// Waits until a key has changed since the last call. Supports only a single caller.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    fn notify(&self, event: &Arc<V2Event>, removed: &[Bytes]) {
        let waiting = &mut *self.waiting.lock();
        let node = event.node.as_ref();
        let Some(node) = node.filter(|node| !waiting.by_key.is_empty() && !is_private(&node.key))
        else {
            return;
        };
        // Notify the watchers of each removed key, including keys removed with an ancestor directory.
        if let (Some(first), Some(last)) = (removed.first(), removed.last()) {
            let range = (Bound::Included(first), Bound::Included(last));
            let watched = waiting.by_key.range::<Bytes, _>(range);
            let gone = watched.map(|(key, _)| key);
            let gone = gone.filter(|key| removed.binary_search(key).is_ok());
            for key in gone.cloned().collect::<Vec<_>>() {
                waiting.notify(&key, event, |_| true);
            }
        }
        // A streaming watcher of the key itself receives the deletion a second time here.
        let hidden = node.key.windows(2).rposition(|pair| pair == b"/_");
        let ends = node.key.iter().enumerate();
        let ends = ends.filter(|(_, byte)| **byte == b'/').map(|(at, _)| at);
        for end in ends.chain([node.key.len()]) {
            let is_own = end == node.key.len();
            // Skip the watchers of ancestors above a hidden (`_`-prefixed) path segment.
            if hidden.is_none_or(|hidden| hidden < end) {
                waiting.notify(&node.key[..end], event, |watcher| {
                    is_own || watcher.is_recursive
                });
            }
        }
    }

    /// Returns the stream of matching past and future events. The caller must hold the lock on `tree`, so that no event is missed
    /// between the replay and the registration.
    pub(super) fn watch(
        self: &Arc<Self>,
        tree: &Tree,
        spec: &WatchSpec,
    ) -> Result<impl Stream<Item = Arc<V2Event>> + Send + use<>, Refusal> {
        let next = tree.index() + 1;
        let from = if spec.from == 0 { next } else { spec.from };
        let mut past = tree.since(from)?.filter(|event| matches_watch(spec, event));
        let past: Vec<_> = match spec.is_stream {
            true => past.cloned().collect(),
            false => past.next().cloned().into_iter().collect(),
        };
        let is_complete = !spec.is_stream && !past.is_empty();
        let (events, waiting) = mpsc::channel(EVENTS_MAX);
        let registration = (!is_complete).then(|| self.register(spec, from.max(next), events));
        let later = stream::unfold(
            (waiting, registration),
            |(mut waiting, registration)| async move {
                Some((waiting.recv().await?, (waiting, registration)))
            },
        );
        let limit = if spec.is_stream { usize::MAX } else { 1 };
        Ok(stream::iter(past).chain(later).take(limit))
    }

    fn register(
        self: &Arc<Self>,
        spec: &WatchSpec,
        from: u64,
        events: mpsc::Sender<Arc<V2Event>>,
    ) -> Registration {
        let Waiting { by_key, last_id } = &mut *self.waiting.lock();
        *last_id += 1;
        let id = *last_id;
        let key = spec.key.clone();
        by_key.entry(key.clone()).or_default().push(Watcher {
            id,
            is_recursive: spec.is_recursive,
            is_stream: spec.is_stream,
            from,
            events,
        });
        let watchers = Arc::clone(self);
        Registration { watchers, key, id }
    }

    /// Returns the number of registered watchers.
    pub(super) fn count(&self) -> usize {
        self.waiting.lock().by_key.values().map(Vec::len).sum()
    }

    /// Returns the number of keys that have expired.
    pub(super) fn expired(&self) -> u64 {
        self.expired.load(Ordering::Relaxed)
    }
}

impl Waiting {
    fn notify(&mut self, key: &[u8], event: &Arc<V2Event>, is_match: impl Fn(&Watcher) -> bool) {
        let Some(watchers) = self.by_key.get_mut(key) else {
            return;
        };
        let index = event.node.as_ref().map_or(0, |node| node.modified_index);
        watchers.retain(|watcher| {
            if index < watcher.from || !is_match(watcher) {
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

/// Whether a historical event matches a watch.
fn matches_watch(spec: &WatchSpec, event: &V2Event) -> bool {
    let node = event.node.as_ref();
    let Some(node) = node.filter(|node| !event.refresh && !is_private(&node.key)) else {
        return false;
    };
    let watched = &spec.key[..];
    let is_below = || {
        let below = node.key.strip_prefix(watched);
        spec.is_recursive && below.is_some_and(|below| below.starts_with(b"/"))
    };
    // As in etcd, this is a plain prefix match, so `/dirty` counts as being inside `/dir`.
    let is_gone = || {
        let is_end = matches!(event.action(), V2Action::Delete | V2Action::Expire);
        is_end && node.dir && watched.starts_with(&node.key)
    };
    node.key == watched || is_below() || is_gone()
}

/// RAII guard that unregisters a watcher on drop.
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
