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
        "On the leader, continuously compare the members' state and resynchronize any member that has diverged.",
    ),
    flag(
        "corrupt-check-time",
        "0s",
        Duration,
        Honored,
        "Interval between full comparisons of member data, including cached values. 0 compares only on-disk data, every 10m.",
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
