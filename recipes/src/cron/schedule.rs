//! The schedule of a cron job, and the machine's time zone.

use std::env;
use std::path::Path;

use baton_recipes_core::cron::{self, Timetable};
use jiff::tz::{self, TimeZone};

use crate::Error;
use crate::wall_clock::now;

/// A cron schedule: `minute hour day month weekday`, such as `*/5 * * * *` for every five minutes. An optional sixth field at the
/// front gives the second. Aliases such as `@daily`, `@every 90s` and the extensions of Quartz are supported. A prefix such as
/// `CRON_TZ=Europe/Berlin` selects the time zone.
///
/// Daylight saving time works as in cron(8). A run at a fixed time in the skipped hour starts right after the gap, and one in the
/// repeated hour starts once. A schedule whose minute or hour starts with `*` follows the local clock.
#[derive(Clone, Debug)]
pub struct Schedule(pub(super) Timetable);

impl Schedule {
    /// Parses a schedule in UTC, which is the same on all machines.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the pattern is malformed or matches no future time.
    pub fn utc(pattern: &str) -> Result<Self, Error> {
        Self::new(Timetable::parse(pattern, "", tz::db()))
    }

    /// Parses a schedule in an IANA time zone, such as `Europe/Berlin`. The machine needs no time zone database.
    ///
    /// # Errors
    /// The same as [`utc`](Self::utc), and [`Error::Invalid`] if the zone is unknown.
    pub fn in_zone(pattern: &str, zone: &str) -> Result<Self, Error> {
        if zone.trim().is_empty() {
            return Err(Error::Invalid("the time zone must not be empty".to_owned()));
        }
        Self::new(Timetable::parse(pattern, zone, tz::db()))
    }

    /// Parses a schedule in the local time zone, from `$TZ` or `/etc/localtime`. All machines must use the same zone.
    ///
    /// # Errors
    /// The same as [`utc`](Self::utc), and [`Error::Invalid`] if the zone cannot be loaded.
    pub fn local(pattern: &str) -> Result<Self, Error> {
        Self::new(
            Timetable::parse(pattern, "", tz::db()).and_then(|parsed| parsed.or_zone(local_zone)),
        )
    }

    fn new(parsed: Result<Timetable, String>) -> Result<Self, Error> {
        let timetable = parsed.map_err(Error::Invalid)?;
        timetable
            .check_future(now().as_secs())
            .map_err(Error::Invalid)?;
        Ok(Self(timetable))
    }
}

fn local_zone() -> Result<TimeZone, String> {
    let variable = env::var_os("TZ");
    // A machine without any setting, such as a minimal container, is in UTC. A dangling link is a setting.
    if variable.is_none() && Path::new("/etc/localtime").symlink_metadata().is_err() {
        return Ok(TimeZone::UTC);
    }
    // The C library also finds zones in the `posix/` directory, which jiff skips.
    let posix = || {
        let name = variable.as_ref()?.to_str()?.trim_start_matches(':');
        tz::db().get(name.strip_prefix("posix/")?).ok()
    };
    let zone = TimeZone::try_system().ok().or_else(posix);
    let zone = zone.filter(|zone| !zone.is_unknown());
    zone.ok_or_else(|| match variable {
        Some(name) => format!(
            "unknown time zone {name:?} in $TZ: expected an IANA name such as \"Europe/Berlin\""
        ),
        None => {
            "cannot load the time zone in /etc/localtime: repair the file, or set $TZ".to_owned()
        }
    })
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

impl Missed {
    pub(super) fn rule(self) -> cron::Missed {
        match self {
            Self::Skip => cron::Missed::Skip,
            Self::RunLast => cron::Missed::Last,
            Self::RunAll => cron::Missed::All,
        }
    }
}
