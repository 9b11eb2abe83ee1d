//! An in-memory copy of a key prefix, kept current by a watch.
//!
//! A task starts a watch and lists the keys, and does both again whenever the watch ends. It never resumes a watch on another
//! connection, because the cluster may have been reset in between. Each subscriber has a set of changed keys with the values it
//! last saw, so a slow subscriber costs memory per key, not per change.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::sync::Arc;

use baton_client::mvccpb::KeyValue;
use baton_client::mvccpb::event::EventType;
use baton_client::pb::range_request::{SortOrder, SortTarget};
use baton_client::{Client, Error, Get, Notification, Watch, WatchError, Watcher, pb};
use bytes::Bytes;
use tokio::sync::watch;

use crate::freshness::{Freshness, Reporter};
use crate::response::revision;
use crate::retry::{Backoff, is_transient, is_transient_watch};
use crate::task::Task;

/// An in-memory copy of all keys under a prefix, kept current by a watch. Reads send no request.
///
/// The cache always reflects the store at one revision, so the writes of a transaction appear atomically. It lags the store by
/// the watch latency. While the server is unreachable, the cache serves stale data and catches up later. To read your own writes,
/// [wait for their revision](Self::wait_for).
///
/// The cache reloads after every reconnect, so it also follows a cluster that comes back empty or is restored from a backup.
/// Subscribers get the difference as one change, and the revision may go back.
///
/// Created by [`Baton::cache`](crate::Baton::cache). Cheap to clone.
///
/// ```
/// use baton_recipes::{Baton, Error};
///
/// async fn follow(baton: &Baton) -> Result<(), Error> {
///     let cache = baton.cache("users/").await?;
///     let written = baton.client().put(("users/42", "ann")).await?;
///     cache.wait_for(written.header.map_or(0, |header| header.revision)).await?;
///     println!("{:?}", cache.get("users/42"));
///
///     let mut changes = cache.changes(); // the first batch has every existing key
///     for key in changes.next().await.keys {
///         println!("{:?}: {:?} -> {:?}", key.key, key.before, key.now);
///     }
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct Cache {
    handle: Arc<Handle>,
}

/// Dropped with the last [`Cache`] clone or [`Changes`] subscription, which aborts the watch task.
struct Handle {
    shared: Arc<Shared>,
    _task: Task,
}

struct Shared {
    client: Client,
    prefix: Bytes,
    state: watch::Sender<State>,
    freshness: Freshness,
}

#[derive(Default)]
struct State {
    revision: i64,
    /// Revision of the last full list.
    listed_at: i64,
    pairs: BTreeMap<Bytes, KeyValue>,
    /// For each subscriber, the keys with unreported changes and the pairs that it last saw.
    subscribers: BTreeMap<u64, BTreeMap<Bytes, Option<KeyValue>>>,
    next_subscriber: u64,
}

/// The contents of a [`Cache`] at one revision.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Snapshot {
    /// Revision of the snapshot.
    pub revision: i64,
    /// The key-value pairs, in key order.
    pub pairs: Vec<KeyValue>,
}

/// A batch of changes to a [`Cache`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Change {
    /// Revision of the cache after these changes.
    pub revision: i64,
    /// The changed keys, in key order.
    pub keys: Vec<KeyChange>,
}

/// The change to one key.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct KeyChange {
    /// The key.
    pub key: Bytes,
    /// The key-value pair that the subscriber last saw, or `None` if the key is new.
    pub before: Option<KeyValue>,
    /// The current key-value pair, or `None` if the key was deleted.
    pub now: Option<KeyValue>,
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache")
            .field("prefix", &self.handle.shared.prefix)
            .field("revision", &self.revision())
            .finish_non_exhaustive()
    }
}

