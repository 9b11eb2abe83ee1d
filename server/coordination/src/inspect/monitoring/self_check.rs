//! A member's check of itself, which the overview of every member collects. A simulated member runs none.

use std::sync::Arc;
use std::time::Duration;

use baton_proto::peer::HealthDetails;
use baton_proto::v1::problem::{Kind, Severity};
use baton_proto::v1::{self as pb, resource::Kind as ResourceKind};
use baton_recipes_core::priority::Priority;
use baton_state_machine::queue_of_prefix;
use batond_base::client_capacity::recent_shortage;
use batond_base::memory;
use batond_base::telemetry::metrics::{Samples, resident_bytes};
use batond_replication::core::Core;
use batond_replication::core::admission::exceeded_memory_limit;
use tokio::time::{Instant, timeout};

use super::ProcessInfo;
use super::handshakes::Handshakes;
use super::metric_rules::{self, events};
use super::trends::Trends;
use crate::Coordinator;
use crate::inspect::{problems, recovery, resource};

/// Longest time between two checks, which bounds the error in the time of an event.
const INTERVAL: Duration = Duration::from_secs(15);
const NEARLY_FULL_PERCENT: u64 = 80;
const FREE_DISK_BYTES_MIN: u64 = 128 << 20;
/// Time after which a learner counts as stuck.
const PROMOTION_GRACE: Duration = Duration::from_secs(5 * 60);

impl Coordinator {
    /// Checks this member periodically and on request.
    pub async fn run_self_checks(&self) {
        let Some(process) = &self.process else { return };
        let (core, started, mut trends) = (self.core(), Instant::now(), Trends::default());
        let mut handshakes = Handshakes::default();
        while let Some((samples, low_disk)) = measure(core.clone(), Arc::clone(process)).await {
            let member = resource::member(core, core.member_id());
            let mut found = of_state(core, &member, started.elapsed());
            found.extend(low_disk.map(|free| {
                let rest = format!("has only {} MiB of free disk space", free >> 20);
                problems::of(&member, Kind::DiskNearlyFull, Severity::Warning, &rest)
            }));
            // Past refusals add nothing while their cause is reported.
            let mut current = Vec::from_iter(found.iter().map(pb::Problem::kind));
            current.extend(recent_shortage().map(|_| Kind::MemberFull));
            let measured = metric_rules::of_member(&member, &samples, &mut trends);
            found.extend(
                measured
                    .into_iter()
                    .filter(|it| !current.contains(&it.kind())),
            );
            let (_, counts) = process.activity.counts();
            found.extend(metric_rules::of_recipes(&counts, &mut trends));
            found.extend(of_quotas(core, &mut trends));
            found.extend_from_slice(&handshakes.problems);
            let rollback = self.rpc.last_rollback.recent();
            found.extend(rollback.as_ref().map(recovery::rolled_back));
            trends.sweep();
            core.health().publish_self_check(HealthDetails {
                problems: found,
                resources: Some(resources(core, &samples)),
                ..HealthDetails::default()
            });
            let requested = timeout(INTERVAL, core.health().until_self_check_is_requested()).await;
            if requested.is_ok() {
                handshakes.refresh(core).await;
            }
        }
    }
}

/// Returns the metrics and the result of [`low_disk_space`], or `None` at shutdown.
#[allow(clippy::disallowed_methods, reason = "the real process, not simulated")]
async fn measure(core: Core, process: Arc<ProcessInfo>) -> Option<(Samples, Option<u64>)> {
    let read = move || (process.metrics.samples(), low_disk_space(&core, &process));
    tokio::task::spawn_blocking(read).await.ok()
}

/// Returns the free bytes of a file system that is nearly full. Installing a snapshot needs room for a second store.
fn low_disk_space(core: &Core, process: &ProcessInfo) -> Option<u64> {
    let needed = FREE_DISK_BYTES_MIN.max(core.maintenance().disk_bytes());
    let of_store = core
        .maintenance()
        .free_disk_bytes()
        .ok()
        .filter(|free| *free < needed);
    of_store.or_else(|| {
        let wal = rustix::fs::statvfs(process.settings.get("wal-dir")?).ok()?;
        Some(wal.f_bavail.saturating_mul(wal.f_frsize)).filter(|free| *free < FREE_DISK_BYTES_MIN)
    })
}

