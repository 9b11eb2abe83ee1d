//! The record of a cron job that clients run: its schedule and its last result.
//!
//! The record may be absent or stale, because older releases do not write it and older roles may not.

use baton_proto::v1 as pb;
use baton_proto::v1::schedule_run::Result as RunResult;
use bytes::Bytes;
use jiff::tz::TimeZoneDatabase;
use serde::{Deserialize, Serialize};

use super::tally::Tally;
use super::timetable::{Due, Missed, Timetable, ahead_of_clock};
use crate::parse_decimal;

/// A cron job's record, stored as JSON. Field names are part of the stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    cron: String,
    time_zone: String,
    missed: String,
    /// The tick after the last run, for readers that cannot load the zone.
    next: Option<u64>,
    /// The last run.
    pub run: Option<Run>,
    /// The results of the runs that have ended.
    #[serde(default, skip_serializing_if = "Tally::is_empty")]
    pub tally: Tally,
}

/// One run of a cron job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// The scheduled time, in Unix seconds.
    pub time: u64,
    /// The outcome so far.
    pub outcome: Outcome,
}

/// The outcome of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The run is in progress for as long as it holds the lock.
    Started {
        /// The key of the lock's holder.
        key: String,
        /// The create revision of `key`.
        token: i64,
    },
    /// The run succeeded.
    Succeeded,
    /// The run failed for this reason.
    Failed(String),
}

impl Record {
    /// Returns the record of a job whose ticks up to `last` are done.
    pub fn new(
        timetable: &Timetable,
        missed: Missed,
        last: u64,
        run: Option<Run>,
        tally: Tally,
    ) -> Self {
        Self {
            cron: timetable.text().to_owned(),
            time_zone: timetable.zone_name().to_owned(),
            missed: missed.as_str_name().to_owned(),
            next: timetable.after(last),
            run,
            tally,
        }
    }

    /// Returns the stored form.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// Parses the stored form. An invalid record counts as empty.
    pub fn decode(value: &[u8]) -> Self {
        serde_json::from_slice(value).unwrap_or_default()
    }

    /// Returns the key and create revision of the lock holder that recorded a start but no end.
    pub fn holder(&self) -> Option<(&str, i64)> {
        match &self.run.as_ref()?.outcome {
            Outcome::Started { key, token } => Some((key, *token)),
            _ => None,
        }
    }
}

/// Describes the cron job `name`, whose key holds `value`. `is_running` says whether its [holder](Record::holder) still exists.
pub fn describe(
    name: &str,
    value: &[u8],
    record: &Record,
    is_running: bool,
    now: u64,
    zones: &TimeZoneDatabase,
) -> pb::ScheduleInfo {
    let missed = Missed::from_str_name(&record.missed).unwrap_or_default();
    let mut info = pb::ScheduleInfo {
        schedule: Some(pb::Schedule {
            name: name.to_owned(),
            cron: record.cron.clone(),
            time_zone: record.time_zone.clone(),
            missed: Some(missed.into()),
            overlap: pb::schedule::Overlap::Serialize.into(),
            ..pb::Schedule::default()
        }),
        ..pb::ScheduleInfo::default()
    };
    record.tally.report(&mut info);
    let Some(last) = parse_decimal::<u64>(value) else {
        info.problem = format!(
            "key {}{name} does not hold a valid timestamp: delete it",
            super::PREFIX
        );
        return info;
    };
    let timetable = Timetable::parse(&record.cron, &record.time_zone, zones).ok();
    let next = match &timetable {
        Some(timetable) => timetable.next_run(missed, last, now),
        None => record.next.filter(|next| *next > last),
    };
    info.next_run_ms = next.unwrap_or(0).saturating_mul(1000);
    let run = |result: RunResult, detail: &str| pb::ScheduleRun {
        scheduled_ms: last.saturating_mul(1000),
        job: String::new(),
        result: result.into(),
        detail: detail.to_owned(),
    };
    let is_tick = |timetable: &Timetable| timetable.after(last.saturating_sub(1)) == Some(last);
    info.last_run = match record
        .run
        .as_ref()
        .filter(|run| run.time == last)
        .map(|run| &run.outcome)
    {
        Some(Outcome::Started { .. }) if is_running => Some(run(RunResult::Running, "")),
        Some(Outcome::Started { .. }) => Some(run(
            RunResult::Unknown,
            "the run ended without reporting a result",
        )),
        Some(Outcome::Succeeded) => Some(run(RunResult::Succeeded, "")),
        Some(Outcome::Failed(reason)) => Some(run(RunResult::Failed, reason)),
        // Before the first run, the key holds the time at which the job was created.
        None if timetable.is_none() && record.next > Some(last) => None,
        None if timetable
            .as_ref()
            .is_some_and(|timetable| !is_tick(timetable)) =>
        {
            None
        }
        None => Some(run(RunResult::Unknown, "not recorded")),
    };
    // A run in progress holds the lock, so no later tick can start. A tick that is still due is not skipped yet.
    if let Some(timetable) = timetable.as_ref().filter(|_| is_running) {
        info.skips = match timetable.due(missed, last, now) {
            Due::Missed(tick) => timetable.count(last, tick),
            Due::Now(tick) => timetable.count(last, tick.saturating_sub(1)),
            Due::At(_) | Due::Never => 0,
        };
    }
    let is_abandoned = |timetable: &Timetable| {
        timetable
            .after(last)
            .is_some_and(|next| next + OVERDUE < now)
    };
    if let Some(problem) = ahead_of_clock(last, now) {
        info.problem = format!(
            "{problem}. Delete the key {}{name} to reset the job",
            super::PREFIX
        );
    } else if !is_running && timetable.as_ref().is_some_and(is_abandoned) {
        info.problem =
            "a run was missed: no scheduler was up, or the job's lock was held".to_owned();
    }
    info
}

/// Seconds after which a tick without a run is reported.
const OVERDUE: u64 = 30;
