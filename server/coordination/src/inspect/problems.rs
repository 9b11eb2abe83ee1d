//! The rules by which a resource has a problem.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use baton_proto::mvccpb::KeyValue;
use baton_proto::v1::problem::{Kind, Severity};
use baton_proto::v1::schedule_run::Result as RunResult;
use baton_proto::v1::{self as pb, resource::Kind as ResourceKind};
use baton_recipes_core::cron::Timetable;
use baton_recipes_core::cron::schedule::OVERLAP_REASON;
use baton_recipes_core::wait_queue::foreign::ForeignKey;

use super::conditions;
use super::lock_status::{LockStatus, Usage};
use super::possible_deadlocks::LASTING;
use super::resource::{self, describe};
use super::survey::Survey;

const THRESHOLD_DEFAULT: Duration = Duration::from_secs(60);

/// How long a job may be available without a worker. Workers that poll are invisible between their calls.
const WORKERS_GRACE: Duration = Duration::from_secs(5);

/// Number of consecutive skipped ticks from which a schedule has a problem.
const SKIPS_MIN: u32 = 3;

/// Number of resources that a message names.
pub(super) const NAMED_MAX: usize = 5;

/// Number of characters of a failure's reason that a message quotes.
const QUOTED_MAX: usize = 200;

/// The durations above which a hold or a backlog is a problem.
#[derive(Clone, Copy, Debug)]
pub struct Thresholds {
    long_hold: Duration,
    backlog: Duration,
}

impl From<pb::GetOverviewRequest> for Thresholds {
    fn from(request: pb::GetOverviewRequest) -> Self {
        let or_default = |ms: Option<u64>| ms.map_or(THRESHOLD_DEFAULT, Duration::from_millis);
        Self {
            long_hold: or_default(request.long_hold_ms),
            backlog: or_default(request.backlog_ms),
        }
    }
}

fn new(kind: Kind, severity: Severity, resource: pb::Resource, message: String) -> pb::Problem {
    let (title, _, remedy) = conditions::describe(kind);
    pb::Problem {
        kind: kind.into(),
        severity: severity.into(),
        message,
        resource: Some(resource),
        title: title.to_owned(),
        remedy: remedy.to_owned(),
    }
}

pub(super) fn of_cluster(kind: Kind, severity: Severity, message: String) -> pb::Problem {
    new(
        kind,
        severity,
        resource::new(ResourceKind::Cluster, ""),
        message,
    )
}

/// Returns a problem whose message starts with the name of its resource.
pub(super) fn of(
    resource: &pb::Resource,
    kind: Kind,
    severity: Severity,
    rest: &str,
) -> pb::Problem {
    let message = format!("{} {rest}", describe(resource));
    new(kind, severity, resource.clone(), message)
}

/// Replaces the general remedy of a problem whose cause is known.
fn with_remedy(problem: pb::Problem, remedy: Option<&str>) -> pb::Problem {
    let remedy = remedy.map_or(problem.remedy, str::to_owned);
    pb::Problem { remedy, ..problem }
}

impl Survey {
    /// Returns the problems of all resources, by the default thresholds.
    pub(crate) fn problems(&self) -> Vec<pb::Problem> {
        self.problems_by(pb::GetOverviewRequest::default().into(), |_| true)
    }

    /// Returns the problems of all resources. A deadlock names only the resources that `is_visible` accepts.
    pub(super) fn problems_by(
        &self,
        thresholds: Thresholds,
        is_visible: impl Fn(&pb::Resource) -> bool,
    ) -> Vec<pb::Problem> {
        let (mut problems, mut deadlocked) = (Vec::new(), BTreeSet::new());
        let certain = self.waits.iter().flat_map(|waits| &waits.deadlocks);
        let possible = self
            .possible_deadlocks
            .iter()
            .map(|it| (Kind::PossibleDeadlock, it));
        for (kind, cycle) in certain.map(|it| (Kind::Deadlock, it)).chain(possible) {
            let resources = cycle.iter().map(|wait| resource::of_wait_queue(&wait.name));
            let resources = resources.filter(|it| !it.name.is_empty() && is_visible(it));
            let resources: Vec<_> = resources.collect();
            problems.extend(deadlock(kind, &resources, cycle.len()));
            deadlocked.extend(resources.into_iter().map(|it| (it.kind, it.name)));
        }
        let waited_for = self.locks.iter().filter(|lock| lock.waiters > 0);
        let waited_for = waited_for
            .filter(|lock| !deadlocked.contains(&(lock.resource.kind, lock.resource.name.clone())));
        // The standbys of a cron job wait for its lock during every run. That is normal until the next run is due.
        let intervals: BTreeMap<_, _> = self.schedules.iter().filter_map(run_interval).collect();
        let waited_for = waited_for.filter(|lock| {
            let interval = intervals.get(lock.resource.name.as_str());
            lock.is_semaphore() || interval.is_none_or(|interval| lock.held >= *interval)
        });
        problems.extend(waited_for.filter_map(|it| lock(it, thresholds)));
        for info in &self.queues {
            problems.extend(backlog(info, thresholds).into_iter().chain(dead_jobs(info)));
            let direct = self.direct_jobs.get(&info.queue).copied().unwrap_or(0);
            problems.extend(
                overdue_claims(info)
                    .into_iter()
                    .chain(full_queue(info, direct)),
            );
            problems.extend(isolated_jobs(info));
        }
        problems.extend(self.schedules.iter().filter_map(schedule));
        problems.extend(self.services.iter().filter_map(service));
        problems.extend(self.shard_groups.iter().filter_map(shard_group));
        problems.extend(self.shard_groups.iter().filter_map(failing_shards));
        problems
    }
}

