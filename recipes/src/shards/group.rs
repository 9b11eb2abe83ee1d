//! [`ShardGroup`]: configuration, inspection and owner lookup.

use baton_client::v1::find_shard_owner_request::Of;
use baton_client::{Client, v1};
use baton_recipes_core::shards::{Keys, check_worker_id};

use super::info::{ShardConfig, ShardGroupInfo, ShardOwner};
use crate::{Baton, Error};

/// A set of shards, each of which the server assigns to one [worker](Self::worker). Needs a Baton server.
///
/// ```no_run
/// # async fn example(baton: baton_recipes::Baton) -> Result<(), baton_recipes::Error> {
/// let shards = baton_recipes::ShardConfig::count(64);
/// baton.shard_group("orders")?.worker().create(shards).work(async |shard| {
///     println!("working on shard {} with token {}", shard.id(), shard.token());
///     shard.stopping().await;
///     shard.put(format!("checkpoints/{}", shard.id()), "42").await?; // fenced
///     Ok(())
/// }).await
/// # }
/// ```
///
/// Every call can fail with [`Error::Client`]. Its refusal has the code `NotFound` if the group does not exist, and `Unimplemented`
/// on etcd, or on a cluster that is too old for this client.
#[derive(Clone, Debug)]
pub struct ShardGroup {
    pub(super) baton: Baton,
    pub(super) keys: Keys,
}

impl ShardGroup {
    pub(crate) fn new(baton: &Baton, name: &str) -> Result<Self, Error> {
        Ok(Self {
            baton: baton.clone(),
            keys: Keys::new(name)?,
        })
    }

    pub(super) fn client(&self) -> &Client {
        self.baton.client()
    }

    pub(crate) async fn list(client: &Client) -> Result<Vec<String>, Error> {
        let (mut names, mut after) = (Vec::new(), String::new());
        loop {
            let request = v1::ListShardGroupsRequest {
                after,
                ..v1::ListShardGroupsRequest::default()
            };
            let page = client.shard_groups(request).await?;
            names.extend(page.groups);
            if page.next.is_empty() {
                return Ok(names);
            }
            after = page.next;
        }
    }

    /// Returns the name of the group.
    pub fn name(&self) -> &str {
        self.keys.name()
    }

    /// Creates the group unless it exists. Returns whether it was created.
    ///
    /// # Errors
    /// As [`configure`](Self::configure).
    pub async fn create(&self, config: ShardConfig) -> Result<bool, Error> {
        self.set(config, true).await
    }

    /// Creates the group, or updates the settings that are set in `config`. Returns whether anything changed.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `config` exceeds a limit. [`Error::Client`] if the request fails, or if the group is new and
    /// `config` specifies no shards.
    pub async fn configure(&self, config: ShardConfig) -> Result<bool, Error> {
        self.set(config, false).await
    }

    async fn set(&self, config: ShardConfig, create_only: bool) -> Result<bool, Error> {
        let request = v1::SetShardGroupRequest {
            group: self.name().to_owned(),
            config: Some(config.encode()?),
            create_only,
        };
        Ok(self.client().set_shard_group(request).await?)
    }

    /// Returns the configuration, the workers and the owners.
    ///
    /// # Errors
    /// [`Error::Client`].
    pub async fn info(&self) -> Result<ShardGroupInfo, Error> {
        let request = v1::GetShardGroupRequest {
            group: self.name().to_owned(),
            with_owners: true,
        };
        let info = self.client().shard_group(request).await?;
        Ok(ShardGroupInfo::decode(info))
    }

    /// Moves a worker's shards to other workers and assigns it no new shards, even after it restarts. Does not wait for the
    /// handoffs. Returns whether the worker is a member.
    ///
    /// # Errors
    /// [`Error::Invalid`] for an invalid ID, or [`Error::Client`].
    pub async fn drain(&self, worker: &str) -> Result<bool, Error> {
        self.set_drain(worker, false).await
    }

    /// Ends a [drain](Self::drain). Returns whether the worker is a member.
    ///
    /// # Errors
    /// As [`drain`](Self::drain).
    pub async fn undrain(&self, worker: &str) -> Result<bool, Error> {
        self.set_drain(worker, true).await
    }

    async fn set_drain(&self, worker: &str, undo: bool) -> Result<bool, Error> {
        check_worker_id(worker)?;
        let request = v1::DrainShardWorkerRequest {
            group: self.name().to_owned(),
            worker: worker.to_owned(),
            undo,
        };
        Ok(self.client().drain_shard_worker(request).await?)
    }

    /// Deletes the group. Idempotent.
    ///
    /// # Errors
    /// [`Error::Client`], with the code `FailedPrecondition` while the group has a worker or an owner.
    pub async fn delete(&self) -> Result<(), Error> {
        Ok(self.client().delete_shard_group(self.name()).await?)
    }

    /// Returns the owner of a shard, if it has one. For lookups without a request, use [`watch`](Self::watch).
    ///
    /// # Errors
    /// [`Error::Client`] if the request fails or the group has no such shard.
    pub async fn owner(&self, shard: &str) -> Result<Option<ShardOwner>, Error> {
        self.find(Of::Shard(shard.to_owned())).await
    }

    /// Returns the owner of [a key's shard](crate::shard_of), if it has one.
    ///
    /// # Errors
    /// [`Error::Client`] if the request fails or the group has named instead of numbered shards.
    pub async fn owner_of(&self, key: &str) -> Result<Option<ShardOwner>, Error> {
        self.find(Of::Key(key.to_owned())).await
    }

    async fn find(&self, of: Of) -> Result<Option<ShardOwner>, Error> {
        let request = v1::FindShardOwnerRequest {
            group: self.name().to_owned(),
            of: Some(of),
        };
        let found = self.client().find_shard_owner(request).await?;
        Ok(found.owner.and_then(ShardOwner::decode))
    }
}