fn resources(core: &Core, samples: &Samples) -> pb::MemberResources {
    let certificates = samples.series("baton_certificate_days_left");
    let remaining_ms = certificates.map(|(_, days)| (days * 86_400_000.0) as i64);
    pb::MemberResources {
        memory_bytes: resident_bytes(),
        memory_limit_bytes: memory::limit_bytes().unwrap_or(0),
        certificate_remaining_ms: remaining_ms.min(),
        lock_delay_us: core.health().own_load().delay.as_micros() as u64,
        window_ppm: (core.health().load().window_share() * 1e6) as u32,
    }
}

fn of_state(core: &Core, member: &pb::Resource, uptime: Duration) -> Vec<pb::Problem> {
    let mut found = Vec::new();
    if core.membership().raft_status().is_learner {
        let severity = match uptime < PROMOTION_GRACE {
            true => Severity::Notice,
            false => Severity::Warning,
        };
        let rest = "is a learner, and does not vote until it is promoted";
        found.push(problems::of(member, Kind::LearnerWaiting, severity, rest));
    }
    let state = core.stale_state();
    if let Some(limit) = exceeded_memory_limit(&state, Priority::Bulk) {
        let rest = format!(
            "refuses puts and pushes, because keys and history fill half of its memory limit of {} MiB",
            limit >> 20
        );
        found.push(problems::of(
            member,
            Kind::MemoryFull,
            Severity::Critical,
            &rest,
        ));
    }
    let quota = core.quota_bytes().unwrap_or(0);
    let percent = state.size_bytes().saturating_mul(100).checked_div(quota);
    if let Some(percent) = percent.filter(|percent| *percent >= NEARLY_FULL_PERCENT) {
        let message = format!(
            "the store uses {percent}% of its quota on member {:?}",
            member.name
        );
        found.push(problems::of_cluster(
            Kind::StoreNearlyFull,
            Severity::Warning,
            message,
        ));
    }
    found
}

fn of_quotas(core: &Core, trends: &mut Trends) -> Vec<pb::Problem> {
    let (state, mut found) = (core.stale_state(), Vec::new());
    for (prefix, quota) in state.quotas().by_prefix() {
        let label = String::from_utf8_lossy(prefix);
        let of = match queue_of_prefix(prefix) {
            Some(queue) => resource::new(ResourceKind::Queue, String::from_utf8_lossy(queue)),
            None => resource::new(ResourceKind::Prefix, &*label),
        };
        let (limits, usage) = (quota.limits, quota.usage);
        let headroom = [
            (limits.max_bytes, usage.bytes),
            (limits.max_keys, usage.keys),
        ];
        let headroom = headroom.map(|(limit, used)| limit.map(|it| it.saturating_sub(used)));
        let total = headroom.into_iter().flatten().fold(0, u64::saturating_add);
        let trend = trends.update("quota", &label, quota.rejections);
        let (kind, trend) = (Kind::QuotaExceeded, trend.unless_relieved(total));
        if headroom.contains(&Some(0)) {
            let rest = "has used up its quota, and refuses writes that add data";
            found.push(problems::of(&of, kind, Severity::Warning, rest));
        } else {
            found.extend(events(
                &of,
                kind,
                "has refused writes over its quota",
                trend,
                5,
            ));
        }
    }
    for (user, limits) in state.quotas().by_user() {
        let trend = trends.update("rate", user, core.auth().rate_limits.rejections(user));
        let trend = trend.unless_relieved(limits.rate.into());
        let user = resource::new(ResourceKind::User, user);
        let text = "has exceeded the rate limit of its quota";
        found.extend(events(&user, Kind::RateLimited, text, trend, 5));
    }
    found
}
