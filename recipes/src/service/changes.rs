//! A subscription to the changes of a service's instances.

use baton_client::Client;
use baton_recipes_core::discovery;
use bytes::Bytes;

use super::instance::Instance;
use crate::freshness::Freshness;
use crate::{Cache, Changes, Error, KeyChange, directory};

/// The change to one instance.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InstanceChange {
    /// The instance as last reported, or `None` if it is new.
    pub before: Option<Instance>,
    /// The current instance, or `None` if it was removed.
    pub now: Option<Instance>,
    pub(super) key: Bytes,
}

/// A subscription to the changes of a service. A change costs the same however many instances the service has.
#[derive(Debug)]
pub struct InstanceChanges {
    prefix: String,
    changes: Changes,
    is_new: bool,
}

impl InstanceChanges {
    pub(super) async fn open(client: &Client, name: &str) -> Result<Self, Error> {
        let cache = directory::watch(client, name).await?;
        Ok(Self::of(discovery::prefix(name), &cache))
    }

    fn of(prefix: String, cache: &Cache) -> Self {
        Self {
            prefix,
            changes: cache.changes(),
            is_new: true,
        }
    }

    /// Returns a function that subscribes again, starting with all current instances.
    pub(super) fn resubscriber(&self) -> impl Fn() -> Self + Send + use<> {
        let (prefix, cache) = (self.prefix.clone(), self.changes.cache().clone());
        move || Self::of(prefix.clone(), &cache)
    }

    /// Returns the changes since the last call. The first call returns all current instances immediately, even if there are none;
    /// later calls wait for a change. Changes between two calls are coalesced.
    ///
    /// Cancel safe: dropping the future loses no change.
    pub async fn next(&mut self) -> Vec<InstanceChange> {
        loop {
            let keys = self.changes.next().await.keys;
            let changes: Vec<_> = keys.into_iter().filter_map(|it| self.decode(it)).collect();
            if std::mem::take(&mut self.is_new) || !changes.is_empty() {
                return changes;
            }
        }
    }

    /// Returns whether the subscription's watch is up. From a detected disconnect until the reload, changes are delayed.
    pub fn is_current(&self) -> bool {
        self.freshness().is_current()
    }

    pub(super) fn freshness(&self) -> &Freshness {
        self.changes.cache().freshness()
    }

    fn decode(&self, change: KeyChange) -> Option<InstanceChange> {
        let KeyChange { key, before, now } = change;
        let is_stored = now.is_some();
        let [before, now] = [before, now].map(|pair| Instance::decode(&self.prefix, &pair?));
        if is_stored && now.is_none() && discovery::segment(&self.prefix, &key).is_some() {
            let key = String::from_utf8_lossy(&key);
            tracing::warn!(%key, "skipping a key that is not a valid service instance");
        }
        (before != now).then_some(InstanceChange { before, now, key })
    }
}
