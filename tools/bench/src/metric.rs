//! The metrics that scenarios report. Their serialized names are the keys of the JSON results.

use serde::{Deserialize, Serialize};

/// A quantity that a scenario reports. Lower is better, except for throughput.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Metric {
    /// Throughput in operations per second.
    PerSecond,
    /// Server CPU time per operation, in microseconds.
    CpuMicros,
    /// Latencies in microseconds.
    P50Micros,
    P99Micros,
    /// CPU time of the load generator per operation, in microseconds. Shows the measurement overhead; never compared.
    OwnCpuMicros,
    /// Resident memory of all members.
    MemoryMib,
    /// Resident memory after a restart.
    RestartedMemoryMib,
    /// Disk space per key.
    DiskBytes,
    /// Time from process start to the first linearizable read.
    StartSeconds,
    /// Time to download a snapshot.
    BackupSeconds,
    /// Resident memory after the snapshot download.
    BackupMemoryMib,
    /// Time for a new member to catch up.
    CatchUpSeconds,
    /// CPU milliseconds per second without clients.
    IdleMillis,
    /// Longest gap between successful writes, in milliseconds.
    OutageMillis,
}

impl Metric {
    pub const fn name(self) -> &'static str {
        match self {
            Self::PerSecond => "per second",
            Self::CpuMicros => "CPU us",
            Self::P50Micros => "p50 us",
            Self::P99Micros => "p99 us",
            Self::OwnCpuMicros => "(bench CPU us)",
            Self::MemoryMib => "memory MiB",
            Self::RestartedMemoryMib => "restarted MiB",
            Self::DiskBytes => "disk bytes",
            Self::StartSeconds => "start s",
            Self::BackupSeconds => "backup s",
            Self::BackupMemoryMib => "backup MiB",
            Self::CatchUpSeconds => "catch up s",
            Self::IdleMillis => "idle CPU ms/s",
            Self::OutageMillis => "outage ms",
        }
    }
}

/// The result of one round.
pub type Metrics = Vec<(Metric, f64)>;
