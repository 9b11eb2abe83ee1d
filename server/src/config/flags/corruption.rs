//! Flags for divergence detection and etcd's corruption checks.

use super::Effect::Honored;
use super::{Flag, flag};
use crate::config::value::Kind::{Bool, Duration};

pub(in crate::config) const CORRUPTION: &[Flag] = &[
    flag(
        "divergence-check",
        "true",
        Bool,
        Honored,
        "While leading, compare the members continuously and resynchronize any that has diverged.",
    ),
    flag(
        "corrupt-check-time",
        "0s",
        Duration,
        Honored,
        "Interval between full comparisons, which then also cover cached values. 0 means 10m, on disk only.",
    ),
    flag(
        "compact-hash-check-enabled",
        "false",
        Bool,
        Honored,
        "Compare the keys of all members after each compaction.",
    ),
    flag(
        "compact-hash-check-time",
        "1m",
        Duration,
        Honored,
        "Interval at which the leader checks for a new compaction.",
    ),
    flag(
        "initial-corrupt-check",
        "false",
        Bool,
        Honored,
        "Compare this member's keys with those of its peers before serving clients.",
    ),
];
