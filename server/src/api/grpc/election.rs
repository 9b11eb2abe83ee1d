//! etcd's `v3electionpb.Election` service.
//!
//! As an extension, the `Campaign` response carries the fencing token, which equals the leader key's `rev`, in the
//! `baton-fencing-token` metadata. A candidate whose key is deleted fails immediately and never wins.

use baton_proto::log::Caller;
use baton_proto::v3electionpb as pb;
use baton_recipes_core::name::{Interface, Recipe};
use baton_recipes_core::wait_queue::txn;
use baton_state_machine::KeyRange;
use batond_coordination::Coordinator;
use batond_coordination::elections::etcd_observe;
use batond_coordination::locks::metrics::Kind;
use batond_coordination::locks::wait_queue;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::table::election as rpcs;
use batond_coordination::rpc::validate::wait_queue_name;
use batond_coordination::rpc::{header, metadata};
use batond_replication::core::admission::txn_cost;
use batond_replication::core::scan;
use tonic::{Request, Response, Status};

use super::handlers::handlers;
use super::message_body::{self, Placeholder};

/// The `Election` service.
pub(super) struct Election {
    coordinator: Coordinator,
}

impl Election {
    pub(super) fn new(coordinator: &Coordinator) -> Self {
        Self {
            coordinator: coordinator.clone(),
        }
    }

    /// Writes the value if the leader key is still current. Returns the resulting revision.
    async fn put(&self, caller: &Caller, request: pb::ProclaimRequest) -> Result<i64, RpcError> {
        let rpc = &self.coordinator.rpc;
        let leader = request.leader.ok_or(RpcError::LeaderNotProvided)?;
        if leader.key.is_empty() {
            return Err(RpcError::KeyNotProvided);
        }
        // Revision 0 would match a missing key.
        if leader.rev <= 0 {
            return Err(RpcError::ElectionNotLeader);
        }
        let put = txn::put_if_created(&leader.key, leader.rev, request.value);
        let ticket = rpc.admit_acquisition(caller, txn_cost(&put)).await?;
        let committed = rpc.core.propose(ticket.by(caller), put).await?;
        match committed.response.succeeded {
            true => Ok(committed.revision),
            false => Err(RpcError::ElectionNotLeader),
        }
    }

    /// Deletes the leader key if it is still current. Returns the resulting revision.
    async fn delete(
        &self,
        caller: &Caller,
        leader: Option<pb::LeaderKey>,
    ) -> Result<i64, RpcError> {
        let rpc = &self.coordinator.rpc;
        let leader = leader.ok_or(RpcError::LeaderNotProvided)?;
        if leader.key.is_empty() {
            return Err(RpcError::KeyNotProvided);
        }
        let delete = txn::delete_if_created(&leader.key, leader.rev);
        Ok(rpc.write_at_once(caller, delete).await?.revision)
    }

    async fn first(&self, caller: &Caller, name: &[u8]) -> Result<pb::LeaderResponse, RpcError> {
        let core = self.coordinator.core();
        core.read_barrier().await?;
        let first = wait_queue::first_created(&KeyRange::directory(name));
        let (range, revision) = scan::range(core, caller, &first).await?;
        let kv = range.kvs.into_iter().next();
        Ok(pb::LeaderResponse {
            header: Some(header::at(core, revision)),
            kv: Some(kv.ok_or(RpcError::ElectionNoLeader)?),
        })
    }
}

handlers!({
    impl pb::election_server::Election for Election {
        type ObserveStream = Placeholder<pb::LeaderResponse>;

        async fn campaign(
            &self,
            request: Request<pb::CampaignRequest>,
        ) -> Result<Response<pb::CampaignResponse>, Status> {
            let core = self.coordinator.core();
            let caller = self.coordinator.rpc.admit::<rpcs::Campaign>(&request)?;
            let pb::CampaignRequest { name, lease, value } = request.get_ref();
            wait_queue_name(name, Recipe::Election, Interface::Etcd)?;
            let value = Some(value.clone());
            let held = self
                .coordinator
                .hold(
                    &caller,
                    Kind::Election,
                    request.metadata(),
                    name,
                    *lease,
                    value,
                )
                .await
                .map_err(RpcError::into_wrapped_status)?;
            let response = pb::CampaignResponse {
                // As in etcd, the revision at which the key was created, however long the candidate waited.
                header: Some(header::at(core, held.waiter.entered_at)),
                leader: Some(pb::LeaderKey {
                    name: name.clone(),
                    key: held.waiter.key().clone(),
                    rev: held.waiter.create_revision,
                    lease: held.lease,
                }),
            };
            Ok(held.respond(response))
        }

        async fn proclaim(
            &self,
            request: Request<pb::ProclaimRequest>,
        ) -> Result<Response<pb::ProclaimResponse>, Status> {
            let core = self.coordinator.core();
            let caller = self.coordinator.rpc.admit::<rpcs::Proclaim>(&request)?;
            let put = self.put(&caller, request.into_inner()).await;
            let revision = put.map_err(RpcError::into_wrapped_status)?;
            Ok(Response::new(pb::ProclaimResponse {
                header: Some(header::at(core, revision)),
            }))
        }

        async fn leader(
            &self,
            request: Request<pb::LeaderRequest>,
        ) -> Result<Response<pb::LeaderResponse>, Status> {
            let caller = self.coordinator.rpc.admit::<rpcs::Leader>(&request)?;
            let name = &request.get_ref().name;
            wait_queue_name(name, Recipe::Election, Interface::Etcd)?;
            let first = self.first(&caller, name).await;
            Ok(Response::new(first.map_err(RpcError::into_wrapped_status)?))
        }

        async fn observe(
            &self,
            request: Request<pb::LeaderRequest>,
        ) -> Result<Response<Placeholder<pb::LeaderResponse>>, Status> {
            let core = self.coordinator.core();
            let caller = self.coordinator.rpc.admit::<rpcs::Observe>(&request)?;
            let end =
                metadata::stream_end(core.clone(), metadata::requires_leader(request.metadata()));
            let name = &request.get_ref().name;
            wait_queue_name(name, Recipe::Election, Interface::Etcd)?;
            Ok(message_body::respond_charged(etcd_observe::leaders(
                self.coordinator.clone(),
                caller,
                name,
                end,
            )))
        }

        async fn resign(
            &self,
            request: Request<pb::ResignRequest>,
        ) -> Result<Response<pb::ResignResponse>, Status> {
            let core = self.coordinator.core();
            let caller = self.coordinator.rpc.admit::<rpcs::Resign>(&request)?;
            let delete = self.delete(&caller, request.into_inner().leader).await;
            let revision = delete.map_err(RpcError::into_wrapped_status)?;
            Ok(Response::new(pb::ResignResponse {
                header: Some(header::at(core, revision)),
            }))
        }
    }
});
