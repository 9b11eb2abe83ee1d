//! Flags for divergence detection and etcd's corruption checks.

use super::Effect::Obeyed;
use super::{Flag, flag};
use crate::config::value::Kind::{Bool, Duration};

pub(in crate::config) const CORRUPTION: &[Flag] = &[
    flag(
        "divergence-check",
        "true",
        Bool,
        Obeyed,
        "While leading, compare the members continuously and resynchronize any that has diverged.",
    ),
    flag(
        "corrupt-check-time",
        "0s",
        Duration,
        Obeyed,
        "Interval between full comparisons, which then also cover cached values. 0 means 10m, on disk only.",
    ),
    flag(
        "compact-hash-check-enabled",
        "false",
        Bool,
        Obeyed,
        "Compare the keys of all members after each compaction.",
    ),
    flag(
        "compact-hash-check-time",
        "1m",
        Duration,
        Obeyed,
        "Interval at which the leader checks for a new compaction.",
    ),
    flag(
        "initial-corrupt-check",
        "false",
        Bool,
        Obeyed,
        "Compare this member's keys with those of its peers before serving clients.",
    ),
];