/// Formats a count with its noun, such as `2 waiters`.
pub(super) fn count(number: impl Into<u64>, noun: &str) -> String {
    match number.into() {
        1 => format!("1 {noun}"),
        number => format!("{number} {noun}s"),
    }
}

/// Appends the start of a failure's reason to `text`, unless the reason is empty.
fn with_reason(text: String, reason: &str) -> String {
    let reason: String = reason.chars().take(QUOTED_MAX).collect();
    match reason.is_empty() {
        true => text,
        false => format!("{text}: {reason:?}"),
    }
}

/// Formats a duration in its largest unit that leaves at least two of it.
pub(super) fn roughly(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let units = [(86_400, "days"), (3600, "h"), (60, "min")];
    let unit = units.into_iter().find(|(size, _)| seconds >= 2 * size);
    let (size, name) = unit.unwrap_or((1, "s"));
    format!("{} {name}", seconds / size)
}

fn deadlock(kind: Kind, resources: &[pb::Resource], clients: usize) -> Option<pb::Problem> {
    let names: Vec<_> = resources.iter().take(NAMED_MAX).map(describe).collect();
    let (names, lasting) = (names.join(", "), roughly(LASTING));
    let (severity, message) = match (kind, clients) {
        (Kind::PossibleDeadlock, _) => (
            Severity::Warning,
            format!(
                "possible deadlock: {clients} sessions have waited for each other for over {lasting} on {names}"
            ),
        ),
        (_, 1) => (
            Severity::Critical,
            format!("deadlock: a client waits for itself on {names}"),
        ),
        _ => (
            Severity::Critical,
            format!("deadlock: {clients} clients wait for each other on {names}"),
        ),
    };
    Some(new(kind, severity, resources.first()?.clone(), message))
}

/// Returns the name of a running cron job, which is also its lock's, and the time from the current run's tick to the next.
pub fn run_interval(info: &pb::ScheduleInfo) -> Option<(&str, Duration)> {
    let (schedule, run) = (info.schedule.as_ref()?, info.last_run.as_ref()?);
    if !schedule.queue.is_empty() || run.result() != RunResult::Running {
        return None;
    }
    let timetable = Timetable::parse(&schedule.cron, &schedule.time_zone, jiff::tz::db()).ok()?;
    let tick = run.scheduled_ms / 1000;
    let interval = timetable.after(tick)?.saturating_sub(tick);
    Some((schedule.name.as_str(), Duration::from_secs(interval)))
}

fn lock(lock: &LockStatus, thresholds: Thresholds) -> Option<pb::Problem> {
    let (key, first) = lock.first.as_ref()?;
    let (waiters, held) = (count(lock.waiters, "waiter"), roughly(lock.held));
    if first.session == 0 {
        let key = String::from_utf8_lossy(key);
        let rest = format!("has {waiters} and cannot be acquired until the key {key:?} is deleted");
        return Some(of(
            &lock.resource,
            Kind::LockBlocked,
            Severity::Critical,
            &rest,
        ));
    }
    // A foreign key with a lease is a registration, a nested lock, or the hold of a client with its own key format.
    let pair = KeyValue {
        key: key.clone(),
        lease: first.session,
        ..KeyValue::default()
    };
    if !lock.is_semaphore()
        && !first.foreign_key.is_empty()
        && let Some(foreign) = ForeignKey::of(lock.resource.name.as_bytes(), &pair)
    {
        let rest = format!("has {waiters}, and {foreign}");
        return Some(of(
            &lock.resource,
            Kind::LockBlocked,
            Severity::Warning,
            &rest,
        ));
    }
    // The other permits of a semaphore may change hands while one is held for long.
    let is_stalled = !lock.is_semaphore() || lock.longest_wait >= thresholds.long_hold;
    if lock.held < thresholds.long_hold || !is_stalled {
        return None;
    }
    let (severity, remark) = match lock.usage.get()? {
        Usage::Lock => (Severity::Warning, ""),
        Usage::ProbablyElection => (Severity::Notice, ", which is normal if it is an election"),
        Usage::Election => return None,
    };
    let rest = format!("has been held for {held} and has {waiters}{remark}");
    Some(of(&lock.resource, Kind::LongHold, severity, &rest))
}

