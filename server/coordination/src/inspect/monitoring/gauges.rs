//! The gauges of locks, queues, schedules and problems, from the same [`Survey`] as the overview.

use std::cmp::Reverse;
use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::problem::{Kind, Severity};
use batond_base::config::MetricNames;
use batond_base::telemetry::metrics::{ByName, Text};
use tokio::time::Instant;

use crate::inspect::{LockStatus, Survey};

/// The problems of recipes. Those of the cluster itself have etcd's metrics.
const PROBLEMS: [Kind; 15] = [
    Kind::Backlog,
    Kind::DeadJobs,
    Kind::Deadlock,
    Kind::FailingShards,
    Kind::LockBlocked,
    Kind::LongHold,
    Kind::NoWorkers,
    Kind::OverdueClaims,
    Kind::PossibleDeadlock,
    Kind::QueueFull,
    Kind::ScheduleFailing,
    Kind::ScheduleOverdue,
    Kind::ScheduleSkipping,
    Kind::ServiceUnhealthy,
    Kind::UnownedShards,
];

const JOB_STATES: [&str; 5] = ["available", "claimed", "delayed", "blocked", "dead"];

/// Writes all gauges. Without a survey, they are 0.
pub(super) fn write(text: &mut Text, survey: Option<&Survey>, names: MetricNames) {
    let locks = survey.map_or(&[][..], |it| &it.locks[..]);
    write_locks(text, locks, ByName::new(names.locks));
    let queues = survey.map_or(&[][..], |it| &it.queues[..]);
    write_queues(text, queues, ByName::new(names.queues));
    let schedules = survey.map_or(&[][..], |it| &it.schedules[..]);
    write_schedules(text, schedules, ByName::new(names.schedules));
    write_problems(text, &survey.map(Survey::problems).unwrap_or_default());
}

/// Writes a gauge with one series for each value of `table`.
fn gauge<T: Default, V: std::fmt::Display>(
    text: &mut Text,
    (label, table): (&str, &ByName<T>),
    name: &str,
    help: &str,
    value: impl Fn(&T) -> V,
) {
    text.family(name, "gauge", help);
    for (of, values) in table.iter() {
        text.sample(name, &[(label, of)], value(values));
    }
}

#[derive(Default)]
struct LockGauges {
    holders: u64,
    waiters: u64,
    longest_wait: Duration,
}

fn write_locks(text: &mut Text, locks: &[LockStatus], mut table: ByName<LockGauges>) {
    let now = Instant::now();
    // If there are more locks than labels, the contended ones get the labels.
    let mut locks: Vec<_> = locks.iter().collect();
    locks.sort_by_key(|lock| Reverse(lock.waiters));
    for lock in locks {
        let gauges = table.of(&lock.resource.name, now);
        gauges.holders += u64::from(lock.holders);
        gauges.waiters += u64::from(lock.waiters);
        gauges.longest_wait = gauges.longest_wait.max(lock.longest_wait);
    }
    let by = ("lock", &table);
    let help = "Holders of locks, elections and semaphores.";
    gauge(text, by, "baton_lock_holders", help, |it| it.holders);
    let help = "Clients waiting for a lock, an election or a semaphore.";
    gauge(text, by, "baton_lock_waiting", help, |it| it.waiters);
    let help = "Time that the oldest waiter has waited.";
    gauge(text, by, "baton_lock_longest_wait_seconds", help, |it| {
        it.longest_wait.as_secs_f64()
    });
}

#[derive(Default)]
struct QueueGauges {
    /// In the order of [`JOB_STATES`].
    jobs: [u64; JOB_STATES.len()],
    /// Not among `jobs`, whose sum is the unfinished work.
    retained: u64,
    overdue: u64,
    idle_workers: u64,
    paused: u64,
    oldest_age_ms: u64,
}

fn write_queues(text: &mut Text, queues: &[pb::QueueInfo], mut table: ByName<QueueGauges>) {
    let now = Instant::now();
    for queue in queues {
        let (gauges, stats) = (table.of(&queue.queue, now), queue.stats.unwrap_or_default());
        let jobs = [
            stats.free,
            stats.taken,
            stats.delayed,
            stats.behind,
            stats.dead,
        ];
        for (total, count) in gauges.jobs.iter_mut().zip(jobs) {
            *total += count;
        }
        gauges.retained += stats.completed;
        gauges.overdue += queue.overdue;
        gauges.idle_workers += stats.waiting;
        gauges.paused += u64::from(queue.paused);
        gauges.oldest_age_ms = gauges.oldest_age_ms.max(queue.oldest_age_ms());
    }
    let name = "baton_queue_jobs";
    text.family(name, "gauge", "Jobs, by state.");
    for (queue, gauges) in table.iter() {
        for (state, count) in JOB_STATES.into_iter().zip(gauges.jobs) {
            text.sample(name, &[("queue", queue), ("state", state)], count);
        }
    }
    let by = ("queue", &table);
    let help = "Completed jobs that are retained.";
    gauge(text, by, "baton_queue_retained_jobs", help, |it| {
        it.retained
    });
    let help = "Jobs that are still claimed long after their time limit.";
    gauge(text, by, "baton_queue_overdue_claims", help, |it| {
        it.overdue
    });
    let help = "Workers waiting for a job.";
    gauge(text, by, "baton_queue_waiting", help, |it| it.idle_workers);
    gauge(text, by, "baton_queue_paused", "Paused queues.", |it| {
        it.paused
    });
    let help = "Time that the oldest available job has waited.";
    gauge(text, by, "baton_queue_oldest_job_age_seconds", help, |it| {
        seconds(it.oldest_age_ms)
    });
}

#[derive(Default)]
struct ScheduleGauges {
    /// The earliest among the schedules that have succeeded.
    last_success_ms: Option<u64>,
    failures: u32,
    skips: u32,
}

fn write_schedules(
    text: &mut Text,
    schedules: &[pb::ScheduleInfo],
    mut table: ByName<ScheduleGauges>,
) {
    let now = Instant::now();
    for info in schedules {
        let name = info.schedule.as_ref().map_or("", |it| &it.name);
        let gauges = table.of(name, now);
        let own = Some(info.last_success_ms).filter(|time| *time != 0);
        gauges.last_success_ms = gauges.last_success_ms.into_iter().chain(own).min();
        gauges.failures = gauges.failures.max(info.failures);
        gauges.skips = gauges.skips.max(info.skips);
    }
    let by = ("schedule", &table);
    let name = "baton_schedule_last_success_timestamp_seconds";
    let help = "Unix time of the latest tick whose run succeeded; 0 if none is known.";
    gauge(text, by, name, help, |it| {
        seconds(it.last_success_ms.unwrap_or(0))
    });
    let help = "Runs that have failed since the last success.";
    gauge(text, by, "baton_schedule_failures", help, |it| it.failures);
    let help = "Consecutive ticks that were skipped.";
    gauge(text, by, "baton_schedule_skips", help, |it| it.skips);
}

fn write_problems(text: &mut Text, problems: &[pb::Problem]) {
    let name = "baton_problems";
    text.family(
        name,
        "gauge",
        "Problems listed in the overview, by kind, excluding notices.",
    );
    for kind in PROBLEMS {
        let problems = problems.iter().filter(|it| it.kind() == kind);
        let count = problems
            .filter(|it| it.severity() != Severity::Notice)
            .count();
        text.sample(name, &[("kind", &kind.as_str_name().to_lowercase())], count);
    }
}

fn seconds(millis: u64) -> f64 {
    Duration::from_millis(millis).as_secs_f64()
}
