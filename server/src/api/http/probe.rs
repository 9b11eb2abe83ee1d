//! Connects the HTTP endpoints to a running member.

use baton_proto::etcdserverpb::AlarmType;
use http::StatusCode;

use super::quota_metrics::QuotaSeries;
use super::{Probe, error};
use crate::api::grpc::Authenticator;
use crate::base::cluster_version::ClusterVersion;
use crate::base::feature_level;
use crate::core::Core;
use crate::rpc::error::RpcError;
use crate::telemetry::metrics::ScrapeValues;

impl Probe {
    /// Creates a probe for the member behind `core`. `quota_bytes` is its configured storage quota.
    pub fn of(core: Core, authenticator: Authenticator, quota_bytes: Option<u64>) -> Self {
        let (local, linearizable, members) = (core.clone(), core.clone(), core.clone());
        let hashes = core.clone();
        Self {
            facts: Box::new(move || facts(&core, quota_bytes)),
            local_read: Box::new(move || {
                if *local.stopping().borrow() {
                    return Err("etcdserver: server stopped".to_owned());
                }
                local.state().read().revision();
                Ok(())
            }),
            linearizable_read: Box::new(move || {
                let core = linearizable.clone();
                Box::pin(async move {
                    let read = core.read_barrier().await;
                    read.map_err(|error| format!("etcdserver: {error}"))
                })
            }),
            members: Box::new(move || members.state().read().members().values().cloned().collect()),
            refusal: Box::new(move |request| {
                let authenticator = authenticator.clone();
                Box::pin(async move {
                    let refusal = authenticator.require_root(&request).await.err()?;
                    let status = match refusal {
                        RpcError::PermissionDenied => StatusCode::FORBIDDEN,
                        _ => StatusCode::UNAUTHORIZED,
                    };
                    Some(error(status, refusal.wire().1))
                })
            }),
            state_hashes: Box::new(move |from| hashes.state_hashes().since(from)),
        }
    }
}

fn facts(core: &Core, quota_bytes: Option<u64>) -> ScrapeValues {
    let status = core.raft_status();
    let disk_bytes = core.disk_bytes();
    let state = core.state().read();
    let used_bytes = state.size_bytes();
    let rate_limits = &core.shared.auth.rate_limits;
    let quotas = QuotaSeries::new(state.quotas(), |user| rate_limits.rejections(user));
    let alarms = state.alarms().iter();
    let refusing = state.alarms_of(core.member_id());
    ScrapeValues {
        member_id: core.member_id(),
        leader: status.leader,
        members: state.members().keys().copied().collect(),
        is_learner: status.is_learner,
        committed: status.committed,
        applied: status.applied,
        pending: core.proposals_pending(),
        cluster_version: ClusterVersion::of(&state),
        level: feature_level::of_cluster(&state),
        revision: state.revision(),
        compact_revision: state.compact_revision(),
        auth_revision: state.auth().revision(),
        keys: state.key_count(),
        // The disk size can lag, because recent writes are only in the journal.
        disk_bytes: disk_bytes.max(used_bytes),
        used_bytes,
        quota_bytes,
        quota_series: quotas.to_string(),
        refusing: refusing.map(|(_, kind)| name(*kind)).collect(),
        alarms: alarms
            .map(|(member, kind)| (*member, name(*kind)))
            .collect(),
    }
}

fn name(alarm: AlarmType) -> &'static str {
    match alarm {
        AlarmType::Nospace => "NOSPACE",
        AlarmType::Corrupt => "CORRUPT",
        AlarmType::None => "UNKNOWN",
    }
}
