//! Singleton cron jobs: schedules and the catch-up policy. [`baton_recipes_core::cron`] describes the protocol.

use std::ops::Deref;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use baton_client::{Get, Txn};
use baton_recipes_core::txn::response::pairs;
use baton_recipes_core::{cron, parse_decimal};
use bytes::Bytes;
use chrono::{DateTime, Local, TimeZone, Utc};
use croner::Direction;

use crate::wall_clock::{now, system_time};
use crate::{Error, Grant, Mutex, MutexGuard, Name, Session};

/// Maximum delay, in seconds, with which [`Missed::Skip`] still starts a run.
const START_DELAY_MAX: u64 = 30;
/// Bounds each sleep, because the wall clock can jump.
const SLEEP_MAX: Duration = Duration::from_secs(30);

/// A cron schedule: `minute hour day month weekday`, such as `*/5 * * * *` for every five minutes. An optional sixth field at the
/// front gives the seconds. Aliases such as `@hourly` and `@daily` are supported.
#[derive(Clone, Debug)]
pub struct Schedule {
    pattern: croner::Cron,
    is_local: bool,
}

impl Schedule {
    /// Parses a schedule in UTC, which is the same on all machines.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the pattern is malformed or matches no future time.
    pub fn utc(pattern: &str) -> Result<Self, Error> {
        Self::new(pattern, false)
    }

    /// Parses a schedule in the local time zone, from `$TZ` or `/etc/localtime`. All machines must use the same zone. When
    /// daylight saving time starts, a run in the skipped hour starts right after the gap. When it ends, a run in the repeated
    /// hour starts once.
    ///
    /// # Errors
    /// The same as [`utc`](Self::utc).
    pub fn local(pattern: &str) -> Result<Self, Error> {
        Self::new(pattern, true)
    }

    fn new(pattern: &str, is_local: bool) -> Result<Self, Error> {
        let parsed = croner::Cron::from_str(pattern).map_err(|error| {
            let error = error.to_string();
            let error = error.trim_end_matches('.');
            Error::Invalid(format!(
                "invalid cron pattern {pattern:?}: {error}. Expected minute, hour, day, month and weekday, as in \"*/5 * * * *\""
            ))
        })?;
        let schedule = Self {
            pattern: parsed,
            is_local,
        };
        if schedule.after(now().as_secs()).is_none() {
            return Err(Error::Invalid(format!(
                "cron pattern {pattern:?} matches no future time: correct the day or the month"
            )));
        }
        Ok(schedule)
    }

    /// Returns the first occurrence after `time`, in Unix seconds.
    fn after(&self, time: u64) -> Option<u64> {
        self.find(time, Direction::Forward)
    }

    /// Returns the last occurrence at or before `time`, in Unix seconds.
    fn until(&self, time: u64) -> Option<u64> {
        self.find(time, Direction::Backward)
    }

    fn find(&self, time: u64, direction: Direction) -> Option<u64> {
        let time = DateTime::<Utc>::from_timestamp(i64::try_from(time).ok()?, 0)?;
        match self.is_local {
            true => self.find_from(&time.with_timezone(&Local), direction),
            false => self.find_from(&time, direction),
        }
    }

    fn find_from<Zone: TimeZone>(
        &self,
        time: &DateTime<Zone>,
        direction: Direction,
    ) -> Option<u64> {
        let found = match direction {
            Direction::Forward => self.pattern.find_next_occurrence(time, false),
            Direction::Backward => self.pattern.find_previous_occurrence(time, true),
        };
        u64::try_from(found.ok()?.timestamp()).ok()
    }
}

/// The catch-up policy for runs that were missed because no process was waiting or the previous run took too long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Missed {
    /// Skips missed runs. Only the latest one still starts, if it is at most 30 seconds late.
    #[default]
    Skip,
    /// Starts the latest missed run, however late it is.
    RunLast,
    /// Starts every missed run, one after another.
    RunAll,
}

/// A singleton cron job: each scheduled run starts in only one of the processes that wait for it.
///
/// Runs start at most once: a run is not restarted if its process dies. A run holds the [lock](Mutex) with the same name, so runs
/// do not overlap, and any client can inspect that lock to find the running process, or hold it to block runs.
#[derive(Clone, Debug)]
pub struct Cron {
    mutex: Mutex,
    session: Session,
    schedule: Schedule,
    missed: Missed,
}

impl Session {
    /// Returns the cron job with this name and schedule. All processes must use the same schedule. The job's history starts when
    /// the first process waits for it: earlier occurrences do not count as missed.
    pub fn cron(&self, name: impl Into<Name>, schedule: Schedule) -> Cron {
        Cron {
            mutex: self.mutex(name),
            session: self.clone(),
            schedule,
            missed: Missed::default(),
        }
    }
}

/// When the next run is due.
#[derive(Debug, PartialEq, Eq)]
enum Due {
    Now(u64),
    At(u64),
    Never,
}

impl Cron {
    /// Sets the catch-up policy. The default is [`Missed::Skip`].
    #[must_use]
    pub fn missed(mut self, missed: Missed) -> Self {
        self.missed = missed;
        self
    }

