//! etcd's `v3lockpb.Lock` service.
//!
//! As an extension, the `Lock` response carries the fencing token in the `baton-fencing-token` metadata. An `Unlock` with that
//! metadata releases only that hold, never a later one of the same lease, and succeeds if the hold has already ended.

use baton_proto::log::Caller;
use baton_proto::v3lockpb as pb;
use baton_recipes_core::name::{Interface, Recipe};
use baton_recipes_core::wait_queue::txn;
use baton_state_machine::State;
use batond_coordination::Coordinator;
use batond_coordination::locks::metrics::Kind;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::header;
use batond_coordination::rpc::table::lock as rpcs;
use batond_coordination::rpc::validate::wait_queue_name;
use bytes::Bytes;
use tonic::{Request, Response, Status};

use super::handlers::handlers;

/// The `Lock` service.
pub(super) struct Lock {
    coordinator: Coordinator,
}

/// The outcome of a conditional release.
enum Released {
    /// The key does not exist as of this revision.
    Gone(i64),
    /// A newer key has the same name.
    Replaced,
}

impl Lock {
    pub(super) fn new(coordinator: &Coordinator) -> Self {
        Self {
            coordinator: coordinator.clone(),
        }
    }

    /// Releases the current hold, unless the caller presents only other fencing tokens. Returns the resulting revision.
    async fn unlock(&self, caller: &Caller, key: &Bytes) -> Result<i64, RpcError> {
        if key.is_empty() {
            return Err(RpcError::KeyNotProvided);
        }
        // Check first, so that the response does not reveal whether the key exists.
        self.coordinator
            .core()
            .stale_state()
            .may_write(Some(caller), key)?;
        self.release_current(caller, key).await
    }

    /// Deletes the key if it was created at `create_revision`.
    async fn release(
        &self,
        caller: &Caller,
        key: &Bytes,
        create_revision: i64,
    ) -> Result<Released, RpcError> {
        let txn = txn::delete_if_created(key, create_revision);
        let committed = self.coordinator.rpc.write_at_once(caller, txn).await?;
        let response = committed.response;
        Ok(if response.succeeded || txn::found(&response).is_none() {
            Released::Gone(committed.revision)
        } else {
            Released::Replaced
        })
    }

    /// Deletes the current key, but not a key that replaces it during the call. Returns the resulting revision.
    ///
    /// The applied state is usually current. If it turns out to be stale, this retries after a read barrier.
    async fn release_current(&self, caller: &Caller, key: &Bytes) -> Result<i64, RpcError> {
        let core = self.coordinator.core();
        let tokens = &caller.fencing_tokens;
        let is_meant = |token: &i64| tokens.is_empty() || tokens.contains(token);
        let created = |state: &State| state.create_revision(key).filter(is_meant);
        let stale = created(&core.stale_state());
        if let Some(create_revision) = stale
            && let Released::Gone(revision) = self.release(caller, key, create_revision).await?
        {
            return Ok(revision);
        }
        let barrier = core.read_barrier().await?;
        let current = created(&barrier.state());
        if let Some(create_revision) = current
            && let Released::Gone(revision) = self.release(caller, key, create_revision).await?
        {
            return Ok(revision);
        }
        Ok(barrier.state().revision())
    }
}

handlers!({
    impl pb::lock_server::Lock for Lock {
        async fn lock(
            &self,
            request: Request<pb::LockRequest>,
        ) -> Result<Response<pb::LockResponse>, Status> {
            let core = self.coordinator.core();
            let caller = self.coordinator.rpc.admit::<rpcs::Lock>(&request)?;
            let pb::LockRequest { name, lease } = request.get_ref();
            wait_queue_name(name, Recipe::Lock, Interface::Etcd)?;
            let held = self
                .coordinator
                .hold(&caller, Kind::Lock, request.metadata(), name, *lease, None)
                .await
                .map_err(RpcError::into_wrapped_status)?;
            let response = pb::LockResponse {
                header: Some(header::at(core, held.since)),
                key: held.waiter.key().clone(),
            };
            Ok(held.respond(response))
        }

        async fn unlock(
            &self,
            request: Request<pb::UnlockRequest>,
        ) -> Result<Response<pb::UnlockResponse>, Status> {
            let core = self.coordinator.core();
            let caller = self.coordinator.rpc.admit::<rpcs::Unlock>(&request)?;
            let pb::UnlockRequest { key } = request.into_inner();
            let revision = self
                .unlock(&caller, &key)
                .await
                .map_err(RpcError::into_wrapped_status)?;
            Ok(Response::new(pb::UnlockResponse {
                header: Some(header::at(core, revision)),
            }))
        }
    }
});
