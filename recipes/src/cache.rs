//! An in-memory copy of a key prefix, kept current by a watch.
//!
//! A task lists the keys and watches from that revision, and lists them again after a compaction. Each subscriber has a set
//! of changed keys with the values it last saw, so a slow subscriber costs memory per key, not per change.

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

use crate::response::revision;
use crate::retry::{Backoff, is_transient, is_transient_watch};
use crate::task::Task;

/// All keys that begin with a prefix, kept in memory and up to date. Reading it sends nothing.
///
/// It shows the store as it was at one revision: changes that were made together appear together. It is behind the store
/// by the time that a change takes to arrive. If the server can't be reached, it stays as it is, and catches up later.
/// To see what you have just written, [wait for its revision](Self::wait_for).
///
/// Cheap to clone. Needs no [`Session`](crate::Session).
#[derive(Clone)]
pub struct Cache {
    handle: Arc<Handle>,
}

/// Dropped with the last clone and the last reader of changes.
struct Handle {
    shared: Arc<Shared>,
    _task: Task,
}

struct Shared {
    client: Client,
    prefix: Bytes,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    revision: i64,
    pairs: BTreeMap<Bytes, KeyValue>,
    /// What each reader hasn't been told yet: keys, with the pairs that it knows.
    readers: BTreeMap<u64, BTreeMap<Bytes, Option<KeyValue>>>,
    next_reader: u64,
}

/// The pairs of a [`Cache`] at one revision.
#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    /// The store was like this at this revision.
    pub revision: i64,
    /// In the order of their keys.
    pub pairs: Vec<KeyValue>,
}

/// What changed in a [`Cache`].
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// With these changes, the store was like this at this revision.
    pub revision: i64,
    /// In the order of their keys.
    pub keys: Vec<KeyChange>,
}

/// What became of a key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyChange {
    /// The key.
    pub key: Bytes,
    /// The pair that the reader was told of before, if there was one.
    pub before: Option<KeyValue>,
    /// The pair that there is now; none if the key was deleted.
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
    /// Reads all keys that begin with `prefix`, and follows them from then on. End the prefix with what separates it from
    /// the rest of a key, most often a `/`.
    ///
    /// # Errors
    /// See [`Error`]. Once it is open, a cache never fails: it tries again for as long as it exists.
    pub async fn open(client: &Client, prefix: impl AsRef<[u8]>) -> Result<Self, Error> {
        let shared = Arc::new(Shared {
            client: client.clone(),
            prefix: Bytes::copy_from_slice(prefix.as_ref()),
            state: watch::Sender::default(),
        });
        let mut backoff = Backoff::new();
        let watcher = loop {
            match shared.begin().await {
                Ok(watcher) => break watcher,
                Err(WatchError::Failed(error)) => return Err(error),
                // Compacted between the read and the watch.
                Err(_) => backoff.pause().await,
            }
        };
        let task = Task::spawn(follow(shared.clone(), watcher));
        Ok(Self {
            handle: Arc::new(Handle {
                shared,
                _task: task,
            }),
        })
    }

    /// The revision that it shows: every change up to this one is in it.
    pub fn revision(&self) -> i64 {
        self.state().borrow().revision
    }

    /// The pair with this key.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<KeyValue> {
        self.state().borrow().pairs.get(key.as_ref()).cloned()
    }

    /// All pairs, at one revision.
    pub fn snapshot(&self) -> Snapshot {
        let state = self.state().borrow();
        Snapshot {
            revision: state.revision,
            pairs: state.pairs.values().cloned().collect(),
        }
    }

    /// The changes from now on, beginning with all that there is.
    pub fn changes(&self) -> Changes {
        let mut reader = 0;
        self.state().send_if_modified(|state| {
            reader = state.next_reader;
            state.next_reader += 1;
            let all = state.pairs.keys().map(|key| (key.clone(), None));
            state.readers.insert(reader, all.collect());
            false
        });
        Changes {
            cache: self.clone(),
            state: self.state().subscribe(),
            reader,
            is_new: true,
        }
    }

    /// Waits until it shows everything up to this revision. Every answer of the server has one in its header.
    ///
    /// While the server can't be reached, this waits, too: for a time limit, use `tokio::time::timeout`. You can drop the
    /// future at any time.
    ///
    /// # Errors
    /// Those that waiting can't cure, such as a missing permission.
    pub async fn wait_for(&self, revision: i64) -> Result<(), Error> {
        let shared = &self.handle.shared;
        let mut state = shared.state.subscribe();
        let mut backoff = Backoff::new();
        loop {
            let shown = async {
                let _ = state.wait_for(|state| state.revision >= revision).await;
            };
            tokio::select! {
                biased;
                () = shown => return Ok(()),
                () = backoff.pause() => {}
            }
            // The revision may have changed other keys only, of which nothing is heard here.
            let newest = Get::prefix(&shared.prefix)
                .sort(SortTarget::Mod, SortOrder::Descend)
                .limit(1)
                .keys_only();
            match shared.client.get(newest).await {
                Ok(newest) => shared.state.send_modify(|state| state.compare(&newest)),
                Err(error) if is_transient(&error) => tracing::debug!("a cache waits: {error}"),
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
        for untold in self.readers.values_mut() {
            match untold.entry(key.clone()) {
                Entry::Vacant(entry) => drop(entry.insert(before.clone())),
                // It came and went: else, keys that nobody was told of would pile up.
                Entry::Occupied(entry) if is_gone && entry.get().is_none() => drop(entry.remove()),
                Entry::Occupied(_) => {}
            }
        }
    }

    /// All pairs as they were at a revision.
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
    }

    fn hear(&mut self, news: Notification) {
        for event in news.events {
            let kind = event.r#type();
            if let Some(pair) = event.kv {
                let key = pair.key.clone();
                self.set(key, (kind == EventType::Put).then_some(pair));
            }
        }
        self.revision = self.revision.max(news.revision);
    }

    /// Given the number of keys and the one that was changed last: if nothing was put since, and no key is missing, the
    /// store is as it is here.
    fn compare(&mut self, newest: &pb::RangeResponse) {
        let is_older = |pair: &KeyValue| pair.mod_revision <= self.revision;
        if newest.count == self.pairs.len() as i64 && newest.kvs.iter().all(is_older) {
            self.revision = self.revision.max(revision(newest.header.as_ref()));
        }
    }

    fn take(&mut self, reader: u64) -> Change {
        let untold = self.readers.get_mut(&reader).map(std::mem::take);
        let keys = untold.unwrap_or_default().into_iter();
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
    /// Reads all pairs, and watches from there.
    async fn begin(&self) -> Result<Watcher, WatchError> {
        let response = self.client.get(Get::prefix(&self.prefix)).await?;
        let revision = revision(response.header.as_ref());
        self.state
            .send_modify(|state| state.replace(response.kvs, revision));
        let watch = Watch::prefix(&self.prefix).from(revision + 1).progress();
        self.client.watch(watch).await
    }
}

async fn follow(shared: Arc<Shared>, mut watcher: Watcher) {
    loop {
        let mut error = match watcher.next().await {
            Ok(news) => {
                shared.state.send_modify(|state| state.hear(news));
                continue;
            }
            Err(error) => error,
        };
        let prefix = String::from_utf8_lossy(&shared.prefix);
        if is_transient_watch(&error) {
            tracing::debug!(%prefix, "a cache reads its keys again: {error}");
        } else {
            tracing::warn!(%prefix, "a cache stays as it is until its keys can be read again: {error}");
        }
        let mut backoff = Backoff::new();
        watcher = loop {
            error = match shared.begin().await {
                Ok(watcher) => break watcher,
                Err(error) => error,
            };
            tracing::debug!(%prefix, "a cache cannot read its keys: {error}");
            backoff.pause().await;
        };
    }
}

/// The changes of a [`Cache`]. It keeps the cache up to date for as long as it exists.
pub struct Changes {
    cache: Cache,
    state: watch::Receiver<State>,
    reader: u64,
    is_new: bool,
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Changes").field(&self.cache).finish()
    }
}

