//! [`ShardRouter`]: an in-memory copy of a group's owners.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use baton_client::v1::ShardOwnerChanges;
use baton_recipes_core::shards::shard_of;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::Streaming;

use super::group::ShardGroup;
use super::info::ShardOwner;
use crate::Error;
use crate::freshness::{Freshness, Reporter};
use crate::retry::{Backoff, is_transient};
use crate::task::Task;

/// Time without a message after which the stream is opened again. The server sends a keepalive about every 10 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(25);

/// The owners of a group's shards, kept current by a stream. Lookups send no request.
///
/// A result can be out of date, especially while the server is unreachable, so the worker that receives a request must still
/// [check](crate::Shard::check) the shard. Cheap to clone.
#[derive(Clone)]
pub struct ShardRouter {
    routes: watch::Receiver<Routes>,
    freshness: Freshness,
    _task: Arc<Task>,
}

#[derive(Default)]
struct Routes {
    count: u32,
    owners: BTreeMap<String, ShardOwner>,
}

impl ShardGroup {
    /// Loads the owners and follows their changes. The group need not exist yet.
    ///
    /// # Errors
    /// [`Error::Client`]. Once open, a router never fails: it retries for as long as it exists.
    pub async fn watch(&self) -> Result<ShardRouter, Error> {
        let (snapshot, changes) = self.client().watch_shard_owners(self.name()).await?;
        let mut routes = Routes::default();
        routes.apply(snapshot);
        let (sender, routes) = watch::channel(routes);
        let freshness = Freshness::default();
        let mut first = reporter(self, &freshness);
        first.loaded();
        let first = follow(self.clone(), sender.clone(), Some(changes), first);
        let task = Task::supervise("shard router", first, {
            let (group, freshness) = (self.clone(), freshness.clone());
            move || {
                follow(
                    group.clone(),
                    sender.clone(),
                    None,
                    reporter(&group, &freshness),
                )
            }
        });
        Ok(ShardRouter {
            routes,
            freshness,
            _task: Arc::new(task),
        })
    }
}

impl ShardRouter {
    /// Returns the shard count, or 0 if the shards are named or the group does not exist.
    pub fn count(&self) -> u32 {
        self.routes.borrow().count
    }

    /// Returns the owner of a shard, if it has one.
    pub fn owner(&self, shard: &str) -> Option<ShardOwner> {
        self.routes.borrow().owners.get(shard).cloned()
    }

    /// Returns the owner of [a key's shard](shard_of), if it has one.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the group has named shards or does not exist.
    pub fn owner_of(&self, key: &str) -> Result<Option<ShardOwner>, Error> {
        let routes = self.routes.borrow();
        if routes.count == 0 {
            return Err(Error::Invalid(format!(
                "cannot map key {key:?} to a shard: the group has named shards or does not exist"
            )));
        }
        let shard = shard_of(key.as_bytes(), routes.count).to_string();
        Ok(routes.owners.get(&shard).cloned())
    }

    /// Returns all owners, ordered by the name of the shard.
    pub fn owners(&self) -> Vec<ShardOwner> {
        self.routes.borrow().owners.values().cloned().collect()
    }

    /// Returns whether the router's stream is up. From a detected disconnect until the reload, the owners may be stale.
    pub fn is_current(&self) -> bool {
        self.freshness.is_current()
    }

    /// Waits until the owners may have changed since the last call. Cancel safe.
    pub async fn changed(&mut self) {
        // The task drops the sender only when the runtime shuts down.
        if self.routes.changed().await.is_err() {
            std::future::pending().await
        }
    }
}

impl fmt::Debug for ShardRouter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardRouter")
            .field("count", &self.count())
            .finish_non_exhaustive()
    }
}

impl Routes {
    /// Returns false for a keepalive.
    fn apply(&mut self, changes: ShardOwnerChanges) -> bool {
        let is_keepalive = changes == ShardOwnerChanges::default();
        if changes.snapshot {
            *self = Self::default();
        }
        if let Some(config) = changes.config {
            self.count = config.count;
        }
        for shard in &changes.removed {
            self.owners.remove(shard);
        }
        let owners = changes.owners.into_iter().filter_map(ShardOwner::decode);
        self.owners
            .extend(owners.map(|owner| (owner.shard.clone(), owner)));
        !is_keepalive
    }
}

fn reporter(group: &ShardGroup, freshness: &Freshness) -> Reporter {
    freshness.reporter(format!("the owners of shard group {:?}", group.name()))
}

async fn follow(
    group: ShardGroup,
    routes: watch::Sender<Routes>,
    stream: Option<Streaming<ShardOwnerChanges>>,
    mut reporter: Reporter,
) {
    let mut stream = match stream {
        Some(stream) => stream,
        None => reload(&group, &routes, &mut reporter).await,
    };
    loop {
        let cause = match timeout(IDLE_TIMEOUT, stream.message()).await {
            Ok(Ok(Some(changes))) => {
                routes.send_if_modified(|routes| routes.apply(changes));
                continue;
            }
            Ok(Ok(None)) => "the stream ended".to_owned(),
            Ok(Err(status)) => status.message().to_owned(),
            Err(_) => format!("no keepalive for {IDLE_TIMEOUT:?}"),
        };
        reporter.interrupted(cause);
        stream = reload(&group, &routes, &mut reporter).await;
    }
}

async fn reload(
    group: &ShardGroup,
    routes: &watch::Sender<Routes>,
    reporter: &mut Reporter,
) -> Streaming<ShardOwnerChanges> {
    let mut backoff = Backoff::new();
    loop {
        backoff.pause().await;
        match group.client().watch_shard_owners(group.name()).await {
            Ok((snapshot, stream)) => {
                routes.send_if_modified(|routes| routes.apply(snapshot));
                reporter.loaded();
                return stream;
            }
            Err(error) if is_transient(&error) => reporter.interrupted(error),
            Err(error) => reporter.refused(error),
        }
    }
}
