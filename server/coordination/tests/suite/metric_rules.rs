//! The problems that a member derives from its metrics.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::problem::{Kind, Severity};
use batond_base::telemetry::metrics::Samples;
use batond_base::telemetry::metrics::recipes::{JobEvent, RecipeCounts};
use batond_coordination::inspect::monitoring::metric_rules::{REFUSALS, of_member, of_recipes};
use batond_coordination::inspect::monitoring::trends::Trends;
use tokio::time::{Instant, advance};

const MINUTE: Duration = Duration::from_secs(60);

fn check(metrics: &str, trends: &mut Trends) -> Vec<(Kind, Severity)> {
    let found = of_member(
        &pb::Resource::default(),
        &Samples(metrics.to_owned()),
        trends,
    );
    found.iter().map(|it| (it.kind(), it.severity())).collect()
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_a_warning_and_then_a_notice_until_its_alert_ends() {
    for (name, kind, minutes, _) in REFUSALS {
        let (metrics, trends) = (format!("{name} 1"), &mut Trends::default());
        assert_eq!(check(&metrics, trends), [(kind, Severity::Warning)]);
        advance(MINUTE * (minutes as u32 - 1)).await;
        assert_eq!(check(&metrics, trends), [(kind, Severity::Notice)]);
        advance(MINUTE).await;
        assert_eq!(check(&metrics, trends), []);
    }
}

#[tokio::test]
async fn a_metric_is_a_problem_only_beyond_its_threshold() {
    let history = "baton_history_memory_limit_bytes 5\nbaton_history_memory_bytes";
    let certificate = r#"baton_certificate_days_left{file="a b"}"#;
    let changes = "etcd_server_leader_changes_seen_total";
    for (series, good, bad, kind) in [
        (history, 5, 6, Kind::HistoryFillsMemory),
        (certificate, 14, 13, Kind::CertificateExpiring),
        (changes, 4, 5, Kind::LeaderChanges),
        ("baton_tls_files_unusable", 0, 1, Kind::TlsFilesUnusable),
    ] {
        let at = |value| check(&format!("{series} {value}"), &mut Trends::default());
        assert_eq!(at(good), []);
        assert_eq!(at(bad), [(kind, Severity::Warning)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_few_slow_fsyncs_are_a_problem_after_ten_minutes() {
    let trends = &mut Trends::default();
    for minute in 1..=11 {
        let buckets = [("0.064", 98), ("0.128", 98), ("+Inf", 100)].map(|(bound, rate)| {
            let total = rate * minute;
            format!("etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"{bound}\"}} {total}\n")
        });
        assert_eq!(check(&buckets.concat(), trends).is_empty(), minute <= 10);
        advance(MINUTE).await;
    }
}

#[tokio::test(start_paused = true)]
async fn failing_jobs_are_a_problem_only_if_they_keep_failing() {
    let (mut counts, trends) = (RecipeCounts::default(), &mut Trends::default());
    for expected in [None, Some(Kind::JobsFailing)] {
        counts
            .queues
            .of("q", Instant::now())
            .record(JobEvent::Failed);
        let found = of_recipes(&counts, trends);
        assert_eq!(found.first().map(pb::Problem::kind), expected);
        advance(MINUTE).await;
    }
}