impl Changes {
    /// What has changed since the last call. The first call returns all there is at once, even if that is nothing; later
    /// ones wait for a change. Whoever asks seldom gets the difference only, not what was in between.
    ///
    /// Cancel safe: nothing is lost if you drop the future.
    pub async fn next(&mut self) -> Change {
        loop {
            self.state.mark_unchanged();
            let change = self.take();
            if self.is_new || !change.keys.is_empty() {
                self.is_new = false;
                return change;
            }
            // The cache has the sender.
            let _ = self.state.changed().await;
        }
    }

    fn take(&self) -> Change {
        let mut change = None;
        self.cache.state().send_if_modified(|state| {
            change = Some(state.take(self.reader));
            false
        });
        change.unwrap_or_else(|| unreachable!("it was called"))
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.cache.state().send_if_modified(|state| {
            state.readers.remove(&self.reader);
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

    fn told(state: &mut State) -> Vec<(Option<i64>, Option<i64>)> {
        let revision = |pair: Option<KeyValue>| pair.map(|pair| pair.mod_revision);
        let keys = state.take(0).keys.into_iter();
        keys.map(|key| (revision(key.before), revision(key.now)))
            .collect()
    }

    #[test]
    fn a_reader_is_told_the_difference_and_nothing_of_what_came_and_went() {
        let mut state = State::default();
        state.replace(vec![pair("a", 2), pair("b", 3), pair("c", 4)], 4);
        state.readers.insert(0, BTreeMap::new());
        state.set("a".into(), Some(pair("a", 5)));
        state.set("a".into(), Some(pair("a", 6)));
        state.set("x".into(), Some(pair("x", 7)));
        state.set("x".into(), None);
        assert_eq!(state.readers[&0].len(), 1);
        state.replace(vec![pair("a", 6), pair("b", 3), pair("d", 9)], 9);
        assert_eq!(
            told(&mut state),
            [(Some(2), Some(6)), (Some(4), None), (None, Some(9))]
        );
        assert_eq!(told(&mut state), []);
    }

    #[test]
    fn it_is_as_new_as_the_store_only_if_no_key_was_put_or_deleted_since() {
        let shown = |count, mod_revision| {
            let mut state = State::default();
            state.replace(vec![pair("a", 2), pair("b", 3)], 4);
            state.compare(&pb::RangeResponse {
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
        assert_eq!(shown(2, 3), 9);
        assert_eq!(shown(1, 3), 4, "deleted");
        assert_eq!(shown(2, 5), 4, "put");
    }
}
