//! Cron expressions, as a predicate on local time. The syntax is that of crontab(5), plus the extensions of Kubernetes and Quartz.

use std::collections::BTreeSet;

use jiff::civil::{Date, DateTime};

use super::field::{DAY, HOUR, MINUTE, MONTH, SECOND, Set, WEEKDAY, YEAR, number};

/// Maximum length of an expression, in bytes.
const LENGTH_MAX: usize = 1024;
/// The Gregorian calendar repeats after this many years.
const CALENDAR_CYCLE: i16 = 400;

/// A parsed expression.
#[derive(Clone, Debug)]
pub(super) enum Expression {
    /// Matches the multiples of this many seconds since the Unix epoch, on which all machines agree without shared state.
    Every(u64),
    Calendar(Box<Calendar>),
}

/// The fields of an expression.
#[derive(Clone, Debug)]
pub(super) struct Calendar {
    seconds: Set,
    minutes: Set,
    hours: Set,
    days: Days,
    months: Set,
    weekdays: Weekdays,
    /// `None` matches every year.
    years: Option<BTreeSet<u32>>,
    /// Whether a date must match both day fields instead of either.
    needs_both_days: bool,
    /// Whether the expression names particular times of day, as opposed to an interval.
    pub is_fixed_time: bool,
}

impl Expression {
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > LENGTH_MAX {
            return Err(format!("it must be at most {LENGTH_MAX} bytes long"));
        }
        let text = text.to_ascii_uppercase();
        let fields: Vec<&str> = text.split_whitespace().collect();
        let calendar = match fields[..] {
            ["@YEARLY" | "@ANNUALLY"] => return Self::parse("0 0 1 1 *"),
            ["@MONTHLY"] => return Self::parse("0 0 1 * *"),
            ["@WEEKLY"] => return Self::parse("0 0 * * 0"),
            ["@DAILY" | "@MIDNIGHT"] => return Self::parse("0 0 * * *"),
            ["@HOURLY"] => return Self::parse("0 * * * *"),
            ["@EVERY", ref parts @ ..] => return interval(parts).map(Self::Every),
            ["@REBOOT", ..] => {
                return Err(
                    "@reboot is not supported, because a cluster has no single boot time: use a service manager"
                        .to_owned(),
                );
            }
            [alias, ..] if alias.starts_with('@') => {
                return Err("an alias must stand alone and be one of @yearly, @annually, @monthly, @weekly, @daily, @midnight, \
                            @hourly and @every DURATION"
                    .to_owned());
            }
            [minute, hour, day, month, weekday] => {
                Calendar::parse(["0", minute, hour, day, month, weekday, "*"])?
            }
            [second, minute, hour, day, month, weekday, ref year @ ..] if year.len() <= 1 => {
                let fields = [
                    second,
                    minute,
                    hour,
                    day,
                    month,
                    weekday,
                    year.first().unwrap_or(&"*"),
                ];
                check_quartz(fields)?;
                Calendar::parse(fields).map_err(|error| format!("{error} ({FIELD_ORDER})"))?
            }
            _ => {
                return Err(format!(
                    "it has {} fields instead of minute, hour, day, month and weekday, as in \"*/5 * * * *\"",
                    fields.len()
                ));
            }
        };
        Ok(Self::Calendar(Box::new(calendar)))
    }
}

const FIELD_ORDER: &str =
    "with six or seven fields, the first field is seconds and the seventh is the year";

/// Rejects the expressions of six or seven fields that mean different times to different schedulers.
fn check_quartz(
    [second, minute, hour, day, month, weekday, year]: [&str; 7],
) -> Result<(), String> {
    // Amazon's six fields start with the minute and end with the year, which shifts their `?`.
    if [second, minute, hour, month, year]
        .iter()
        .any(|field| field.contains('?'))
    {
        return Err(format!(
            "\"?\" is allowed only as the day of month or the day of week ({FIELD_ORDER})"
        ));
    }
    let ranges = weekday
        .split(',')
        .filter_map(|item| item.split(['/', '#', 'L']).next());
    let numbers: Vec<u32> = ranges
        .flat_map(|range| range.split('-'))
        .filter_map(number)
        .collect();
    // Quartz requires the `?`, and has no weekday 0.
    if day == "?" && weekday != "1-7" && !numbers.is_empty() && !numbers.contains(&0) {
        return Err(format!(
            "day of week {weekday:?} is ambiguous, because 1 is Sunday in Quartz and Monday in crontab: use names, as in \
             MON-FRI, FRI#3 or FRIL"
        ));
    }
    Ok(())
}

