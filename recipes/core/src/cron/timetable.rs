//! The ticks of a cron expression in a time zone, and the rule for missed ticks. Times are Unix seconds.
//!
//! Clock changes follow cron(8). An expression with particular times of day ticks once in a repeated hour, and right after a
//! skipped hour if it names a time within it. One whose minute or hour is an interval, such as `*`, follows the local clock. So
//! does every expression if the clock changes by three hours or more.

pub use baton_proto::v1::schedule::Missed;
use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};

use super::expression::{Calendar, Expression};

/// Maximum delay with which [`Missed::Skip`] still starts a run.
const START_DELAY_MAX: u64 = 30;
/// Difference between the clocks of two machines that is not worth reporting.
const SKEW_MAX: u64 = 3;
/// Smallest clock change that is not treated as daylight saving time.
const CORRECTION_MIN: i64 = 3 * 3600;
/// Exceeds every clock change.
const TWO_DAYS: i64 = 2 * 86400;
/// Bounds the search for a tick, because all matching times may fall into skipped hours.
const TRANSITIONS_MAX: usize = 1000;
/// Bounds the counting of ticks, because a long outage can miss millions.
const COUNTED_MAX: usize = 1000;

/// A cron expression and its time zone.
#[derive(Clone, Debug)]
pub struct Timetable {
    text: String,
    expression: Expression,
    /// `None` means UTC by default.
    zone: Option<TimeZone>,
}

/// The next step of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// Run this tick.
    Now(u64),
    /// Skip all ticks up to and including this one.
    Missed(u64),
    /// Wait for this tick.
    At(u64),
    /// There is no further tick.
    Never,
}

impl Timetable {
    /// Parses an expression in the IANA time zone `zone`, which may be empty. A `CRON_TZ=` or `TZ=` prefix also names a zone.
    /// Zone rules come from `system` if it has them, and otherwise from a copy in the program.
    ///
    /// # Errors
    /// A message that says why the expression or the zone is invalid.
    pub fn parse(text: &str, zone: &str, system: &TimeZoneDatabase) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}').trim();
        let invalid = |cause: String| {
            format!(
                "invalid cron expression \"{:.100}\": {cause}",
                text.escape_debug().to_string()
            )
        };
        let load = |name: &str| load_zone(name, system);
        let mut zone = Some(zone.trim())
            .filter(|zone| !zone.is_empty())
            .map(load)
            .transpose()?;
        let mut fields = text;
        if let Some(rest) = text.strip_prefix("CRON_TZ=").or(text.strip_prefix("TZ=")) {
            let (name, rest) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
            let named = load(name.trim_matches(['"', '\'']))?;
            if let Some(other) = zone
                .as_ref()
                .and_then(TimeZone::iana_name)
                .filter(|other| Some(*other) != named.iana_name())
            {
                return Err(invalid(format!(
                    "its time zone prefix {name:?} contradicts the time zone {other:?}: specify only one of them"
                )));
            }
            (zone, fields) = (Some(named), rest);
        }
        Ok(Self {
            expression: Expression::parse(fields).map_err(invalid)?,
            text: text.to_owned(),
            zone,
        })
    }

    /// Uses the zone that `default` returns, unless the timetable has one.
    ///
    /// # Errors
    /// The error that `default` returns.
    pub fn or_zone<E>(mut self, default: impl FnOnce() -> Result<TimeZone, E>) -> Result<Self, E> {
        self.zone = Some(self.zone.map_or_else(default, Ok)?);
        Ok(self)
    }

    /// Checks that there is a tick after `now`.
    ///
    /// # Errors
    /// A message that says that there is none.
    pub fn check_future(&self, now: u64) -> Result<(), String> {
        self.after(now).map(drop).ok_or_else(|| self.exhausted())
    }

    /// Returns the message for [`Due::Never`].
    pub fn exhausted(&self) -> String {
        format!(
            "cron expression {:?} matches no future time: correct the day, the month or the year",
            self.text
        )
    }

    /// The expression as it was written, without surrounding whitespace.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The IANA name of the zone: empty for the default, and `local` for a zone without a name.
    pub fn zone_name(&self) -> &str {
        self.zone
            .as_ref()
            .map_or("", |zone| zone.iana_name().unwrap_or("local"))
    }

    /// Returns the first tick after `time`.
    pub fn after(&self, time: u64) -> Option<u64> {
        let from = i64::try_from(time).ok()?.checked_add(1)?;
        let tick = match &self.expression {
            Expression::Every(period) => i64::try_from((time / period + 1) * period).ok()?,
            Expression::Calendar(calendar) => {
                first_tick(calendar, self.zone.as_ref().unwrap_or(&TimeZone::UTC), from)?
            }
        };
        u64::try_from(timestamp(tick)?.as_second()).ok()
    }

    /// Decides what to do at `now`, if all ticks up to `last` are done.
    pub fn due(&self, missed: Missed, last: u64, now: u64) -> Due {
        let next = match self.after(last) {
            None => return Due::Never,
            Some(next) if next > now => return Due::At(next),
            Some(next) if missed == Missed::All => return Due::Now(next),
            Some(next) => next,
        };
        match self.latest(next, now) {
            latest if missed == Missed::Skip && now - latest > START_DELAY_MAX => {
                Due::Missed(latest)
            }
            latest => Due::Now(latest),
        }
    }

    /// Returns the tick that runs next, which is in the past if it is overdue.
    pub fn next_run(&self, missed: Missed, last: u64, now: u64) -> Option<u64> {
        match self.due(missed, last, now) {
            Due::Now(tick) | Due::At(tick) => Some(tick),
            Due::Missed(_) => self.after(now),
            Due::Never => None,
        }
    }

    /// Returns the number of ticks after `last` and up to `end`, but at most 1000.
    pub(super) fn count(&self, last: u64, end: u64) -> u32 {
        let ticks = std::iter::successors(self.after(last), |tick| self.after(*tick));
        let ticks = ticks.take_while(|tick| *tick <= end).take(COUNTED_MAX);
        ticks.count() as u32
    }

    /// Returns the latest tick up to `end`, by binary search from the earlier tick `tick`.
    fn latest(&self, mut tick: u64, mut end: u64) -> u64 {
        while tick < end {
            let middle = tick.midpoint(end);
            match self.after(middle).filter(|later| *later <= end) {
                Some(later) => tick = later,
                None => end = middle,
            }
        }
        tick
    }
}