/// Returns the problem of a queue whose oldest job has waited for too long.
pub fn backlog(info: &pb::QueueInfo, thresholds: Thresholds) -> Option<pb::Problem> {
    let (stats, age) = (info.stats?, Duration::from_millis(info.oldest_age_ms?));
    let jobs = match stats.free {
        0 => "a delayed job that is due".to_owned(),
        free => count(free, "available job"),
    };
    if !info.paused && !info.held_back_by.is_empty() {
        return (age >= WORKERS_GRACE.min(thresholds.backlog)).then(|| held_back(info, &jobs));
    }
    let (kind, rest) = match (info.paused, stats.taken + stats.waiting) {
        (false, 0) if age >= WORKERS_GRACE.min(thresholds.backlog) => {
            (Kind::NoWorkers, format!("has {jobs} and no workers"))
        }
        _ if age < thresholds.backlog => return None,
        (true, _) => (Kind::Backlog, format!("is paused with {jobs}")),
        (false, _) => (Kind::Backlog, format!("has a backlog of {jobs}")),
    };
    let rest = format!("{rest}; the oldest has waited for {}", roughly(age));
    let queue = resource::new(ResourceKind::Queue, &info.queue);
    let policy = info.policy.unwrap_or_default();
    let remedy = if info.paused {
        Some("Resume the queue.")
    } else if policy
        .concurrency
        .is_some_and(|it| stats.taken >= u64::from(it))
    {
        Some("Raise the concurrency in the queue's policy, which the workers have reached.")
    } else if let Some((limit, largest)) = policy.tenant_concurrency.zip(info.tenants.first())
        && largest.claimed >= u64::from(limit)
    {
        Some(
            "The largest tenant has reached the tenant concurrency in the queue's policy. Raise it, unless that tenant should wait.",
        )
    } else if policy.rate_limit.is_some() && kind == Kind::Backlog {
        Some("Raise the rate limit in the queue's policy, or add workers if they do not reach it.")
    } else {
        None
    };
    Some(with_remedy(
        of(&queue, kind, Severity::Warning, &rest),
        remedy,
    ))
}

fn held_back(info: &pb::QueueInfo, jobs: &str) -> pb::Problem {
    let (queue, full) = (
        resource::new(ResourceKind::Queue, &info.queue),
        &info.held_back_by,
    );
    let rest = format!(
        "has {jobs}, but is held back by queue {full:?}, which is over its capacity or quota"
    );
    let remedy = format!(
        "Add workers to queue {full:?}, or raise its capacity or quota. If its handlers wait for jobs of this queue, move those jobs to another queue."
    );
    with_remedy(
        of(&queue, Kind::Backlog, Severity::Warning, &rest),
        Some(&remedy),
    )
}

fn full_queue(info: &pb::QueueInfo, direct_jobs: u64) -> Option<pb::Problem> {
    let capacity = info.policy?.capacity?;
    (direct_jobs >= capacity).then(|| {
        let capacity = count(capacity, "job");
        let rest = format!("is full at its capacity of {capacity}, and refuses pushes");
        let queue = resource::new(ResourceKind::Queue, &info.queue);
        let remedy = info
            .paused
            .then_some("Resume the queue, or raise the capacity in its policy.");
        with_remedy(
            of(&queue, Kind::QueueFull, Severity::Warning, &rest),
            remedy,
        )
    })
}

fn dead_jobs(info: &pb::QueueInfo) -> Option<pb::Problem> {
    let dead = Some(info.stats?.dead).filter(|dead| *dead > 0)?;
    let queue = resource::new(ResourceKind::Queue, &info.queue);
    let mut rest = format!("has {}", count(dead, "dead job"));
    if let Some(set) = info.sets.first().filter(|set| set.dead > 0) {
        rest += &format!(
            "; set {:?} is blocked by {}",
            set.name,
            count(set.dead, "dead part")
        );
    }
    Some(of(&queue, Kind::DeadJobs, Severity::Warning, &rest))
}

fn overdue_claims(info: &pb::QueueInfo) -> Option<pb::Problem> {
    (info.overdue > 0).then(|| {
        let rest = format!(
            "has {} still claimed long after the time limit",
            count(info.overdue, "job")
        );
        let queue = resource::new(ResourceKind::Queue, &info.queue);
        of(&queue, Kind::OverdueClaims, Severity::Warning, &rest)
    })
}