/// Parses a duration such as `1H30M` or `1.5H` into seconds.
fn interval(parts: &[&str]) -> Result<u64, String> {
    let text = parts.concat();
    let part = |part: &str| {
        let units = [('S', 1.0), ('M', 60.0), ('H', 3600.0), ('D', 86400.0)];
        let (count, unit) = units
            .iter()
            .find_map(|(suffix, unit)| Some((part.strip_suffix(*suffix)?, unit)))?;
        let is_plain = count
            .bytes()
            .all(|byte| byte.is_ascii_digit() || byte == b'.');
        Some(count.parse::<f64>().ok().filter(|_| is_plain)? * unit)
    };
    let seconds: Option<f64> = text.split_inclusive(['S', 'M', 'H', 'D']).map(part).sum();
    let seconds = seconds.filter(|seconds| {
        (1.0..1e10).contains(seconds) && (seconds - seconds.round()).abs() < 1e-6
    });
    seconds.map(|seconds| seconds.round() as u64).ok_or_else(|| {
        "@every needs a whole number of seconds, at least 1, in the units s, m, h or d, as in \"@every 1h30m\"".to_owned()
    })
}

impl Calendar {
    fn parse([second, minute, hour, day, month, weekday, year]: [&str; 7]) -> Result<Self, String> {
        let (is_conjunction, weekday) = weekday
            .strip_prefix('+')
            .map_or((false, weekday), |rest| (true, rest));
        // cron(8) looks only at the first character, so `*/2` counts too.
        let is_star = |field: &str| field.starts_with(['*', '?']);
        // `0/15` is how Quartz spells `*/15`.
        let is_interval =
            |field: &str| is_star(field) || field.contains('/') && !field.contains(['-', ',']);
        let years = |list: &str| {
            let items: Result<Vec<_>, _> =
                list.split(',').map(|item| YEAR.item(item, list)).collect();
            items.map(|items| items.into_iter().flatten().collect())
        };
        Ok(Self {
            seconds: SECOND.set(second)?,
            minutes: MINUTE.set(minute)?,
            hours: HOUR.set(hour)?,
            days: Days::parse(day)?,
            months: MONTH.set(month)?,
            weekdays: Weekdays::parse(weekday)?,
            years: (year != "*").then(|| years(year)).transpose()?,
            needs_both_days: is_conjunction || is_star(day) || is_star(weekday),
            is_fixed_time: !is_interval(minute) && !is_interval(hour),
        })
    }

    /// Returns the first matching time at or after `from`.
    pub fn next(&self, from: DateTime) -> Option<DateTime> {
        let last_year = match &self.years {
            Some(years) => i16::try_from(*years.last()?).ok()?,
            None => from.year() + CALENDAR_CYCLE,
        };
        let has_year = |year: &i16| {
            self.years
                .as_ref()
                .is_none_or(|years| years.contains(&year.unsigned_abs().into()))
        };
        let years = (from.year()..=last_year).filter(has_year);
        let months = years.flat_map(|year| {
            let first = if year == from.year() { from.month() } else { 1 };
            self.months.from(first).map(move |month| (year, month))
        });
        let dates = months.flat_map(|(year, month)| {
            (1..=31).map_while(move |day| Date::new(year, month, day).ok())
        });
        let mut dates = dates.filter(|date| *date >= from.date() && self.has_day(*date));
        dates.find_map(|date| {
            let earliest = if date == from.date() {
                (from.hour(), from.minute(), from.second())
            } else {
                (0, 0, 0)
            };
            let (hour, minute, second) = self.next_time(earliest)?;
            Some(date.at(hour, minute, second, 0))
        })
    }

