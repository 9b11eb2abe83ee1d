//! The Cluster API: listing and changing members.

use baton_proto::etcdserverpb as pb;
use pb::cluster_client::ClusterClient;

use crate::core::{RequestPolicy, call};
use crate::retry::Rpc;
use crate::{Client, Error};

impl Client {
    /// Lists the members. With `linearizable`, the list is confirmed with the leader. Otherwise it is the responding member's
    /// local view, which needs no leader.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn member_list(&self, linearizable: bool) -> Result<pb::MemberListResponse, Error> {
        let policy = RequestPolicy {
            require_leader: linearizable,
            ..self.policy(Rpc::MemberList)
        };
        let request = pb::MemberListRequest { linearizable };
        call!(self, policy, ClusterClient.member_list(request))
    }

    /// Adds a member with the given peer URLs. A learner replicates the Raft log but does not vote.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn member_add(
        &self,
        peer_urls: Vec<String>,
        is_learner: bool,
    ) -> Result<pb::MemberAddResponse, Error> {
        let request = pb::MemberAddRequest {
            peer_ur_ls: peer_urls,
            is_learner,
            is_observer: false,
        };
        call!(
            self,
            self.policy(Rpc::MemberAdd),
            ClusterClient.member_add(request)
        )
    }

    /// Removes a member.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn member_remove(&self, id: u64) -> Result<pb::MemberRemoveResponse, Error> {
        let request = pb::MemberRemoveRequest { id };
        call!(
            self,
            self.policy(Rpc::MemberRemove),
            ClusterClient.member_remove(request)
        )
    }

    /// Updates the peer URLs of a member.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn member_update(
        &self,
        id: u64,
        peer_urls: Vec<String>,
    ) -> Result<pb::MemberUpdateResponse, Error> {
        let request = pb::MemberUpdateRequest {
            id,
            peer_ur_ls: peer_urls,
        };
        call!(
            self,
            self.policy(Rpc::MemberUpdate),
            ClusterClient.member_update(request)
        )
    }

    /// Promotes a learner to a voting member.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn member_promote(&self, id: u64) -> Result<pb::MemberPromoteResponse, Error> {
        let request = pb::MemberPromoteRequest { id };
        call!(
            self,
            self.policy(Rpc::MemberPromote),
            ClusterClient.member_promote(request)
        )
    }

    /// Replaces the endpoints with the client URLs of all voting members, and returns them. A member that has not started yet
    /// has no client URLs. If no member has any, the endpoints are unchanged.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn sync_endpoints(&self) -> Result<Vec<String>, Error> {
        let members = self.member_list(true).await?.members;
        let voters = members.into_iter().filter(|member| !member.is_learner);
        let urls: Vec<String> = voters.flat_map(|member| member.client_ur_ls).collect();
        if !urls.is_empty() {
            self.set_endpoints(&urls)?;
        }
        Ok(self.endpoints())
    }
}
