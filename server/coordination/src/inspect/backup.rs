//! The age of the last scheduled backup, from the record that the backup job writes.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::problem::{Kind, Severity};
use baton_snapshot::LastBackup;
use batond_base::telemetry::metrics::Text;
use batond_replication::core::{Core, scan};
use bytes::Bytes;
use tokio::time::timeout;

use super::problems::{self, roughly};

/// Monitoring must respond even if the record is on a stalled disk.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(super) struct Backup {
    pub age: Duration,
    /// If false, `age` counts from the job's first attempt.
    pub is_complete: bool,
    overdue_after: Duration,
}

impl Backup {
    /// Reads the record from this member's state.
    pub(super) async fn last(core: &Core) -> Option<Self> {
        let key = Bytes::from(LastBackup::KEY);
        let read = Box::pin(scan::pair(core, &key));
        let pair = timeout(READ_TIMEOUT, read).await.ok()?.ok()??;
        let last = LastBackup::decode(&pair.value)?;
        let now = Duration::from_millis(core.clock().now_ms());
        Some(Self {
            age: last.age(now),
            is_complete: last.is_complete(),
            overdue_after: last.overdue_after(),
        })
    }

    pub(super) fn problem(self) -> Option<pb::Problem> {
        (self.age > self.overdue_after).then(|| {
            let age = roughly(self.age);
            let message = match self.is_complete {
                true => format!("the last backup is {age} old, and the next is overdue"),
                false => format!("no backup has succeeded since the job's first attempt {age} ago"),
            };
            problems::of_cluster(Kind::BackupOverdue, Severity::Warning, message)
        })
    }
}

pub(super) fn write_gauges(text: &mut Text, last: Option<Backup>) {
    let mut gauge = |name: &str, help: &str, value: Option<Duration>| {
        text.family(name, "gauge", help);
        text.sample(name, &[], value.map_or(f64::NAN, |it| it.as_secs_f64()));
    };
    let (age, limit) = last.map(|it| (it.age, it.overdue_after)).unzip();
    let help = "Age of the last scheduled backup, or else of the first attempt; NaN if neither.";
    gauge("baton_backup_age_seconds", help, age);
    let help = "Age of the last backup at which the next is overdue.";
    gauge("baton_backup_age_limit_seconds", help, limit);
}