fn isolated_jobs(info: &pb::QueueInfo) -> Option<pb::Problem> {
    (info.isolated > 0).then(|| {
        let jobs = count(info.isolated, "job");
        let rest = format!("has {jobs} in isolation, suspected of crashing workers");
        let queue = resource::new(ResourceKind::Queue, &info.queue);
        of(&queue, Kind::IsolatedJobs, Severity::Notice, &rest)
    })
}

pub(super) fn schedule_resource(info: &pb::ScheduleInfo) -> pb::Resource {
    let (name, queue) = info
        .schedule
        .as_ref()
        .map(|it| (&it.name, &it.queue))
        .unzip();
    pb::Resource {
        queue: queue.cloned().unwrap_or_default(),
        ..resource::new(ResourceKind::Schedule, name.cloned().unwrap_or_default())
    }
}

/// Returns the problem of a schedule that is overdue, failing or skipping ticks.
pub fn schedule(info: &pb::ScheduleInfo) -> Option<pb::Problem> {
    let (kind, rest) = if info.schedule.as_ref()?.paused() {
        return None;
    } else if !info.problem.is_empty() {
        (
            Kind::ScheduleOverdue,
            format!("is not running: {}", info.problem),
        )
    } else if info.failures > 0 {
        let is_failure = |run: &&pb::ScheduleRun| {
            !matches!(run.result(), RunResult::Skipped | RunResult::Unknown)
        };
        let failure = info.last_run.as_ref().filter(is_failure);
        let failed = match info.failures {
            1 => "failed in its last run".to_owned(),
            runs => format!("failed in its last {runs} runs"),
        };
        let rest = with_reason(failed, failure.map_or("", |run| &run.detail));
        (Kind::ScheduleFailing, rest)
    } else if info.skips >= SKIPS_MIN {
        (Kind::ScheduleSkipping, skipping(info))
    } else {
        return None;
    };
    Some(of(&schedule_resource(info), kind, Severity::Warning, &rest))
}

/// Describes the skipped ticks of a schedule, with their cause and its remedy.
fn skipping(info: &pb::ScheduleInfo) -> String {
    let is_cron_job = info.schedule.as_ref().is_some_and(|it| it.queue.is_empty());
    let cause = match info.last_run.as_ref().map_or("", |run| &run.detail) {
        _ if is_cron_job => ", because a run is still in progress: `batonctl describe lock NAME` shows where. Stop the run if it \
                             is stuck, or lengthen the interval"
            .to_owned(),
        OVERLAP_REASON => format!(
            ", because {OVERLAP_REASON}: check the queue's workers, cancel the job if it is stuck, or lengthen the interval"
        ),
        reason => format!(" ({reason}): fix the cause, or set `--missed last` to run late ticks"),
    };
    format!("has skipped {} ticks in a row{cause}", info.skips)
}

fn service(info: &pb::ServiceInfo) -> Option<pb::Problem> {
    let (failing, draining) = (info.failing, info.draining);
    (info.ready == 0).then(|| {
        let rest = format!("has no ready instance: {failing} failing, {draining} draining");
        let service = resource::new(ResourceKind::Service, &info.service);
        of(&service, Kind::ServiceUnhealthy, Severity::Critical, &rest)
    })
}

/// Returns the problem of a group that has unowned shards.
pub fn shard_group(info: &pb::ShardGroupSummary) -> Option<pb::Problem> {
    (info.unowned > 0).then(|| {
        let (unowned, workers) = (
            count(info.unowned, "unowned shard"),
            count(info.workers, "worker"),
        );
        let rest = format!("has {unowned} of {}, and {workers}", info.shards);
        let group = resource::new(ResourceKind::ShardGroup, &info.group);
        let remedy = match (info.workers, info.failing) {
            (0, _) => Some("Start a worker."),
            (_, 0) => None,
            _ => Some("Fix the failing handler: its shard has no owner between attempts."),
        };
        with_remedy(
            of(&group, Kind::UnownedShards, Severity::Critical, &rest),
            remedy,
        )
    })
}

/// Returns the problem of a group in which a shard's handler has recently failed.
pub fn failing_shards(info: &pb::ShardGroupSummary) -> Option<pb::Problem> {
    (info.failing > 0).then(|| {
        let shards = count(info.failing, "shard");
        let mut rest = format!("has {shards} whose handler has recently failed");
        if let Some(it) = &info.failure {
            let example = format!("shard {:?} on worker {:?}", it.shard, it.worker);
            rest = format!("{rest} ({})", with_reason(example, &it.error));
        }
        let group = resource::new(ResourceKind::ShardGroup, &info.group);
        of(&group, Kind::FailingShards, Severity::Warning, &rest)
    })
}