impl Cache {
    pub(crate) async fn open(client: &Client, prefix: impl AsRef<[u8]>) -> Result<Self, Error> {
        let shared = Arc::new(Shared {
            client: client.clone(),
            prefix: Bytes::copy_from_slice(prefix.as_ref()),
            state: watch::Sender::default(),
            freshness: Freshness::default(),
        });
        let mut backoff = Backoff::new();
        let watcher = loop {
            match shared.list_and_watch().await {
                Ok(watcher) => break watcher,
                Err(WatchError::Failed(error)) => return Err(error),
                // Compacted between the read and the watch.
                Err(_) => backoff.pause().await,
            }
        };
        let mut reporter = shared.reporter();
        reporter.loaded();
        let first = follow(shared.clone(), Some(watcher), reporter);
        let task = Task::supervise("cache", first, {
            let shared = shared.clone();
            move || follow(shared.clone(), None, shared.reporter())
        });
        Ok(Self {
            handle: Arc::new(Handle {
                shared,
                _task: task,
            }),
        })
    }

    /// Returns the cache's revision. The cache reflects every change up to and including it.
    pub fn revision(&self) -> i64 {
        self.state().borrow().revision
    }

    /// Returns whether the cache's watch is up. From a detected disconnect until the reload, the cache may serve stale data.
    pub fn is_current(&self) -> bool {
        self.freshness().is_current()
    }

    pub(crate) fn freshness(&self) -> &Freshness {
        &self.handle.shared.freshness
    }

    /// Returns the key-value pair with this key.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<KeyValue> {
        self.state().borrow().pairs.get(key.as_ref()).cloned()
    }

    /// Returns all key-value pairs, as of one revision.
    pub fn snapshot(&self) -> Snapshot {
        let state = self.state().borrow();
        Snapshot {
            revision: state.revision,
            pairs: state.pairs.values().cloned().collect(),
        }
    }

    /// Subscribes to changes. The first batch reports every existing key.
    pub fn changes(&self) -> Changes {
        let mut subscriber = 0;
        self.state().send_if_modified(|state| {
            subscriber = state.next_subscriber;
            state.next_subscriber += 1;
            let all = state.pairs.keys().map(|key| (key.clone(), None));
            state.subscribers.insert(subscriber, all.collect());
            false
        });
        Changes {
            cache: self.clone(),
            state: self.state().subscribe(),
            subscriber,
            is_new: true,
        }
    }

    /// Waits until the cache has caught up to `revision`. Every server response has a revision in its header.
    ///
    /// Cancel safe. The call keeps waiting while the server is unreachable; for a timeout, use `tokio::time::timeout`.
    ///
    /// # Errors
    /// Only permanent errors, such as a denied permission.
    pub async fn wait_for(&self, revision: i64) -> Result<(), Error> {
        let shared = &self.handle.shared;
        let mut state = shared.state.subscribe();
        let mut backoff = Backoff::new();
        loop {
            let cached = async {
                let _ = state.wait_for(|state| state.revision >= revision).await;
            };
            tokio::select! {
                biased;
                () = cached => return Ok(()),
                () = backoff.pause() => {}
            }
            // The revision may have changed only keys outside the prefix, which produces no watch event.
            let newest = Get::prefix(&shared.prefix)
                .sort(SortTarget::Mod, SortOrder::Descend)
                .limit(1)
                .keys_only();
            match shared.client.get(newest).await {
                Ok(newest) => shared
                    .state
                    .send_modify(|state| state.advance_if_current(&newest)),
                Err(error) if is_transient(&error) => {
                    tracing::debug!("cannot check that the cache is current: {error}")
                }
                Err(error) => return Err(error),
            }
        }
    }

    fn state(&self) -> &watch::Sender<State> {
        &self.handle.shared.state
    }
}

impl State {
    fn set(&mut self, key: Bytes, now: Option<KeyValue>) {
        let is_gone = now.is_none();
        let before = match now {
            Some(pair) => self.pairs.insert(key.clone(), pair),
            None => self.pairs.remove(&key),
        };
        for pending in self.subscribers.values_mut() {
            match pending.entry(key.clone()) {
                Entry::Vacant(entry) => drop(entry.insert(before.clone())),
                // Created and deleted before the subscriber saw it. Keeping such keys would leak memory.
                Entry::Occupied(entry) if is_gone && entry.get().is_none() => drop(entry.remove()),
                Entry::Occupied(_) => {}
            }
        }
    }

