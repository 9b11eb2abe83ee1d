//! The last result of each lookup, and the lookups in progress.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// Time in which a working name server responds, and for which a new result is preferred to the
/// last one. Without it, the old address of a name would always be dialed first, and another server
/// may have taken that address over.
pub(super) const HEAD_START: Duration = Duration::from_millis(50);

/// Age up to which a lookup is shared. An older one may have lost its query, which the system's
/// resolver repeats only after 5 s.
pub(super) const SHARED_FOR: Duration = Duration::from_secs(1);

/// Runs lookups, and stands in for a slow or failing one with the last result for the same key.
#[derive(Debug)]
pub struct Cache<K, V>(Mutex<BTreeMap<K, watch::Sender<Entry<V>>>>);

/// Notifies its receivers whenever a lookup ends.
#[derive(Debug)]
struct Entry<V> {
    /// The last value, or else the last error.
    last: Result<V, String>,
    /// Start times of the lookups in progress, oldest first.
    pending: Vec<Instant>,
}

impl<V> Entry<V> {
    fn new() -> Self {
        Self {
            last: Err(String::new()),
            pending: Vec::new(),
        }
    }

    /// Records the result of a lookup. Returns false if a later lookup has already ended.
    fn record(&mut self, started: Instant, result: io::Result<V>) -> bool {
        if !self.pending.contains(&started) {
            return false;
        }
        self.pending.retain(|other| *other > started);
        match result {
            Err(error) if error.kind() != io::ErrorKind::NotFound && self.last.is_ok() => {}
            result => self.last = result.map_err(|error| error.to_string()),
        }
        true
    }
}

impl<K, V> Default for Cache<K, V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Ord, V: Clone + Send + Sync + 'static> Cache<K, V> {
    /// Returns the result of `lookup`, or the last value for `key` if `lookup` fails or takes more
    /// than 50 ms. The lookup continues if the caller is canceled.
    ///
    /// # Errors
    /// The lookup's error, if no value is known. [`io::ErrorKind::NotFound`] is a definite response
    /// rather than a failure, so it discards the last value.
    pub async fn get(
        &self,
        key: K,
        lookup: impl Future<Output = io::Result<V>> + Send + 'static,
    ) -> Result<V, String> {
        let entry = self.entry(key);
        let mut results = entry.subscribe();
        let pending_since = refresh(&entry, lookup);
        let is_known = results.borrow().last.is_ok();
        if is_known {
            let _ = timeout_at(pending_since + HEAD_START, results.changed()).await;
        } else {
            let _ = results.changed().await;
        }
        results.borrow().last.clone()
    }

    /// Starts `lookup` without waiting for it.
    pub(super) fn prefetch(
        &self,
        key: K,
        lookup: impl Future<Output = io::Result<V>> + Send + 'static,
    ) {
        refresh(&self.entry(key), lookup);
    }

    /// Waits until the value for `key` satisfies `is_wanted`. Starts no lookup.
    pub(super) async fn wait_for(&self, key: K, is_wanted: impl Fn(&V) -> bool) -> V {
        let entry = self.entry(key);
        let mut results = entry.subscribe();
        loop {
            if let Ok(value) = &results.borrow_and_update().last
                && is_wanted(value)
            {
                return value.clone();
            }
            let _ = results.changed().await;
        }
    }

    /// Whether the callers of [`Self::get`] are waiting for a slow lookup.
    pub(super) fn is_stalled(&self, key: &K) -> bool {
        self.0.lock().get(key).is_some_and(|entry| {
            let entry = entry.borrow();
            let is_slow = |started: &Instant| started.elapsed() >= HEAD_START;
            entry.last.is_err() && entry.pending.first().is_some_and(is_slow)
        })
    }

    fn entry(&self, key: K) -> watch::Sender<Entry<V>> {
        let new = || watch::Sender::new(Entry::new());
        self.0.lock().entry(key).or_insert_with(new).clone()
    }
}

/// Spawns `lookup`, unless a recent one is in progress. Returns when the oldest one started.
fn refresh<V: Send + Sync + 'static>(
    entry: &watch::Sender<Entry<V>>,
    lookup: impl Future<Output = io::Result<V>> + Send + 'static,
) -> Instant {
    let now = Instant::now();
    let (mut is_shared, mut oldest) = (false, now);
    entry.send_if_modified(|Entry { pending, .. }| {
        is_shared = pending.last().is_some_and(|it| now < *it + SHARED_FOR);
        if !is_shared {
            pending.push(now);
        }
        oldest = pending[0];
        false
    });
    if !is_shared {
        let entry = entry.clone();
        tokio::spawn(async move {
            let result = lookup.await;
            entry.send_if_modified(|entry| entry.record(now, result));
        });
    }
    oldest
}
