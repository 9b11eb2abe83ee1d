//! Autopilot flags.

use super::Effect::Honored;
use super::{Flag, flag};
use crate::config::value::Kind::{Bool, Duration, Text, Uint};

pub(in crate::config) const AUTOPILOT: &[Flag] = &[
    flag(
        "autopilot",
        "false",
        Bool,
        Honored,
        "Manage the membership automatically. A member without data joins through --join, and creates a cluster only after 'batond init'.",
    ),
    flag(
        "join",
        "",
        Text,
        Honored,
        "Comma-separated peer URLs through which a member without data finds its cluster. May include the member's own.",
    ),
    flag(
        "expected-size",
        "3",
        Uint,
        Honored,
        "Expected number of voters. While there are more, each voter that stops is removed. A restart with a new value resizes the cluster.",
    ),
    flag(
        "remove-dead-after",
        "0s",
        Duration,
        Honored,
        "Remove a voter that has been unreachable for this long, down to --min-size voters. 0 keeps dead voters.",
    ),
    flag(
        "min-size",
        "3",
        Uint,
        Honored,
        "Number of voters below which --remove-dead-after never goes.",
    ),
    flag(
        "leader-priority",
        "0",
        Uint,
        Honored,
        "The leader transfers leadership to the stable voter with the highest priority, if that is higher than its own.",
    ),
    flag(
        "initial-root-password-file",
        "",
        Text,
        Honored,
        "File with the password of the user root, or its bcrypt hash. A cluster that is created or recovered without authentication then enables it before it serves clients.",
    ),
    flag(
        "autopilot-insecure",
        "false",
        Bool,
        Honored,
        "Allow --autopilot without peer certificates. Any host that reaches the peer port can then join and read all data.",
    ),
];
