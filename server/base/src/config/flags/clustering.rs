//! Clustering flags: bootstrap, membership and compaction.

use super::Effect::{Honored, Ignored};
use super::{DEFAULT_TOKEN, Flag, flag};
use crate::config::value::Kind::{Bool, Duration, OneOf, Text, Uint};

/// The values of `--v2-deprecation` across all etcd releases.
const V2_STAGES: &[&str] = &[
    "not-yet",
    "write-only",
    "write-only-skip-check",
    "write-only-drop-data",
    "gone",
];

pub(in crate::config) const CLUSTERING: &[Flag] = &[
    flag(
        "initial-advertise-peer-urls",
        "http://localhost:2380",
        Text,
        Honored,
        "Comma-separated peer URLs to advertise to the other members.",
    ),
    flag(
        "initial-cluster",
        "",
        Text,
        Honored,
        "Members of a new cluster, as name=url,name=url. Defaults to this member alone.",
    ),
    flag(
        "initial-cluster-state",
        "new",
        Text,
        Honored,
        "'new' to bootstrap a cluster, or 'existing' to join one after 'batonctl member add'.",
    ),
    flag(
        "initial-cluster-token",
        DEFAULT_TOKEN,
        Text,
        Honored,
        "Token that distinguishes a new cluster from other clusters with the same peer URLs.",
    ),
    flag(
        "migrate-from-etcd",
        "false",
        Bool,
        Honored,
        "Import the data of the stopped etcd member in --data-dir, whose files stay unchanged. Set it on all members. Ignored once the member has its own data.",
    ),
    flag(
        "advertise-client-urls",
        "http://localhost:2379",
        Text,
        Honored,
        "Comma-separated client URLs to advertise in the member list.",
    ),
    flag(
        "strict-reconfig-check",
        "true",
        Bool,
        Honored,
        "Reject membership changes that could cause a loss of quorum.",
    ),
    flag(
        "max-learners",
        "1",
        Uint,
        Honored,
        "Maximum number of learners (non-voting members).",
    ),
    flag(
        "auto-compaction-mode",
        "periodic",
        Text,
        Honored,
        "Unit of --auto-compaction-retention: 'periodic' (time) or 'revision'.",
    ),
    flag(
        "auto-compaction-retention",
        "0",
        Text,
        Honored,
        "History to retain: hours or a duration in periodic mode, a count in revision mode. Less is retained if the quota or memory runs out. An explicit 0 keeps all history.",
    ),
    flag(
        "compaction-batch-limit",
        "1000",
        Uint,
        Honored,
        "Number of revisions removed per background compaction batch. Writes remove more, in proportion to their rows.",
    ),
    flag(
        "compaction-sleep-interval",
        "10ms",
        Duration,
        Honored,
        "Pause between compaction batches.",
    ),
    flag(
        "watch-progress-notify-interval",
        "10m",
        Duration,
        Honored,
        "Interval between progress notifications on an idle watch. Over HTTP, at most 2s.",
    ),
    flag(
        "v2-deprecation",
        "gone",
        OneOf(V2_STAGES),
        Ignored("only --enable-v2 controls the v2 API"),
        "",
    ),
    flag("enable-v2", "false", Bool, Honored, "Serve etcd's v2 API."),
];
