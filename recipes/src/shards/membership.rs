//! The requests of one session in a shard group: joining, syncing, releasing and leaving.

use std::time::Duration;

use baton_client::{BootInstant, Get, Put, Txn, v1};
use baton_recipes_core::shards::{self, WORKERS_MAX};
use baton_recipes_core::txn::response::{count, pairs};

use super::group::ShardGroup;
use crate::{Baton, Error, LossReason, Session};

/// Maximum time for which a sync may outlast its wait before another member is tried.
const SYNC_TIMEOUT_MAX: Duration = Duration::from_secs(3);

/// A worker's registration with one session.
#[derive(Clone)]
pub(super) struct Membership {
    pub(super) group: ShardGroup,
    pub(super) worker: String,
    /// The single-session handle that owns `session`.
    pub(super) owner: Baton,
    pub(super) session: Session,
}

impl Membership {
    fn lease(&self) -> i64 {
        self.session.id().lease()
    }

    /// Writes the registration, which replaces any other with the same ID. Concurrent joins can exceed the limit by a few.
    ///
    /// After an error, close the session. A delayed write could otherwise register the worker again after it has left.
    pub(super) async fn join(&self, worker: &v1::ShardWorker) -> Result<(), Error> {
        let (client, keys) = (self.session.client(), &self.group.keys);
        let (key, value) = shards::registration(keys, worker)?;
        let read = Txn::new()
            .then(Get::prefix(keys.workers().0).count_only())
            .then(Get::key(&key).count_only());
        let found = client.txn(read).await?;
        if count(&found, 0) - count(&found, 1) >= WORKERS_MAX as u64 {
            return Err(Error::TooManyWorkers {
                group: keys.name().to_owned(),
                limit: WORKERS_MAX,
            });
        }
        client.put(Put::new(key, value).lease(self.lease())).await?;
        Ok(())
    }

    /// Waits for a change from `version`, and returns the owned shards with their new deadline.
    pub(super) async fn sync(
        self,
        version: u64,
    ) -> Result<(v1::SyncShardsResponse, BootInstant), Error> {
        let (client, ttl) = (self.session.client(), self.session.ttl());
        let mut wait_ms = u32::try_from((ttl / 3).as_millis()).unwrap_or(u32::MAX);
        let attempt = || {
            let request = v1::SyncShardsRequest {
                group: self.group.name().to_owned(),
                session: self.lease(),
                worker: self.worker.clone(),
                version,
                // A retry does not wait, because the deadline is approaching.
                wait_ms: std::mem::take(&mut wait_ms),
            };
            let timeout = (ttl / 5).min(SYNC_TIMEOUT_MAX);
            async move { client.sync_shards(&request, timeout).await }
        };
        match self.session.shared().retry("shard sync", attempt).await {
            Err(Error::Client(error))
                if error.refusal().is_some_and(|it| it.is_lease_not_found()) =>
            {
                self.session.shared().check_now();
                Err(Error::lost(LossReason::Revoked))
            }
            result => result,
        }
    }

    pub(super) async fn release(
        self,
        shards: Vec<v1::OwnedShard>,
        error: String,
    ) -> Result<(), Error> {
        let request = v1::ReleaseShardsRequest {
            group: self.group.name().to_owned(),
            session: self.lease(),
            shards,
            error,
        };
        let attempt = || self.session.client().release_shards(&request);
        let shared = self.session.shared();
        shared
            .retry_until(shared.abandoned(), "shard release", attempt)
            .await
    }

    /// Deletes the registration. Returns whether another worker has replaced it.
    pub(super) async fn leave(self) -> Result<bool, Error> {
        let request = shards::leave(&self.group.keys, &self.worker, self.lease());
        let (shared, txn) = (self.session.shared(), Txn { request });
        let response = shared.retry_txn("leaving a shard group", &txn).await?;
        Ok(!response.succeeded && !pairs(&response, 0).is_empty())
    }
}
