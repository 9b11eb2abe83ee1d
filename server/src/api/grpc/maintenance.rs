//! `etcdserverpb.Maintenance` handler: status, alarms, defragmentation, hashes, snapshots and leader transfer.

use baton_proto::etcdserverpb as pb;
use baton_proto::etcdserverpb::AlarmType;
use baton_proto::etcdserverpb::alarm_request::AlarmAction;
use baton_proto::etcdserverpb::downgrade_request::DowngradeAction;
use batond_base::cluster_version::ClusterVersion;
use batond_base::config::ETCD_VERSION;
use batond_base::feature_level;
use batond_coordination::rpc::Context;
use batond_coordination::rpc::error::RpcError;
use batond_coordination::rpc::header;
use batond_coordination::rpc::metadata::LINEARIZABLE;
use batond_coordination::rpc::table::maintenance as rpcs;
use batond_replication::core::TransferError;
use batond_replication::core::scan;
use metrics::histogram;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::handlers::handlers;
use super::snapshot;

pub(super) struct Maintenance {
    rpc: Context,
}

impl Maintenance {
    pub(super) fn new(rpc: &Context) -> Self {
        Self { rpc: rpc.clone() }
    }

    async fn hash(&self, revision: i64) -> Result<pb::HashKvResponse, RpcError> {
        let core = &self.rpc.core;
        if core.maintenance().compaction_hashes().is_pending(revision) {
            self.rpc.compactor.try_wait_removed(revision).await;
        }
        let (hash, current) = match core.maintenance().compaction_hashes().get(revision) {
            Some(hash) => (hash, core.stale_state().revision()),
            None => scan::hash(core, revision).await?,
        };
        Ok(pb::HashKvResponse {
            header: Some(header::at(core, current)),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.hash_revision,
        })
    }
}

