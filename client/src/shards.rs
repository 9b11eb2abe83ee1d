//! The shard group RPCs of `baton.v1`, which etcd does not have. `baton-recipes` builds its shard workers and routers on them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use baton_proto::v1;
use tonic::{Status, Streaming};
use v1::baton_client::BatonClient;

use crate::core::{RequestPolicy, call};
use crate::retry::Rpc;
use crate::{BootInstant, Client, Error};

impl Client {
    fn shard_policy(&self, rpc: Rpc<'_>) -> Result<RequestPolicy, Error> {
        if self.is_namespaced() {
            let why = "shard groups do not support a namespace: use a client without one";
            return Err(Error::Invalid(why.to_owned()));
        }
        Ok(self.policy(rpc))
    }

    /// Creates a shard group or changes its configuration. Returns whether anything changed.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn set_shard_group(&self, request: v1::SetShardGroupRequest) -> Result<bool, Error> {
        let policy = self.shard_policy(Rpc::BatonChange)?;
        let response = call!(self, policy, BatonClient.set_shard_group(request));
        Ok(response?.changed)
    }

    /// Returns a shard group's configuration and workers.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn shard_group(
        &self,
        request: v1::GetShardGroupRequest,
    ) -> Result<v1::ShardGroupInfo, Error> {
        let policy = self.shard_policy(Rpc::BatonRead)?;
        call!(self, policy, BatonClient.get_shard_group(request))
    }

    /// Lists one page of the shard groups that the user may read.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn shard_groups(
        &self,
        request: v1::ListShardGroupsRequest,
    ) -> Result<v1::ListShardGroupsResponse, Error> {
        let policy = self.shard_policy(Rpc::BatonRead)?;
        call!(self, policy, BatonClient.list_shard_groups(request))
    }

    /// Deletes a shard group that has neither workers nor owners.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn delete_shard_group(&self, group: &str) -> Result<(), Error> {
        let policy = self.shard_policy(Rpc::BatonChange)?;
        let group = group.to_owned();
        let request = v1::DeleteShardGroupRequest { group };
        call!(self, policy, BatonClient.delete_shard_group(request))?;
        Ok(())
    }

    /// Drains a worker, or ends its drain. Returns whether the worker is a member.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn drain_shard_worker(
        &self,
        request: v1::DrainShardWorkerRequest,
    ) -> Result<bool, Error> {
        let policy = self.shard_policy(Rpc::BatonChange)?;
        let response = call!(self, policy, BatonClient.drain_shard_worker(request));
        Ok(response?.is_member)
    }

    /// Returns the shards that a worker owns, and the deadline until which they are not granted to another worker.
    ///
    /// An attempt is retried if it takes `timeout` longer than its wait. A retry does not wait, because the previous deadline is
    /// approaching. The call keeps retrying while any endpoint accepts it.
    ///
    /// If the future is dropped, the request may still take effect.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn sync_shards(
        &self,
        request: &v1::SyncShardsRequest,
        timeout: Duration,
    ) -> Result<(v1::SyncShardsResponse, BootInstant), Error> {
        let policy = RequestPolicy {
            limit: None,
            ..self.shard_policy(Rpc::BatonRead)?
        };
        let is_retry = AtomicBool::new(false);
        let send = |via| {
            let mut request = request.clone();
            if is_retry.swap(true, Ordering::Relaxed) {
                request.wait_ms = 0;
            }
            async move {
                let timeout = timeout.saturating_add(Duration::from_millis(request.wait_ms.into()));
                let mut service = BatonClient::new(via).max_decoding_message_size(usize::MAX);
                let sent = BootInstant::now();
                let response = tokio::time::timeout(timeout, service.sync_shards(request)).await;
                let response = response.map_err(|_| Status::unavailable("request timed out"))??;
                Ok(response.map(|response| {
                    let safe = Duration::from_millis(response.safe_ms.into());
                    (response, sent.plus(safe))
                }))
            }
        };
        self.shared.core.call(policy, send).await
    }

    /// Releases shards that a worker owns. Idempotent.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn release_shards(&self, request: &v1::ReleaseShardsRequest) -> Result<(), Error> {
        // Each release names its fencing token, so a repetition is as harmless as that of a read.
        let policy = self.shard_policy(Rpc::BatonRead)?;
        let request = request.clone();
        call!(self, policy, BatonClient.release_shards(request))?;
        Ok(())
    }

    /// Returns the owner of one shard.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn find_shard_owner(
        &self,
        request: v1::FindShardOwnerRequest,
    ) -> Result<v1::FindShardOwnerResponse, Error> {
        let policy = self.shard_policy(Rpc::BatonRead)?;
        call!(self, policy, BatonClient.find_shard_owner(request))
    }

    /// Returns a snapshot of a group's owners, and a stream of the later changes. The stream does not fail over.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn watch_shard_owners(
        &self,
        group: &str,
    ) -> Result<(v1::ShardOwnerChanges, Streaming<v1::ShardOwnerChanges>), Error> {
        let policy = self.shard_policy(Rpc::BatonRead)?;
        // The snapshot is part of the attempt, so that its errors are classified and retried.
        let send = |via| async move {
            let mut service = BatonClient::new(via).max_decoding_message_size(usize::MAX);
            let group = group.to_owned();
            let opened = service.watch_shard_owners(v1::WatchShardOwnersRequest { group });
            let mut changes = opened.await?.into_inner();
            let snapshot = changes.message().await?;
            let snapshot = snapshot.ok_or_else(|| Status::unavailable("the stream ended"))?;
            Ok(tonic::Response::new((snapshot, changes)))
        };
        self.shared.core.call(policy, send).await
    }
}