fn load_zone(name: &str, system: &TimeZoneDatabase) -> Result<TimeZone, String> {
    // The built-in database decides which names exist: a system also has names such as `localtime`, which differ by machine.
    let built_in = TimeZoneDatabase::bundled()
        .get(name)
        .ok()
        .filter(|zone| !zone.is_unknown());
    let built_in = built_in.ok_or_else(|| {
        let name = name.escape_debug().to_string();
        format!("unknown time zone \"{name:.100}\": expected an IANA name such as \"Europe/Berlin\" or \"UTC\"")
    })?;
    Ok(system.get(name).unwrap_or(built_in))
}

fn timestamp(time: i64) -> Option<Timestamp> {
    Timestamp::from_second(time).ok()
}

/// Returns the first tick at or after `from`, by visiting the periods in which the zone's offset is constant.
fn first_tick(calendar: &Calendar, zone: &TimeZone, mut from: i64) -> Option<i64> {
    let offset_at = |time| Some(i64::from(zone.to_offset(timestamp(time)?).seconds()));
    for _ in 0..TRANSITIONS_MAX {
        let offset = offset_at(from)?;
        let mut local = from + offset;
        if let Some(start) = zone
            .preceding(timestamp(from + 1)?)
            .next()
            .filter(|_| calendar.is_fixed_time)
        {
            let start = start.timestamp().as_second();
            let before = offset_at(start - 1)?;
            // Resume at the local time that the previous period reached, so that no time is repeated or lost.
            if (before - offset).abs() < CORRECTION_MIN && (from == start || start + before > local)
            {
                local = start + before;
            }
        }
        let found = calendar.next(Offset::UTC.to_datetime(timestamp(local)?));
        let found = found.and_then(|found| Offset::UTC.to_timestamp(found).ok());
        let tick = found.map(|found| (found.as_second() - offset).max(from));
        let end = zone
            .following(timestamp(from)?)
            .next()
            .map(|end| end.timestamp().as_second());
        let Some(end) = end.filter(|end| tick.is_none_or(|tick| tick >= *end)) else {
            return tick;
        };
        // Only a transition near `from` or near the match can change the result.
        from = if end - from < TWO_DAYS {
            end
        } else {
            end.max(tick? - TWO_DAYS)
        };
    }
    None
}

/// Explains why a schedule whose last tick is `last` waits, if that is because `last` lies in the future.
pub fn ahead_of_clock(last: u64, now: u64) -> Option<String> {
    (last > now.saturating_add(SKEW_MAX)).then(|| {
        format!(
            "no run starts until after {}, which is recorded as the last run but lies in the future: a clock is or was wrong",
            format_time(last)
        )
    })
}

/// Formats a time as in RFC 3339, in UTC.
pub fn format_time(time: u64) -> String {
    let valid = i64::try_from(time).ok().and_then(timestamp);
    valid.map_or_else(|| format!("Unix time {time}"), |time| time.to_string())
}