handlers!({
    impl pb::maintenance_server::Maintenance for Maintenance {
        type SnapshotStream = snapshot::Responses;

        async fn status(
            &self,
            request: Request<pb::StatusRequest>,
        ) -> Result<Response<pb::StatusResponse>, Status> {
            let core = &self.rpc.core;
            self.rpc.admit::<rpcs::Status>(&request)?;
            let raft = core.membership().raft_status();
            let (revision, in_use, alarms, version, level) = {
                let state = core.stale_state();
                let level = feature_level::of_cluster(&state);
                (
                    state.revision(),
                    state.size_bytes(),
                    state.alarms().clone(),
                    ClusterVersion::of(&state),
                    level,
                )
            };
            let mut errors = Vec::new();
            if raft.leader == 0 {
                errors.push(RpcError::NoLeader.wire().1.to_owned());
            }
            errors.extend(alarms.iter().map(|(member, alarm)| {
                format!("memberID:{member} alarm:{} ", alarm.as_str_name())
            }));
            // Tools expect this field, and JSON omits zero values.
            let in_use = in_use.max(1);
            // Tools divide by the size and expect it to include the bytes in use.
            let size = core.maintenance().disk_bytes().max(in_use);
            Ok(Response::new(pb::StatusResponse {
                header: Some(pb::ResponseHeader {
                    raft_term: raft.term,
                    ..header::at(core, revision)
                }),
                version: ETCD_VERSION.to_owned(),
                db_size: bytes(size),
                leader: raft.leader,
                raft_index: raft.committed,
                raft_term: raft.term,
                raft_applied_index: raft.applied,
                errors,
                db_size_in_use: bytes(in_use),
                is_learner: raft.is_learner,
                storage_version: version
                    .map_or_else(String::new, ClusterVersion::to_storage_version),
                db_size_quota: bytes(core.quota_bytes().unwrap_or(0)),
                downgrade_info: Some(pb::DowngradeInfo::default()),
                level,
            }))
        }

        async fn alarm(
            &self,
            request: Request<pb::AlarmRequest>,
        ) -> Result<Response<pb::AlarmResponse>, Status> {
            let core = &self.rpc.core;
            let caller = self.rpc.admit::<rpcs::Alarm>(&request)?;
            let request = request.into_inner();
            if request.action == AlarmAction::Get as i32 {
                let (revision, alarms) = {
                    let state = core.read_barrier().await.map_err(RpcError::from)?.state();
                    let wanted = |alarm: &AlarmType| {
                        request.alarm == AlarmType::None as i32 || request.alarm == *alarm as i32
                    };
                    let alarms = state.alarms().iter().filter(|(_, alarm)| wanted(alarm));
                    let alarms = alarms.map(|(member_id, alarm)| pb::AlarmMember {
                        member_id: *member_id,
                        alarm: *alarm as i32,
                    });
                    (state.revision(), alarms.collect())
                };
                return Ok(Response::new(pb::AlarmResponse {
                    header: Some(header::at(core, revision)),
                    alarms,
                }));
            }
            let committed = self.rpc.write_at_once(&caller, request).await?;
            Ok(Response::new(pb::AlarmResponse {
                header: Some(header::at(core, committed.revision)),
                ..committed.response
            }))
        }

        async fn defragment(
            &self,
            request: Request<pb::DefragmentRequest>,
        ) -> Result<Response<pb::DefragmentResponse>, Status> {
            let core = self.rpc.core.clone();
            self.rpc.admit::<rpcs::Defragment>(&request)?;
            let compacted = core.stale_state().compact_revision();
            self.rpc.compactor.try_wait_removed(compacted).await;
            match core.maintenance().reclaim().await {
                Ok(()) => Ok(Response::new(pb::DefragmentResponse { header: None })),
                Err(error) => {
                    tracing::error!(%error, "defragmentation failed");
                    Err(match batond_storage::out_of_space(&error) {
                        true => RpcError::ReclaimNeedsSpace.into(),
                        false => RpcError::ReclaimFailed.into(),
                    })
                }
            }
        }

        /// etcd hashes its whole database file; here only the key space is comparable.
        async fn hash(
            &self,
            request: Request<pb::HashRequest>,
        ) -> Result<Response<pb::HashResponse>, Status> {
            self.rpc.admit::<rpcs::Hash>(&request)?;
            let started = Instant::now();
            let pb::HashKvResponse { header, hash, .. } = self.hash(0).await?;
            histogram!("etcd_mvcc_hash_duration_seconds").record(started.elapsed());
            Ok(Response::new(pb::HashResponse { header, hash }))
        }

        async fn hash_kv(
            &self,
            request: Request<pb::HashKvRequest>,
        ) -> Result<Response<pb::HashKvResponse>, Status> {
            self.rpc.admit::<rpcs::HashKV>(&request)?;
            let started = Instant::now();
            let response = self.hash(request.into_inner().revision).await?;
            histogram!("etcd_mvcc_hash_rev_duration_seconds").record(started.elapsed());
            Ok(Response::new(response))
        }

        async fn move_leader(
            &self,
            request: Request<pb::MoveLeaderRequest>,
        ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
            let core = &self.rpc.core;
            self.rpc.admit::<rpcs::MoveLeader>(&request)?;
            let target = request.into_inner().target_id;
            if !core.membership().is_leader() {
                return Err(RpcError::NotLeader.into());
            }
            let is_voter = {
                let state = core.stale_state();
                state.members().get(&target).is_some_and(|m| !m.is_learner)
            };
            if !is_voter {
                return Err(RpcError::BadLeaderTransferee.into());
            }
            if target != core.member_id() {
                match core.membership().transfer_leader(target).await {
                    Ok(next) if next == target => {}
                    // etcd would wait for `target` until the timeout and then return this error.
                    Ok(_) | Err(TransferError::Timeout) => {
                        return Err(RpcError::TimeoutLeaderTransfer.into());
                    }
                    Err(TransferError::Refused) => return Err(RpcError::BadLeaderTransferee.into()),
                    Err(TransferError::Stopped) => return Err(RpcError::Stopped.into()),
                }
            }
            Ok(Response::new(pb::MoveLeaderResponse { header: None }))
        }

        async fn snapshot(
            &self,
            request: Request<pb::SnapshotRequest>,
        ) -> Result<Response<snapshot::Responses>, Status> {
            let core = &self.rpc.core;
            self.rpc.admit::<rpcs::Snapshot>(&request)?;
            if request.metadata().contains_key(LINEARIZABLE) {
                core.read_barrier().await.map_err(RpcError::from)?;
            }
            // Otherwise the snapshot would include space for rows that compaction is about to remove.
            let compacted = core.stale_state().compact_revision();
            self.rpc.compactor.try_wait_removed(compacted).await;
            Ok(Response::new(snapshot::send(core).await?))
        }

        /// Mixed-version clusters need no downgrade mode: the [`feature_level`] keeps new formats unused while an older member
        /// runs. So there is nothing to enable, and cancelling succeeds as in etcd.
        async fn downgrade(
            &self,
            request: Request<pb::DowngradeRequest>,
        ) -> Result<Response<pb::DowngradeResponse>, Status> {
            let core = &self.rpc.core;
            self.rpc.admit::<rpcs::Downgrade>(&request)?;
            let request = request.into_inner();
            let action = DowngradeAction::try_from(request.action);
            let action = action.map_err(|_| RpcError::UnknownMethod)?;
            let target = match action {
                DowngradeAction::Cancel => None,
                DowngradeAction::Validate | DowngradeAction::Enable => {
                    Some(ClusterVersion::parse(&request.version).ok_or(RpcError::DowngradeFormat)?)
                }
            };
            let (revision, version) = {
                let state = core.read_barrier().await.map_err(RpcError::from)?.state();
                (state.revision(), ClusterVersion::of(&state))
            };
            let version = version.ok_or(RpcError::ClusterVersionUnknown)?;
            if target.is_some() && target != version.before() {
                return Err(RpcError::DowngradeTarget.into());
            }
            if action == DowngradeAction::Enable {
                return Err(RpcError::DowngradeNotEnabled.into());
            }
            Ok(Response::new(pb::DowngradeResponse {
                header: Some(header::at(core, revision)),
                version: version.to_string(),
            }))
        }
    }
});

fn bytes(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
