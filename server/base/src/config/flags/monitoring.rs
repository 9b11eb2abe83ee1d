//! Logging, metrics and tracing flags.

use super::Effect::{Honored, Ignored};
use super::{Flag, flag};
use crate::config::value::Kind::{Bool, Duration, Text, Uint};

const NO_TRACING: &str = "traces are not exported";

pub(in crate::config) const MONITORING: &[Flag] = &[
    flag(
        "logger",
        "zap",
        Text,
        Honored,
        "Logger implementation. Only 'zap' (structured logging) is supported.",
    ),
    flag(
        "log-level",
        "info",
        Text,
        Honored,
        "Minimum log level: debug, info, warn, error, panic or fatal.",
    ),
    flag(
        "log-format",
        "",
        Text,
        Honored,
        "Log format: 'json' or 'text' (alias 'console'). Defaults to text on a terminal and json otherwise.",
    ),
    flag(
        "log-outputs",
        "default",
        Text,
        Honored,
        "Comma-separated log destinations: stderr (the default), stdout or file paths.",
    ),
    flag(
        "enable-log-rotation",
        "false",
        Bool,
        Ignored("use an external tool such as logrotate to rotate log files"),
        "",
    ),
    flag(
        "log-rotation-config-json",
        "",
        Text,
        Ignored("use an external tool such as logrotate to rotate log files"),
        "",
    ),
    flag(
        "metrics",
        "basic",
        Text,
        Honored,
        "Metrics detail: 'basic', or 'extensive' to add RPC latency histograms.",
    ),
    flag(
        "listen-metrics-urls",
        "",
        Text,
        Honored,
        "Additional URLs that serve /metrics and the health checks.",
    ),
    flag(
        "enable-pprof",
        "false",
        Bool,
        Ignored("pprof endpoints are not implemented"),
        "",
    ),
    flag(
        "enable-distributed-tracing",
        "false",
        Bool,
        Ignored(NO_TRACING),
        "",
    ),
    flag(
        "distributed-tracing-address",
        "localhost:4317",
        Text,
        Ignored(NO_TRACING),
        "",
    ),
    flag(
        "distributed-tracing-service-name",
        "etcd",
        Text,
        Ignored(NO_TRACING),
        "",
    ),
    flag(
        "distributed-tracing-instance-id",
        "",
        Text,
        Ignored(NO_TRACING),
        "",
    ),
    flag(
        "distributed-tracing-sampling-rate",
        "0",
        Uint,
        Ignored(NO_TRACING),
        "",
    ),
    flag(
        "enable-grpc-gateway",
        "true",
        Bool,
        Honored,
        "Serve the HTTP/JSON gateway: etcd's API under /v3/ and Baton's under /v1/.",
    ),
    flag(
        "enable-ui",
        "true",
        Bool,
        Honored,
        "Serve the web UI under /ui/. Requires --enable-grpc-gateway.",
    ),
    flag(
        "warning-apply-duration",
        "100ms",
        Duration,
        Honored,
        "Log 'apply request took too long' when applying a request takes longer than this.",
    ),
    flag(
        "warning-unary-request-duration",
        "300ms",
        Duration,
        Honored,
        "Log 'request stats' when a unary RPC takes longer than this. 0 disables the warning.",
    ),
    flag(
        "downgrade-check-time",
        "5s",
        Duration,
        Ignored("a downgrade needs no preparation"),
        "",
    ),
    flag(
        "feature-gates",
        "",
        Text,
        Honored,
        "etcd feature gates, as NAME=true|false pairs. Only CompactHashCheck and InitialCorruptCheck have an effect.",
    ),
];
