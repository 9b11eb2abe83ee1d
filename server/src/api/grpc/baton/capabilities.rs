//! The GetCapabilities RPC.

use baton_proto::HTTP_PATHS;
use baton_proto::log::Caller;
use baton_proto::v1 as pb;
use batond_base::config::BATON_VERSION;
use batond_base::feature_level::{self, LEVEL};
use batond_coordination::Coordinator;
use batond_coordination::rpc::error::RpcError;

/// The features, in alphabetical order.
const FEATURES: [&str; 22] = [
    "batches",
    "client-renewed-claims",
    "counter-additions",
    "error-reasons",
    "field-validation",
    "hold-history",
    "inspection",
    "job-options",
    "job-pipelines",
    "job-relations",
    "keep-on-disconnect",
    "loss-codes",
    "observe-election",
    "quotas",
    "request-ids",
    "schedules",
    "session-priorities",
    "sessions",
    "shards",
    "strict-resumption",
    "sub-second-ttl",
    "write-guards",
];

/// Returns what this member and its cluster support.
pub(super) async fn get(
    coordinator: &Coordinator,
    _: &Caller,
    _: pb::GetCapabilitiesRequest,
) -> Result<pb::Capabilities, RpcError> {
    let rpc = &coordinator.rpc;
    let mut level = rpc.core.feature_level();
    if level < LEVEL {
        // Clients refuse an older cluster, so a member that lags must not report one.
        level = feature_level::of_cluster(&rpc.core.read_barrier().await?.state());
    }
    let paths = HTTP_PATHS.iter().map(|(path, _)| *path);
    let paths = paths.filter(|path| path.starts_with("/v1/"));
    Ok(pb::Capabilities {
        version: BATON_VERSION.to_owned(),
        features: FEATURES.map(str::to_owned).into(),
        paths: paths.map(str::to_owned).collect(),
        min_ttl_ms: u32::try_from(rpc.limits.min_hold_ttl.as_millis()).unwrap_or(u32::MAX),
        max_request_bytes: rpc.limits.max_request_bytes as u64,
        cluster_incarnation: rpc.core.incarnation().id,
        feature_level: level,
        cluster_version: feature_level::release(level).to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_in_alphabetical_order() {
        assert!(FEATURES.is_sorted());
    }
}
