//! The Maintenance API: a member's status, store and leadership. Requests go to the current endpoint; [`Client::at`] selects
//! another.

use baton_proto::etcdserverpb as pb;
use pb::alarm_request::AlarmAction;
use pb::downgrade_request::DowngradeAction;
use pb::maintenance_client::MaintenanceClient;

use crate::core::{RequestPolicy, call};
use crate::parts::Parts;
use crate::retry::Rpc;
use crate::{Client, Error};

impl Client {
    /// Send policy for a request about one member, which needs no leader.
    fn member_policy(&self, rpc: Rpc<'_>) -> RequestPolicy {
        RequestPolicy {
            require_leader: false,
            ..self.policy(rpc)
        }
    }

    /// Like `member_policy`, without a timeout, for requests whose duration grows with the store.
    fn long_running_policy(&self, rpc: Rpc<'_>) -> RequestPolicy {
        RequestPolicy {
            limit: None,
            ..self.member_policy(rpc)
        }
    }

    /// Returns the member's version, store size, leader and errors.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn status(&self) -> Result<pb::StatusResponse, Error> {
        let policy = self.member_policy(Rpc::Status);
        call!(self, policy, MaintenanceClient.status(pb::StatusRequest {}))
    }

    /// Lists, raises or clears alarms. With `Get`, `member_id` 0 means all members.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn alarm(
        &self,
        action: AlarmAction,
        member_id: u64,
        alarm: pb::AlarmType,
    ) -> Result<pb::AlarmResponse, Error> {
        let request = pb::AlarmRequest {
            action: action.into(),
            member_id,
            alarm: alarm.into(),
        };
        call!(
            self,
            self.policy(Rpc::Alarm(action)),
            MaintenanceClient.alarm(request)
        )
    }

    /// Returns the store's unused space to the file system. The member may be unavailable in the meantime. The call has no
    /// timeout once the member has accepted it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn defragment(&self) -> Result<pb::DefragmentResponse, Error> {
        let policy = self.long_running_policy(Rpc::Defragment);
        call!(
            self,
            policy,
            MaintenanceClient.defragment(pb::DefragmentRequest {})
        )
    }

    /// Returns a hash of the member's entire store. The call has no timeout once the member has accepted it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn hash(&self) -> Result<pb::HashResponse, Error> {
        let policy = self.long_running_policy(Rpc::Hash);
        call!(self, policy, MaintenanceClient.hash(pb::HashRequest {}))
    }

    /// Returns a hash of the MVCC store up to `revision` (0 for the current revision), which should match on every member. The
    /// call has no timeout once the member has accepted it.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn hash_kv(&self, revision: i64) -> Result<pb::HashKvResponse, Error> {
        let policy = self.long_running_policy(Rpc::HashKv);
        call!(
            self,
            policy,
            MaintenanceClient.hash_kv(pb::HashKvRequest { revision })
        )
    }

    /// Streams a backup of the member's store.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn snapshot(&self) -> Result<Parts<pb::SnapshotResponse>, Error> {
        let policy = self.long_running_policy(Rpc::Snapshot);
        let stream = call!(
            self,
            policy,
            MaintenanceClient.snapshot(pb::SnapshotRequest {})
        );
        Ok(Parts::new(stream?, self))
    }

    /// Transfers Raft leadership to the member `target_id`. The request must be sent to the current leader.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn move_leader(&self, target_id: u64) -> Result<pb::MoveLeaderResponse, Error> {
        let request = pb::MoveLeaderRequest { target_id };
        call!(
            self,
            self.policy(Rpc::MoveLeader),
            MaintenanceClient.move_leader(request)
        )
    }

    /// Validates, enables or cancels a downgrade of the cluster to `version`.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn downgrade(
        &self,
        action: DowngradeAction,
        version: impl Into<String>,
    ) -> Result<pb::DowngradeResponse, Error> {
        let request = pb::DowngradeRequest {
            action: action.into(),
            version: version.into(),
        };
        call!(
            self,
            self.policy(Rpc::Downgrade(action)),
            MaintenanceClient.downgrade(request)
        )
    }
}