    /// Replaces the contents with a snapshot at `revision`.
    fn replace(&mut self, pairs: Vec<KeyValue>, revision: i64) {
        let pairs = pairs.into_iter().map(|pair| (pair.key.clone(), pair));
        let pairs: BTreeMap<_, _> = pairs.collect();
        let gone = self.pairs.keys().filter(|key| !pairs.contains_key(*key));
        for key in gone.cloned().collect::<Vec<_>>() {
            self.set(key, None);
        }
        for (key, pair) in pairs {
            if self.pairs.get(&key) != Some(&pair) {
                self.set(key, Some(pair));
            }
        }
        self.revision = revision;
        self.listed_at = revision;
    }

    fn apply(&mut self, notification: Notification) {
        for event in notification.events {
            let kind = event.r#type();
            // The watch starts before the keys are listed, so the list may include its first events.
            if let Some(pair) = event.kv.filter(|pair| pair.mod_revision > self.listed_at) {
                let key = pair.key.clone();
                self.set(key, (kind == EventType::Put).then_some(pair));
            }
        }
        self.revision = self.revision.max(notification.revision);
    }

    /// Advances to the revision of `newest` if the cache is current. `newest` has the key count and the last modified key: if the
    /// count matches and that key is not newer than the cache, no key was put or deleted.
    fn advance_if_current(&mut self, newest: &pb::RangeResponse) {
        let is_older = |pair: &KeyValue| pair.mod_revision <= self.revision;
        if newest.count == self.pairs.len() as i64 && newest.kvs.iter().all(is_older) {
            self.revision = self.revision.max(revision(newest.header.as_ref()));
        }
    }

    fn take(&mut self, subscriber: u64) -> Change {
        let pending = self.subscribers.get_mut(&subscriber).map(std::mem::take);
        let keys = pending.unwrap_or_default().into_iter();
        let keys = keys.map(|(key, before)| KeyChange {
            now: self.pairs.get(&key).cloned(),
            key,
            before,
        });
        Change {
            revision: self.revision,
            keys: keys.filter(|key| key.before != key.now).collect(),
        }
    }
}

impl Shared {
    fn reporter(&self) -> Reporter {
        let prefix = String::from_utf8_lossy(&self.prefix);
        self.freshness
            .reporter(format!("the keys under {prefix:?}"))
    }

    /// Loads all keys, and returns a watch that delivers every later change.
    async fn list_and_watch(&self) -> Result<Watcher, WatchError> {
        // A watch that outlasts the read proves that both saw the same cluster.
        let watch = Watch::prefix(&self.prefix).progress();
        let watcher = match self.client.watch_until_disconnect(watch.clone()).await {
            Err(WatchError::Failed(error)) => return Err(error.into()),
            // If the server denied the watch, the read returns the error in its usual form.
            watcher => watcher.ok(),
        };
        let response = self.client.get(Get::prefix(&self.prefix)).await?;
        let revision = revision(response.header.as_ref());
        self.state
            .send_modify(|state| state.replace(response.kvs, revision));
        if let Some(watcher) = watcher.filter(|watcher| !watcher.has_ended()) {
            return Ok(watcher);
        }
        // A slow read makes the client fail over, which ends the watch. Starting over might never succeed.
        let watch = watch.from(revision + 1);
        self.client.watch_until_disconnect(watch).await
    }
}

async fn follow(shared: Arc<Shared>, watcher: Option<Watcher>, mut reporter: Reporter) {
    let mut watcher = match watcher {
        Some(watcher) => watcher,
        None => reload(&shared, &mut reporter).await,
    };
    loop {
        match watcher.next().await {
            Ok(notification) => shared.state.send_modify(|state| state.apply(notification)),
            Err(error) => {
                reporter.interrupted(error);
                watcher = reload(&shared, &mut reporter).await;
            }
        }
    }
}

