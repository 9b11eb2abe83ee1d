//! The record that a scheduled backup leaves in the cluster.

use std::time::Duration;

use serde_json::{Value, json};

/// Allowance for a retry and for clock skew, which matters for short intervals.
const GRACE: Duration = Duration::from_secs(60);

/// The last scheduled backup that was saved and uploaded, or else the job's first attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastBackup {
    /// Start of the backup by the job's clock, since the Unix epoch.
    pub time: Duration,
    /// The interval of the schedule.
    pub interval: Duration,
    /// The revision of the backup, or 0 for a [first attempt](Self::first_attempt).
    pub revision: i64,
}

impl LastBackup {
    /// The key of the record. A role with read and write permission on exactly this key may save backups.
    pub const KEY: &str = "baton.recipes/backup";

    /// Returns the record of a job that has not completed a backup yet. It has the format of a
    /// backup's record, so that older servers also report when it is overdue.
    pub fn first_attempt(time: Duration, interval: Duration) -> Self {
        Self {
            time,
            interval,
            revision: 0,
        }
    }

    /// Whether the record describes a backup rather than a first attempt.
    pub fn is_complete(&self) -> bool {
        self.revision != 0
    }

    /// Returns the value to store at [`KEY`](Self::KEY).
    pub fn encode(&self) -> String {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let (time, interval) = (millis(self.time), millis(self.interval));
        json!({"time_ms": time, "interval_ms": interval, "revision": self.revision}).to_string()
    }

    /// Parses a stored value. Returns `None` if it is not a record.
    pub fn decode(value: &[u8]) -> Option<Self> {
        let record: Value = serde_json::from_slice(value).ok()?;
        Some(Self {
            time: Duration::from_millis(record["time_ms"].as_u64()?),
            interval: Duration::from_millis(record["interval_ms"].as_u64()?),
            revision: record["revision"].as_i64()?,
        })
    }

    /// Returns the age at `now`, which is a time since the Unix epoch.
    pub fn age(&self, now: Duration) -> Duration {
        now.saturating_sub(self.time)
    }

    /// Returns the age above which the next backup is overdue.
    pub fn overdue_after(&self) -> Duration {
        self.interval.saturating_mul(2).saturating_add(GRACE)
    }
}