    fn next_time(&self, (hour, minute, second): (i8, i8, i8)) -> Option<(i8, i8, i8)> {
        self.hours.from(hour).find_map(|h| {
            self.minutes
                .from(if h == hour { minute } else { 0 })
                .find_map(|m| {
                    let first = if (h, m) == (hour, minute) { second } else { 0 };
                    Some((h, m, self.seconds.from(first).next()?))
                })
        })
    }

    fn has_day(&self, date: Date) -> bool {
        match self.needs_both_days {
            true => self.days.has(date) && self.weekdays.has(date),
            false => self.days.has(date) || self.weekdays.has(date),
        }
    }
}

/// The day-of-month field.
#[derive(Clone, Debug, Default)]
struct Days {
    on: DaySet,
    /// The days with a `W`, which stand for the nearest of Monday to Friday in the same month.
    near: DaySet,
}

#[derive(Clone, Debug, Default)]
struct DaySet {
    numbers: Set,
    /// Offsets from the last day of the month: `L` and `L-N`.
    before_last: Set,
}

impl DaySet {
    fn has(&self, day: i8, last: i8) -> bool {
        (1..=last).contains(&day) && (self.numbers.has(day) || self.before_last.has(last - day))
    }
}

impl Days {
    fn parse(list: &str) -> Result<Self, String> {
        let mut days = Self::default();
        for item in list.split(',') {
            let near = item.strip_suffix('W');
            let set = if near.is_some() {
                &mut days.near
            } else {
                &mut days.on
            };
            let day = near.unwrap_or(item);
            if let Some(offset) = day.strip_prefix("L-").or((day == "L").then_some("0")) {
                let offset = number(offset).filter(|offset| *offset <= 30);
                let offset = offset.ok_or_else(|| {
                    format!("the offset of day of month {item:?} must be a number from 0 to 30")
                })?;
                set.before_last.add([offset]);
            } else if near.is_some() {
                let day = DAY
                    .value(day)
                    .map_err(|error| format!("{error}: W must follow a single day, as in 15W"))?;
                set.numbers.add([day]);
            } else {
                set.numbers.add(DAY.item(item, list)?);
            }
        }
        Ok(days)
    }

    fn has(&self, date: Date) -> bool {
        let (day, last) = (date.day(), date.days_in_month());
        let near = |offset: i8| self.near.has(day + offset, last);
        self.on.has(day, last)
            || match date.weekday().to_sunday_zero_offset() {
                0 | 6 => false,
                1 => near(0) || near(-1) || day == 3 && near(-2),
                5 => near(0) || near(1) || day == last - 2 && near(2),
                _ => near(0),
            }
    }
}

/// The day-of-week field.
#[derive(Clone, Debug, Default)]
struct Weekdays {
    every: Set,
    /// `#1` to `#5`.
    nth: [Set; 5],
    /// `L` or `#L`.
    last: Set,
}

impl Weekdays {
    fn parse(list: &str) -> Result<Self, String> {
        let mut weekdays = Self::default();
        for item in list.split(',') {
            let last = item.strip_suffix('L').map(|days| (days, "L"));
            let (days, set) = match item.split_once('#').or(last) {
                None => (item, &mut weekdays.every),
                Some(("", _)) => {
                    return Err(format!(
                        "day of week {item:?} must start with a day, as in FRIL or FRI#3"
                    ));
                }
                Some((days, "L")) => (days, &mut weekdays.last),
                Some((days, nth)) => match number(nth) {
                    Some(nth @ 1..=5) => (days, &mut weekdays.nth[nth as usize - 1]),
                    _ => {
                        return Err(format!(
                            "the \"#\" in day of week {item:?} must be followed by 1 to 5, or L"
                        ));
                    }
                },
            };
            set.add(WEEKDAY.item(days, list)?);
        }
        Ok(weekdays)
    }

    fn has(&self, date: Date) -> bool {
        let weekday = date.weekday().to_sunday_zero_offset();
        let week = usize::from((date.day() - 1).unsigned_abs() / 7);
        self.every.has(weekday)
            || self.nth[week].has(weekday)
            || self.last.has(weekday) && date.day() + 7 > date.days_in_month()
    }
}
