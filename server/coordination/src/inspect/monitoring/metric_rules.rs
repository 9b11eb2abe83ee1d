//! The conditions that a member derives from its own metrics, with the thresholds and windows of the shipped alert rules.

use std::time::Duration;

use baton_proto::v1::problem::{Kind, Severity};
use baton_proto::v1::{self as pb, resource::Kind as ResourceKind};
use batond_base::telemetry::metrics::Samples;
use batond_base::telemetry::metrics::recipes::{JobEvent, RecipeCounts};

use super::trends::{Trend, Trends};
use crate::inspect::problems::{self, count, roughly};
use crate::inspect::resource;

const CERTIFICATE_DAYS_MIN: f64 = 14.0;
const LEADER_CHANGES_MIN: u64 = 4;
/// Number of slow fsyncs from which a disk that is slow most of the time is reported without delay.
const SLOW_SYNCS_MIN: u64 = 20;
/// How long jobs must keep failing. A single batch of failures is normal.
const FAILING_MIN: Duration = Duration::from_secs(60);

/// The counters of refusals, each with its condition, its window in minutes and a description.
#[rustfmt::skip]
pub const REFUSALS: [(&str, Kind, u64, &str); 5] = [
    ("baton_memory_refusals_total", Kind::MemoryFull, 5, "has refused writes at its memory limit"),
    ("baton_sessions_refused_total", Kind::MemberFull, 5, "has refused sessions for lack of memory or file descriptors"),
    ("baton_connections_refused_total", Kind::ConnectionsRefused, 5, "has refused connections for lack of memory or file descriptors"),
    ("baton_requests_shed_total", Kind::Overloaded, 5, "was overloaded and has shed requests"),
    ("baton_lock_cleanup_failures_total", Kind::LockCleanupFailing, 15, "has failed to remove the lock keys of disconnected clients"),
];

/// Reports the events of the last `minutes`: as a warning while they continue, and then as a notice.
pub(super) fn events(
    of: &pb::Resource,
    kind: Kind,
    text: &str,
    trend: &Trend,
    minutes: u64,
) -> Option<pb::Problem> {
    let times = count(Some(trend.within(minutes)).filter(|it| *it > 0)?, "time");
    let severity = match trend.within(1) {
        0 => Severity::Notice,
        _ => Severity::Warning,
    };
    let rest = format!("{text} ({times} in the last {minutes} min)");
    Some(problems::of(of, kind, severity, &rest))
}

/// Returns the problems in the metrics of `member`.
pub fn of_member(
    member: &pb::Resource,
    samples: &Samples,
    trends: &mut Trends,
) -> Vec<pb::Problem> {
    let mut found = Vec::new();
    for (name, kind, minutes, text) in REFUSALS {
        let trend = trends.update(name, "", samples.sum(name));
        found.extend(events(member, kind, text, trend, minutes));
    }
    found.extend(leader_changes(samples, trends));
    let mut add =
        |kind, severity, rest: &str| found.push(problems::of(member, kind, severity, rest));
    if is_disk_slow(samples, trends) {
        let rest = "has a slow disk: the p99 of its WAL fsyncs exceeds 100 ms";
        add(Kind::SlowDisk, Severity::Warning, rest);
    }
    let limit = samples.sum("baton_history_memory_limit_bytes");
    if limit > 0 && samples.sum("baton_history_memory_bytes") > limit {
        let rest = "uses more than a quarter of its memory limit for history";
        add(Kind::HistoryFillsMemory, Severity::Warning, rest);
    }
    for (file, days) in samples.series("baton_certificate_days_left") {
        let time = roughly(Duration::from_secs((days.abs() * 86_400.0) as u64));
        let (severity, expiry) = match days {
            ..0.0 => (Severity::Critical, format!("expired {time} ago")),
            0.0..CERTIFICATE_DAYS_MIN => (Severity::Warning, format!("expires in {time}")),
            _ => continue,
        };
        let rest = format!("has a certificate that {expiry}: {file}");
        add(Kind::CertificateExpiring, severity, &rest);
    }
    for (endpoint, _) in samples
        .series("baton_tls_files_unusable")
        .filter(|it| it.1 > 0.0)
    {
        let rest = format!(
            "cannot load a changed {endpoint} certificate, key or CRL, and still uses the previous one"
        );
        add(Kind::TlsFilesUnusable, Severity::Warning, &rest);
    }
    found
}

fn leader_changes(samples: &Samples, trends: &mut Trends) -> Option<pb::Problem> {
    let name = "etcd_server_leader_changes_seen_total";
    // The counter includes the first leader.
    let trend = trends.update(name, "", samples.sum(name).saturating_sub(1));
    let (cluster, text) = (pb::Resource::default(), "has changed its leader");
    let problem = events(&cluster, Kind::LeaderChanges, text, trend, 15);
    problem.filter(|_| trend.within(15) >= LEADER_CHANGES_MIN)
}

fn is_disk_slow(samples: &Samples, trends: &mut Trends) -> bool {
    let up_to = |bound: &str| {
        let mut buckets = samples.series("etcd_disk_wal_fsync_duration_seconds_bucket");
        buckets.find(|it| it.0 == bound).map_or(0, |it| it.1 as u64)
    };
    // Interpolates between the buckets around 100 ms, as Prometheus does.
    let fast = (28 * up_to("0.064") + 36 * up_to("0.128")) / 64;
    let all = up_to("+Inf");
    let syncs = trends.update("syncs", "", all).within(5);
    let trend = trends.update("slow syncs", "", all.saturating_sub(fast));
    let slow = trend.within(5);
    let is_lasting = trend.within(15) > trend.within(10) && trend.within(10) > slow;
    is_lasting && slow * 100 > syncs || slow >= SLOW_SYNCS_MIN && slow * 2 > syncs
}

/// Returns the problems in the events that this member has counted as the leader.
pub fn of_recipes(counts: &RecipeCounts, trends: &mut Trends) -> Vec<pb::Problem> {
    let labeled = |kind, label: &str| match label.is_empty() || label.ends_with('*') {
        true => pb::Resource::default(),
        false => resource::new(kind, label),
    };
    let mut found = Vec::new();
    for (label, counts) in counts.locks.iter() {
        let expired = trends.update("expired", label, counts.expired).within(15);
        if expired > 0 {
            let holders = count(expired, "lock holder");
            let rest = format!("had {holders} whose lease expired in the last 15 min");
            let lock = labeled(ResourceKind::Lock, label);
            found.push(problems::of(
                &lock,
                Kind::HoldsExpiring,
                Severity::Notice,
                &rest,
            ));
        }
    }
    for (label, counts) in counts.queues.iter() {
        let completed = trends.update("completed", label, counts.of(JobEvent::Completed));
        let completed = completed.within(10);
        let failed = trends.update("failed", label, counts.of(JobEvent::Failed));
        if failed.within(10) > completed && failed.span() >= FAILING_MIN {
            let queue = labeled(ResourceKind::Queue, label);
            let text = "has jobs that fail more often than they complete";
            found.extend(events(&queue, Kind::JobsFailing, text, failed, 10));
        }
    }
    found
}
