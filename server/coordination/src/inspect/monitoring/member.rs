//! The status of a member, for its metrics and health checks.

use baton_proto::etcdserverpb::AlarmType;
use batond_base::cluster_version::ClusterVersion;
use batond_base::feature_level;
use batond_base::telemetry::metrics::ScrapeValues;
use batond_replication::core::Core;

/// Reads the member's current status.
pub fn scrape_values(core: &Core) -> ScrapeValues {
    let status = core.membership().raft_status();
    let disk_bytes = core.maintenance().disk_bytes();
    let state = core.stale_state();
    let used_bytes = state.size_bytes();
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
        health: core.health().report(),
        keys: state.key_count(),
        // The disk size can lag, because recent writes are only in the journal.
        disk_bytes: disk_bytes.max(used_bytes),
        used_bytes,
        quota_bytes: core.quota_bytes(),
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
