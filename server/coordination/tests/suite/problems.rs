//! The rules by which a queue, schedule or shard group has a problem.

use std::time::Duration;

use baton_proto::v1 as pb;
use baton_proto::v1::problem::Kind;
use baton_proto::v1::schedule_run::Result as RunResult;
use baton_recipes_core::cron::schedule::OVERLAP_REASON;
use batond_coordination::inspect::problems::{
    backlog, failing_shards, run_interval, schedule, shard_group,
};

fn kind(age_ms: u64, taken: u64, paused: bool) -> Option<Kind> {
    let info = pb::QueueInfo {
        stats: Some(pb::QueueStatsResponse {
            free: 1,
            taken,
            ..Default::default()
        }),
        oldest_age_ms: Some(age_ms),
        paused,
        ..Default::default()
    };
    backlog(&info, pb::GetOverviewRequest::default().into()).map(|it| it.kind())
}

#[test]
fn only_a_running_cron_job_may_hold_its_lock_until_its_next_tick() {
    let info = |result: RunResult| pb::ScheduleInfo {
        schedule: Some(pb::Schedule {
            name: "backup".to_owned(),
            cron: "0 * * * *".to_owned(),
            ..Default::default()
        }),
        last_run: Some(pb::ScheduleRun {
            scheduled_ms: 7_200_000,
            result: result.into(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let expected = Some(("backup", Duration::from_secs(3600)));
    assert_eq!(run_interval(&info(RunResult::Running)), expected);
    assert_eq!(run_interval(&info(RunResult::Succeeded)), None);
}

#[test]
fn a_schedule_is_a_problem_from_its_third_skipped_tick_unless_it_is_paused() {
    let message = |skips, paused| {
        let info = pb::ScheduleInfo {
            schedule: Some(pb::Schedule {
                queue: "q".to_owned(),
                name: "s".to_owned(),
                paused: Some(paused),
                ..Default::default()
            }),
            last_run: Some(pb::ScheduleRun {
                detail: OVERLAP_REASON.to_owned(),
                ..Default::default()
            }),
            skips,
            ..Default::default()
        };
        schedule(&info).map(|it| it.message)
    };
    assert_eq!((message(2, false), message(3, true)), (None, None));
    let start =
        r#"schedule "s" of queue "q" has skipped 3 ticks in a row, because the previous job"#;
    assert!(message(3, false).unwrap().starts_with(start));
}

#[test]
fn a_failing_shard_is_reported_with_its_worker_and_error() {
    let mut info = pb::ShardGroupSummary::default();
    assert_eq!(failing_shards(&info), None);
    info.failing = 1;
    info.failure = Some(pb::ShardFailure {
        shard: "7".to_owned(),
        worker: "w".to_owned(),
        error: "disk\nfull".to_owned(),
        count: 2,
    });
    let message = failing_shards(&info).unwrap().message;
    assert!(message.contains(r#"(shard "7" on worker "w": "disk\nfull")"#));
}

#[test]
fn the_remedy_for_an_unowned_shard_names_its_cause() {
    for (workers, failing, cause) in [(0, 1, "Start"), (1, 1, "handler"), (1, 0, "drain")] {
        let info = pb::ShardGroupSummary {
            unowned: 1,
            workers,
            failing,
            ..Default::default()
        };
        assert!(shard_group(&info).unwrap().remedy.contains(cause));
    }
}

#[test]
fn a_queue_that_is_held_back_names_the_full_queue() {
    let info = pb::QueueInfo {
        stats: Some(pb::QueueStatsResponse::default()),
        oldest_age_ms: Some(5000),
        held_back_by: "send".to_owned(),
        ..Default::default()
    };
    let problem = backlog(&info, pb::GetOverviewRequest::default().into()).unwrap();
    assert!(problem.message.contains(r#"queue "send""#) && problem.remedy.contains("send"));
}

#[test]
fn a_queue_without_workers_is_a_problem_after_a_grace_period() {
    assert_eq!(kind(4999, 0, false), None);
    assert_eq!(kind(5000, 0, false), Some(Kind::NoWorkers));
}

#[test]
fn a_busy_or_paused_queue_is_a_problem_only_with_an_old_job() {
    for (taken, paused) in [(1, false), (0, true)] {
        assert_eq!(kind(59_999, taken, paused), None);
        assert_eq!(kind(60_000, taken, paused), Some(Kind::Backlog));
    }
}
