//! `etcdserverpb.Cluster` handler: lists and changes the membership.

use baton_proto::etcdserverpb as pb;
use baton_proto::log::Caller;
use baton_proto::peer::member_change::Kind;
use batond_base::config::{Url, member_id};
use batond_coordination::rpc::Context;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::field_limits;
use batond_coordination::rpc::header;
use batond_coordination::rpc::table::cluster as rpcs;
use tonic::{Request, Response, Status};

use super::auth_interceptor::Authenticator;
use super::handlers::handlers;

pub(super) struct Cluster {
    rpc: Context,
}

impl Cluster {
    pub(super) fn new(rpc: &Context) -> Self {
        Self { rpc: rpc.clone() }
    }

    async fn change(&self, caller: &Caller, change: Kind) -> Result<Vec<pb::Member>, RpcError> {
        Authenticator::new(&self.rpc).recheck_root(caller).await?;
        Ok(self.rpc.core.membership().change(change).await?)
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(header::without_revision(&self.rpc.core))
    }
}

/// Validates peer URLs and sorts them as the member ID derivation requires.
fn peer_urls(urls: &[String]) -> Result<Vec<String>, RpcError> {
    field_limits::peer_urls(urls)?;
    let urls = Url::parse_peers(urls).map_err(|_| RpcError::MemberUrlsInvalid)?;
    Ok(urls.iter().map(Url::to_string).collect())
}

handlers!({
    impl pb::cluster_server::Cluster for Cluster {
        async fn member_list(
            &self,
            request: Request<pb::MemberListRequest>,
        ) -> Result<Response<pb::MemberListResponse>, Status> {
            let core = &self.rpc.core;
            self.rpc.admit::<rpcs::MemberList>(&request)?;
            let state = match request.into_inner().linearizable {
                true => core.read_barrier().await.map_err(RpcError::from)?.state(),
                false => core.stale_state(),
            };
            let members = state.members().values().cloned().collect();
            drop(state);
            Ok(Response::new(pb::MemberListResponse {
                header: self.header(),
                members,
            }))
        }

        async fn member_add(
            &self,
            request: Request<pb::MemberAddRequest>,
        ) -> Result<Response<pb::MemberAddResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::MemberAdd>(&request)?;
            let request = request.into_inner();
            let peer_ur_ls = peer_urls(&request.peer_ur_ls)?;
            // The ID is chosen once here, so that the leader and all retries refer to the same member.
            let unique = self.rpc.core.unique_id();
            let member = pb::Member {
                id: member_id(&peer_ur_ls, "", Some(unique)),
                peer_ur_ls,
                is_learner: request.is_learner || request.is_observer,
                is_observer: request.is_observer,
                ..pb::Member::default()
            };
            let members = self.change(&caller, Kind::Add(member.clone())).await?;
            Ok(Response::new(pb::MemberAddResponse {
                header: self.header(),
                member: Some(member),
                members,
            }))
        }

        async fn member_remove(
            &self,
            request: Request<pb::MemberRemoveRequest>,
        ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::MemberRemove>(&request)?;
            let members = self
                .change(&caller, Kind::Remove(request.get_ref().id))
                .await?;
            Ok(Response::new(pb::MemberRemoveResponse {
                header: self.header(),
                members,
            }))
        }

        async fn member_update(
            &self,
            request: Request<pb::MemberUpdateRequest>,
        ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::MemberUpdate>(&request)?;
            let request = request.get_ref();
            let member = pb::Member {
                id: request.id,
                peer_ur_ls: peer_urls(&request.peer_ur_ls)?,
                ..pb::Member::default()
            };
            let members = self.change(&caller, Kind::Update(member)).await?;
            Ok(Response::new(pb::MemberUpdateResponse {
                header: self.header(),
                members,
            }))
        }

        async fn member_promote(
            &self,
            request: Request<pb::MemberPromoteRequest>,
        ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
            let caller = self.rpc.admit::<rpcs::MemberPromote>(&request)?;
            let members = self
                .change(&caller, Kind::Promote(request.get_ref().id))
                .await?;
            Ok(Response::new(pb::MemberPromoteResponse {
                header: self.header(),
                members,
            }))
        }
    }
});
