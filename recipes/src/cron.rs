//! Singleton cron jobs: schedules and the catch-up policy. [`baton_recipes_core::cron`] describes the protocol.

use std::ops::Deref;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use baton_client::{Get, Txn};
use baton_recipes_core::{cron, parse_decimal};
use bytes::Bytes;
use chrono::{DateTime, Local, TimeZone, Utc};
use croner::Direction;

use crate::response::pairs;
use crate::wall_clock::{now, system_time};
use crate::{Error, Grant, Mutex, MutexGuard, Name, Session};

/// [`Missed::Skip`] starts what is no later than that, in seconds.
const LATE: u64 = 30;
/// Clocks are set now and then.
const LONGEST_SLEEP: Duration = Duration::from_secs(30);

/// Times as cron writes them: `minute hour day month weekday`, such as `*/5 * * * *` for every five minutes. A sixth field in
/// front is for seconds. `@hourly`, `@daily` and the like work, too.
#[derive(Clone, Debug)]
pub struct Schedule {
    pattern: croner::Cron,
    is_local: bool,
}

impl Schedule {
    /// Times in UTC, which are the same on all machines.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the pattern makes no sense, or fits no time to come.
    pub fn utc(pattern: &str) -> Result<Self, Error> {
        Self::new(pattern, false)
    }

    /// Times in the time zone of this machine: that of `$TZ`, or of `/etc/localtime`. It has to be the same on all machines.
    /// When clocks go forward, what is set to the hour that is left out starts right after it. When they go back, what is set
    /// to the hour that comes twice starts once.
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
                "{pattern:?} is no schedule: {error}. Give it as in \"*/5 * * * *\": minute, hour, day, month, weekday"
            ))
        })?;
        let schedule = Self {
            pattern: parsed,
            is_local,
        };
        if schedule.after(now().as_secs()).is_none() {
            return Err(Error::Invalid(format!(
                "the schedule {pattern:?} fits no time to come: correct the day or the month"
            )));
        }
        Ok(schedule)
    }

    /// The first time after this one, in seconds since 1970.
    fn after(&self, time: u64) -> Option<u64> {
        self.find(time, Direction::Forward)
    }

    /// The last time that is over, or is now.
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

/// What becomes of times that nobody could keep, because no process was there, or the run before took too long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Missed {
    /// They are left out, if they are more than half a minute ago.
    #[default]
    Skip,
    /// The last of them is made up for, however long ago it is.
    RunLast,
    /// All of them are made up for, one after another.
    RunAll,
}

/// Something that starts at set times, in one process of all that wait for it.
///
/// Each time is started at most once: if the process dies then, it isn't started again. While something runs, it holds the
/// [lock](Mutex) with the same name, so that the next run waits, and anyone can see who runs it, or keep it from running.
#[derive(Clone, Debug)]
pub struct Cron {
    mutex: Mutex,
    session: Session,
    schedule: Schedule,
    missed: Missed,
}

impl Session {
    /// Returns what starts under this name at these times. Use the same schedule everywhere. The first process to wait for it
    /// sets the beginning: earlier times don't count as missed.
    pub fn cron(&self, name: impl Into<Name>, schedule: Schedule) -> Cron {
        Cron {
            mutex: self.mutex(name),
            session: self.clone(),
            schedule,
            missed: Missed::default(),
        }
    }
}

/// What to do.
#[derive(Debug, PartialEq, Eq)]
enum Due {
    Now(u64),
    At(u64),
    Never,
}

impl Cron {
    /// What becomes of times that nobody could keep. By default they are left out.
    #[must_use]
    pub fn missed(mut self, missed: Missed) -> Self {
        self.missed = missed;
        self
    }

    /// Waits until it is time, and this process is the one to start. Do the work then, and
    /// [finish](CronRun::finish) the run.
    ///
    /// You can drop the future at any time.
    ///
    /// # Errors
    /// The same as [`Mutex::lock`]; [`Error::Invalid`] if no time is left to come. If the outcome of the error is unknown, this
    /// time may not be started by anyone.
    pub async fn next(&self) -> Result<CronRun, Error> {
        loop {
            match due(&self.schedule, self.missed, self.started().await?) {
                Due::Now(_) => {}
                Due::At(time) => {
                    self.sleep_until(time).await?;
                    continue;
                }
                Due::Never => {
                    let error = "the schedule fits no time to come any more";
                    return Err(Error::Invalid(error.to_owned()));
                }
            }
            let guard = self.mutex.lock().await?;
            // Another may have started it while this one waited.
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

    /// The time that was started last, or the first time somebody asked.
    async fn started(&self) -> Result<u64, Error> {
        let shared = self.session.shared();
        let key = self.key();
        let txn = Txn {
            request: cron::initialize(&key, now().as_secs()),
        };
        let read = || shared.client.get(Get::key(&key));
        let mut found = shared.until_answered("to look for a time", read).await?.kvs;
        if found.is_empty() {
            let response = shared
                .txn_until_answered("to set a beginning", &txn)
                .await?;
            found = (0..2)
                .flat_map(|index| pairs(&response, index).to_vec())
                .collect();
        }
        let value = found.first().and_then(|found| parse_decimal(&found.value));
        value.ok_or_else(|| {
            let key = String::from_utf8_lossy(&key);
            let error = format!("the key {key} has no time: remove it");
            baton_client::Error::Malformed(error).into()
        })
    }

    async fn sleep_until(&self, time: u64) -> Result<(), Error> {
        let left = Duration::from_secs(time).saturating_sub(now());
        tokio::select! {
            biased;
            reason = self.session.lost() => Err(Error::Lost(reason)),
            () = tokio::time::sleep(left.min(LONGEST_SLEEP)) => Ok(()),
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
        Missed::Skip if now - last <= LATE => Due::Now(last),
        Missed::Skip => schedule.after(now).map_or(Due::Never, Due::At),
    }
}

/// A run that this process was chosen for. It is a hold of the [lock](Mutex) with the same name: [`lost`](Grant::lost) tells
/// when the work has to stop, and [`put`](Grant::put) writes only while this is the current run. Dropping it ends it in the
/// background.
#[derive(Debug)]
#[must_use = "the run is over when this is dropped"]
pub struct CronRun {
    time: SystemTime,
    guard: MutexGuard,
}

impl CronRun {
    /// The time for which this run is.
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
    fn a_time_is_kept_once() {
        assert_eq!(hourly(Missed::Skip, 0), Due::At(MIDNIGHT + 3600));
        assert_eq!(hourly(Missed::Skip, 3599), Due::At(MIDNIGHT + 3600));
        for missed in [Missed::Skip, Missed::RunLast, Missed::RunAll] {
            assert_eq!(hourly(missed, 3601), Due::Now(MIDNIGHT + 3600));
        }
    }

    #[test]
    fn what_becomes_of_missed_times_is_chosen() {
        let late = 3 * 3600 + 600;
        assert_eq!(hourly(Missed::Skip, late), Due::At(MIDNIGHT + 4 * 3600));
        assert_eq!(hourly(Missed::RunLast, late), Due::Now(MIDNIGHT + 3 * 3600));
        assert_eq!(hourly(Missed::RunAll, late), Due::Now(MIDNIGHT + 3600));
    }

    #[test]
    fn a_pattern_that_makes_no_sense_is_refused_with_advice() {
        let error = |pattern| Schedule::utc(pattern).unwrap_err().to_string();
        assert!(error("every day").contains("minute, hour, day, month, weekday"));
        assert!(error("0 0 30 2 *").contains("fits no time to come"));
    }
}
