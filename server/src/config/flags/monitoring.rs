//! Logging, metrics and tracing flags.

use super::Effect::{Inert, Obeyed};
use super::{Flag, flag};
use crate::config::value::Kind::{Bool, Duration, Text, Uint};

const NO_TRACING: &str = "traces are not exported";

pub(in crate::config) const MONITORING: &[Flag] = &[
    flag(
        "logger",
        "zap",
        Text,
        Obeyed,
        "Logger implementation. Only 'zap' (structured logging) is supported.",
    ),
    flag(
        "log-level",
        "info",
        Text,
        Obeyed,
        "Minimum log level: debug, info, warn, error, panic or fatal.",
    ),
    flag(
        "log-format",
        "",
        Text,
        Obeyed,
        "Log format: 'json' or 'text' (alias 'console'). Defaults to text on a terminal and json otherwise.",
    ),
    flag(
        "log-outputs",
        "default",
        Text,
        Obeyed,
        "Comma-separated log destinations: stderr (the default), stdout or file paths.",
    ),
    flag(
        "enable-log-rotation",
        "false",
        Bool,
        Inert("use an external tool such as logrotate to rotate log files"),
        "",
    ),
    flag(
        "log-rotation-config-json",
        "",
        Text,
        Inert("use an external tool such as logrotate to rotate log files"),
        "",
    ),
    flag(
        "metrics",
        "basic",
        Text,
        Obeyed,
        "Metrics detail: 'basic', or 'extensive' to add RPC latency histograms.",
    ),
    flag(
        "listen-metrics-urls",
        "",
        Text,
        Obeyed,
        "Additional URLs that serve /metrics and the health checks.",
    ),
    flag(
        "enable-pprof",
        "false",
        Bool,
        Inert("pprof endpoints are not implemented"),
        "",
    ),
    flag(
        "enable-distributed-tracing",
        "false",
        Bool,
        Inert(NO_TRACING),
        "",
    ),
    flag(
        "distributed-tracing-address",
        "localhost:4317",
        Text,
        Inert(NO_TRACING),
        "",
    ),
    flag(
        "distributed-tracing-service-name",
        "etcd",
        Text,
        Inert(NO_TRACING),
        "",
    ),
    flag(
        "distributed-tracing-instance-id",
        "",
        Text,
        Inert(NO_TRACING),
        "",
    ),
    flag(
        "distributed-tracing-sampling-rate",
        "0",
        Uint,
        Inert(NO_TRACING),
        "",
    ),
    flag(
        "enable-grpc-gateway",
        "true",
        Bool,
        Obeyed,
        "Serve the HTTP/JSON gateway: etcd's API under /v3/ and Baton's under /v1/.",
    ),
    flag(
        "enable-ui",
        "true",
        Bool,
        Obeyed,
        "Serve the web UI under /ui/. Requires --enable-grpc-gateway.",
    ),
    flag(
        "warning-apply-duration",
        "100ms",
        Duration,
        Obeyed,
        "Log 'apply request took too long' when applying a request takes longer than this.",
    ),
    flag(
        "warning-unary-request-duration",
        "300ms",
        Duration,
        Obeyed,
        "Log 'request stats' when a unary RPC takes longer than this. 0 disables the warning.",
    ),
    flag(
        "downgrade-check-time",
        "5s",
        Duration,
        Inert("a downgrade needs no preparation"),
        "",
    ),
    flag(
        "feature-gates",
        "",
        Text,
        Obeyed,
        "etcd feature gates, as NAME=true|false pairs. Only CompactHashCheck and InitialCorruptCheck have an effect.",
    ),
];
