//! Flags of older etcd releases that existing deployments still pass.

use super::Effect::{Ignored, OldNameOf, Refused};
use super::{Flag, flag};
use crate::config::value::Kind::{self, Bool, Duration, Text, Uint};

const CHECKPOINT: &str = "long leases that go unrenewed are always checkpointed";
const GONE: &str = "the flag is obsolete, in etcd as well";

pub(in crate::config) const LEGACY: &[Flag] = &[
    old(
        "experimental-initial-corrupt-check",
        Bool,
        "initial-corrupt-check",
    ),
    old(
        "experimental-corrupt-check-time",
        Duration,
        "corrupt-check-time",
    ),
    old(
        "experimental-compact-hash-check-enabled",
        Bool,
        "compact-hash-check-enabled",
    ),
    old(
        "experimental-compact-hash-check-time",
        Duration,
        "compact-hash-check-time",
    ),
    old(
        "experimental-compaction-batch-limit",
        Uint,
        "compaction-batch-limit",
    ),
    old(
        "experimental-compaction-sleep-interval",
        Duration,
        "compaction-sleep-interval",
    ),
    old(
        "experimental-watch-progress-notify-interval",
        Duration,
        "watch-progress-notify-interval",
    ),
    old(
        "experimental-downgrade-check-time",
        Duration,
        "downgrade-check-time",
    ),
    old(
        "experimental-warning-apply-duration",
        Duration,
        "warning-apply-duration",
    ),
    old(
        "experimental-warning-unary-request-duration",
        Duration,
        "warning-unary-request-duration",
    ),
    old("experimental-memory-mlock", Bool, "memory-mlock"),
    old(
        "experimental-bootstrap-defrag-threshold-megabytes",
        Uint,
        "bootstrap-defrag-threshold-megabytes",
    ),
    old(
        "experimental-snapshot-catchup-entries",
        Uint,
        "snapshot-catchup-entries",
    ),
    old(
        "experimental-peer-skip-client-san-verification",
        Bool,
        "peer-skip-client-san-verification",
    ),
    old("experimental-max-learners", Uint, "max-learners"),
    old(
        "experimental-enable-distributed-tracing",
        Bool,
        "enable-distributed-tracing",
    ),
    old(
        "experimental-distributed-tracing-address",
        Text,
        "distributed-tracing-address",
    ),
    old(
        "experimental-distributed-tracing-service-name",
        Text,
        "distributed-tracing-service-name",
    ),
    old(
        "experimental-distributed-tracing-instance-id",
        Text,
        "distributed-tracing-instance-id",
    ),
    old(
        "experimental-distributed-tracing-sampling-rate",
        Uint,
        "distributed-tracing-sampling-rate",
    ),
    flag(
        "experimental-enable-lease-checkpoint",
        "false",
        Bool,
        Ignored(CHECKPOINT),
        "",
    ),
    flag(
        "experimental-enable-lease-checkpoint-persist",
        "false",
        Bool,
        Ignored(CHECKPOINT),
        "",
    ),
    flag(
        "experimental-txn-mode-write-with-shared-buffer",
        "true",
        Bool,
        Ignored("Baton has no shared transaction buffer"),
        "",
    ),
    flag(
        "experimental-stop-grpc-service-on-defrag",
        "false",
        Bool,
        Ignored("defragmentation does not block requests"),
        "",
    ),
    flag(
        "experimental-enable-v2v3",
        "",
        Text,
        Ignored("the v2 API uses a separate keyspace"),
        "",
    ),
    flag("proxy", "off", Text, Refused("Baton has no proxy mode"), ""),
    flag("proxy-failure-wait", "5000", Uint, Ignored(GONE), ""),
    flag("proxy-refresh-interval", "30000", Uint, Ignored(GONE), ""),
    flag("proxy-dial-timeout", "1000", Uint, Ignored(GONE), ""),
    flag("proxy-write-timeout", "5000", Uint, Ignored(GONE), ""),
    flag("proxy-read-timeout", "0", Uint, Ignored(GONE), ""),
    flag("cluster-active-size", "", Text, Ignored(GONE), ""),
    flag("cluster-remove-delay", "", Text, Ignored(GONE), ""),
    flag("cluster-sync-interval", "", Text, Ignored(GONE), ""),
    flag("config", "", Text, Ignored(GONE), ""),
    flag("force", "", Text, Ignored(GONE), ""),
    flag("max-result-buffer", "", Text, Ignored(GONE), ""),
    flag("max-retry-attempts", "", Text, Ignored(GONE), ""),
    flag("peer-heartbeat-interval", "", Text, Ignored(GONE), ""),
    flag("peer-election-timeout", "", Text, Ignored(GONE), ""),
    flag("retry-interval", "", Text, Ignored(GONE), ""),
    flag("snapshot", "", Text, Ignored(GONE), ""),
    flag("v", "false", Bool, Ignored(GONE), ""),
    flag("vv", "false", Bool, Ignored(GONE), ""),
    flag("test.coverprofile", "", Text, Ignored(GONE), ""),
    flag("test.outputdir", "", Text, Ignored(GONE), ""),
];

/// Old flags that etcd replaced with a feature gate.
pub(in crate::config) const LEGACY_GATE_FLAGS: &[(&str, &str)] = &[
    (
        "experimental-stop-grpc-service-on-defrag",
        "StopGRPCServiceOnDefrag",
    ),
    ("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    (
        "experimental-compact-hash-check-enabled",
        "CompactHashCheck",
    ),
    (
        "experimental-txn-mode-write-with-shared-buffer",
        "TxnModeWriteWithSharedBuffer",
    ),
    ("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    (
        "experimental-enable-lease-checkpoint-persist",
        "LeaseCheckpointPersist",
    ),
];

const fn old(name: &'static str, kind: Kind, new: &'static str) -> Flag {
    flag(name, "", kind, OldNameOf(new), "")
}
