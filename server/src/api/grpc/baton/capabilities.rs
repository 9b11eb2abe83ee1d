//! The GetCapabilities RPC.

use baton_proto::HTTP_PATHS;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_base::config::BATON_VERSION;
use batond_base::feature_level::{
    self, WITH_CALLS, WITH_COUNTER_ADDITIONS, WITH_GUARDS, WITH_JOB_OPTIONS, WITH_JOB_PIPELINES,
    WITH_JOB_RELATIONS, WITH_QUEUE_STEPS, WITH_QUOTAS, WITH_SESSION_PRIORITIES, WITH_SESSIONS,
};
use batond_coordination::Coordinator;
use batond_coordination::rpc::error::RpcError;

/// Each feature, in alphabetical order, with the cluster feature level that it needs. 0 means that it depends only on this member.
const FEATURES: [(&str, u32); 22] = [
    ("batches", 0),
    ("client-renewed-claims", WITH_QUEUE_STEPS),
    ("counter-additions", WITH_COUNTER_ADDITIONS),
    ("error-reasons", 0),
    ("field-validation", 0),
    ("hold-history", WITH_GUARDS),
    ("inspection", 0),
    ("job-options", WITH_JOB_OPTIONS),
    ("job-pipelines", WITH_JOB_PIPELINES),
    ("job-relations", WITH_JOB_RELATIONS),
    ("keep-on-disconnect", 0),
    ("loss-codes", 0),
    ("observe-election", 0),
    ("quotas", WITH_QUOTAS),
    ("request-ids", WITH_CALLS),
    ("schedules", WITH_QUEUE_STEPS),
    ("session-priorities", WITH_SESSION_PRIORITIES),
    ("sessions", WITH_SESSIONS),
    ("shards", WITH_SESSIONS),
    ("strict-resumption", 0),
    ("sub-second-ttl", WITH_GUARDS),
    ("write-guards", WITH_GUARDS),
];

/// Returns what this member and its cluster support, according to this member's state.
pub(super) async fn get(
    coordinator: &Coordinator,
    _: &Caller,
    _: pb::GetCapabilitiesRequest,
) -> Result<pb::Capabilities, RpcError> {
    let rpc = &coordinator.rpc;
    let level = feature_level::of_cluster(&rpc.core.state().read());
    let paths = HTTP_PATHS.iter().map(|(path, _)| *path);
    let paths = paths.filter(|path| path.starts_with("/v1/"));
    Ok(pb::Capabilities {
        version: BATON_VERSION.to_owned(),
        features: features_at(level).map(str::to_owned).collect(),
        paths: paths.map(str::to_owned).collect(),
        min_ttl_ms: u32::try_from(rpc.limits.min_hold_ttl.as_millis()).unwrap_or(u32::MAX),
        max_request_bytes: rpc.limits.max_request_bytes as u64,
        cluster_incarnation: rpc.core.incarnation().id,
    })
}

fn features_at(level: u32) -> impl Iterator<Item = &'static str> {
    let usable = FEATURES.iter().filter(move |(_, needed)| *needed <= level);
    usable.map(|(name, _)| *name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_in_alphabetical_order() {
        assert!(features_at(feature_level::LEVEL).is_sorted());
    }

    #[test]
    fn a_feature_is_listed_only_once_all_members_support_it() {
        let has = |level, name| features_at(level).any(|it| it == name);
        assert!(has(WITH_SESSIONS, "sessions"));
        assert!(!has(WITH_SESSIONS - 1, "sessions"));
        assert!(has(0, "error-reasons"));
    }
}
