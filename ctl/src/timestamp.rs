//! Parses the timestamps of the command line. A fuzz target includes this file from another crate.

use std::time::SystemTime;

use jiff::fmt::rfc2822;
use jiff::{Timestamp, ZonedDateTime, civil};

/// Parses RFC 3339, ISO 8601, RFC 2822, Unix seconds, or the default format of `date` or Go. A time before 1970 becomes the epoch.
pub fn parse(text: &str) -> Result<SystemTime, &'static str> {
    let text = text.trim();
    match instant(text).and_then(|it| it.max(Timestamp::UNIX_EPOCH).try_into().ok()) {
        Some(time) => Ok(time),
        // jiff's range ends just before this day, which scripts use for "never".
        None if text.starts_with("9999-12-31T") => parse("9999-12-30T00:00:00Z"),
        None if text.parse::<civil::DateTime>().is_ok() => Err(
            "the time zone is missing or invalid: write 2030-01-31T09:00Z for UTC, 2030-01-31T09:00+01:00 or 2030-01-31T09:00[Europe/Berlin]",
        ),
        None => Err(
            "expected a time such as 2030-01-31T09:00:00Z or 2030-01-31T09:00:00+01:00, or Unix seconds",
        ),
    }
}

fn instant(text: &str) -> Option<Timestamp> {
    // A bare number of another length could be a date or milliseconds.
    let seconds = text
        .strip_prefix('@')
        .or((text.len() == 10).then_some(text));
    if let Some(Ok(seconds)) = seconds.map(str::parse::<i64>) {
        return Timestamp::from_second(seconds).ok();
    }
    let text = &*standardized(text);
    let iso = match text.rsplit_once(' ') {
        Some((time, "UTC" | "GMT" | "Z")) => format!("{time}Z"),
        Some((time, offset)) if offset.starts_with(['+', '-']) => format!("{time}{offset}"),
        _ => text.to_owned(),
    };
    let zoned = || {
        text.parse::<ZonedDateTime>()
            .or_else(|_| rfc2822::parse(text))
    };
    // RFC 2822 reads an unknown abbreviation, such as CET, as UTC.
    let is_abbreviated = iso.ends_with(char::is_alphabetic) && !iso.ends_with('Z');
    iso.parse()
        .ok()
        .or_else(|| Some(zoned().ok().filter(|_| !is_abbreviated)?.timestamp()))
}

/// Rewrites the output of `date` as RFC 2822, and drops the zone abbreviation that follows the offset in Go's format.
fn standardized(text: &str) -> String {
    let words: Vec<_> = text.split_whitespace().collect();
    match words[..] {
        [weekday, month, day, time, zone, year]
            if time.contains(':') && weekday.starts_with(char::is_alphabetic) =>
        {
            let zone = if zone == "UTC" { "GMT" } else { zone };
            format!("{weekday}, {day} {month} {year} {time} {zone}")
        }
        [date, time, offset, zone]
            if offset.starts_with(['+', '-']) && zone.chars().all(char::is_alphabetic) =>
        {
            format!("{date} {time} {offset}")
        }
        _ => text.to_owned(),
    }
}

/// Checks that a parsed time survives formatting. Called by a test and by a target in `tools/fuzz/`.
#[cfg(any(test, fuzzing))]
pub fn fuzz(input: &[u8]) {
    if let Ok(time) = parse(&String::from_utf8_lossy(input)) {
        let text = Timestamp::try_from(time).expect("in range").to_string();
        assert_eq!(parse(&text), Ok(time));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use baton_test_cluster::inputs::inputs;

    use super::*;

    const SPELLINGS: [&str; 14] = [
        "2030-01-31T09:00:00Z",
        "2030-01-31t09:00z",
        "2030-01-31T11:00:00.000+02:00",
        "2030-01-31 04:00:00 -0500",
        "2030-01-31 09:00 UTC",
        "2030-01-31T10:00[Europe/Berlin]",
        "20300131T090000Z",
        "Thu, 31 Jan 2030 10:00:00 +0100",
        "Thu, 31 Jan 2030 09:00:00 GMT",
        "Thu Jan 31 09:00:00 UTC 2030",
        "2030-01-31 09:00:00 +0000 UTC",
        "2030-01-31 10:00:00 +0100 CET",
        "@1896080400",
        "1896080400",
    ];

    #[test]
    fn every_spelling_of_a_time_has_the_same_value() {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_896_080_400);
        for text in SPELLINGS {
            assert_eq!(parse(text), Ok(time), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_time_is_rejected() {
        for text in [
            "2030-01-31T09:00:00",
            "20300131",
            "01/02/2030",
            "31 Jan 2030 09:00 CET",
            "Thu Jan 31 09:00:00 CST 2030",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn parsed_times_round_trip() {
        for input in inputs(&SPELLINGS.map(str::as_bytes), 5_000) {
            fuzz(&input);
        }
    }
}
