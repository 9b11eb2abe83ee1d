//! Discovery flags: bootstrapping a new cluster without a static member list.

use super::Effect::{Honored, Ignored, RefusedWithoutData};
use super::{Flag, flag};
use crate::config::value::Kind::{Bool, Duration, OneOf, Text};

const NO_V2: &str = "etcd has removed v2 discovery: use --discovery-endpoints and --discovery-token, or --discovery-srv";

pub(in crate::config) const DISCOVERY: &[Flag] = &[
    flag(
        "discovery-srv",
        "",
        Text,
        Honored,
        "DNS domain whose SRV records list the members of a new cluster.",
    ),
    flag(
        "discovery-srv-name",
        "",
        Text,
        Honored,
        "Suffix for the SRV service name, to distinguish several clusters in one domain.",
    ),
    flag(
        "discovery-token",
        "",
        Text,
        Honored,
        "Token under which the members of a new cluster register with the discovery cluster.",
    ),
    flag(
        "discovery-endpoints",
        "",
        Text,
        Honored,
        "Comma-separated client endpoints of the discovery cluster, which can run Baton or etcd.",
    ),
    flag(
        "discovery-dial-timeout",
        "2s",
        Duration,
        Honored,
        "Timeout for connecting to the discovery cluster.",
    ),
    flag(
        "discovery-request-timeout",
        "5s",
        Duration,
        Honored,
        "Timeout for a request to the discovery cluster.",
    ),
    flag(
        "discovery-keepalive-time",
        "2s",
        Duration,
        Honored,
        "Idle time before a keepalive ping to the discovery cluster. Values below 10s are raised to 10s.",
    ),
    flag(
        "discovery-keepalive-timeout",
        "6s",
        Duration,
        Honored,
        "Time to wait for the discovery cluster's reply to a keepalive ping.",
    ),
    flag(
        "discovery-insecure-transport",
        "true",
        Bool,
        Honored,
        "Use plaintext for discovery endpoints without https://, unless a discovery TLS flag is set.",
    ),
    flag(
        "discovery-insecure-skip-tls-verify",
        "false",
        Bool,
        Honored,
        "Skip verification of the discovery cluster's certificate. For testing only.",
    ),
    flag(
        "discovery-cert",
        "",
        Text,
        Honored,
        "Client certificate to present to the discovery cluster.",
    ),
    flag(
        "discovery-key",
        "",
        Text,
        Honored,
        "Private key for --discovery-cert.",
    ),
    flag(
        "discovery-cacert",
        "",
        Text,
        Honored,
        "CA bundle for verifying the discovery cluster. Defaults to the system trust store.",
    ),
    flag(
        "discovery-user",
        "",
        Text,
        Honored,
        "User for the discovery cluster: NAME:PASSWORD, or NAME with --discovery-password.",
    ),
    flag(
        "discovery-password",
        "",
        Text,
        Honored,
        "Password for --discovery-user.",
    ),
    flag(
        "discovery",
        "",
        Text,
        RefusedWithoutData(NO_V2),
        "Not supported.",
    ),
    flag("discovery-proxy", "", Text, Ignored(NO_V2), ""),
    flag(
        "discovery-fallback",
        "exit",
        OneOf(&["exit", "proxy"]),
        Ignored("a member always exits if discovery fails"),
        "",
    ),
];
