//! The Cluster API: listing and changing members.

use baton_proto::etcdserverpb as pb;
use pb::cluster_client::ClusterClient;

use crate::core::{RequestPolicy, call};
use crate::retry::Rpc;
use crate::{Client, Error};

/// First cluster feature level that supports observers.
const OBSERVERS_LEVEL: u32 = 15;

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

    /// Adds an observer: a member that serves all client calls and never votes.
    ///
    /// # Errors
    /// See [`Error`]. Returns [`Error::Invalid`] if the cluster does not support observers.
    pub async fn member_add_observer(
        &self,
        peer_urls: Vec<String>,
    ) -> Result<pb::MemberAddResponse, Error> {
        // etcd reports level 0, and would ignore the role and add a learner.
        let level = self.status().await?.level;
        if level < OBSERVERS_LEVEL {
            return Err(Error::Invalid(format!(
                "observers require a Baton cluster at feature level {OBSERVERS_LEVEL}, but the level is {level}: start and upgrade \
                 all members first"
            )));
        }
        let request = pb::MemberAddRequest {
            peer_ur_ls: peer_urls,
            is_learner: true,
            is_observer: true,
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

    /// Replaces the endpoints with the client URLs of all voting members and observers, and returns them. A member that has not
    /// started yet has no client URLs. If no member has any, the endpoints are unchanged.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn sync_endpoints(&self) -> Result<Vec<String>, Error> {
        let members = self.member_list(true).await?.members;
        let serving = members
            .into_iter()
            .filter(|member| !member.is_learner || member.is_observer);
        let urls: Vec<String> = serving.flat_map(|member| member.client_ur_ls).collect();
        if !urls.is_empty() {
            self.set_endpoints(&urls)?;
        }
        Ok(self.endpoints())
    }
}