async fn reload(shared: &Shared, reporter: &mut Reporter) -> Watcher {
    let mut backoff = Backoff::new();
    loop {
        match shared.list_and_watch().await {
            Ok(watcher) => {
                reporter.loaded();
                return watcher;
            }
            Err(error) if is_transient_watch(&error) => reporter.interrupted(error),
            Err(error) => reporter.refused(error),
        }
        backoff.pause().await;
    }
}

/// A subscription to the changes of a [`Cache`]. The cache stays current for as long as the subscription exists.
pub struct Changes {
    cache: Cache,
    state: watch::Receiver<State>,
    subscriber: u64,
    is_new: bool,
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Changes").field(&self.cache).finish()
    }
}

impl Changes {
    /// Returns the changes since the last call. The first call returns all existing keys immediately, even if there are none;
    /// later calls wait for a change. Changes between two calls are coalesced, so intermediate values are not reported.
    ///
    /// Cancel safe: dropping the future loses no change.
    pub async fn next(&mut self) -> Change {
        loop {
            self.state.mark_unchanged();
            let change = self.take();
            if self.is_new || !change.keys.is_empty() {
                self.is_new = false;
                return change;
            }
            // Cannot fail, because `self.cache` owns the sender.
            let _ = self.state.changed().await;
        }
    }

    pub(crate) fn cache(&self) -> &Cache {
        &self.cache
    }

    fn take(&self) -> Change {
        let mut change = None;
        self.cache.state().send_if_modified(|state| {
            change = Some(state.take(self.subscriber));
            false
        });
        change.unwrap_or_else(|| unreachable!("send_if_modified always calls its closure"))
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.cache.state().send_if_modified(|state| {
            state.subscribers.remove(&self.subscriber);
            false
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(key: &'static str, mod_revision: i64) -> KeyValue {
        KeyValue {
            key: key.into(),
            mod_revision,
            ..Default::default()
        }
    }

    fn take_revisions(state: &mut State) -> Vec<(Option<i64>, Option<i64>)> {
        let revision = |pair: Option<KeyValue>| pair.map(|pair| pair.mod_revision);
        let keys = state.take(0).keys.into_iter();
        keys.map(|key| (revision(key.before), revision(key.now)))
            .collect()
    }

    #[test]
    fn a_subscriber_gets_coalesced_changes_without_short_lived_keys() {
        let mut state = State::default();
        state.replace(vec![pair("a", 2), pair("b", 3), pair("c", 4)], 4);
        state.subscribers.insert(0, BTreeMap::new());
        state.set("a".into(), Some(pair("a", 5)));
        state.set("a".into(), Some(pair("a", 6)));
        state.set("x".into(), Some(pair("x", 7)));
        state.set("x".into(), None);
        assert_eq!(state.subscribers[&0].len(), 1);
        state.replace(vec![pair("a", 6), pair("b", 3), pair("d", 9)], 9);
        assert_eq!(
            take_revisions(&mut state),
            [(Some(2), Some(6)), (Some(4), None), (None, Some(9))]
        );
        assert_eq!(take_revisions(&mut state), []);
    }

    #[test]
    fn the_revision_advances_only_if_no_key_was_put_or_deleted() {
        let cached = |count, mod_revision| {
            let mut state = State::default();
            state.replace(vec![pair("a", 2), pair("b", 3)], 4);
            state.advance_if_current(&pb::RangeResponse {
                header: Some(pb::ResponseHeader {
                    revision: 9,
                    ..Default::default()
                }),
                kvs: vec![pair("b", mod_revision)],
                count,
                ..Default::default()
            });
            state.revision
        };
        assert_eq!(cached(2, 3), 9);
        assert_eq!(cached(1, 3), 4, "deleted");
        assert_eq!(cached(2, 5), 4, "put");
    }
}