    /// Waits until a run is due and this process has claimed it. Do the work, then [finish](CronRun::finish) the run.
    ///
    /// The future can be dropped at any time. If it is dropped while it records the start of a run, that run may be skipped.
    ///
    /// # Errors
    /// The same as [`Mutex::lock`]; [`Error::Invalid`] if the schedule matches no future time. After an error with an unknown
    /// outcome, the run that was due may be skipped by all processes.
    pub async fn next(&self) -> Result<CronRun, Error> {
        loop {
            match due(&self.schedule, self.missed, self.started().await?) {
                Due::Now(_) => {}
                Due::At(time) => {
                    self.sleep_until(time).await?;
                    continue;
                }
                Due::Never => {
                    let error = "the cron pattern matches no more future times";
                    return Err(Error::Invalid(error.to_owned()));
                }
            }
            let guard = self.mutex.lock().await?;
            // Another process may have started the run during the wait for the lock.
            let started = self.started().await?;
            let Due::Now(time) = due(&self.schedule, self.missed, started) else {
                guard.release().await?;
                continue;
            };
            guard.put(self.key(), time.to_string()).await?;
            let time = system_time(Duration::from_secs(time));
            return Ok(CronRun { time, guard });
        }
    }

    fn key(&self) -> Bytes {
        cron::key(self.mutex.name().as_str())
    }

    /// Returns the scheduled time of the last run that started or, before the first run, the time when the job was initialized.
    async fn started(&self) -> Result<u64, Error> {
        let shared = self.session.shared();
        let key = self.key();
        let txn = Txn {
            request: cron::initialize(&key, now().as_secs()),
        };
        let read = || shared.client.get(Get::key(&key));
        let mut found = shared.retry("read last run time", read).await?.kvs;
        if found.is_empty() {
            let response = shared.retry_txn("initialize schedule", &txn).await?;
            found = (0..2)
                .flat_map(|index| pairs(&response, index).to_vec())
                .collect();
        }
        let value = found.first().and_then(|found| parse_decimal(&found.value));
        value.ok_or_else(|| {
            let key = String::from_utf8_lossy(&key);
            let error = format!("key {key} does not hold a valid timestamp: delete it");
            baton_client::Error::Malformed(error).into()
        })
    }

    async fn sleep_until(&self, time: u64) -> Result<(), Error> {
        let left = Duration::from_secs(time).saturating_sub(now());
        tokio::select! {
            biased;
            reason = self.session.lost() => Err(Error::Lost(reason)),
            () = tokio::time::sleep(left.min(SLEEP_MAX)) => Ok(()),
        }
    }
}

fn due(schedule: &Schedule, missed: Missed, started: u64) -> Due {
    due_at(schedule, missed, started, now().as_secs())
}

fn due_at(schedule: &Schedule, missed: Missed, started: u64, now: u64) -> Due {
    let next = match schedule.after(started) {
        None => return Due::Never,
        Some(next) if next > now => return Due::At(next),
        Some(next) => next,
    };
    let last = schedule.until(now).unwrap_or(next).max(next);
    match missed {
        Missed::RunAll => Due::Now(next),
        Missed::RunLast => Due::Now(last),
        Missed::Skip if now - last <= START_DELAY_MAX => Due::Now(last),
        Missed::Skip => schedule.after(now).map_or(Due::Never, Due::At),
    }
}

/// A run that this process has claimed. It holds the [lock](Mutex) with the job's name: [`lost`](Grant::lost) resolves when the
/// work must stop, and [`put`](Grant::put) writes only while the run holds the lock. Dropping it ends the run in the background.
#[derive(Debug)]
#[must_use = "the run ends when this is dropped"]
pub struct CronRun {
    time: SystemTime,
    guard: MutexGuard,
}

impl CronRun {
    /// Returns the time for which the run was scheduled.
    pub fn time(&self) -> SystemTime {
        self.time
    }

    /// Ends the run, so that the next can begin.
    ///
    /// # Errors
    /// The same as [`MutexGuard::release`].
    pub async fn finish(self) -> Result<(), Error> {
        self.guard.release().await?;
        Ok(())
    }
}

impl Deref for CronRun {
    type Target = Grant;

    fn deref(&self) -> &Grant {
        &self.guard
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-01-01 00:00:00 UTC.
    const MIDNIGHT: u64 = 1_767_225_600;

    fn hourly(missed: Missed, now: u64) -> Due {
        let schedule = Schedule::utc("0 * * * *").unwrap();
        due_at(&schedule, missed, MIDNIGHT, MIDNIGHT + now)
    }

    #[test]
    fn a_scheduled_time_runs_once() {
        assert_eq!(hourly(Missed::Skip, 0), Due::At(MIDNIGHT + 3600));
        assert_eq!(hourly(Missed::Skip, 3599), Due::At(MIDNIGHT + 3600));
        for missed in [Missed::Skip, Missed::RunLast, Missed::RunAll] {
            assert_eq!(hourly(missed, 3601), Due::Now(MIDNIGHT + 3600));
        }
    }

    #[test]
    fn missed_runs_follow_the_policy() {
        let late = 3 * 3600 + 600;
        assert_eq!(hourly(Missed::Skip, late), Due::At(MIDNIGHT + 4 * 3600));
        assert_eq!(hourly(Missed::RunLast, late), Due::Now(MIDNIGHT + 3 * 3600));
        assert_eq!(hourly(Missed::RunAll, late), Due::Now(MIDNIGHT + 3600));
    }

    #[test]
    fn an_invalid_pattern_is_rejected_with_a_remedy() {
        let error = |pattern| Schedule::utc(pattern).unwrap_err().to_string();
        assert!(error("every day").contains("minute, hour, day, month and weekday"));
        assert!(error("0 0 30 2 *").contains("matches no future time"));
    }
}
